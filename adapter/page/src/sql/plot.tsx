import { useMemo } from 'react';
import { instant } from '../format/time';
import { Empty } from '../parts/state';
import { Graph } from '../plot/graph';
import type { Grid } from '../plot/lines';
import { type SQLAnswer, isNumber, isTime, text } from './answer';

const mostLines = 200;

/** SQLPlot draws numbers over the first column of times; texts beside them name the lines. */
export function SQLPlot({ answer }: { answer: SQLAnswer }) {
  const grid = useMemo(() => gridOf(answer), [answer]);
  if (!grid) return <Empty>To draw a graph, the result needs a time column and a numeric column.</Empty>;
  return <Graph grid={grid} join height={320} />;
}

export function gridOf({ columns, rows, zone }: SQLAnswer): Grid | undefined {
  const time = columns.findIndex(isTime);
  const numbers = columns.flatMap((c, i) => (isNumber(c) ? [i] : []));
  if (time < 0 || numbers.length === 0 || rows.length === 0) return undefined;
  const names = columns.flatMap((c, i) => (c.type === 'VARCHAR' ? [i] : []));
  const at = (row: (typeof rows)[number]) => instant(text(row[time]!), zone);
  const times = [...new Set(rows.map(at))].filter((t) => !Number.isNaN(t)).sort((a, b) => a - b);
  const index = new Map(times.map((t, i) => [t, i]));
  const lines = new Map<string, (number | null)[]>();
  for (const row of rows) {
    const group = names.map((n) => text(row[n]!)).join(', ');
    for (const n of numbers) {
      const name = numbers.length > 1 || group === '' ? [columns[n]!.name, group].filter(Boolean).join(' · ') : group;
      if (!lines.has(name) && lines.size === mostLines) continue;
      const values = lines.get(name) ?? new Array<number | null>(times.length).fill(null);
      const v = row[n] === null ? NaN : Number(row[n]);
      if (Number.isFinite(v) && index.has(at(row))) values[index.get(at(row))!] = v;
      lines.set(name, values);
    }
  }
  return { times, lines: [...lines].map(([name, values]) => ({ name, values })) };
}
