import type { Range } from './api/prometheus';
import { parseDuration } from './format/time';

/** TimeWindow is what people look at, in seconds: without end until now, without step a fitting one. */
export interface TimeWindow {
  range: number;
  end?: number;
  step?: number;
  /** The auto-refresh interval. */
  refresh?: number;
}

export const refreshIntervals = [5, 15, 30, 60, 300];

/** parseRefresh reads an interval from a URL, and rounds it to one that the UI offers. */
export function parseRefresh(text: string | null): number | undefined {
  const seconds = parseDuration(text ?? '');
  return seconds && (refreshIntervals.find((s) => s >= seconds) ?? refreshIntervals.at(-1));
}

export const refreshMillis = (w: TimeWindow) => (w.refresh ?? 0) * 1000;

const steps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 21600, 43200, 86400, 172800, 604800];
const wantedPoints = 300;
/** Prometheus' API gives at most 11,000 points a series. */
const mostPoints = 10_000;

export function autoStep(range: number): number {
  return steps.find((s) => range / s <= wantedPoints) ?? Math.ceil(range / wantedPoints / 604800) * 604800;
}

/** stepOf returns the step that is used, which is larger than the chosen one if that would give too many points. */
export const stepOf = (w: TimeWindow) => Math.max(ms(w.step ?? autoStep(w.range)), w.range / mostPoints > 1 ? Math.ceil(w.range / mostPoints) : Math.ceil((1000 * w.range) / mostPoints) / 1000);

/** evaluation is the window as times of evaluation: multiples of the step, so that the same times are asked again. */
export function evaluation(w: TimeWindow, now = Date.now() / 1000): Range {
  const step = stepOf(w);
  const end = Math.floor((w.end ?? now) / step) * step;
  const points = Math.max(1, Math.round(w.range / step));
  return { start: ms(end - points * step), end: ms(end), step: ms(step) };
}

/** QueryWindow has aligned steps, which the results cache needs, and the true end, which can be up to a step later. */
export interface QueryWindow extends Range {
  last: number;
}

export function queryWindow(w: TimeWindow, now = Date.now() / 1000): QueryWindow {
  const last = w.end ?? Math.ceil(now);
  const aligned = evaluation(w, last);
  return { ...aligned, last: Math.max(last, aligned.end) };
}

const ms = (seconds: number) => Math.round(seconds * 1000) / 1000;

/** medianInterval returns the usual number of whole seconds between times, or undefined for fewer than two. */
export function medianInterval(times: number[]): number | undefined {
  const sorted = times.toSorted((a, b) => a - b);
  const gaps = sorted.slice(1).map((at, i) => Math.round(at - sorted[i]!)).sort((a, b) => a - b);
  return gaps[Math.floor(gaps.length / 2)];
}
