import { useMemo, useState } from 'react';
import uPlot from 'uplot';
import type { Exemplar, Range, Series } from '../api/prometheus';
import { digitsForAll } from '../format/number';
import { useSettings } from '../settings';
import { variable } from './colours';
import { type Dot, drawDots, nearestDot } from './dots';
import { Frame, axes, cursor, inZone } from './frame';
import { parse } from './lines';
import { Tip, type TipText } from './tip';

interface Cell {
  time: number;
  low: number;
  high: number;
  count: number;
}

export interface HeatMapProps {
  series: Series[];
  range: Range;
  unit?: string;
  exemplars?: Exemplar[];
  height?: number;
  onZoom?: (from: number, to: number) => void;
}

/** HeatMap shows native histograms: time to the right, buckets upwards, darker where more observations are. */
export function HeatMap({ series, range, unit = '', exemplars, height = 280, onZoom }: HeatMapProps) {
  const { zone, dark } = useSettings();
  const [tip, setTip] = useState<TipText>();
  const cells = useMemo(() => cellsOf(series), [series]);
  const data = useMemo<uPlot.AlignedData>(() => [[range.start, range.end], [null, null]], [range]);
  const options = useMemo(() => {
    const dots: Dot[] = [];
    const low = Math.min(...cells.map((c) => c.low));
    const high = Math.max(...cells.map((c) => c.high));
    return {
      cursor,
      tzDate: inZone(zone),
      scales: { x: { time: true, range: () => [range.start, range.end] as [number, number] }, y: { distr: 3 as const, range: () => [low, high] as [number, number] } },
      axes: axes(zone, unit).map((axis) => ({ ...axis, grid: { show: false } })),
      series: [{}, { show: true }],
      hooks: {
        drawClear: [(u: uPlot) => drawCells(u, cells, range.step)],
        draw: [(u: uPlot) => drawDots(u, exemplars ?? [], dots)],
        setCursor: [(u: uPlot) => setTip(tipOf(u, cells, range.step, unit, dots))],
      },
    };
  }, [cells, range, zone, dark, unit, exemplars]);
  return (
    <Frame label="Histogram heatmap" height={height} options={options} data={data} onZoom={onZoom}>
      {tip && <Tip {...tip} />}
    </Frame>
  );
}

/** cellsOf adds up the series' buckets. Those not above 0 have no place on a logarithmic axis. */
function cellsOf(series: Series[]): Cell[] {
  const cells = new Map<string, Cell>();
  for (const s of series) {
    for (const [time, h] of s.histograms ?? []) {
      for (const [, low, high, count] of h.buckets ?? []) {
        if (parse(low) <= 0 || parse(high) === Infinity) continue;
        const key = `${time} ${low}`;
        const cell = cells.get(key) ?? { time, low: parse(low), high: parse(high), count: 0 };
        cell.count += parse(count);
        cells.set(key, cell);
      }
    }
  }
  return [...cells.values()].filter((c) => c.count > 0);
}

function drawCells(u: uPlot, cells: Cell[], step: number) {
  const most = cells.reduce((m, c) => Math.max(m, c.count), 0);
  const { ctx } = u;
  ctx.save();
  ctx.beginPath();
  ctx.rect(u.bbox.left, u.bbox.top, u.bbox.width, u.bbox.height);
  ctx.clip();
  ctx.fillStyle = variable('accent');
  for (const c of cells) {
    const left = Math.floor(u.valToPos(c.time - step, 'x', true));
    const right = Math.floor(u.valToPos(c.time, 'x', true));
    const top = Math.floor(u.valToPos(c.high, 'y', true));
    const bottom = Math.floor(u.valToPos(c.low, 'y', true));
    ctx.globalAlpha = 0.06 + 0.94 * Math.sqrt(c.count / most);
    ctx.fillRect(left, top, right - left, bottom - top);
  }
  ctx.restore();
}

function tipOf(u: uPlot, cells: Cell[], step: number, unit: string, dots: Dot[]): TipText | undefined {
  const { left = -1, top = -1 } = u.cursor;
  if (left < 0) return undefined;
  const place = { left: left + u.over.offsetLeft, top: top + u.over.offsetTop, width: u.width };
  const dot = nearestDot(dots, left, top);
  if (dot) return { ...place, time: dot.exemplar.timestamp, name: 'Exemplar', value: Number(dot.exemplar.value), others: dots.map((d) => Number(d.exemplar.value)), unit, labels: dot.exemplar.labels };
  const time = u.posToVal(left, 'x');
  const value = u.posToVal(top, 'y');
  const cell = cells.find((c) => c.time - step < time && time <= c.time && c.low < value && value <= c.high);
  if (!cell) return undefined;
  const digits = digitsForAll([cell.low, cell.high], 3);
  const others = cells.filter((c) => c.low === cell.low).map((c) => c.count);
  return { ...place, time: cell.time, name: `Bucket (${cell.low.toPrecision(digits)}, ${cell.high.toPrecision(digits)}]`, value: cell.count, others, unit: '' };
}
