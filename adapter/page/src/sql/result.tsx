import { useMemo } from 'react';
import { count, whole } from '../format/number';
import { inZone } from '../format/time';
import { type Column, DataGrid } from '../parts/grid';
import { Empty } from '../parts/state';
import { type SQLAnswer, mostRows } from './answer';
import { type Value, columnKind, hasZone, isNumber, parseValue, text } from './values';

/** ResultTable shows rows as they came: every digit, and NULL told from an empty text. Times are in the zone in which the statement ran. */
export function ResultTable({ answer }: { answer: SQLAnswer }) {
  const { zone } = answer;
  const columns = useMemo<Column<Value[]>[]>(
    () =>
      answer.columns.map((c, i) => ({
        name: c.name,
        title: c.type,
        number: isNumber(c),
        key: (row) => parseValue(row[i]!, columnKind(c), zone),
        cell: (row) => (row[i] === null ? <i className="null">null</i> : hasZone(c) ? <time title={text(row[i]!)}>{inZone(text(row[i]!), zone)}</time> : text(row[i]!)),
      })),
    [answer],
  );
  if (answer.rows.length === 0) return <Empty>The query returned no rows.</Empty>;
  return <DataGrid label="Result" columns={columns} rows={answer.rows} height={560} />;
}

export function RowCount({ answer }: { answer: SQLAnswer }) {
  const rows = answer.more ? `First ${whole(mostRows)} rows (download for the full result)` : count(answer.rows.length, 'row');
  return <p className="statistics">{rows} · {count(answer.columns.length, 'column')} · {Math.round(answer.milliseconds)} ms</p>;
}

/** ZoneAdvice explains an error about the parameter time_zone, which the page sets for the user. */
export const ZoneAdvice = ({ error }: { error?: Error }) =>
  error?.message.includes('time_zone') && <p className="note warn">To run this statement, switch from Local time to UTC at the top of the page.</p>;
