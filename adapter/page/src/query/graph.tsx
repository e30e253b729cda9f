import { useMemo } from 'react';
import { type Asked, useReads } from '../api/read';
import { Answered, Failure, Notes } from '../parts/state';
import { Graph } from '../plot/graph';
import { HeatMap } from '../plot/heatmap';
import { type Grid, gridOf } from '../plot/lines';
import { type Graphed, exemplarsOf, graphOf, graphRequest } from '../plot/query';
import { type QueryWindow, type TimeWindow, refreshMillis } from '../timewindow';
import { EmptyResult } from './empty';
import type { Panel, Query } from './state';
import { StatisticsLine } from './statistics';

interface Props {
  queries: Query[];
  panel: Panel;
  time: TimeWindow;
  onSelect: (only: string[]) => void;
  onZoom: (from: number, to: number) => void;
}

type Result = Query & Graphed;

const prefixOf = (name: string) => name && `Query ${name}: `;

/** merge puts all results on one grid. Lines start with the name of their query, because their labels may be identical. */
function merge(results: Result[], window: QueryWindow): Grid {
  const grids = results.map((r) => gridOf(r.series, window));
  if (!results[0]!.name) return grids[0]!;
  const lines = results.flatMap(({ name }, i) => grids[i]!.lines.map((l) => ({ name: `${name}: ${l.name}`, short: `${name}: ${l.short}`, values: l.values })));
  const titles = results.flatMap(({ name }, i) => (grids[i]!.title ? [`· ${name} ${grids[i]!.title}`] : []));
  const notes = results.flatMap(({ name }, i) => grids[i]!.notes.map((note) => prefixOf(name) + note));
  return { title: titles.join(' '), times: grids[0]!.times, lines, notes };
}

/** GraphTab draws the queries that have a result, even if others have failed or still run. */
export function GraphTab({ queries, time, ...props }: Props) {
  const group = queries.map((q) => q.expr);
  const reads = useReads(group.map((expr) => graphOf({ ...graphRequest(expr, time), group })), { refresh: refreshMillis(time) });
  const results = queries.flatMap((q, i) => (reads[i]!.data && !reads[i]!.error ? [{ ...q, ...reads[i]!.data }] : []));
  const all: Asked<Result[]> = { data: results.length > 0 ? results : undefined, loading: reads.some((r) => r.loading), stop: () => reads.forEach((r) => r.stop()) };
  return (
    <div className="graph-area">
      {reads.map(({ error, loading }, i) => error && !loading && <Failure key={i} error={new Error(prefixOf(queries[i]!.name) + error.message)} />)}
      <Answered asked={all}>{(shown) => <Results results={shown} time={time} {...props} />}</Answered>
    </div>
  );
}

function Results({ results, panel, time, onSelect, onZoom }: Omit<Props, 'queries'> & { results: Result[] }) {
  const withExemplars = panel.exemplars ? results : [];
  const found = useReads(withExemplars.map((r) => exemplarsOf(graphRequest(r.expr, time))), { refresh: refreshMillis(time) });
  const exemplars = useMemo(() => found.flatMap((f) => f.data ?? []), [identityOf(found.map((f) => f.data))]);
  const { window } = results.reduce((a, b) => (b.window.last > a.window.last ? b : a));
  const version = identityOf(results.map((r) => r.series)) + results.map((r) => r.name).join();
  const grid = useMemo(() => merge(results, window), [version]);
  const histograms = useMemo(() => results.map((r) => r.series.filter((s) => s.histograms)), [version]);
  const notes = [...results.flatMap((r) => r.notes.map((note) => prefixOf(r.name) + note)), ...new Set(found.flatMap((f) => (f.error ? [`Exemplars: ${f.error.message}`] : [])))];
  return (
    <>
      <Notes texts={notes} />
      {results.map((r) => r.series.length === 0 && <EmptyResult key={r.name} name={r.name} query={r.expr} range={time.range} end={time.end} step={time.step} />)}
      {results.map((r, i) => histograms[i]!.length > 0 && (
        <div key={r.name}>
          {r.name && <p className="quiet">{r.name}: histogram heatmap</p>}
          <HeatMap series={histograms[i]!} range={r.window} exemplars={exemplars} onZoom={onZoom} />
        </div>
      ))}
      {grid.lines.length > 0 && <Graph grid={grid} stack={panel.stack} log={panel.log} exemplars={exemplars} selected={panel.only} onSelect={onSelect} onZoom={onZoom} height={320} />}
      <StatisticsLine series={results.reduce((n, r) => n + r.series.length, 0)} points={grid.times.length} step={window.step} milliseconds={Math.max(...results.map((r) => r.milliseconds))} />
    </>
  );
}

const numbers = new WeakMap<object, number>();
let lastNumber = 0;

/** identityOf returns the same text for the same objects. The dependencies of a hook cannot vary in number. */
function identityOf(objects: (object | undefined)[]): string {
  for (const o of objects) if (o && !numbers.has(o)) numbers.set(o, ++lastNumber);
  return objects.map((o) => o && numbers.get(o)).join();
}
