import { queryExemplars, queryRange } from '../api/prometheus';
import { useAnswer } from '../api/use';
import { Answered, Empty, Notes } from '../parts/state';
import { Graph } from '../plot/graph';
import { HeatMap } from '../plot/heatmap';
import { type Grid, gridOf } from '../plot/lines';
import { type TimeWindow, evaluation, refreshMillis } from '../timewindow';
import type { Suggestion } from './suggest';

interface Props {
  suggestion: Suggestion;
  time: TimeWindow;
  runs: number;
  onZoom: (from: number, to: number) => void;
  /** Called if PromQL warns that a histogram under rate is not a counter. Neither its name nor its metadata says so. */
  onGaugeHistogram: () => void;
}

const notCounterWarning = 'native histogram metric is not a counter';

export function SuggestedPlot({ suggestion, time, runs, onZoom, onGaugeHistogram }: Props) {
  const { queries, heatmap, unit } = suggestion;
  const asked = useAnswer(async (signal) => {
    const range = evaluation(time);
    const answers = await Promise.all(queries.map((q) => queryRange(q.expr, range, signal)));
    if (answers.some((a) => a.warnings.some((w) => w.includes(notCounterWarning)))) onGaugeHistogram();
    const exemplars = heatmap ? await queryExemplars(queries[0]!.expr, range, signal) : [];
    const grids = answers.map((a) => gridOf(a.data.result, range));
    return { range, answers, exemplars, grid: grids.length === 1 ? grids[0]! : named(grids, queries) };
  }, [queries.map((q) => q.expr).join('\n'), time.range, time.end, runs], refreshMillis(time));
  return (
    <Answered asked={asked}>
      {({ range, answers, exemplars, grid }) => {
        const histograms = answers.flatMap((a) => a.data.result.filter((s) => s.histograms));
        return (
          <>
            <Notes texts={[...new Set(answers.flatMap((a) => [...a.warnings, ...a.infos]))]} />
            {histograms.length === 0 && grid.lines.length === 0 && <Empty>No data in this time range. Rates require at least two samples.</Empty>}
            {histograms.length > 0 && <HeatMap series={histograms} range={range} unit={unit} exemplars={exemplars} onZoom={onZoom} />}
            {grid.lines.length > 0 && <Graph grid={grid} unit={unit} onZoom={onZoom} />}
          </>
        );
      }}
    </Answered>
  );
}

/** named joins the lines of several queries, each called after its query. */
function named(grids: Grid[], queries: Suggestion['queries']): Grid {
  const lines = grids.flatMap((g, i) => g.lines.map((l) => ({ name: queries[i]?.name || l.name, values: l.values })));
  return { times: grids[0]!.times, lines };
}
