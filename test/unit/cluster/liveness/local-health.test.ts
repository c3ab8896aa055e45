import { beforeEach, describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { LocalHealth } from '../../../../src/cluster/liveness/local-health.ts';

const at = (ms: number): MonotonicMs => ms as MonotonicMs;

describe('local health', () => {
  let health: LocalHealth;
  beforeEach(() => {
    health = new LocalHealth({ periodMs: 500 });
  });

  test('ignores a timer delay of up to half a period', () => {
    expect(health.recordLag(250, at(300))).toBe(false);
    expect(health.awareness).toBe(0);
    expect(health.timeoutFactor).toBe(1);
  });

  test('a longer delay invalidates pings in flight, raises the Lifeguard awareness score and pauses suspicion', () => {
    expect(health.recordLag(1550, at(1600))).toBe(true);
    expect(health.awareness).toBe(4);
    expect(health.timeoutFactor).toBe(5);
    expect(health.canSuspect(at(2099))).toBe(false);
    expect(health.canSuspect(at(2100))).toBe(true);
  });

  test('awareness and the timeout factor are capped at 8', () => {
    health.recordLag(59_950, at(60_000));
    expect(health.awareness).toBe(8);
    expect(health.timeoutFactor).toBe(8);
  });

  test('each period without a delay lowers awareness by 1', () => {
    health.recordLag(950, at(1000));
    expect(health.awareness).toBe(2);
    for (let ms = 1050; ms <= 2000; ms += 50) health.recordLag(0, at(ms));
    expect(health.awareness).toBe(0);
  });

  test('being falsely suspected raises awareness by 1', () => {
    health.recordLag(900, at(10));
    expect(health.awareness).toBe(2);
    health.recordFalseSuspicion();
    expect(health.awareness).toBe(3);
  });
});
