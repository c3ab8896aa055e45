import { describe, expect, test } from '@jest/globals';
import { LatencyMonitor } from '../../../../src/common/pacing/latency-monitor.ts';

const createMonitor = (): LatencyMonitor => new LatencyMonitor({ samplesMax: 100, samplesMin: 10, noiseFloorMs: 5 });

function recordSecond(monitor: LatencyMonitor, durationMs: number, count = 50): number | null {
  for (let i = 0; i < count; i++) monitor.add(durationMs);
  return monitor.measureSlowdown();
}

const recordSeconds = (monitor: LatencyMonitor, durationsMs: readonly number[]): number[] =>
  durationsMs.map((durationMs) => recordSecond(monitor, durationMs) ?? NaN);

describe('slowdown (the relative increase of client latency over its baseline)', () => {
  test('converges within seconds after latency changes', () => {
    const monitor = createMonitor();
    const slowdowns = recordSeconds(monitor, [20, 20, 40, 40, 40, 40, 40, 40, 20, 20, 20, 20, 20]);
    expect([slowdowns[1], slowdowns[2], slowdowns[7], slowdowns[12]]).toEqual([
      0,
      0.5,
      expect.closeTo(1, 1),
      expect.closeTo(0, 1),
    ]);
  });

  test('is measured against typical latency, not against the lowest latency seen', () => {
    const monitor = createMonitor();
    recordSeconds(monitor, Array(5).fill([18, 20, 22, 21, 12]).flat() as number[]);
    expect(Math.max(...recordSeconds(monitor, [20, 22, 20]))).toBeLessThan(0.3);
  });

  test('is unknown until there are enough samples, and 0 when idle', () => {
    const monitor = createMonitor();
    expect(recordSecond(monitor, 0, 0)).toBe(0);
    recordSecond(monitor, 20);
    expect([1, 2, 3, 4].map(() => recordSecond(monitor, 40, 3))).toEqual([null, null, null, 0.5]);
    const idleSlowdowns = Array.from({ length: 30 }, () => recordSecond(monitor, 900, 0));
    expect([idleSlowdowns[0], idleSlowdowns.at(-1)]).toEqual([null, 0]);
  });

  test('returns to 0 within seconds after an isolated request', () => {
    const monitor = createMonitor();
    expect([1, 0, 0, 0, 0].map((count) => recordSecond(monitor, 20, count))).toEqual([null, null, null, 0, 0]);
  });

  test('stays unknown during a short gap between bursts of requests', () => {
    const monitor = createMonitor();
    recordSeconds(monitor, [20, 60]);
    expect(Array.from({ length: 15 }, () => recordSecond(monitor, 0, 0))).toEqual(Array(15).fill(null));
  });

  test('ignores latency changes below the noise floor', () => {
    const monitor = createMonitor();
    expect([recordSecond(monitor, 1), recordSecond(monitor, 4)]).toEqual([0, 0]);
  });

  test('decays to 0 after a lasting latency increase of over 100%, but persists after a smaller increase', () => {
    const monitor = createMonitor();
    recordSecond(monitor, 20);
    expect(recordSeconds(monitor, Array<number>(60).fill(50)).at(-1)).toBeLessThan(0.1);
    const streamingMonitor = createMonitor();
    recordSecond(streamingMonitor, 20);
    const hourOfSlowdowns = recordSeconds(streamingMonitor, Array(720).fill([36, 30, 32, 28, 34]).flat() as number[]);
    expect(Math.min(...hourOfSlowdowns.slice(5))).toBeGreaterThan(0.4);
  });
});
