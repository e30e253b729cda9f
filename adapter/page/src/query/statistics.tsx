import { count, whole } from '../format/number';
import { duration } from '../format/time';

interface Props {
  series: number;
  points?: number;
  step?: number;
  milliseconds: number;
}

/** StatisticsLine says how large an answer is and how long it took. */
export function StatisticsLine({ series, points, step, milliseconds }: Props) {
  const parts = [`${whole(series)} series`];
  if (points !== undefined) parts.push(`${count(points, 'point')} per series`);
  if (step !== undefined) parts.push(`step ${duration(step)}`);
  parts.push(`${Math.round(milliseconds)} ms`);
  return <p className="statistics">{parts.join(' · ')}</p>;
}
