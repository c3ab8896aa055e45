import { describe, expect, test } from '@jest/globals';
import { BackgroundThrottle } from '../../../../src/common/pacing/background-throttle.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { ManualClock } from '../../../support/replica-cluster.ts';

const MIB = 2 ** 20;
const INITIAL_RATE = 64 * MIB;

/**
 * Simulates streaming at the rate limit and returns the final limit. Each entry describes one second: the local client
 * latency, and the highest relative latency increase that a neighboring node reported.
 */
function simulateRate(seconds: readonly (readonly [clientMs: number, neighborSlowdown: number])[]): number {
  const clock = new ManualClock();
  const rate = new BackgroundThrottle(new Sleeper(clock), {
    pacing: { rateMin: 3 * MIB, rateStart: INITIAL_RATE, rateMax: 2 ** 40, burstBytes: MIB, waitMsMax: 1000 },
    clientLatency: { samplesMax: 100, samplesMin: 1, noiseFloorMs: 5 },
  });
  for (const [clientMs, neighborSlowdown] of seconds) {
    rate.recordClientLatency('read', clientMs);
    void rate.throttleReceive(rate.bytesPerSecond);
    rate.adjust(neighborSlowdown);
  }
  return rate.bytesPerSecond;
}

describe('background streaming rate', () => {
  test('doubles every second while clients are unaffected', () => {
    expect(simulateRate([[4, 0], [4, 0], [3, 0]])).toBe(8 * INITIAL_RATE); // oxfmt-ignore
  });

  test('falls when client latency exceeds the baseline', () => {
    expect(simulateRate([[10, 0], [40, 0], [40, 0]])).toBeLessThan(2 * INITIAL_RATE); // oxfmt-ignore
  });

  test('falls when a neighboring node reports increased client latency', () => {
    expect(simulateRate([[4, 0], [4, 3], [4, 3]])).toBe(INITIAL_RATE / 2); // oxfmt-ignore
  });
});
