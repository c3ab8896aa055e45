import { expect, test } from '@jest/globals';
import { alignDelay } from '../../../../src/common/ports/clock.ts';
import { createTestClock } from '../../storage/test-disk.ts';

test.each([
  [7_300, 5_000, 4_700],
  [7_020, 500, 480],
  [6_999, 1_000, 1_001],
  [7_020, 300, 300],
  [7_450, 100, 100],
])('at %i ms, a pause of %i ms becomes %i ms', (nowMs, delayMs, alignedMs) => {
  expect(alignDelay(Object.assign(createTestClock(), { hostNow: () => nowMs }), delayMs)).toBe(alignedMs);
});
