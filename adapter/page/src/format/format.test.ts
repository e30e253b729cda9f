import { expect, test } from 'vitest';
import { digitsFor, parseCount, short } from './number';
import { type Sortable, compare, sortedBy } from './order';
import { labelName, legend, selector } from './promql';
import { exactTime, parseDateTime, parseTimestamp } from './time';

const ascending: Sortable[] = [-Infinity, -1, 0.5, 2n ** 53n, 2n ** 53n + 1n, Infinity, '', '01', '1', 'a2', 'a10'];
const missing: Sortable[] = [NaN, null];

test('compare is a total order', () => {
  const all = [...ascending, ...missing];
  all.forEach((a, i) => all.forEach((b, k) => expect(Math.sign(compare(a, b)), `${a} and ${b}`).toBe(Math.sign(i - k))));
});

test('sorting does not depend on the input order, and NaN and null stay last', () => {
  const all = [...ascending, ...missing];
  for (let stride = 1; stride < all.length; stride++) {
    const shuffled = all.map((_, i) => all[(i * stride) % all.length]!); // The length is prime.
    expect(sortedBy(shuffled, (v) => v, false)).toEqual(all);
    expect(sortedBy(shuffled, (v) => v, true)).toEqual([...ascending.toReversed(), ...missing]);
  }
});

test('a count may have groups of digits', () => {
  expect(['60,000', '60000', '6,0', '', '1e3'].map(parseCount)).toEqual([60_000, 60_000, undefined, undefined, undefined]);
});

test('rounding errors add no digits', () => {
  expect(short(0.74999999999987, 'seconds', digitsFor(0.74999999999987, [0.75]))).toBe('750 ms');
});

test('a date must exist', () => {
  expect(['2026-02-30', '2026-04-31 10:00', '2026-01-01 24:00'].map((text) => parseDateTime(text, 'UTC'))).toEqual([undefined, undefined, undefined]);
  expect(parseDateTime('2028-02-29 10:00', 'UTC')).toBe(Date.UTC(2028, 1, 29, 10) / 1000);
});

test('a timestamp keeps its milliseconds and offset', () => {
  expect(['1970-01-01T23:59:59.999Z', ' 1970-01-01T02:00:00+01:00 '].map(parseTimestamp)).toEqual([86_399.999, 3600]);
  expect(['2026-02-30T00:00:00Z', '2026-01-01T00:00:00', '2026-01-01T00:00:00.0001Z', '2026-01-01T00:00:00+99:00'].map(parseTimestamp)).toEqual(Array(4).fill(undefined));
});

test('an exact time has its milliseconds and zone', () => {
  expect([86_399.999, -0.001].map((at) => exactTime(at, 'UTC'))).toEqual(['1970-01-01 23:59:59.999 UTC', '1969-12-31 23:59:59.999 UTC']);
});

test('PromQL keywords and dotted names are quoted', () => {
  expect(['on', 'Inf', 'bitor', 'a.b', 'constructor'].map((name) => selector(name))).toEqual(['{"on"}', '{"Inf"}', '{"bitor"}', '{"a.b"}', 'constructor']);
  expect(['without', 'a.b', 'job'].map(labelName)).toEqual(['"without"', '"a.b"', 'job']);
});

test('a label can be named constructor', () => {
  expect(legend([{ constructor: 'a' } as Record<string, string>, {}]).names).toEqual(['a', '(no constructor)']);
});
