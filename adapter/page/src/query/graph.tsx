import { ApiError } from '../api/client';
import { type Range, type Series, queryExemplars, queryRange } from '../api/prometheus';
import { useAnswer } from '../api/use';
import { Answered, Empty, Failure, Notes } from '../parts/state';
import { Graph } from '../plot/graph';
import { HeatMap } from '../plot/heatmap';
import { type Grid, gridOf } from '../plot/lines';
import { type TimeWindow, evaluation, refreshMillis } from '../timewindow';
import type { Panel, Query } from './state';
import { StatisticsLine } from './statistics';

interface Props {
  queries: Query[];
  panel: Panel;
  time: TimeWindow;
  runs: number;
  onZoom: (from: number, to: number) => void;
}

interface Result {
  name: string;
  series: Series[];
  histograms: Series[];
  notes: string[];
  error?: Error;
}

/** run returns the failure of a named query in its result, so that the other queries are still drawn. */
async function run({ name, expr }: Query, range: Range, signal: AbortSignal): Promise<Result> {
  const prefix = name && `Query ${name}: `;
  try {
    const { data, warnings, infos } = await queryRange(expr, range, signal);
    return { name, series: data.result, histograms: data.result.filter((s) => s.histograms), notes: [...warnings, ...infos].map((n) => prefix + n) };
  } catch (e) {
    if (!name || !(e instanceof ApiError) || e.status === 0) throw e;
    return { name, series: [], histograms: [], notes: [], error: new Error(prefix + e.message) };
  }
}

/** merge puts all results on one grid. Lines start with the name of their query, because their labels may be identical. */
function merge(results: Result[], range: Range): Grid {
  const grids = results.map((r) => gridOf(r.series, range));
  if (!results[0]!.name) return grids[0]!;
  const lines = results.flatMap(({ name }, i) => grids[i]!.lines.map((l) => ({ name: `${name}: ${l.name}`, short: `${name}: ${l.short}`, values: l.values })));
  const titles = results.flatMap(({ name }, i) => (grids[i]!.title ? [`· ${name} ${grids[i]!.title}`] : []));
  return { title: titles.join(' '), times: grids[0]!.times, lines };
}

export function GraphTab({ queries, panel, time, runs, onZoom }: Props) {
  const key = JSON.stringify(queries);
  const asked = useAnswer(async (signal) => {
    const range = evaluation(time);
    const began = performance.now();
    const results = await Promise.all(queries.map((q) => run(q, range, signal)));
    return { results, range, grid: merge(results, range), milliseconds: performance.now() - began };
  }, [key, time.range, time.end, time.step, runs], refreshMillis(time));
  const dots = useAnswer(async (signal) => {
    const found = await Promise.allSettled((panel.exemplars ? queries : []).map((q) => queryExemplars(q.expr, evaluation(time), signal)));
    return found.flatMap((f) => (f.status === 'fulfilled' ? f.value : []));
  }, [key, panel.exemplars, time.range, time.end, runs], panel.exemplars ? refreshMillis(time) : 0);
  return (
    <Answered asked={asked}>
      {({ results, grid, range, milliseconds }) => (
        <>
          {results.map((r) => r.error && <Failure key={r.name} error={r.error} />)}
          <Notes texts={results.flatMap((r) => r.notes)} />
          {results.map((r) => !r.error && r.series.length === 0 && <Empty key={r.name}>{r.name ? `Query ${r.name}` : 'The query'} returned no data in this time range.</Empty>)}
          {results.map((r) => r.histograms.length > 0 && (
            <div key={r.name}>
              {r.name && <p className="quiet">{r.name}: histogram heatmap</p>}
              <HeatMap series={r.histograms} range={range} exemplars={dots.data} onZoom={onZoom} />
            </div>
          ))}
          {grid.lines.length > 0 && <Graph grid={grid} stack={panel.stack} log={panel.log} exemplars={dots.data} onZoom={onZoom} height={320} />}
          <StatisticsLine series={results.reduce((n, r) => n + r.series.length, 0)} points={grid.times.length} step={range.step} milliseconds={milliseconds} />
        </>
      )}
    </Answered>
  );
}
