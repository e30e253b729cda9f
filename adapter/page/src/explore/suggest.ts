import type { Labels } from '../api/prometheus';
import { duration } from '../format/time';
import { selector } from '../format/promql';
import type { Metric } from './metrics';
import { eachSeries } from './split';

/** Suggestion is what to plot of a metric at first sight. */
export interface Suggestion {
  about: string;
  unit: string;
  heatmap: boolean;
  queries: { name: string; expr: string }[];
}

const quantiles = [0.5, 0.9, 0.99];

export interface Facts {
  labels: Labels;
  /** What a line stands for. */
  split: string;
  step: number;
  /** The metric is a native histogram that is not a counter, such as a recorded rate. */
  isGaugeHistogram?: boolean;
}

/** measure is the expression of what each series of a metric tells. */
export function measure(metric: Metric, labels: Labels, step: number): string {
  const from = selector(metric.name, labels);
  return metric.type === 'counter' ? `rate(${from}[${window(step)}])` : from;
}

/** window has samples enough for a rate, and leaves none out between steps. */
const window = (step: number) => duration(Math.max(300, step));

export function suggest(metric: Metric, facts: Facts): Suggestion {
  const from = selector(metric.name, facts.labels);
  const unit = unitOf(metric);
  const over = window(facts.step);
  const single = (about: string, expr: string, itsUnit = unit): Suggestion => ({ about, unit: itsUnit, heatmap: false, queries: [{ name: '', expr }] });

  if (metric.type === 'histogram') {
    const classic = metric.name.endsWith('_bucket');
    const all = facts.isGaugeHistogram ? `sum(avg_over_time(${from}[${over}]))` : `sum${classic ? ' by (le) ' : ''}(rate(${from}[${over}]))`;
    const lines = quantiles.map((q) => ({ name: `p${q * 100}`, expr: `histogram_quantile(${q}, ${all})` }));
    if (classic) return { about: `Percentiles (${over} window)`, unit, heatmap: false, queries: lines };
    return { about: `Distribution (${over} window)`, unit, heatmap: true, queries: [{ name: '', expr: all }, ...lines] };
  }
  const expr = measure(metric, facts.labels, facts.step);
  const each = facts.split === eachSeries;
  const by = facts.split && ` by (${facts.split})`;
  if (metric.type === 'counter') {
    const perSecond = unit === 'seconds' ? 'ratio' : unit === 'bytes' ? 'bytes/s' : '/s';
    return single(each ? `${over} rate` : `Sum of ${over} rate`, each ? expr : `sum${by} (${expr})`, perSecond);
  }
  return single(each ? 'Value' : 'Average value', each ? expr : `avg${by} (${expr})`);
}

export function unitOf(metric: { name: string; unit: string }): string {
  if (['bytes', 'seconds', 'ratio'].includes(metric.unit)) return metric.unit;
  return /_(bytes|seconds|ratio)(_total|_sum|_bucket)?$/.exec(metric.name)?.[1] ?? '';
}
