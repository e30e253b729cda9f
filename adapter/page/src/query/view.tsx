import { useMemo, useState } from 'react';
import { go } from '../location';
import { TimePicker } from '../parts/timepicker';
import { remember } from './history';
import { PanelView } from './panel';
import { type Panel, decode, encode, newPanel } from './state';

/** The PromQL view. The address is its whole state: who opens it sees the same. */
export default function QueryView({ params }: { params: URLSearchParams }) {
  const state = useMemo(() => decode(params), [params]);
  const [runs, setRuns] = useState(0);
  const { time, panels } = state;
  const show = (change: Partial<typeof state>) => go('query', encode({ ...state, ...change }));
  const change = (i: number, panel: Panel) => {
    if (panel.expr !== panels[i]!.expr) remember(panel.expr);
    show({ panels: panels.with(i, panel) });
  };
  const zoom = (from: number, to: number) => show({ time: { ...time, range: Math.max(1, Math.round(to - from)), end: Math.round(to) } });

  return (
    <main className="view">
      <div className="toolbar">
        <h1>PromQL</h1>
        <TimePicker value={time} onChange={(t) => show({ time: t })} onRefresh={() => setRuns(runs + 1)} />
      </div>
      {panels.map((panel, i) => (
        <PanelView
          key={i}
          panel={panel}
          time={time}
          runs={runs}
          onChange={(p) => change(i, p)}
          onRun={() => setRuns(runs + 1)}
          onZoom={zoom}
          onRemove={panels.length > 1 ? () => show({ panels: panels.toSpliced(i, 1) }) : undefined}
        />
      ))}
      <button type="button" className="add" onClick={() => show({ panels: [...panels, newPanel()] })}>
        Add query
      </button>
    </main>
  );
}
