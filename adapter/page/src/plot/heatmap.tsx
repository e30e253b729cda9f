import { useMemo, useState } from 'react';
import uPlot from 'uplot';
import type { Exemplar, Series } from '../api/prometheus';
import { digitsForAll, short, whole } from '../format/number';
import { Empty, Notes } from '../parts/state';
import { useSettings } from '../settings';
import type { QueryWindow } from '../timewindow';
import { BucketAxis } from './bucketaxis';
import { type Bucket, distributionOf } from './buckets';
import { variable } from './colours';
import { type Dot, drawDots, nearestDot } from './dots';
import { Frame, axes, cursor, inZone } from './frame';
import { Tip, type TipText } from './tip';

export interface HeatMapProps {
  series: Series[];
  range: QueryWindow;
  unit?: string;
  /** The unit of the bucket counts. */
  countUnit?: string;
  exemplars?: Exemplar[];
  height?: number;
  onZoom?: (from: number, to: number) => void;
}

/** HeatMap shows the sum of native histograms over time. The colour is stronger where observations are denser. */
export function HeatMap({ series, ...props }: HeatMapProps) {
  const { columns, omissions } = useMemo(() => distributionOf(series), [series]);
  return (
    <>
      <Notes texts={omissions} />
      {columns.size === 0 && omissions.length === 0 && <Empty>The histograms have no observations in this time range.</Empty>}
      {columns.size > 0 && <BucketPlot columns={columns} {...props} />}
      {columns.size > 0 && series.length > 1 && <p className="quiet">The heatmap shows the sum of {whole(series.length)} series. To see one of them, filter by its labels.</p>}
    </>
  );
}

/** Cells are the buckets with their places. A column covers the step that ends at its timestamp. */
interface Cells {
  columns: Map<number, Bucket[]>;
  axis: BucketAxis;
  step: number;
}

/** The minimum distance between the labels of the bucket axis, as a fraction of its height. */
const labelDistance = 0.065;

function BucketPlot({ columns, range, unit = '', countUnit = '', exemplars, height = 280, onZoom }: Omit<HeatMapProps, 'series'> & Pick<Cells, 'columns'>) {
  const { zone, dark } = useSettings();
  const [tip, setTip] = useState<TipText>();
  const axis = useMemo(() => new BucketAxis(columns.values()), [columns]);
  const ticks = useMemo(() => axis.ticks(unit, labelDistance * axis.height), [axis, unit]);
  const data = useMemo<uPlot.AlignedData>(() => [[range.start, range.last], [null, null]], [range]);
  const options = useMemo(() => {
    const dots: Dot[] = [];
    const cells = { columns, axis, step: range.step };
    const [x, y] = axes(zone, unit).map((a) => ({ ...a, grid: { show: false } }));
    return {
      cursor,
      tzDate: inZone(zone),
      scales: { x: { time: true, range: () => [range.start, range.last] as [number, number] }, y: { range: () => [0, axis.height] as [number, number] } },
      axes: [x!, { ...y, splits: () => ticks.map((t) => t.position), values: () => ticks.map((t) => t.label) }],
      series: [{}, { show: true }],
      hooks: {
        drawClear: [(u: uPlot) => drawCells(u, cells)],
        draw: [(u: uPlot) => drawDots(u, exemplars ?? [], dots, (value) => axis.position(value))],
        setCursor: [(u: uPlot) => setTip(tipOf(u, cells, unit, countUnit, dots))],
      },
    };
  }, [columns, axis, ticks, range, zone, dark, unit, countUnit, exemplars]);
  return (
    <Frame label={`Histogram heatmap from ${ticks[0]?.label} to ${ticks.at(-1)?.label}`} height={height} options={options} data={data} onZoom={onZoom}>
      {tip && <Tip {...tip} />}
    </Frame>
  );
}

/** In pixels. Custom bounds such as 0.3 and 0.30000000000000004 can have the same position. */
const minBucketHeight = 1e-6;

/**
 * densities returns the observations in each pixel, by row from the top. A bucket's count is spread over its height, so the
 * result does not depend on a histogram's resolution, and buckets that overlap or are thinner than a pixel add up.
 * Steps that share a pixel give it their maximum, so that a spike stays visible.
 */
