import { Suspense, lazy, useEffect, useState } from 'react';
import { useDraft } from '../editor/draft';
import { Choice } from '../parts/choice';
import { Empty } from '../parts/state';
import type { TimeWindow } from '../timewindow';
import { GraphTab } from './graph';
import { history } from './history';
import { PlanTab } from './plan';
import type { Panel, Tab } from './state';
import { TableTab } from './table';

const PromQLEditor = lazy(() => import('../editor/promql'));

export interface PanelProps {
  panel: Panel;
  time: TimeWindow;
  /** Grows when everything is to be asked again. */
  runs: number;
  onChange: (panel: Panel) => void;
  onRun: () => void;
  onZoom: (from: number, to: number) => void;
  onRemove?: () => void;
}

const tabNames: [Tab, string][] = [['graph', 'Graph'], ['table', 'Table'], ['plan', 'Plan']];

/** PanelView is one query: editor, then its answer as a graph, a table or a plan. */
export function PanelView({ panel, time, runs, onChange, onRun, onZoom, onRemove }: PanelProps) {
  const draft = useDraft(panel.expr);
  const run = (text?: string) => {
    const expr = draft.take(text);
    if (expr === panel.expr) onRun();
    else onChange({ ...panel, expr });
  };
  const toggle = (name: 'stack' | 'log' | 'exemplars', text: string) => (
    <button type="button" aria-pressed={panel[name]} onClick={() => onChange({ ...panel, [name]: !panel[name] })}>
      {text}
    </button>
  );
  return (
    <section className="panel" aria-label="Query">
      <div className="ask">
        <Suspense fallback={<pre className="editor waiting">{draft.shown.text}</pre>}>
          <PromQLEditor shown={draft.shown} onChange={draft.change} onRun={() => run()} />
        </Suspense>
        <History expr={panel.expr} onPick={run} />
        <button type="button" className="main" onClick={() => run()}>Run</button>
        {onRemove && <button type="button" className="icon" aria-label="Remove query" title="Remove query" onClick={onRemove}>×</button>}
      </div>
      <div className="options">
        <Choice label="Show as" options={tabNames} value={panel.tab} onChange={(tab) => onChange({ ...panel, tab })} />
        {panel.tab === 'graph' && (
          <div className="choice" role="group" aria-label="Graph options">
            {toggle('stack', 'Stacked')}
            {toggle('log', 'Log scale')}
            {toggle('exemplars', 'Exemplars')}
          </div>
        )}
      </div>
      {panel.expr === '' ? (
        <Empty>Type an expression and press Enter to run it. Press Ctrl+Space to autocomplete metrics, functions and labels.</Empty>
      ) : (
        <>
          {panel.tab === 'graph' && <GraphTab panel={panel} time={time} runs={runs} onZoom={onZoom} />}
          {panel.tab === 'table' && <TableTab expr={panel.expr} time={time} runs={runs} />}
          {panel.tab === 'plan' && <PlanTab expr={panel.expr} time={time} runs={runs} />}
        </>
      )}
    </section>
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
