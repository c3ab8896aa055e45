import { describe, expect, test } from '@jest/globals';
import { LatencyMonitor } from '../../../../src/common/pacing/latency-monitor.ts';

const createMonitor = (): LatencyMonitor => new LatencyMonitor({ samplesMax: 100, samplesMin: 10, noiseFloorMs: 5 });

function recordSecond(monitor: LatencyMonitor, durationMs: number, count = 50): number | null {
  for (let i = 0; i < count; i++) monitor.add(durationMs);
  return monitor.slowdown();
}

const recordSeconds = (monitor: LatencyMonitor, durationsMs: readonly number[]): number[] =>
  durationsMs.map((durationMs) => recordSecond(monitor, durationMs) ?? NaN);

describe('client slowdown', () => {
  test('converges within seconds on the relative latency increase over the baseline', () => {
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
    const last = Array.from({ length: 30 }, () => recordSecond(monitor, 900, 0));
    expect([last[0], last.at(-1)]).toEqual([null, 0]);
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
    const fast = createMonitor();
    expect([recordSecond(fast, 1), recordSecond(fast, 4)]).toEqual([0, 0]);
  });

  test('decays to 0 if latency stays above twice the baseline, but persists if the increase is smaller', () => {
    const monitor = createMonitor();
    recordSecond(monitor, 20);
    expect(recordSeconds(monitor, Array<number>(60).fill(50)).at(-1)).toBeLessThan(0.1);
    const streaming = createMonitor();
    recordSecond(streaming, 20);
    const hour = recordSeconds(streaming, Array(720).fill([36, 30, 32, 28, 34]).flat() as number[]);
    expect(Math.min(...hour.slice(5))).toBeGreaterThan(0.4);
  });
});
