import { expect, test } from '@jest/globals';
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { recordSocketRead } from '../../../../../src/platform/runtime/network/read-buffer-collector.ts';

const MIB = 2 ** 20;

test('runs minor collections in proportion to the bytes read', async () => {
  const kinds: unknown[] = [];
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) kinds.push((entry.toJSON() as { detail: { kind: number } }).detail.kind);
  });
  observer.observe({ entryTypes: ['gc'] });
  for (let mib = 0; mib < 280; mib++) recordSocketRead(MIB);
  for (let turn = 0; turn < 5; turn++) await setImmediate();
  observer.disconnect();
  // V8 may add collections of its own, or turn a requested one into a major collection.
  const minorCount = kinds.filter((kind) => kind === constants.NODE_PERFORMANCE_GC_MINOR).length;
  expect(minorCount).toBeGreaterThanOrEqual(25);
  expect(minorCount).toBeLessThan(45);
});
