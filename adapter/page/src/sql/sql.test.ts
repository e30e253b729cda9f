import { expect, test } from 'vitest';
import { sortedBy } from '../format/order';
import { quoteName, tableBehind } from './names';
import { placeOf } from './position';
import { previewOf, previewOfRemaining } from './preview';
import { joined } from '../plot/lines';
import { maxLines, seriesOfRows } from './series';
import { type Value, columnKind, parseValue } from './values';

test('types are matched exactly', () => {
  const kinds = ['INTERVAL', 'INTEGER', 'INTEGER[]', 'DOUBLE[]', 'DECIMAL(4,2)', 'TIMESTAMP_NS', 'DATE[]'].map((type) => columnKind({ name: '', type }));
  expect(kinds).toEqual(['interval', 'integer', 'other', 'other', 'decimal', 'time', 'other']);
});

test.each<[string, Value[]]>([
  ['DOUBLE', ['-Inf', -1, 9, 10, '+Inf', 'NaN', null]],
  ['BIGINT', ['-5', '9007199254740992', '9007199254740993']],
  ['DECIMAL(30,2)', ['-1.50', '-0.05', '0.10', '9007199254740992.01', '9007199254740992.02']],
  ['INTERVAL', ['-1 day', '-01:30:00', '00:00:00.050', '00:00:00.5', '23:00:00', '2 days -01:00:00', '2 days', '1 month', '1 year']],
  ['TIMESTAMPTZ', ['-infinity', '2026-01-01T00:00:00Z', '2026-01-01T00:00:00.000001Z', '2026-01-01T00:00:00.050Z', '2026-01-01T00:00:00.5Z', 'infinity']],
])('values of %s sort by what they mean', (type, sorted) => {
  expect(sortedBy(sorted.toReversed(), (v) => parseValue(v, columnKind({ name: '', type }), 'UTC'), false)).toEqual(sorted);
});

const at = (minute: number) => new Date(minute * 60_000).toISOString();

/** draw takes the columns after the time as "name TYPE". */
function draw(described: string[], rows: Value[][]) {
  const columns = ['time TIMESTAMPTZ', ...described].map((text) => ({ name: text.split(' ')[0]!, type: text.slice(text.indexOf(' ') + 1) }));
  return seriesOfRows({ columns, rows, zone: 'UTC' })!;
}

test.each<[string, string[], Value[][], string[]]>([
  ['repeated column names', ['value DOUBLE', 'value DOUBLE'], [[1, 2]], ['value', 'value (2)']],
  ['maps, and columns that are always null', ['value DOUBLE', 'labels MAP(VARCHAR, VARCHAR)', 'count DOUBLE'], [[1, { a: '1' }, null], [2, { a: '2' }, null]], ['{a="1"}', '{a="2"}']],
  ['booleans', ['ok BOOLEAN', 'n BIGINT'], [[true, '1'], [false, '2']], ['ok=true', 'ok=false']],
  ['the series hash', ['__series__ BIGINT', 'value DOUBLE'], [['7', 1], ['8', 2]], ['__series__=7', '__series__=8']],
  ['texts that join to the same name', ['a VARCHAR', 'b VARCHAR', 'value DOUBLE'], [['x, y', 'z', 1], ['x', 'y, z', 2]], ['x, y, z', 'x, y, z (2)']],
])('series are told apart with %s', (_, columns, rows, names) => {
  const { lines, notes } = draw(columns, rows.map((row) => [at(0), ...row]));
  expect([lines.map((l) => l.name), lines.flatMap((l) => l.values), notes]).toEqual([names, [1, 2], []]);
});

test('every row is drawn or counted in a note', () => {
  const rows = Array.from({ length: 1000 }, (_, i): Value[] => [i % 53 === 0 ? null : at(i % 17), `host ${i % 11}`, i % 29 === 0 ? 'NaN' : i]);
  const { lines, notes } = draw(['host VARCHAR', 'value DOUBLE'], rows);
  const drawn = lines.flatMap((l) => l.values).filter((v) => v !== null).length;
  expect(notes).toHaveLength(3);
  expect(notes.reduce((sum, note) => sum + Number(/\d+/.exec(note)![0]), drawn)).toBe(rows.length);
});

test('a line stops at NULL and NaN, but not at the times of other lines', () => {
  const rows: Value[][] = [[at(1), 'a', null], [at(0), 'a', 1], [at(2), 'a', 2], [at(3), 'b', 7], [at(4), 'a', 3], [at(5), 'a', 'NaN'], [at(6), 'a', 4]];
  const [a] = draw(['host VARCHAR', 'value DOUBLE'], rows).lines;
  expect(joined(a!.values, a!)).toStrictEqual([1, null, 2, undefined, 3, null, 4]);
});

test('a NULL interrupts its line from one value to the next, and a series without values is reported', () => {
  const rows: Value[][] = [[at(0), 'a', 1], [at(1), 'b', 7], [at(2), 'a', null], [at(3), 'b', 7], [at(4), 'a', 2], [at(4), 'c', null]];
  const { lines: [a], notes } = draw(['host VARCHAR', 'value DOUBLE'], rows);
  expect([joined(a!.values, a!), notes]).toStrictEqual([[1, null, null, null, 2], ['Not drawn: 1 series with only NULL.']]);
});

test('the cap on lines is reported', () => {
  const { lines, notes } = draw(['host VARCHAR', 'value DOUBLE'], Array.from({ length: 250 }, (_, i) => [at(0), String(i), 1]));
  expect([lines.length, notes]).toEqual([maxLines, ['Only the first 200 of 250 series are drawn.']]);
});

test('a position counts bytes, and includes the prefix', () => {
  expect(placeOf(8 + 19, 'EXPLAIN ', "SELECT 'é😀',\n  x")).toEqual({ offset: 16, line: 2, column: 3 });
  expect(placeOf(3, 'EXPLAIN ', 'x')).toBeUndefined();
});

test('SQL keywords and dotted names are quoted', () => {
  expect(['group', 'order', 'a.b', 'time'].map(quoteName)).toEqual(['"group"', '"order"', '"a.b"', 'time']);
});

test('an alias leads to its table', () => {
  const statement = 'SELECT a, c.x FROM cpu c JOIN "disk.io" AS d ON true, mem m';
  expect(['c', 'd', 'm', 'mem', 'x'].map((q) => tableBehind(q, statement, ['cpu', 'disk.io', 'mem']))).toEqual(['cpu', 'disk.io', 'mem', 'mem', undefined]);
});

test('a preview that reaches dropped samples is narrowed to the remaining ones', () => {
  const where = "WHERE time >= '2026-03-01T00:00:00Z'";
  const error = `downsampling has dropped raw samples of table "a.b" before 2026-03-01T00:00:00Z: compare time itself with a constant, as in ${where}, or query the table "a.b@1h"`;
  expect(previewOfRemaining(previewOf('a.b', true), error)).toBe(`SELECT * FROM "a.b" ${where} ORDER BY time DESC LIMIT 100`);
  expect(previewOfRemaining(previewOf('a.b', true), 'out of memory')).toBeUndefined();
  expect(previewOfRemaining('SELECT * FROM a WHERE value > 1 ORDER BY time DESC LIMIT 100', error)).toBeUndefined();
});
