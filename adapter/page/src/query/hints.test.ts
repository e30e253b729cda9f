import { expect, test } from 'vitest';
import { unquotedName } from '../format/promql';
import { nearest } from './nearest';

test('a misspelt name gets the nearest one, if any is close', () => {
  const names = ['cpu_usage_idle', 'load15', 'load5', 'up'];
  expect(['cpu_usage_idel', 'cpu_usage', 'lod5', 'upp', 'memory'].map((typed) => nearest(typed, names))).toEqual(['cpu_usage_idle', undefined, 'load5', 'up', undefined]);
});

test('a dot in a name is found only outside strings, comments and numbers', () => {
  expect(unquotedName('sum(room.temp_value{a="b.c"})')).toBe('room.temp_value');
  for (const valid of ['{"room.temp"}', `a{b='c.d', e="\\"f.g"} # h.i`, 'a{b=`c.d`}', 'a * 1.e3 + 0.5']) expect(unquotedName(valid)).toBeUndefined();
});
