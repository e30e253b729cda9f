import { data } from '../api/client';
import { queryReader, useRead } from '../api/read';
import { count, short, whole } from '../format/number';
import { Answered } from '../parts/state';
import { type GraphRequest, graphRequest } from '../plot/query';
import { type TimeWindow, evaluation } from '../timewindow';
import { Subexpressions } from './subexpressions';

/** What a selector read; see "Explain a query" in docs/querying/promql.md. */
interface Storage {
  files_known: number;
  files_opened: number;
  series_in_memory: number;
  series_in_files: number;
  pages_read: number;
  bytes_read: number;
  pages_cached: number;
  samples_decoded: number;
  samples_returned: number;
}

interface Step {
  type: string;
  expr: string;
  from?: string;
  storage?: Storage;
  children?: Step[];
}

interface Plan {
  plan: Step;
  totals: Storage & {
    filter?: string;
    rewritten?: string;
    seconds: number;
    evaluator: string;
    evaluator_because?: string;
    parts: number;
    whole: string;
    result_series: number;
    refresh?: { cached: boolean; because?: string };
  };
}

const planOf = queryReader('api/v1/explain', (request: GraphRequest, via) => {
  const { start, end, step } = evaluation(request);
  return data<Plan>('api/v1/explain', { query: request.query, start: String(start), end: String(end), step: String(step), nocache: '1' }, { ...via, method: 'POST' });
});

/** PlanTab evaluates the query and shows what each part of it read. */
export function PlanTab({ expr, time }: { expr: string; time: TimeWindow }) {
  const asked = useRead(planOf(graphRequest(expr, time)));
  return (
    <>
      <Answered asked={asked}>{(answer) => <PlanView {...answer} />}</Answered>
      <Subexpressions key={`${time.end} ${expr}`} expr={expr} end={time.end} />
    </>
  );
}

function PlanView({ plan, totals }: Plan) {
  return (
    <>
      <dl className="figures">
        <Figure name="Duration" value={short(totals.seconds, 'seconds', 3)} />
        <Figure name="Files opened" value={`${whole(totals.files_opened)} of ${whole(totals.files_known)}`} />
        <Figure name="Pages read" value={whole(totals.pages_read)} />
        <Figure name="Data read" value={short(totals.bytes_read, 'bytes', 3)} />
        <Figure name="Pages in memory" value={whole(totals.pages_cached)} />
        <Figure name="Samples returned" value={whole(totals.samples_returned)} />
        <Figure name="Result" value={`${whole(totals.result_series)} series`} />
      </dl>
      {totals.rewritten && <p className="statistics">The query was rewritten to read fewer series: label matchers were copied across its joins.</p>}
      <ul className="tree">
        <StepView step={plan} />
      </ul>
      <p className="statistics">
        Evaluated {evaluators[totals.evaluator] ?? totals.evaluator}
        {totals.evaluator_because && ` (${totals.evaluator_because})`}
        {totals.parts > 1 ? ` in ${totals.parts} parallel parts` : ''}, without the results cache.
        {totals.refresh && (totals.refresh.cached ? ' A refresh would use the cache, and evaluate only new or changed steps.' : ` A refresh would not be cached: ${totals.refresh.because}.`)}
        {totals.whole && ` Not split across nodes: ${totals.whole}.`}
        {totals.filter && ' File and page statistics are shown as 0, because your access is restricted by label.'}
      </p>
    </>
  );
}

const evaluators: Record<string, string> = {
  columnar: 'by the columnar engine',
  prometheus: 'by the Prometheus engine',
  mixed: 'partly by the columnar engine and partly by the Prometheus engine',
};

export const Figure = ({ name, value }: { name: string; value: string }) => (
  <div>
    <dt>{name}</dt>
    <dd>{value}</dd>
  </div>
);

function StepView({ step }: { step: Step }) {
  const s = step.storage;
  return (
    <li>
      <span className="kind">{step.type.replaceAll('_', ' ')}</span> <code>{step.expr}</code>
      {s && (
        <div className="read">
          Reads {step.from}: {count(s.series_in_memory, 'series', 'series')} in memory, {whole(s.series_in_files)} in files; {whole(s.files_opened)} of {count(s.files_known, 'file')} opened,{' '}
          {count(s.pages_read, 'page')} read ({short(s.bytes_read, 'bytes', 3)}), {whole(s.pages_cached)} from cache; {count(s.samples_returned, 'sample')} returned
        </div>
      )}
      {step.children && (
        <ul>
          {step.children.map((c, i) => (
            <StepView key={i} step={c} />
          ))}
        </ul>
      )}
    </li>
  );
}