function densities(u: uPlot, { columns, axis, step }: Cells, width: number, height: number): Float64Array {
  const pixels = new Float64Array(width * height);
  const rows = new Float64Array(height);
  const x = (time: number) => Math.floor(u.valToPos(time, 'x', true) - u.bbox.left);
  const y = (bound: number) => height * (1 - axis.position(bound) / axis.height);
  for (const [time, buckets] of columns) {
    rows.fill(0);
    for (const b of buckets) {
      const top = Math.min(y(b.high), height - minBucketHeight);
      const bottom = Math.max(y(b.low), top + minBucketHeight);
      for (let row = Math.floor(top); row < bottom; row++) {
        rows[row]! += (b.count * (Math.min(bottom, row + 1) - Math.max(top, row))) / (bottom - top);
      }
    }
    const left = Math.min(Math.max(x(time - step), 0), width - 1);
    const right = Math.min(Math.max(x(time), left + 1), width);
    rows.forEach((density, row) => {
      for (let i = row * width + left; i < row * width + right; i++) pixels[i] = Math.max(pixels[i]!, density);
    });
  }
  return pixels;
}

/** The opacity of a pixel with any observation. */
const minOpacity = 0.1;

function drawCells(u: uPlot, cells: Cells) {
  const [width, height] = [Math.floor(u.bbox.width), Math.floor(u.bbox.height)];
  if (width < 1 || height < 1) return;
  const pixels = densities(u, cells, width, height);
  const highest = pixels.reduce((a, b) => Math.max(a, b), 0);
  const { ctx } = u;
  ctx.save();
  ctx.fillStyle = variable('accent');
  const rgb = [1, 3, 5].map((i) => parseInt(String(ctx.fillStyle).slice(i, i + 2), 16)); // A canvas returns an opaque colour as #rrggbb.
  ctx.restore();
  const image = ctx.createImageData(width, height);
  pixels.forEach((density, i) => {
    if (density === 0) return;
    image.data.set(rgb, 4 * i);
    image.data[4 * i + 3] = 255 * (minOpacity + (1 - minOpacity) * Math.sqrt(density / highest));
  });
  ctx.putImageData(image, u.bbox.left, u.bbox.top);
}

function tipOf(u: uPlot, { columns, axis, step }: Cells, unit: string, countUnit: string, dots: Dot[]): TipText | undefined {
  const { left = -1, top = -1 } = u.cursor;
  if (left < 0) return undefined;
  const place = { left: left + u.over.offsetLeft, top: top + u.over.offsetTop, width: u.width };
  const dot = nearestDot(dots, left, top);
  if (dot) return { ...place, time: dot.exemplar.timestamp, name: 'Exemplar', value: Number(dot.exemplar.value), others: dots.map((d) => Number(d.exemplar.value)), unit, labels: dot.exemplar.labels };
  const [at, position] = [u.posToVal(left, 'x'), u.posToVal(top, 'y')];
  const [time, buckets] = [...columns].find(([t]) => t - step < at && at <= t) ?? [];
  if (time === undefined || !buckets) return undefined;
  // If the series have different resolutions, only the widest bucket has a count for all of them.
  const size = (b: Bucket) => axis.position(b.high) - axis.position(b.low);
  const [widest] = buckets.filter((b) => axis.position(b.low) <= position && position <= axis.position(b.high)).sort((a, b) => size(b) - size(a));
  if (!widest) return undefined;
  const value = buckets.filter((b) => b.low >= widest.low && b.high <= widest.high).reduce((sum, b) => sum + b.count, 0);
  return { ...place, time, name: bucketName(widest, unit), value, others: buckets.map((b) => b.count), unit: countUnit };
}

function bucketName({ low, high, isZero }: Bucket, unit: string): string {
  if (isZero) return high === Number.MIN_VALUE ? 'Zero bucket' : `Zero bucket (±${high.toPrecision(3)})`;
  const digits = digitsForAll([low, high].filter((b) => Number.isFinite(b) && b !== 0), 3);
  const text = (bound: number) => (Number.isFinite(bound) ? (unit ? short(bound, unit, digits) : bound.toPrecision(digits)) : bound > 0 ? '+Inf' : '-Inf');
  return `Bucket ${text(low)} to ${text(high)}`;
}
