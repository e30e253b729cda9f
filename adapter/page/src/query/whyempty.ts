// Finds the innermost part of a PromQL expression that returns nothing, and says why.
import { type Via, data } from '../api/client';
import { type Labels, type Sample, type Series, labelValues, metricNames, queryInstant } from '../api/prometheus';
import { labelName, quote, selector, seriesName } from '../format/promql';
import { duration } from '../format/time';
import { medianInterval } from '../timewindow';
import { nearest } from './nearest';

/** Emptied is a query without a result. The range is the one on screen, even for an instant query, because the reasons refer to it. */
export interface Emptied {
  query: string;
  range: number;
  end?: number;
  /** A graph is empty at every step, so series that have ended do not explain it. */
  isGraph?: boolean;
}

interface Part {
  expr: string;
  depth: number;
  query: string;
}

interface Matcher {
  name: string;
  type: string;
  value: string;
}

export interface Matching {
  on: boolean;
  labels: string[];
}

/** Node has the fields of /api/v1/parse_query that matter here. Durations are in milliseconds. */
interface Node {
  type: string;
  expr?: Node;
  op?: string;
  matching?: Matching | null;
  matchers?: Matcher[];
  offset?: number;
  range?: number;
}

/** So many series of each operand are compared. */
const maxSeries = 1000;
const maxValues = 10;
const lookback = 300;
/** The sample interval is measured over at least so many seconds, because a short range may have too few samples. */
const minMeasured = 3600;

export async function explainEmpty({ query, range, end = Date.now() / 1000, isGraph }: Emptied, via: Via): Promise<string[]> {
  const { subexpressions: parts } = await data<{ subexpressions: Part[] }>('api/v1/subexpressions', { query }, { ...via, method: 'POST' });
  if (parts.length === 0) return [];
  return explainAt(parts, { range, end, when: 'the end of the time range', mayGoBack: isGraph }, via);
}

/** Moment is the time at which the parts of a query are evaluated, and its name in the reasons. */
interface Moment {
  range: number;
  end: number;
  when: string;
  /** Whether a selector whose series have ended moves the search to their last sample. */
  mayGoBack?: boolean;
}

