import { expect, test } from 'vitest';
import { nearest } from './nearest';

test('a misspelt name gets the nearest one, if any is close', () => {
  const names = ['cpu_usage_idle', 'load15', 'load5', 'up'];
  expect(['cpu_usage_idel', 'cpu_usage', 'lod5', 'upp', 'memory'].map((typed) => nearest(typed, names))).toEqual(['cpu_usage_idle', undefined, 'load5', 'up', undefined]);
});
