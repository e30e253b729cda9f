import { useMemo } from 'react';
import { Empty } from '../parts/state';
import { Graph } from '../plot/graph';
import type { SQLAnswer } from './answer';
import { ResultTable } from './result';
import { seriesOfRows } from './series';

/** SQLPlot draws a result, or shows its rows if it cannot be drawn. */
export function SQLPlot({ answer }: { answer: SQLAnswer }) {
  const grid = useMemo(() => seriesOfRows(answer), [answer]);
  if (grid) {
    return (
      <>
        <Graph grid={grid} height={320} />
        <p className="quiet">Each point is a row. A line connects the rows however far apart they are, and stops at NULL.</p>
      </>
    );
  }
  return (
    <>
      {answer.rows.length > 0 && <Empty>To draw a graph, the result needs a time column and a numeric column.</Empty>}
      <ResultTable answer={answer} />
    </>
  );
}
