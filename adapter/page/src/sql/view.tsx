import { Suspense, lazy, useMemo, useState } from 'react';
import { data } from '../api/client';
import { labelValues } from '../api/prometheus';
import { useSession } from '../api/session';
import { useAnswer } from '../api/use';
import { useDraft } from '../editor/draft';
import { zoneName } from '../format/time';
import { go } from '../location';
import { Choice } from '../parts/choice';
import { RunningQueries } from '../parts/running';
import { Answered, Notes } from '../parts/state';
import { useSettings } from '../settings';
import { type SQLAnswer, ask } from './answer';
import { type Deletion, DeletionResult, mayDelete, sendDeletion } from './deletion';
import { Downloads } from './download';
import { filterableTables, ownTables } from './names';
import { SQLPlan, isPlan } from './plan';
import { SQLPlot, gridOf } from './plot';
import { ResultTable, RowCount, ZoneAdvice } from './result';
import { TableList } from './tables';

const SQLEditor = lazy(() => import('../editor/sql'));

const examples = [
  ['Latest samples of a metric', 'SELECT * FROM up ORDER BY time DESC LIMIT 100'],
  ['5-minute averages', "SELECT time_bucket(INTERVAL '5 minutes', time) AS t, avg(value) AS goroutines\nFROM go_goroutines GROUP BY t ORDER BY t"],
  ['Which metrics have the most series?', 'SELECT name, type, series, help FROM system.metrics ORDER BY series DESC LIMIT 50'],
] as const;

const tabs = [['table', 'Table'], ['plot', 'Graph'], ['plan', 'Plan']] as const;
type Tab = (typeof tabs)[number][0];

/** EXPLAIN is not available when access is restricted by label. */
const useTabs = () => (useSession().selectors ? tabs.filter(([name]) => name !== 'plan') : tabs);

/** A double click would run a DELETE twice, and show only the empty second result. */
const isFirstClick = (click: { detail: number }) => click.detail <= 1;

/** The SQL view. The address has the statement that was run, and how its answer is shown. */
export default function SQLView({ params }: { params: URLSearchParams }) {
  const statement = params.get('q') ?? '';
  const restricted = useSession().selectors !== undefined;
  const tab = useTabs().find(([name]) => name === params.get('tab'))?.[0] ?? 'table';
  const { zone } = useSettings();
  const [runs, setRuns] = useState(0);
  const [lastDeletion, setLastDeletion] = useState<Deletion>();
  const deletion = lastDeletion?.statement === statement ? lastDeletion : undefined;
  const draft = useDraft(statement);
  const names = useAnswer((signal) => Promise.all([labelValues('__name__', [], { signal }), data<string[]>('api/v1/labels', {}, { signal })]), []);
  const tables = useMemo(() => [...(restricted ? filterableTables : ownTables), ...(names.data?.[0] ?? [])], [names.data, restricted]);
  const columns = useMemo(() => ['time', 'value', ...(names.data?.[1] ?? [])], [names.data]);
  const show = (q: string, as: Tab) => go('sql', new URLSearchParams({ q, tab: as }));
  const run = (text?: string) => {
    const next = draft.take(text);
    if (mayDelete(next)) setLastDeletion(sendDeletion(next, zone));
    if (next === statement) setRuns(runs + 1);
    else show(next, tab === 'plan' ? 'table' : tab);
  };
  return (
    <main className="explore sql">
      <TableList tables={tables} onQuery={run} />
      <div className="metric">
        <div className="toolbar">
          <h1>SQL</h1>
          <span className="statistics">Dates and times are in {zoneName(zone)}</span>
        </div>
        <section className="panel" aria-label="Statement">
          <div className="ask">
            <Suspense fallback={<pre className="editor waiting">{draft.shown.text}</pre>}>
              <SQLEditor shown={draft.shown} tables={tables} columns={columns} onChange={draft.change} onRun={() => run()} />
            </Suspense>
            <button type="button" className="main" title="Run query (Ctrl+Enter)" onClick={(click) => isFirstClick(click) && run()}>Run</button>
          </div>
          {statement === '' && <Examples onPick={run} />}
          {mayDelete(statement) && <DeletionResult deletion={deletion} />}
          {statement !== '' && !mayDelete(statement) && <Answer key={statement} statement={statement} tab={tab} runs={runs} onTab={(t) => show(statement, t)} />}
        </section>
        {!restricted && <RunningQueries kind="sql" />}
      </div>
    </main>
  );
}

function Examples({ onPick }: { onPick: (statement: string) => void }) {
  return (
    <div className="start-sql">
      <p>Each metric is a table and each label is a column. Try an example:</p>
      {examples.map(([about, statement]) => <button key={about} type="button" onClick={() => onPick(statement)}>{about}</button>)}
    </div>
  );
}

interface AnswerProps {
  statement: string;
  tab: Tab;
  runs: number;
  onTab: (tab: Tab) => void;
}

function Answer({ statement, tab, runs, onTab }: AnswerProps) {
  const available = useTabs();
  const explain = tab === 'plan' && !/^\s*explain/i.test(statement);
  const { zone } = useSettings();
  const asked = useAnswer((signal) => ask(explain ? `EXPLAIN ${statement}` : statement, zone, signal), [runs, explain, zone]);
  return (
    <div className="answer">
      <div className="options">
        <Choice label="Show as" options={available} value={tab} onChange={onTab} />
        <Downloads key={statement} statement={statement} zone={zone} shownWarnings={asked.data?.warnings ?? []} />
      </div>
      <Answered asked={asked}>
        {(answer) => (
          <>
            <Notes texts={answer.warnings} />
            <Shown answer={answer} tab={tab} />
            {!isPlan(answer) && <RowCount answer={answer} />}
          </>
        )}
      </Answered>
      <ZoneAdvice error={asked.error} />
    </div>
  );
}

function Shown({ answer, tab }: { answer: SQLAnswer; tab: Tab }) {
  if (isPlan(answer)) return <SQLPlan answer={answer} />;
  if (tab !== 'plot') return <ResultTable answer={answer} />;
  return (
    <>
      <SQLPlot answer={answer} />
      {!gridOf(answer) && <ResultTable answer={answer} />}
    </>
  );
}
