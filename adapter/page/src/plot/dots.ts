import type uPlot from 'uplot';
import type { Exemplar } from '../api/prometheus';
import { variable } from './colours';

/** Dot is an exemplar as it was drawn, in pixels of the plot's area. */
export interface Dot {
  left: number;
  top: number;
  exemplar: Exemplar;
}

const radius = 3.5;

/** drawDots draws exemplars at their time and value and notes into dots where they are. position maps a value to the scale of the y axis. */
export function drawDots(u: uPlot, exemplars: Exemplar[], dots: Dot[], position = (value: number) => value) {
  dots.length = 0;
  const ratio = devicePixelRatio;
  const { ctx } = u;
  ctx.save();
  ctx.fillStyle = variable('surface');
  ctx.strokeStyle = variable('text');
  ctx.lineWidth = 1.5 * ratio;
  for (const exemplar of exemplars) {
    const left = u.valToPos(exemplar.timestamp, 'x');
    const top = u.valToPos(position(Number(exemplar.value)), 'y');
    if (!(left >= 0 && top >= 0 && left <= u.over.clientWidth && top <= u.over.clientHeight)) continue;
    dots.push({ left, top, exemplar });
    ctx.beginPath();
    ctx.arc(u.bbox.left + left * ratio, u.bbox.top + top * ratio, radius * ratio, 0, 2 * Math.PI);
    ctx.fill();
    ctx.stroke();
  }
  ctx.restore();
}

export const nearestDot = (dots: Dot[], left: number, top: number) => dots.find((d) => Math.hypot(d.left - left, d.top - top) < 2.5 * radius);
