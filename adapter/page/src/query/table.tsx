import { useMemo } from 'react';
import type { Answer } from '../api/client';
import { type Histogram, type Instant, type Labels, queryInstant } from '../api/prometheus';
import { useAnswer } from '../api/use';
import { type Column, DataGrid } from '../parts/grid';
import { Answered, Empty, Notes } from '../parts/state';
import { parse } from '../plot/lines';
import { type TimeWindow, refreshMillis } from '../timewindow';
import { StatisticsLine } from './statistics';

interface Row {
  labels: Labels;
  value: string;
  order: number;
}

/** TableTab evaluates at the end of the window: one row a series, one column a label that differs. */
export function TableTab({ expr, time, runs }: { expr: string; time: TimeWindow; runs: number }) {
  const asked = useAnswer(async (signal) => {
    const began = performance.now();
    const answer = await queryInstant(expr, time.end ?? Date.now() / 1000, signal);
    return { ...answer, milliseconds: performance.now() - began };
  }, [expr, time.end, runs], refreshMillis(time));
  return <Answered asked={asked}>{(answer) => <Rows {...answer} />}</Answered>;
}

function Rows({ data, warnings, infos, milliseconds }: Answer<Instant> & { milliseconds: number }) {
  const rows = useMemo(() => rowsOf(data), [data]);
  const { same, columns } = useMemo(() => columnsOf(rows), [rows]);
  return (
    <>
      <Notes texts={[...warnings, ...infos]} />
      {rows.length === 0 && <Empty>The query returned no data.</Empty>}
      {same.length > 0 && (
        <p className="same">
          {same.map(([name, value]) => (
            <span key={name}><b>{name === '__name__' ? 'metric' : name}</b> {value}</span>
          ))}
        </p>
      )}
      {rows.length > 0 && <DataGrid label="Result" columns={columns} rows={rows} />}
      <StatisticsLine series={rows.length} milliseconds={milliseconds} />
    </>
  );
}

function rowsOf(answer: Instant): Row[] {
  const row = (labels: Labels, value: string) => ({ labels, value, order: parse(value) });
  switch (answer.resultType) {
    case 'vector':
      return answer.result.map((s) => (s.histogram ? { labels: s.metric, value: textOf(s.histogram[1]), order: parse(s.histogram[1].count) } : row(s.metric, s.value![1])));
    case 'matrix':
      return answer.result.flatMap((s) => (s.values ?? []).map(([at, v]) => row({ ...s.metric, time: new Date(at * 1000).toISOString() }, v)));
    default:
      return [row({}, answer.result[1])];
  }
}

const textOf = (h: Histogram) => `count ${h.count}, sum ${h.sum}`;

/** columnsOf takes the labels that all rows share out of the table. */
function columnsOf(rows: Row[]): { same: [string, string][]; columns: Column<Row>[] } {
  const names = [...new Set(rows.flatMap((r) => Object.keys(r.labels)))];
  const first = rows[0]?.labels ?? {};
  const isSame = (n: string) => rows.length > 1 && first[n] !== undefined && rows.every((r) => r.labels[n] === first[n]);
  const columns: Column<Row>[] = names
    .filter((n) => !isSame(n))
    .map((n) => ({ name: n === '__name__' ? 'metric' : n, key: (r) => r.labels[n] ?? null, cell: (r) => r.labels[n] ?? '' }));
  columns.push({ name: 'value', number: true, pinned: true, key: (r) => (Number.isNaN(r.order) ? null : r.order), cell: (r) => r.value });
  return { same: names.filter(isSame).map((n) => [n, first[n]!]), columns };
}
