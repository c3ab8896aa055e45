import { expect, test } from '@jest/globals';
import type { Timer } from '../../../src/common/ports/clock.ts';
import { Scrub } from '../../../src/storage/scrub.ts';
import { buildKeyAt } from './store-fixture.ts';
import { createTestClock, createTestDisk } from './test-disk.ts';

const DAY_MS = 24 * 3600 * 1000;
const PASS_DURATION_MS = 14 * DAY_MS;

test.each([
  ['one object with a large record and no body', 1, 0, 3305],
  ['one empty object', 1, 0, 200],
  ['two objects', 2, 1_000_000, 500_000],
])(
  'the delay between keys never exceeds the duration of a full scrub pass: %s',
  async (_, keyCount, bodyBytes, bytes) => {
    const clock = createTestClock();
    const delays: number[] = [];
    const after = (delayMs: number, fn: () => void): Timer => {
      delays.push(delayMs);
      return clock.after(delayMs, fn);
    };
    const scrub = new Scrub(
      {
        disk: createTestDisk('1').boot(),
        clock: { wallNow: () => clock.wallNow(), monotonicNow: () => clock.monotonicNow(), after },
        store: {
          findNextKey: () => buildKeyAt(1),
          verify: () => Promise.resolve({ bytes, isIntact: true }),
          verifyCheckpoints: () => Promise.resolve(true),
          totals: () => ({ registers: keyCount, bodyBytes }),
        },
        onVerified: () => undefined,
        onCorrupt: () => undefined,
      },
      { directory: '/data', passDurationMs: PASS_DURATION_MS, chunkDelayMs: 1000, saveIntervalMs: DAY_MS },
    );
    scrub.start();
    while (delays.length === 0) await new Promise((resolve) => setImmediate(resolve));
    expect(delays[0]).toBeGreaterThan(PASS_DURATION_MS / keyCount / 100);
    expect(delays[0]).toBeLessThanOrEqual(PASS_DURATION_MS);
    await scrub.stop();
  },
);

test('a scrub pass ends by verifying the checkpoints, and reports a corrupt checkpoint', async () => {
  const clock = createTestClock();
  const results: string[] = [];
  const scrub = new Scrub(
    {
      disk: createTestDisk('2').boot(),
      clock,
      store: {
        findNextKey: (after) => (after === null ? buildKeyAt(1) : null),
        totals: () => ({ registers: 1, bodyBytes: 0 }),
        verify: () => Promise.resolve({ bytes: 0, isIntact: true }),
        verifyCheckpoints: async (pause) => {
          await pause();
          return false;
        },
      },
      onVerified: (result) => {
        results.push(result);
      },
      onCorrupt: () => undefined,
    },
    { directory: '/data', passDurationMs: PASS_DURATION_MS, chunkDelayMs: 1000, saveIntervalMs: DAY_MS },
  );
  scrub.start();
  while (scrub.view().lastPassAtMs === null) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(DAY_MS);
  }
  expect(results.slice(0, 2)).toEqual(['ok', 'corrupt']);
  await scrub.stop();
});
