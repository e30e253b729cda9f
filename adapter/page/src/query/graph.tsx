import { type Matrix, type Range, queryExemplars, queryRange } from '../api/prometheus';
import type { Answer } from '../api/client';
import { useAnswer } from '../api/use';
import { Answered, Empty, Notes } from '../parts/state';
import { Graph } from '../plot/graph';
import { HeatMap } from '../plot/heatmap';
import { type Grid, gridOf } from '../plot/lines';
import { type TimeWindow, evaluation } from '../timewindow';
import type { Panel } from './state';
import { StatisticsLine } from './statistics';

interface Props {
  panel: Panel;
  time: TimeWindow;
  runs: number;
  onZoom: (from: number, to: number) => void;
}

interface Drawn extends Answer<Matrix> {
  range: Range;
  grid: Grid;
  milliseconds: number;
}

export function GraphTab({ panel, time, runs, onZoom }: Props) {
  const { expr } = panel;
  const asked = useAnswer<Drawn>(async (signal) => {
    const range = evaluation(time);
    const began = performance.now();
    const answer = await queryRange(expr, range, signal);
    return { ...answer, range, grid: gridOf(answer.data.result, range), milliseconds: performance.now() - began };
  }, [expr, time.range, time.end, time.step, runs]);
  const dots = useAnswer(async (signal) => (panel.exemplars ? queryExemplars(expr, evaluation(time), signal) : []), [expr, panel.exemplars, time.range, time.end, runs]);
  return (
    <Answered asked={asked}>
      {({ data, warnings, infos, grid, range, milliseconds }) => {
        const histograms = data.result.filter((s) => s.histograms);
        return (
          <>
            <Notes texts={[...warnings, ...infos]} />
            {data.result.length === 0 && <Empty>The query returned no data in this time range.</Empty>}
            {histograms.length > 0 && <HeatMap series={histograms} range={range} exemplars={dots.data} onZoom={onZoom} />}
            {grid.lines.length > 0 && <Graph grid={grid} stack={panel.stack} log={panel.log} exemplars={dots.data} onZoom={onZoom} height={320} />}
            <StatisticsLine series={data.result.length} points={grid.times.length} step={range.step} milliseconds={milliseconds} />
          </>
        );
      }}
    </Answered>
  );
}