async function explainAt(parts: Part[], { range, end, when, mayGoBack }: Moment, via: Via): Promise<string[]> {
  const explain = async (at: number): Promise<string[]> => {
    const operands: Labels[][] = [];
    for (const child of childrenOf(parts, at)) {
      const { data: found } = await queryInstant(parts[child]!.query, end, via, maxSeries);
      if (found.resultType !== 'vector') continue;
      if (found.result.length === 0) return explain(child);
      operands.push(found.result.map((s) => s.metric));
    }
    const { expr } = parts[at]!;
    let node = await data<Node>('api/v1/parse_query', { query: expr }, { ...via, method: 'POST' });
    while (node.type === 'parenExpr') node = node.expr!;
    if (node.matchers) {
      const shifted = end - (node.offset ?? 0) / 1000;
      const tooShort = node.range ? await explainWindow(node.matchers, node.range / 1000, range, shifted, via) : undefined;
      if (tooShort) return [tooShort];
      const ended = mayGoBack ? await secondsSinceLastSample(node.matchers, range, shifted, via) : undefined;
      if (ended) return explainAt(parts, { range: range - ended, end: end - ended, when: `the last sample of ${selectorOf(node.matchers)}` }, via);
      return explainSelector(node.matchers, shifted - range - (node.range ? node.range / 1000 : lookback), shifted, when, via);
    }
    const isJoin = node.type === 'binaryExpr' && operands.length === 2 && node.op !== 'unless' && operands.every((o) => o.length < maxSeries);
    const mismatch = isJoin ? explainMismatch(operands[0]!, operands[1]!, node.matching ?? { on: false, labels: [] }) : [];
    if (mismatch.length > 0) return [`The two sides of "${node.op}" have series, but their labels do not match.`, ...mismatch];
    const needsTwo = node.type === 'call' && /^(i?rate|increase|i?delta|deriv)\(/.test(expr) ? ' It needs at least two samples in its window, so try a longer one.' : '';
    return operands.length > 0 ? [`At ${when}, ${expr} has input, but returns nothing.${needsTwo}`] : [];
  };
  return explain(0);
}

/** childrenOf returns the indexes of a part's operands. The parts are in depth-first order. */
function childrenOf(parts: Part[], at: number): number[] {
  const children: number[] = [];
  for (let i = at + 1; i < parts.length && parts[i]!.depth > parts[at]!.depth; i++) if (parts[i]!.depth === parts[at]!.depth + 1) children.push(i);
  return children;
}

/** explainMismatch describes the two series that are closest to matching. It returns nothing if any do match. */
export function explainMismatch(left: Labels[], right: Labels[], { on, labels }: Matching): string[] {
  const counts = (name: string) => (on ? labels.includes(name) : name !== '__name__' && !labels.includes(name));
  const signatures = (side: Labels[]) => side.map((s) => new Map(Object.entries(s).filter(([name]) => counts(name))));
  const names = [...new Set([...left, ...right].flatMap(Object.keys))].filter(counts);
  const others = signatures(right);
  let best: { differing: string[]; pair: Map<string, string>[] } | undefined;
  for (const l of signatures(left)) {
    for (const r of others) {
      const differing = names.filter((name) => l.get(name) !== r.get(name));
      if (differing.length === 0) return [];
      if (!best || differing.length < best.differing.length) best = { differing, pair: [l, r] };
    }
  }
  if (!best) return [];
  const [l, r] = best.pair.map((s) => seriesName(Object.fromEntries(s)));
  return [`The closest are ${l} on the left and ${r} on the right, which differ in: ${best.differing.join(', ')}. Choose the labels to match with on() or ignoring().`];
}

const written = (m: Matcher) => labelName(m.name) + m.type + quote(m.value);
const selectorOf = (matchers: Matcher[]) => `{${matchers.map(written).join(', ')}}`;

/** explainWindow says so if even the series with the most samples has no two of them within a window. */
async function explainWindow(matchers: Matcher[], window: number, range: number, end: number, via: Via): Promise<string | undefined> {
  const first = async <T>(expr: string) => ((await queryInstant(expr, end, via, 1)).data.result as T[])[0];
  const span = Math.ceil(Math.max(range, minMeasured) + window);
  const densest = await first<Sample>(`topk(1, count_over_time(${selectorOf(matchers)}[${span}s]))`);
  if (!densest || Number(densest.value![1]) > span / window + 1) return undefined;
  const itsLabels = Object.entries(densest.metric).map(([name, value]) => ({ name, type: '=', value }));
  const series = await first<Series>(`${selectorOf([...matchers, ...itsLabels])}[${span}s]`);
  const interval = medianInterval([...(series?.values ?? []), ...(series?.histograms ?? [])].map(([at]) => at));
  if (interval === undefined || interval < window) return undefined;
  return `The window of ${duration(window)} is too short: ${selectorOf(matchers)} has a sample about every ${duration(interval)}. Try [${duration(4 * interval)}].`;
}

/** secondsSinceLastSample returns nothing if there is no sample in the range, or if its time cannot be queried. */
async function secondsSinceLastSample(matchers: Matcher[], range: number, end: number, via: Via): Promise<number | undefined> {
  const params = { query: `max(timestamp(${selectorOf(matchers)}))`, time: String(end), lookback_delta: String(range) };
  const found = await data<{ result: Sample[] }>('api/v1/query', params, { ...via, method: 'POST' }).catch(() => undefined);
  const last = found?.result[0];
  return last && end - Number(last.value![1]);
}

async function explainSelector(matchers: Matcher[], start: number, end: number, when: string, via: Via): Promise<string[]> {
  const hasSeries = async (some: Matcher[]) =>
    (await data<unknown[]>('api/v1/series', { 'match[]': selectorOf(some), start: String(start), end: String(end), limit: '1' }, { ...via, method: 'POST' })).length > 0;
  const metric = matchers.find((m) => m.name === '__name__' && m.type === '=');
  if (await hasSeries(matchers)) return [`${selectorOf(matchers)} has no samples at ${when}, but may have earlier ones.`];
  if (!metric) return [`No series matches ${selectorOf(matchers)} in this time range.`];
  if (!(await hasSeries([metric]))) {
    const names = await metricNames().load(via.signal);
    if (names.includes(metric.value)) return [`The metric ${metric.value} has no samples in this time range. Explore shows when it last had any.`];
    const meant = nearest(metric.value, names);
    return [`There is no metric named ${metric.value}.${meant === undefined ? '' : ` Did you mean ${selector(meant)}?`}`];
  }
  for (const m of matchers.filter((other) => other !== metric)) {
    if (await hasSeries([metric, m])) continue;
    const values = await labelValues(m.name, [selectorOf([metric])], { start: String(start), end: String(end) }).load(via.signal);
    const known = values.length === 0 ? `None has the label ${m.name}.` : `The values of ${m.name} ${values.length > maxValues ? 'include' : 'are'} ${values.slice(0, maxValues).map(quote).join(', ')}.`;
    return [`No series of ${metric.value} has ${written(m)} in this time range. ${known}`];
  }
  return [`Each matcher of ${selectorOf(matchers)} selects some series, but no series has all of them.`];
}
