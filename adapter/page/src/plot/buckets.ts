import type { Series } from '../api/prometheus';
import { count } from '../format/number';
import { parse } from './lines';

export interface Bucket {
  low: number;
  high: number;
  count: number;
  /** It is the zero bucket of an exponential histogram. */
  isZero: boolean;
}

export interface Distribution {
  /** The buckets of all series, by timestamp. They overlap if there are several series. */
  columns: Map<number, Bucket[]>;
  /** What the result has, but a heatmap cannot show. */
  omissions: string[];
}

/** The API's code for a bucket that includes both of its bounds. */
const bothInclusive = 3;

/** The count of a histogram and the sum of its buckets can differ by this fraction because of rounding. */
const roundingError = 1e-9;

/** distributionOf collects the non-empty buckets of a range query's histograms. */
export function distributionOf(series: Series[]): Distribution {
  const columns = new Map<number, Bucket[]>();
  let drawn = 0;
  let inNoBucket = 0;
  let invalid = 0;
  for (const [time, histogram] of series.flatMap((s) => s.histograms ?? [])) {
    const column = columns.get(time) ?? [];
    let sum = 0;
    for (const [bounds, lowText, highText, countText] of histogram.buckets ?? []) {
      const [low, high, n] = [parse(lowText), parse(highText), parse(countText)];
      sum += n;
      if (n < 0 || !Number.isFinite(n)) {
        invalid++;
      } else if (n > 0) {
        drawn += n;
        column.push(bounds === bothInclusive && low === -high && Number.isFinite(high) ? zeroBucket(high, n) : { low, high, count: n, isZero: false });
      }
    }
    const total = parse(histogram.count);
    if (total - sum > roundingError * Math.abs(total)) inNoBucket += total - sum;
    if (column.length > 0) columns.set(time, column);
  }
  const omissions: string[] = [];
  if (inNoBucket > 0) {
    const percent = Number(((100 * inNoBucket) / (drawn + inNoBucket)).toPrecision(3));
    omissions.push(`${percent}% of the observations are not drawn, because they are in no bucket. Histograms count NaN values this way.`);
  }
  if (invalid > 0) omissions.push(`Not drawn: ${count(invalid, 'bucket')} with a negative, infinite or NaN count. The Table tab of the PromQL page lists all buckets.`);
  return { columns, omissions };
}

/** zeroBucket gives a bucket with a threshold of 0 two different bounds, so that it gets a height. */
function zeroBucket(threshold: number, n: number): Bucket {
  const high = Math.max(threshold, Number.MIN_VALUE);
  return { low: -high, high, count: n, isZero: true };
}
