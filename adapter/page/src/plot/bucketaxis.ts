import { digitsForAll, short } from '../format/number';
import type { Bucket } from './buckets';

export interface Tick {
  position: number;
  label: string;
}

/** The height of a row, as a fraction of the logarithmic parts of the axis. */
const rowFraction = 0.1;

/** Up to this many bounds are labelled themselves, as suits custom buckets. More get round numbers. */
const maxLabelledBounds = 24;

/**
 * BucketAxis gives every bucket a place, in the order of their values. It is logarithmic, and mirrored for negative values.
 * An interval that has no logarithmic size, because it reaches zero or infinity, becomes a row of a fixed height.
 * Positions start at 0, and a doubling of the value adds 1.
 */
export class BucketAxis {
  readonly height: number;
  private readonly bounds: number[];
  private readonly positions = new Map<number, number>();
  private readonly zeroThresholds = new Set<number>();

  constructor(columns: Iterable<Bucket[]>) {
    const bounds = new Set<number>();
    for (const column of columns) {
      for (const b of column) {
        bounds.add(b.low).add(b.high);
        if (b.isZero) this.zeroThresholds.add(b.high);
      }
    }
    this.bounds = [...bounds].sort((a, b) => a - b);
    const intervals = this.bounds.slice(1).map((high, i) => [this.bounds[i]!, high] as const);
    const logarithmic = intervals.filter(([low, high]) => this.isLogarithmic(low, high)).reduce((sum, [low, high]) => sum + doublings(low, high), 0);
    const row = rowFraction * logarithmic || 1;
    let position = 0;
    this.positions.set(this.bounds[0]!, 0);
    for (const [low, high] of intervals) {
      if (this.isLogarithmic(low, high)) position += doublings(low, high);
      else position += hasLogarithm(low, high) ? Math.min(doublings(low, high), row / 2) : row;
      this.positions.set(high, position);
    }
    this.height = position || row;
  }

  /** The usual zero threshold is 2^-128, and infinite observations lie above 2^1023. The gaps up to those would fill the axis. */
  private isLogarithmic(low: number, high: number): boolean {
    return hasLogarithm(low, high) && !this.isExtreme(low) && !this.isExtreme(high);
  }

  private isExtreme(bound: number): boolean {
    return this.zeroThresholds.has(Math.abs(bound)) || Math.abs(bound) === Number.MAX_VALUE;
  }

  /** position returns NaN for a value beyond all buckets. Within a row, it returns the middle. */
  position(value: number): number {
    const exact = this.positions.get(value);
    if (exact !== undefined) return exact;
    const next = this.bounds.findIndex((b) => b > value);
    if (next < 1) return NaN;
    const [low, high] = [this.bounds[next - 1]!, this.bounds[next]!];
    const fraction = hasLogarithm(low, high) ? doublings(low, value) / doublings(low, high) : 0.5;
    return this.position(low) + fraction * (this.position(high) - this.position(low));
  }

  /** ticks returns labels that are at least minDistance apart. Those of rows take precedence. */
  ticks(unit: string, minDistance: number): Tick[] {
    const chosen = this.rowTicks(unit);
    const values: number[] = [];
    const positions = chosen.map((t) => t.position);
    for (const value of this.tickValues()) {
      const position = this.position(value);
      if (positions.some((p) => Math.abs(p - position) < minDistance)) continue;
      values.push(value);
      positions.push(position);
    }
    const digits = digitsForAll(values, 3);
    return [...chosen, ...values.map((v) => ({ position: this.position(v), label: short(v, unit, digits) }))].sort((a, b) => a.position - b.position);
  }

  private rowTicks(unit: string): Tick[] {
    const { bounds } = this;
    const between = (low: number, high: number, label: string) => ({ position: (this.position(low) + this.position(high)) / 2, label });
    if (bounds.every((b) => !Number.isFinite(b))) return [between(-Infinity, Infinity, 'All')];
    const ticks: Tick[] = [];
    if (bounds[0] === -Infinity) ticks.push(between(-Infinity, bounds[1]!, below(bounds[1]!, unit)));
    if (this.zeroThresholds.size > 0) ticks.push({ position: this.position(0), label: short(0, unit) });
    if (bounds.at(-1) === Infinity) ticks.push(between(bounds.at(-2)!, Infinity, above(bounds.at(-2)!, unit)));
    return ticks;
  }

  /** tickValues returns the values that could be labelled, the most useful first. */
  private tickValues(): number[] {
    const ordinary = this.bounds.filter((b) => Number.isFinite(b) && !this.isExtreme(b));
    if (ordinary.length <= maxLabelledBounds) return ordinary;
    const sides = [ordinary.filter((b) => b < 0), ordinary.filter((b) => b > 0)];
    const powers = [...new Set(ordinary.filter((b) => b !== 0).map((b) => Math.floor(Math.log10(Math.abs(b)))))];
    const round = [1, 5, 2].flatMap((digit) => powers.flatMap((power) => [Number(`${digit}e${power}`), Number(`-${digit}e${power}`)]));
    const inRange = round.filter((v) => sides.some((side) => side[0]! <= v && v <= side.at(-1)!));
    return inRange.length >= 3 ? inRange : ordinary;
  }
}

// These label the open-ended rows. Only infinite observations lie beyond the largest number.
const below = (bound: number, unit: string) => (bound === -Number.MAX_VALUE ? '-Inf' : `≤ ${short(bound, unit, 3)}`);
const above = (bound: number, unit: string) => (bound === Number.MAX_VALUE ? '+Inf' : `> ${short(bound, unit, 3)}`);

const hasLogarithm = (low: number, high: number) => Number.isFinite(low) && Number.isFinite(high) && (low > 0 || high < 0);

const doublings = (a: number, b: number) => Math.abs(Math.log2(Math.abs(b)) - Math.log2(Math.abs(a)));
