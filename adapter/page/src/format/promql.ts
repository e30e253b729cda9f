import type { Labels } from '../api/prometheus';

const plain = /^[a-zA-Z_:][a-zA-Z0-9_:]*$/;
const plainLabel = /^[a-zA-Z_][a-zA-Z0-9_]*$/;

/** quote writes a string literal of PromQL. */
export const quote = (text: string) => JSON.stringify(text);

const matcher = ([name, value]: [string, string]) => `${plainLabel.test(name) ? name : quote(name)}=${quote(value)}`;

/** selector is the expression that selects series by metric and labels. */
export function selector(metric: string, labels: Labels = {}): string {
  const matchers = Object.entries(labels).map(matcher);
  if (!plain.test(metric)) return `{${[quote(metric), ...matchers].join(', ')}}`;
  return metric + (matchers.length ? `{${matchers.join(', ')}}` : '');
}

/** seriesName is how a result is called; without labels it is {}. */
export function seriesName(labels: Labels): string {
  const { __name__: name = '', ...rest } = labels;
  if (name) return selector(name, rest);
  return `{${Object.entries(rest).map(matcher).join(', ')}}`;
}

/** Legend tells the series of one answer apart: title says once what they share, names have the rest. */
export interface Legend {
  title: string;
  names: string[];
}

export function legend(series: Labels[]): Legend {
  const first = series[0] ?? {};
  const labels = [...new Set(series.flatMap(Object.keys))];
  const differ = labels.filter((l) => series.some((s) => s[l] !== first[l]));
  if (differ.length === 0) return { title: '', names: series.map(seriesName) };
  const only = (of: Labels, which: string[]) => Object.fromEntries(which.filter((l) => of[l] !== undefined).map((l) => [l, of[l]!]));
  const shared = labels.filter((l) => !differ.includes(l));
  const title = shared.length > 0 ? `matching ${seriesName(only(first, shared))}` : '';
  if (differ.length > 1) return { title, names: series.map((s) => seriesName(only(s, differ))) };
  const [label] = differ as [string];
  const name = label === '__name__' ? 'metric' : label;
  return { title: `by ${name}${title && `, ${title}`}`, names: series.map((s) => s[label] ?? `(no ${name})`) };
}
