import type { Via } from '../api/client';
import { type Exemplar, type Series, queryExemplars, queryRange } from '../api/prometheus';
import { queryReader } from '../api/read';
import { seriesName } from '../format/promql';
import { type QueryWindow, type TimeWindow, queryWindow } from '../timewindow';

/** GraphRequest keeps "now" relative, so that a refresh is the same request. */
export interface GraphRequest extends Omit<TimeWindow, 'refresh'> {
  query: string;
}

export const graphRequest = (query: string, { range, end, step }: TimeWindow): GraphRequest => ({ query, range, end, step });

export interface Graphed {
  window: QueryWindow;
  series: Series[];
  notes: string[];
  milliseconds: number;
}

/** These functions return something else in a query of a single time. */
const usesRange = /\b(start|end|range)\s*\(/i;

/** loadGraph evaluates an expression at the aligned steps, and once more at the true end of the window. */
export async function loadGraph(query: string, window: QueryWindow, via: Via): Promise<Graphed> {
  const began = performance.now();
  const { step, end, last } = window;
  const omitsEnd = last > end && usesRange.test(query);
  const ranges = last > end && !omitsEnd ? [window, { start: last, end: last, step }] : [window];
  const answers = await Promise.all(ranges.map((range) => queryRange(query, range, via)));
  const notes = new Set(answers.flatMap((a) => [...a.warnings, ...a.infos]));
  if (omitsEnd) notes.add('The graph ends at the last full step, because the query uses start(), end() or range().');
  return { window, series: joined(answers.flatMap((a) => a.data.result)), notes: [...notes], milliseconds: performance.now() - began };
}

/** joined merges the parts of each series. */
function joined(parts: Series[]): Series[] {
  const concat = <T>(a?: T[], b?: T[]) => (a && b ? [...a, ...b] : (a ?? b));
  const all = new Map<string, Series>();
  for (const part of parts) {
    const before = all.get(seriesName(part.metric));
    all.set(seriesName(part.metric), { metric: part.metric, values: concat(before?.values, part.values), histograms: concat(before?.histograms, part.histograms) });
  }
  return [...all.values()];
}

/** group has all expressions of the graph. It is in the key so that they run together, and "now" is the same time for each. */
export const graphOf = queryReader('graph', (request: GraphRequest & { group: string[] }, via) => loadGraph(request.query, queryWindow(request), via));

export const exemplarsOf = queryReader('exemplars', (request: GraphRequest, via): Promise<Exemplar[]> => {
  const window = queryWindow(request);
  return queryExemplars(request.query, { ...window, end: window.last }, via);
});
