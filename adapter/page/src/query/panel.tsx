import { Fragment, Suspense, lazy, useEffect, useState } from 'react';
import { formatQuery } from '../api/prometheus';
import { useDraft } from '../editor/draft';
import { Choice } from '../parts/choice';
import { Empty, Failure } from '../parts/state';
import type { TimeWindow } from '../timewindow';
import { GraphTab } from './graph';
import { history } from './history';
import { JSONTab } from './json';
import { PlanTab } from './plan';
import type { Panel, Query, Tab } from './state';
import { TableTab } from './table';

const PromQLEditor = lazy(() => import('../editor/promql'));

interface EditorProps {
  expr: string;
  /** Identifies the query among several in one graph. */
  name?: string;
  onRun: (expr: string) => void;
  onRemove?: () => void;
}

/** QueryEditor is the editor of one expression, with its buttons. */
export function QueryEditor({ expr, name, onRun, onRemove }: EditorProps) {
  const draft = useDraft(expr);
  const [formatError, setFormatError] = useState<Error>();
  const run = (text?: string) => {
    setFormatError(undefined);
    onRun(draft.take(text));
  };
  const format = async () => {
    const before = draft.read();
    setFormatError(undefined);
    if (before.trim() === '') return;
    try {
      const formatted = await formatQuery(before);
      if (draft.read() === before) draft.replace(formatted); // Otherwise the user has kept typing.
    } catch (e) {
      setFormatError(e as Error);
    }
  };
  return (
    <>
      <div className="ask">
        {name && <b className="query-name">{name}</b>}
        <Suspense fallback={<pre className="editor waiting">{draft.shown.text}</pre>}>
          <PromQLEditor shown={draft.shown} onChange={draft.change} onRun={() => run()} />
        </Suspense>
        <History expr={expr} onPick={run} />
        <button type="button" title="Format the expression. Comments are removed." onClick={() => void format()}>Format</button>
        <button type="button" className="main" onClick={() => run()}>Run</button>
        {onRemove && <button type="button" className="icon" aria-label="Remove query" title="Remove query" onClick={onRemove}>×</button>}
      </div>
      {formatError && <Failure error={formatError} />}
    </>
  );
}

interface ResultProps {
  queries: Query[];
  /** The display options. */
  panel: Panel;
  time: TimeWindow;
  /** Incremented to run the queries again. */
  runs: number;
  onChange: (change: Partial<Panel>) => void;
  onZoom: (from: number, to: number) => void;
}

const tabNames: [Tab, string][] = [['graph', 'Graph'], ['table', 'Table'], ['json', 'JSON'], ['plan', 'Plan']];
const singleQueryTabs = { table: TableTab, json: JSONTab, plan: PlanTab };

/** Results shows queries in one graph, or one below the other in the other tabs. */
export function Results({ queries, panel, time, runs, onChange, onZoom }: ResultProps) {
  const toggle = (name: 'stack' | 'log' | 'exemplars', text: string) => (
    <button type="button" aria-pressed={panel[name]} onClick={() => onChange({ [name]: !panel[name] })}>{text}</button>
  );
  const entered = queries.filter((q) => q.expr.trim() !== '');
  const Single = panel.tab === 'graph' ? undefined : singleQueryTabs[panel.tab];
  return (
    <>
      <div className="options">
        <Choice label="Show as" options={tabNames} value={panel.tab} onChange={(tab) => onChange({ tab })} />
        {!Single && (
          <div className="choice" role="group" aria-label="Graph options">
            {toggle('stack', 'Stacked')}
            {toggle('log', 'Log scale')}
            {toggle('exemplars', 'Exemplars')}
          </div>
        )}
      </div>
      {entered.length === 0 && <Empty>Type an expression and press Enter to run it. Press Ctrl+Space to autocomplete metrics, functions and labels.</Empty>}
      {entered.length > 0 && !Single && <GraphTab queries={entered} panel={panel} time={time} runs={runs} onZoom={onZoom} />}
      {Single && entered.map(({ name, expr }) => (
        <Fragment key={name}>
          {name && <h2>Query {name}</h2>}
          <Single expr={expr} time={time} runs={runs} />
        </Fragment>
      ))}
    </>
  );
}

function History({ expr, onPick }: { expr: string; onPick: (expr: string) => void }) {
  const [all, setAll] = useState<string[]>(history);
  useEffect(() => setAll(history()), [expr]);
  return (
    <select className="history" aria-label="Query history" value="" disabled={all.length === 0} onFocus={() => setAll(history())} onChange={(e) => e.target.value && onPick(e.target.value)}>
      <option value="">History</option>
      {all.map((e) => (
        <option key={e} value={e}>{e.length > 120 ? `${e.slice(0, 120)}…` : e}</option>
      ))}
    </select>
  );
}
