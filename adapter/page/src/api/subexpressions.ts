import { type TimeWindow, queryWindow } from '../timewindow';
import { data } from './client';
import { queryReader } from './read';

export interface Part {
  expr: string;
  depth: number;
  query: string;
  /** A part that cannot be evaluated by itself has neither this nor an error. */
  series?: number;
  error?: string;
}

export interface Subexpressions {
  subexpressions: Part[];
  truncated: boolean;
  approximate?: boolean;
  reasons: { text: string }[];
}

/** Probed is a range query if it has a range, and otherwise an instant query at its end. */
export interface Probed extends Partial<Omit<TimeWindow, 'refresh'>> {
  query: string;
  /** Whether to count all parts, and not only those that explain an empty result. */
  counts: boolean;
}

export const subexpressionsOf = queryReader('api/v1/subexpressions', ({ query, counts, range, end, step }: Probed, via) => {
  const steps = range === undefined ? undefined : queryWindow({ range, end, step });
  const times = steps ? { start: String(steps.start), end: String(steps.end), step: String(steps.step) } : { time: String(end ?? Date.now() / 1000) };
  return data<Subexpressions>('api/v1/subexpressions', { query, counts: String(counts), ...times }, { ...via, method: 'POST' });
});
