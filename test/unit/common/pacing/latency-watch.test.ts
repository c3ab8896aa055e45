import { describe, expect, test } from '@jest/globals';
import { LatencyWatch } from '../../../../src/common/pacing/latency-watch.ts';

const latency = (): LatencyWatch => new LatencyWatch({ samplesMax: 100, samplesMin: 10, noiseMs: 5 });

function second(of: LatencyWatch, durationMs: number, count = 50): number | null {
  for (let i = 0; i < count; i++) of.add(durationMs);
  return of.slowdown();
}

const seconds = (of: LatencyWatch, durationsMs: readonly number[]): number[] =>
  durationsMs.map((durationMs) => second(of, durationMs) ?? NaN);

describe('the slowdown of clients', () => {
  test('is by how much most of them wait longer than usual, after a few seconds', () => {
    const clients = latency();
    const slowdowns = seconds(clients, [20, 20, 40, 40, 40, 40, 40, 40, 20, 20, 20, 20, 20]);
    expect([slowdowns[1], slowdowns[2], slowdowns[7], slowdowns[12]]).toEqual([
      0,
      0.5,
      expect.closeTo(1, 1),
      expect.closeTo(0, 1),
    ]);
  });

  test('is measured by what they mostly see, not by their best second', () => {
    const clients = latency();
    seconds(clients, Array(5).fill([18, 20, 22, 21, 12]).flat() as number[]);
    expect(Math.max(...seconds(clients, [20, 22, 20]))).toBeLessThan(0.3);
  });

  test('of few operations is known once there are enough, and none when there are hardly any', () => {
    const clients = latency();
    expect(second(clients, 0, 0)).toBe(0);
    second(clients, 20);
    expect([1, 2, 3, 4].map(() => second(clients, 40, 3))).toEqual([null, null, null, 0.5]);
    const last = Array.from({ length: 30 }, () => second(clients, 900, 0));
    expect([last[0], last.at(-1)]).toEqual([null, 0]);
  });

  test('is none soon after a single request, which would otherwise hold copies at their rate', () => {
    const clients = latency();
    expect([1, 0, 0, 0, 0].map((count) => second(clients, 20, count))).toEqual([null, null, null, 0, 0]);
  });

  test('stays unknown between the bursts of busy clients, so that copies do not speed up meanwhile', () => {
    const clients = latency();
    seconds(clients, [20, 60]);
    expect(Array.from({ length: 15 }, () => second(clients, 0, 0))).toEqual(Array(15).fill(null));
  });

  test('says nothing of changes among short times', () => {
    const fast = latency();
    expect([second(fast, 1), second(fast, 4)]).toEqual([0, 0]);
  });

  test('passes when their own load lasts, but not while copies keep them below twice the usual', () => {
    const clients = latency();
    second(clients, 20);
    expect(seconds(clients, Array<number>(60).fill(50)).at(-1)).toBeLessThan(0.1);
    const copying = latency();
    second(copying, 20);
    const hour = seconds(copying, Array(720).fill([36, 30, 32, 28, 34]).flat() as number[]);
    expect(Math.min(...hour.slice(5))).toBeGreaterThan(0.4);
  });
});
