import type { Labels } from '../api/prometheus';

const plain = /^[a-zA-Z_:][a-zA-Z0-9_:]*$/;
const plainLabel = /^[a-zA-Z_][a-zA-Z0-9_]*$/;

/** The words that are not names everywhere, in any case. */
const keywords = new Set(`and or unless atan2 bitand bitor bitxor sum avg count min max group stddev stdvar topk bottomk count_values quantile limitk limit_ratio offset smoothed
  anchored by without on ignoring group_left group_right fill fill_left fill_right bool start end step range max_of min_of inf nan`.split(/\s+/));
const isKeyword = (name: string) => keywords.has(name.toLowerCase());

/** quote writes a string literal of PromQL. */
export const quote = (text: string) => JSON.stringify(text);

/** labelName writes the name of a label so that it is valid in a selector and in a grouping, which allows most keywords. */
export const labelName = (name: string) => (plainLabel.test(name) && !/^(without|inf|nan)$/i.test(name) ? name : quote(name));

const matcher = ([name, value]: [string, string]) => `${plainLabel.test(name) ? name : quote(name)}=${quote(value)}`;

/** selector is the expression that selects series by metric and labels. */
export function selector(metric: string, labels: Labels = {}): string {
  const matchers = Object.entries(labels).map(matcher);
  if (!plain.test(metric) || isKeyword(metric)) return `{${[quote(metric), ...matchers].join(', ')}}`;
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

export function legend(all: Labels[]): Legend {
  const series = all.map((s) => Object.assign(Object.create(null), s) as Labels); // A label can be named "constructor".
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
