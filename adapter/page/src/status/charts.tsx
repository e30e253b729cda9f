import { queryRange } from '../api/prometheus';
import { useSession } from '../api/session';
import { reader, useRead } from '../api/read';
import { count, short } from '../format/number';
import { address } from '../location';
import { Failure } from '../parts/state';
import { gridOf } from '../plot/lines';
import { encode, newPanel } from '../query/state';
import { defaultTenant, sumOfShards } from './self';
import { Spark } from './spark';

const own = '{job="herringbone"}';
/** Zero wherever self-monitoring has data. */
const zero = `0 * sum(process_start_time_seconds${own})`;
const range = 3600;
const refresh = 15_000;

/** Only the replica that accepts a write counts its samples, so these counters can be added up. */
const dataCharts = [
  ['Samples ingested', `sum(rate(herringbone_storage_samples_appended_total${own}[2m]) + rate(herringbone_storage_histograms_appended_total${own}[2m]))`, '/s'],
  ['Samples rejected', `sum(rate(herringbone_remote_write_rejected_samples_total{job="herringbone", reason!="no_samples"}[2m]))`, '/s'],
  ['Active series', sumOfShards(`herringbone_shard_active_series${own}`), ''],
] as const;

const nodeCharts = [
  ['Queries', `sum(rate(herringbone_http_requests_total{job="herringbone", handler=~"query|query_range|sql"}[2m])) or ${zero}`, '/s'],
  ['Write latency (p99)', `histogram_quantile(0.99, sum by (le) (rate(herringbone_remote_write_request_duration_seconds_bucket${own}[5m])))`, 'seconds'],
  ['4xx errors', `sum(rate(herringbone_http_requests_total{job="herringbone", code=~"4.."}[2m])) or ${zero}`, '/s'],
  ['5xx errors', `sum(rate(herringbone_http_requests_total{job="herringbone", code=~"5..", handler!="ready"}[2m])) or ${zero}`, '/s'],
  ['CPU (% of one core)', `sum(rate(process_cpu_seconds_total${own}[2m]))`, 'ratio'],
  ['Memory', `sum(process_resident_memory_bytes${own})`, 'bytes'],
] as const;

/** Charts shows the last hour of the metrics that all nodes have stored about themselves. nodes is how many the store has, if that is known. */
export function Charts({ nodes }: { nodes?: number }) {
  const monitored = useHistory(`count(herringbone_ready${own})`).last ?? 0;
  const severalNodes = Math.max(nodes ?? 0, monitored) > 1;
  const includesOthers = nodes !== undefined && monitored > nodes;
  return (
    <>
      {includesOthers && (
        <p className="note warn">
          The job "herringbone" has {monitored} targets, but this store has {count(nodes, 'node')}. These figures include them all. Scrape each node once, and other stores as another job.
        </p>
      )}
      {severalNodes && !includesOthers && <p className="scope"><b>Whole store.</b> Replicated data counts once.</p>}
      <div className="cards">
        {dataCharts.map(([title, expr, unit]) => <Chart key={title} title={title} expr={expr} unit={unit} />)}
        <StorageSize />
      </div>
      {severalNodes && <MonitoredNodes monitored={monitored} />}
      <div className="cards">
        {nodeCharts.map(([title, expr, unit]) => <Chart key={title} title={title} expr={expr} unit={unit} />)}
      </div>
      <p className="quiet">Graphs show the last hour of self-monitoring metrics. They are empty if self-monitoring is disabled.</p>
    </>
  );
}

interface History {
  expr: string;
  values: (number | null)[];
  last?: number;
  error?: Error;
}

const lastHour = reader('last hour', async (expr: string, via) => {
  const end = Math.ceil(Date.now() / 1000); // Rounding down to the step would miss the first scrape of a new node.
  const times = { start: end - range, end, step: 30 };
  return gridOf((await queryRange(expr, times, via)).data.result, times).lines[0]?.values ?? [];
});

function useHistory(expr: string): History {
  const { data: values = [], error } = useRead(lastHour(expr, defaultTenant(useSession())), { refresh });
  return { expr, values, last: values.findLast((v) => v !== null) ?? undefined, error };
}

function MonitoredNodes({ monitored }: { monitored: number }) {
  return (
    <p className="scope">
      <b>Total of {monitored ? count(monitored, 'monitored node') : 'the monitored nodes'}.</b> A node without the ingest role counts only if Prometheus scrapes it as the
      job <code>herringbone</code> and writes to this store.
    </p>
  );
}

const Chart = ({ title, expr, unit }: { title: string; expr: string; unit: string }) => <Card title={title} history={useHistory(expr)} unit={unit} />;

/** StorageSize does not add the WAL to the files, because the same samples are much smaller after a flush. */
function StorageSize() {
  const files = useHistory(`max(herringbone_storage_file_bytes${own})`); // Every node reports all files.
  const wal = useHistory(sumOfShards(`herringbone_shard_wal_bytes${own}`));
  if (files.last === 0) return <Card title="Storage size" history={wal} unit="bytes" note="unflushed; no Parquet files yet" />;
  const note = files.last && wal.last !== undefined ? `in Parquet, plus ${short(wal.last, 'bytes', 3)} unflushed` : undefined;
  return <Card title="Storage size" history={files} unit="bytes" note={note} />;
}

function Card({ title, history: { expr, values, last, error }, unit, note }: { title: string; history: History; unit: string; note?: string }) {
  const { tenant } = useSession();
  return (
    <a className="card" href={tenant === 'default' ? address('query', encode({ time: { range }, panels: [newPanel(expr)] })) : undefined}>
      <h2>{title}</h2>
      {error ? <Failure error={error} /> : <strong>{last === undefined ? '–' : short(last, unit, 3)}</strong>}
      {note && <small>{note}</small>}
      <Spark values={values} />
    </a>
  );
}
