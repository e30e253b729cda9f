import { type Answer, type Via, call, data } from './client';
import { get, reader } from './read';

export type Labels = Record<string, string>;

/** A bucket: which bounds are included, lower bound, upper bound, count. */
export type Bucket = [number, string, string, string];

export interface Histogram {
  count: string;
  sum: string;
  buckets?: Bucket[];
}

export interface Series {
  metric: Labels;
  values?: [number, string][];
  histograms?: [number, Histogram][];
}

export interface Sample {
  metric: Labels;
  value?: [number, string];
  histogram?: [number, Histogram];
}

export interface Matrix {
  resultType: 'matrix';
  result: Series[];
}

export type Instant =
  | { resultType: 'vector'; result: Sample[] }
  | { resultType: 'matrix'; result: Series[] }
  | { resultType: 'scalar' | 'string'; result: [number, string] };

/** A range of evaluation times in seconds, ends included. */
export interface Range {
  start: number;
  end: number;
  step: number;
}

const rangeParams = (r: Range) => ({ start: String(r.start), end: String(r.end), step: String(r.step) });

export function queryRange(query: string, range: Range, via: Via): Promise<Answer<Matrix>> {
  return call('api/v1/query_range', { query, ...rangeParams(range) }, { ...via, method: 'POST' });
}

/** queryInstant answers with limit series at most, if that is given. */
export function queryInstant(query: string, time: number, via: Via, limit?: number): Promise<Answer<Instant>> {
  return call('api/v1/query', { query, time: String(time), limit: limit?.toString() }, { ...via, method: 'POST' });
}

export const formatQuery = (query: string) => data<string>('api/v1/format_query', { query }, { method: 'POST' });

export interface Exemplar {
  labels: Labels;
  value: string;
  timestamp: number;
}

export async function queryExemplars(query: string, range: Range, via: Via): Promise<Exemplar[]> {
  const found = await data<{ seriesLabels: Labels; exemplars: Exemplar[] }[]>(
    'api/v1/query_exemplars',
    { query, start: String(range.start), end: String(range.end) },
    { ...via, method: 'POST' },
  );
  return found.flatMap((s) => s.exemplars);
}

export interface Metadata {
  type: string;
  help: string;
  unit: string;
}

/** metadata returns an object without a prototype, because a metric can be named "constructor". */
export const metadata = reader('api/v1/metadata', async (_: void, via) =>
  Object.assign(Object.create(null), await data('api/v1/metadata', {}, via)) as Record<string, Metadata[]>);

export const labelNames = (match: string[] = []) => get<string[]>('api/v1/labels', { 'match[]': match });

export const labelValues = (name: string, match: string[] = []) =>
  get<string[]>(`api/v1/label/${encodeURIComponent(escapeName(name))}/values`, { 'match[]': match });

export const metricNames = () => labelValues('__name__');

/** Names that are not [a-zA-Z0-9_] are written in Prometheus' U__ form in a path. */
function escapeName(name: string): string {
  if (/^[a-zA-Z_][a-zA-Z0-9_]*$/.test(name)) return name;
  const escaped = [...name].map((c) => (/[a-zA-Z0-9]/.test(c) ? c : c === '_' ? '__' : `_${c.codePointAt(0)!.toString(16)}_`));
  return `U__${escaped.join('')}`;
}
