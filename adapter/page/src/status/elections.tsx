import { data } from '../api/client';
import { useAnswer } from '../api/use';
import { whole } from '../format/number';
import { type Column, DataGrid } from '../parts/grid';
import { Empty, Failure } from '../parts/state';
import { Time } from '../parts/time';

interface Election {
  cluster: string;
  selectors?: string;
  elected: string;
  previous?: string;
  renewed: string;
  last_write: string;
  failovers: number;
}

const columns: Column<Election>[] = [
  { name: 'Cluster', key: (e) => e.cluster, cell: (e) => (e.selectors ? `${e.cluster} ${e.selectors}` : e.cluster) },
  { name: 'Elected replica', key: (e) => e.elected, cell: (e) => e.elected },
  { name: 'Last seen', key: (e) => e.renewed, cell: (e) => <Time at={e.renewed} /> },
  { name: 'Last write', key: (e) => e.last_write, cell: (e) => e.last_write },
  { name: 'Previous replica', cell: (e) => e.previous ?? '–' },
  { name: 'Failovers', number: true, key: (e) => e.failovers, cell: (e) => whole(e.failovers) },
];

/** Elections shows which replica of each HA pair is being stored. */
export function Elections() {
  const elections = useAnswer((signal) => data<Election[]>('api/v1/status/ha_tracker', {}, { signal }), [], 10_000);
  return (
    <section className="panel">
      <h2>Elected replicas</h2>
      {elections.error && <Failure error={elections.error} />}
      {elections.data?.length === 0 && <Empty>No elections. To deduplicate Prometheus HA pairs, enable <code>remote_write.ha_tracker</code>.</Empty>}
      {elections.data && elections.data.length > 0 && <DataGrid label="Elected replicas" columns={columns} rows={elections.data} />}
    </section>
  );
}
