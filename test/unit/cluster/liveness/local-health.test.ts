import { beforeEach, describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { LocalHealth } from '../../../../src/cluster/liveness/local-health.ts';

const toMonotonicMs = (ms: number): MonotonicMs => ms as MonotonicMs;

// Lifeguard's local health score rises when the local node is slow, and scales timeouts.
describe('local health', () => {
  let health: LocalHealth;
  beforeEach(() => {
    health = new LocalHealth({ periodMs: 500 });
  });

  test('ignores a timer delay of up to half a period', () => {
    expect(health.recordLag(250, toMonotonicMs(300))).toBe(false);
    expect(health.localHealthScore).toBe(0);
    expect(health.timeoutFactor).toBe(1);
  });

  test('a longer delay invalidates pings in flight, raises the score and pauses suspicion', () => {
    expect(health.recordLag(1550, toMonotonicMs(1600))).toBe(true);
    expect(health.localHealthScore).toBe(4);
    expect(health.timeoutFactor).toBe(5);
    expect(health.canSuspect(toMonotonicMs(2099))).toBe(false);
    expect(health.canSuspect(toMonotonicMs(2100))).toBe(true);
  });

  test('the score and the timeout factor are capped at 8', () => {
    health.recordLag(59_950, toMonotonicMs(60_000));
    expect(health.localHealthScore).toBe(8);
    expect(health.timeoutFactor).toBe(8);
  });

  test('each period without a delay lowers the score by 1', () => {
    health.recordLag(950, toMonotonicMs(1000));
    expect(health.localHealthScore).toBe(2);
    for (let ms = 1050; ms <= 2000; ms += 50) health.recordLag(0, toMonotonicMs(ms));
    expect(health.localHealthScore).toBe(0);
  });

  test('being falsely suspected raises the score by 1', () => {
    health.recordLag(900, toMonotonicMs(10));
    expect(health.localHealthScore).toBe(2);
    health.recordFalseSuspicion();
    expect(health.localHealthScore).toBe(3);
  });
});
