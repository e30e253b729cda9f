import { useEffect } from 'react';
import { queryExemplars } from '../api/prometheus';
import { queryReader, useRead } from '../api/read';
import { count } from '../format/number';
import { Answered, Empty, Notes } from '../parts/state';
import { Graph } from '../plot/graph';
import { HeatMap } from '../plot/heatmap';
import { type Grid, gridOf } from '../plot/lines';
import { loadGraph } from '../plot/query';
import { type TimeWindow, queryWindow, refreshMillis } from '../timewindow';
import type { Suggestion } from './suggest';

interface Props {
  suggestion: Suggestion;
  /** How many lines there should be, if that is known. */
  series?: number;
  /** Whether the metric has no samples in the range, so that no other query would draw any. */
  isEmpty: boolean;
  time: TimeWindow;
  /** The names of the lines that are shown alone. */
  selected: string[];
  onSelect: (names: string[]) => void;
  onZoom: (from: number, to: number) => void;
  /** Called if PromQL warns that a histogram under rate is not a counter. Neither its name nor its metadata says so. */
  onGaugeHistogram: () => void;
}

const notCounterWarning = 'native histogram metric is not a counter';

const plotOf = queryReader('suggested plot', async ({ queries, heatmap, ...time }: Pick<Suggestion, 'queries' | 'heatmap'> & TimeWindow, via) => {
  const window = queryWindow(time);
  const results = await Promise.all(queries.map((q) => loadGraph(q.expr, window, via)));
  const exemplars = heatmap ? await queryExemplars(queries[0]!.expr, { ...window, end: window.last }, via) : [];
  const grids = results.map((r) => gridOf(r.series, window));
  const histograms = results.flatMap((r) => r.series.filter((s) => s.histograms));
  return { window, exemplars, histograms, notes: [...new Set(results.flatMap((r) => r.notes))], grid: grids.length === 1 && !queries[0]!.name ? grids[0]! : named(grids, queries) };
});

export function SuggestedPlot({ suggestion: { queries, heatmap, unit }, series = 0, isEmpty, time, selected, onSelect, onZoom, onGaugeHistogram }: Props) {
  const asked = useRead(plotOf({ queries, heatmap, range: time.range, end: time.end }), { refresh: refreshMillis(time) });
  const isRate = queries[0]!.expr.includes('rate(');
  const isGaugeHistogram = asked.data?.notes.some((note) => note.includes(notCounterWarning));
  useEffect(() => (isGaugeHistogram ? onGaugeHistogram() : undefined), [isGaugeHistogram]);
  return (
    <div className="graph-area">
      <Answered asked={asked}>
        {({ window, exemplars, histograms, notes, grid }) => {
          const drawn = grid.lines.length + histograms.length;
          const why = isRate && !isEmpty ? ' A rate needs at least two samples, so try Raw values.' : '';
          return (
            <>
              <Notes texts={drawn > 0 && drawn < series ? [...notes, `Not drawn: ${count(series - drawn, 'series', 'series')} without data in this time range.${why}`] : notes} />
              {drawn === 0 && <Empty>No data in this time range.{why}</Empty>}
              {histograms.length > 0 && <HeatMap series={histograms} range={window} unit={unit} countUnit={isRate ? '/s' : ''} exemplars={exemplars} onZoom={onZoom} />}
              {grid.lines.length > 0 && <Graph grid={grid} unit={unit} selected={selected} onSelect={onSelect} onZoom={onZoom} />}
            </>
          );
        }}
      </Answered>
    </div>
  );
}

/** named joins the lines of several queries, each called after its query. */
function named(grids: Grid[], queries: Suggestion['queries']): Grid {
  const lines = grids.flatMap((g, i) => g.lines.map((l) => ({ name: queries[i]?.name || l.name, values: l.values })));
  const lacksPercentiles = grids.length > 1 && grids.some((g) => g.notes.length > 0);
  const notes = lacksPercentiles ? ['Percentiles are not drawn where the histogram has no observations.'] : grids[0]!.notes;
  return { times: grids[0]!.times, lines, notes };
}
