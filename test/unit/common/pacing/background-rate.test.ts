import { describe, expect, test } from '@jest/globals';
import { BackgroundRate } from '../../../../src/common/pacing/background-rate.ts';
import { Pauses } from '../../../../src/common/pacing/pauses.ts';
import { ManualClock } from '../../../support/replica-ring.ts';

const MIB = 2 ** 20;
const RATE_START = 64 * MIB;

/**
 * After seconds in which clients waited so long, the neighbour whose clients wait longest told that, and copies went
 * on.
 */
function rateAfter(seconds: readonly (readonly [clientMs: number, neighbourSlowdown: number])[]): number {
  const clock = new ManualClock();
  const rate = new BackgroundRate(new Pauses(clock), {
    pacing: { rateMin: 3 * MIB, rateStart: RATE_START, rateMax: 2 ** 40, burstBytes: MIB, waitMsMax: 1000 },
    clientLatency: { samplesMax: 100, samplesMin: 1, noiseMs: 5 },
  });
  for (const [clientMs, neighbourSlowdown] of seconds) {
    rate.clientWaited('read', clientMs);
    void rate.mayReceive(rate.bytesPerSecond);
    rate.adjust(neighbourSlowdown);
  }
  return rate.bytesPerSecond;
}

describe('the rate of background copies', () => {
  test('doubles each second while nobody waits', () => {
    expect(rateAfter([[4, 0], [4, 0], [3, 0]])).toBe(8 * RATE_START); // prettier-ignore
  });

  test('falls when clients wait longer than usual', () => {
    expect(rateAfter([[10, 0], [40, 0], [40, 0]])).toBeLessThan(2 * RATE_START); // prettier-ignore
  });

  test('falls when those of a neighbour do, for a node that joins has no clients of its own', () => {
    expect(rateAfter([[4, 0], [4, 3], [4, 3]])).toBe(RATE_START / 2); // prettier-ignore
  });
});
