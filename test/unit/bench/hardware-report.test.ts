import { expect, test } from '@jest/globals';
import { missesTarget, renderRun } from '../../bench/hardware/results.ts';

test.each([
  [{ dht: 2, max: 2, minio: 3 }, false],
  [{ dht: 2.01, max: 2 }, true],
  [{ dht: 6, min: 6 }, false],
  [{ dht: 5.99, min: 6 }, true],
  [{ dht: 100 }, false],
  [{ minio: 1 }, true],
  [{ dht: NaN, max: 2 }, true],
  [{ dht: Infinity, min: 6 }, true],
])('whether %o misses its target: %s', (row, isMissed) => {
  expect(missesTarget({ label: '', ...row })).toBe(isMissed);
});

test('the table marks a missed target and a missing value', () => {
  const text = renderRun({ description: '', rows: [{ label: 'GET', dht: 3, max: 2 }] });
  expect(text.replace(/ +/g, ' ')).toContain('| GET | 3 | - | at most 2, MISSED |');
});
