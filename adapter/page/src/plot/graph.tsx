import { useMemo, useState } from 'react';
import uPlot from 'uplot';
import type { Exemplar } from '../api/prometheus';
import { useSettings } from '../settings';
import { colour } from './colours';
import { type Dot, drawDots, nearestDot } from './dots';
import { Frame, axes, cursor, inZone } from './frame';
import { Legend } from './legend';
import { type Grid, isolated, stacked } from './lines';
import { Tip, type TipText } from './tip';

export interface GraphProps {
  grid: Grid;
  unit?: string;
  stack?: boolean;
  log?: boolean;
  /** Joins samples with times of other lines between them. */
  join?: boolean;
  exemplars?: Exemplar[];
  height?: number;
  onZoom?: (from: number, to: number) => void;
}

const pointSize = 4;

/** Graph shows lines over time with their legend. */
export function Graph({ grid, unit = '', stack = false, log = false, join = false, exemplars, height, onZoom }: GraphProps) {
  const { zone, dark } = useSettings();
  // The selection is stored by name, because a refresh can add or remove series.
  const [selected, select] = useState<ReadonlySet<string>>(new Set());
  const only = useMemo(() => new Set(grid.lines.flatMap((l, i) => (selected.has(l.name) ? [i] : []))), [grid, selected]);
  const setOnly = (lines: ReadonlySet<number>) => select(new Set([...lines].map((i) => grid.lines[i]!.name)));
  const [tip, setTip] = useState<TipText>();
  const shown = (i: number) => only.size === 0 || only.has(i);

  const data = useMemo(
    () => [grid.times, ...(stack ? stacked(grid.lines, shown) : grid.lines.map((l) => l.values))] as uPlot.AlignedData,
    [grid, stack, only],
  );
  const options = useMemo(() => {
    const dots: Dot[] = [];
    // On a dense grid, uPlot draws only lines unless the filter returns points.
    const filter = (u: uPlot, series: number, showsAll: boolean) => (showsAll ? null : isolated(u.data[series]!, (pointSize * grid.times.length) / u.width, join));
    const look = (line: number): uPlot.Series => {
      const stroke = colour(line, dark);
      return { show: shown(line), stroke, width: 1.5, fill: stack ? `${stroke}59` : undefined, points: { size: pointSize, fill: stroke, filter }, spanGaps: join };
    };
    const hover = (u: uPlot) => setTip(tipOf(u, grid, unit, dots, dark));
    return {
      cursor,
      tzDate: inZone(zone),
      scales: { x: { time: true, range: () => [grid.times[0]!, grid.times.at(-1)!] as [number, number] }, y: log ? { distr: 3 as const } : {} },
      axes: axes(zone, unit),
      series: [{}, ...grid.lines.map((_, i) => look(i))],
      bands: stack ? grid.lines.slice(1).map((_, i) => ({ series: [i + 2, i + 1] as [number, number] })) : undefined,
      hooks: { setCursor: [hover], draw: [(u: uPlot) => drawDots(u, exemplars ?? [], dots)] },
    };
  }, [grid, zone, dark, unit, stack, log, join, only, exemplars]);

  return (
    <>
      <Frame label={`Graph of ${grid.lines.length} series`} height={height} options={options} data={data} onZoom={onZoom}>
        {tip && <Tip {...tip} />}
      </Frame>
      <Legend title={grid.title} lines={grid.lines} unit={unit} only={only} onOnly={setOnly} />
    </>
  );
}

/** tipOf says what is under the cursor: an exemplar, or the nearest line. */
function tipOf(u: uPlot, grid: Grid, unit: string, dots: Dot[], dark: boolean): TipText | undefined {
  const { left = -1, top = -1, idx } = u.cursor;
  if (left < 0 || idx == null) return undefined;
  const place = { left: left + u.over.offsetLeft, top: top + u.over.offsetTop, width: u.width };
  const dot = nearestDot(dots, left, top);
  if (dot) return { ...place, time: dot.exemplar.timestamp, name: 'Exemplar', value: Number(dot.exemplar.value), others: dots.map((d) => Number(d.exemplar.value)), unit, labels: dot.exemplar.labels };
  let best = -1;
  let distance = Infinity;
  for (let i = 1; i < u.series.length; i++) {
    const v = u.data[i]![idx];
    if (v == null || !u.series[i]!.show) continue;
    const d = Math.abs(u.valToPos(v, 'y') - top);
    if (d < distance) [best, distance] = [i, d];
  }
  if (best < 0) return undefined;
  const line = grid.lines[best - 1]!;
  const others = [...line.values, ...grid.lines.map((l) => l.values[idx])];
  return { ...place, time: grid.times[idx]!, name: line.name, value: line.values[idx] ?? NaN, others, unit, colour: colour(best - 1, dark) };
}
