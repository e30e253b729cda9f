import { expect, test } from 'vitest';
import { mergePatch } from './patch';

test('a patch has only what has changed', () => {
  const before = { retention: '30d', retention_size: '1GiB', limits: { a: 1, b: 2, c: 3 } };
  expect(mergePatch([before], before)).toEqual({});
  expect(mergePatch([before], { retention: '30d', limits: { a: 1, b: 5 } })).toEqual({ retention_size: null, limits: { b: 5, c: null } });
  expect(mergePatch([{}], before)).toEqual(before);
});

test('a patch also undoes an attempt that may have been applied', () => {
  const before = { retention: '30d', limits: { a: 1, b: 2 } };
  expect(mergePatch([before, { retention: '3d', limits: { a: 1, c: 3 } }], before)).toEqual({ retention: '30d', limits: { b: 2, c: null } });
  expect(mergePatch([before, { retention: '30d' }], before)).toEqual({ limits: { a: 1, b: 2 } });
});
