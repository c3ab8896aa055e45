import { expect, test } from '@jest/globals';
import { computeCpuUse, type CpuSnapshot } from '../../bench/compare/cpu-time.ts';

function createSnapshot(totalMs: number, threadMs: Record<number, number>): CpuSnapshot {
  return { pids: [10, 20], totalMs, threadMs: new Map(Object.entries(threadMs).map(([id, ms]) => [Number(id), ms])) };
}

test('the busiest loop and thread are those of the interval, in which threads start and exit', () => {
  const before = createSnapshot(1000, { 10: 500, 11: 400, 20: 100 });
  const after = createSnapshot(1200, { 10: 510, 20: 170, 21: 90 });
  expect(computeCpuUse(before, after)).toEqual({ totalMs: 200, loopMs: 70, threadMs: 90 });
});
