import type { Range, Series } from '../api/prometheus';
import { legend, seriesName } from '../format/promql';

/** Line is one series on the grid of times that all lines share; null where it has no sample. */
export interface Line {
  name: string;
  /** The name where all lines are listed, without what they share. */
  short?: string;
  values: (number | null)[];
}

export interface Grid {
  /** What the lines share, or what they differ by. */
  title?: string;
  times: number[];
  lines: Line[];
}

/** gridOf puts the floats of a range query on its evaluation times. */
export function gridOf(series: Series[], range: Range): Grid {
  const points = Math.floor((range.end - range.start) / range.step + 1e-6) + 1;
  const times = Array.from({ length: points }, (_, i) => range.start + i * range.step);
  const floats = series.filter((s) => s.values);
  const { title, names } = legend(floats.map((s) => s.metric));
  const lines = floats.map((s, i) => {
    const values = new Array<number | null>(points).fill(null);
    for (const [at, text] of s.values!) {
      const v = parse(text);
      values[Math.round((at - range.start) / range.step)] = Number.isFinite(v) ? v : null;
    }
    return { name: seriesName(s.metric), short: names[i], values };
  });
  return { title, times, lines };
}

/** parse reads a value as the API writes it. */
export function parse(text: string): number {
  if (text === '+Inf') return Infinity;
  if (text === '-Inf') return -Infinity;
  return Number(text);
}

export interface Summary {
  last: number | null;
  min: number;
  max: number;
  mean: number;
}

export function summary(values: (number | null)[]): Summary {
  let last: number | null = null;
  let min = Infinity;
  let max = -Infinity;
  let sum = 0;
  let n = 0;
  for (const v of values) {
    if (v === null) continue;
    last = v;
    min = Math.min(min, v);
    max = Math.max(max, v);
    sum += v;
    n++;
  }
  return { last, min, max, mean: Math.min(Math.max(sum / n, min), max) }; // The sum has rounding errors.
}

/** stacked adds up the lines that are shown, from the first on. */
export function stacked(lines: Line[], shown: (i: number) => boolean): (number | null)[][] {
  const sums = new Array<number>(lines[0]?.values.length ?? 0).fill(0);
  return lines.map((line, i) => (shown(i) ? line.values.map((v, at) => (sums[at]! += v ?? 0)) : line.values));
}

/** isolated returns the indexes of the values in runs that span fewer than minSteps steps. A line through those is too short to see. */
export function isolated(values: ArrayLike<number | null | undefined>, minSteps: number, joinGaps: boolean): number[] {
  const found: number[] = [];
  let run: number[] = [];
  const endRun = () => {
    if (run.length > 0 && run.at(-1)! - run[0]! < minSteps) run.forEach((i) => found.push(i));
    run = [];
  };
  for (let i = 0; i < values.length; i++) {
    if (values[i] != null) run.push(i);
    else if (!joinGaps && run.length > 0) endRun();
  }
  endRun();
  return found;
}
