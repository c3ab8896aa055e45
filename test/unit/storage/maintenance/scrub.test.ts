import { describe, expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { MonotonicMs, WallMs } from '../../../../src/common/domain/instant.ts';
import type { Timer } from '../../../../src/common/ports/clock.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { Scrub, type ScrubTarget } from '../../../../src/storage/maintenance/scrub.ts';
import { buildKeyAt } from '../store-fixture.ts';
import { createTestClock, createTestDisk, tick } from '../test-disk.ts';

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
    const visitTimes: number[] = [];
    const scrub = new Scrub(
      {
        disk: createTestDisk('1').boot(),
        clock,
        store: {
          scanner: { findNextKey: () => Promise.resolve(buildKeyAt(1)) },
          registers: {
            verify: () => {
              visitTimes.push(clock.monotonicNow());
              return Promise.resolve({ bytes, isIntact: true });
            },
          },
          maintenance: { verify: () => Promise.resolve(true) },
          totals: () => ({ registers: keyCount, bodyBytes }),
        },
        onVerified: () => undefined,
        onCorrupt: () => undefined,
      },
      { directory: '/data', passDurationMs: PASS_DURATION_MS, chunkDelayMs: 1000, saveIntervalMs: DAY_MS },
    );
    scrub.start();
    for (await tick(); visitTimes.length < 2; await tick()) clock.advance(10 * 60_000);
    expect(visitTimes[1]).toBeGreaterThan(PASS_DURATION_MS / keyCount / 100);
    expect(visitTimes[1]).toBeLessThanOrEqual(PASS_DURATION_MS);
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
        scanner: { findNextKey: (after) => Promise.resolve(after === null ? buildKeyAt(1) : null) },
        totals: () => ({ registers: 1, bodyBytes: 0 }),
        registers: {
          verify: () => Promise.resolve({ bytes: 0, isIntact: true }),
        },
        maintenance: {
          verify: async (pause) => {
            await pause();
            return false;
          },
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

describe('on a drive with three keys', () => {
  const keys = [1, 2, 3].map((position) => buildKeyAt(position));

  function setUp() {
    const clock = createTestClock();
    const volume = createTestDisk('4');
    const disk = volume.boot();
    const totals = { registers: keys.length, bodyBytes: 0 };
    const verified: number[] = [];
    const advance = async (ms: number): Promise<void> => {
      for (let left = ms; left > 0; left -= 60_000) {
        await tick();
        clock.advance(60_000);
      }
    };
    const store: ScrubTarget = {
      scanner: { findNextKey: (after) => Promise.resolve(keys.find((key) => after === null || key > after) ?? null) },
      totals: () => totals,
      registers: {
        verify: (key) => {
          verified.push(keys.indexOf(key));
          return Promise.resolve({ bytes: 0, isIntact: true });
        },
      },
      maintenance: { verify: () => Promise.resolve(true) },
    };
    const start = async (): Promise<Scrub> => {
      await disk.makeDirectory('/data');
      const deps = { disk, clock, store, onVerified: () => undefined, onCorrupt: () => undefined };
      const scrub = new Scrub(deps, { ...NODE_TUNING.scrub, directory: '/data' });
      scrub.start();
      return scrub;
    };
    return { store, totals, verified, advance, start };
  }

  test('the scrub retries after a disk error', async () => {
    const { store, advance, start } = setUp();
    const cursors: unknown[] = [];
    store.scanner.findNextKey = (after) => {
      cursors.push(after);
      return Promise.reject(new DhtError('DHT_ERR_DISK_FAILED', 'injected'));
    };
    const scrub = await start();
    await advance(300_000);
    await scrub.stop();
    expect(cursors.slice(1, 3)).toEqual([null, null]);
  });

  test('hourly restarts do not keep the scrub at the first key', async () => {
    const { verified, advance, start } = setUp();
    for (let i = 0; i < 3; i++) {
      const scrub = await start();
      await advance(DAY_MS / 24);
      await scrub.stop();
    }
    expect(verified).toEqual([0, 1, 2]);
  });

  test('the scrub notices that the drive has filled, and withdraws its projection', async () => {
    const { totals, verified, advance, start } = setUp();
    const scrub = await start();
    await advance(DAY_MS / 24);
    expect([verified, scrub.view().projectedSeconds]).toEqual([[0], PASS_DURATION_MS / 1000]);
    totals.registers = 1e6;
    await advance(DAY_MS / 48);
    expect([verified.slice(0, 3), scrub.view().projectedSeconds]).toEqual([[0, 1, 2], null]);
    await scrub.stop();
  });
});

describe('on a hard disk with 8 ms per seek and 200 MB/s', () => {
  const MIB = 2 ** 20;
  /** The data and the pass shrink alike, which leaves the time per key unchanged. */
  const SCALE = 2000;

  /** Scrubs a drive whose bodies repeat `sizes`. `pauseDays` suspends the process once, early in the pass. */
  async function simulatePass(terabytes: number, sizes: readonly number[], pauseDays = 0) {
    const cycleBytes = sizes.reduce((sum, size) => sum + size);
    const cycles = Math.round((terabytes * 1e12) / SCALE / cycleBytes);
    const registers = cycles * sizes.length;
    const { promise: finished, resolve: finish } = Promise.withResolvers<undefined>();
    const startTimes: number[] = [];
    let now = 0;
    let busyMs = 0;
    let pauseMs = (pauseDays * DAY_MS) / SCALE;
    const read = (seeks: number, bytes: number): void => {
      const ms = seeks * 8 + bytes / 200_000;
      now += ms;
      busyMs += ms;
    };
    const after = (delayMs: number, fn: () => void): Timer => {
      // Real timers fire late.
      now += Math.ceil(delayMs);
      if (startTimes.length === 100) [now, pauseMs] = [now + pauseMs, 0];
      fn();
      return { cancel: () => undefined };
    };
    const scrub = new Scrub(
      {
        disk: createTestDisk('3').boot(),
        clock: { wallNow: () => now as WallMs, monotonicNow: () => now as MonotonicMs, after },
        store: {
          scanner: { findNextKey: () => Promise.resolve(startTimes.length < registers ? key : null) },
          totals: () => ({ registers, bodyBytes: cycles * cycleBytes }),
          registers: {
            verify: async (_, throttle) => {
              const size = sizes[startTimes.length % sizes.length] ?? 0;
              startTimes.push(now);
              // The record, and a file's inode.
              read(size === 0 ? 1 : 2, 1000);
              for (let offset = 0; offset < size; offset += MIB) {
                read(1, Math.min(MIB, size - offset));
                await throttle(Math.min(MIB, size - offset));
              }
              return { bytes: size + 1000, isIntact: true };
            },
          },
          maintenance: {
            verify: () => {
              void scrub.stop();
              finish(undefined);
              return Promise.resolve(true);
            },
          },
        },
        onVerified: () => undefined,
        onCorrupt: () => undefined,
      },
      {
        ...NODE_TUNING.scrub,
        directory: '/data',
        passDurationMs: NODE_TUNING.scrub.passDurationMs / SCALE,
        saveIntervalMs: Infinity,
      },
    );
    const key = buildKeyAt(1);
    expect(scrub.view().projectedSeconds).toBeNull();
    scrub.start();
    await finished;
    const projectedDays = ((scrub.view().projectedSeconds ?? NaN) * 1000 * SCALE) / DAY_MS;
    return { days: (now * SCALE) / DAY_MS, projectedDays, busyShare: busyMs / now, startTimes };
  }

  test.each([
    ['64 MiB files', [64 * MIB]],
    ['1 MiB files', [MIB]],
    ['large files among many small objects', [16 * MIB, ...Array<number>(30).fill(0)]],
  ])('a pass over 16 TB of %s takes 14 days', async (_, sizes) => {
    const { days, projectedDays, busyShare } = await simulatePass(16, sizes);
    expect(days).toBeCloseTo(14, 0);
    expect(projectedDays).toBeCloseTo(14, 0);
    expect(busyShare).toBeLessThanOrEqual(0.5);
  });

  test('a pass that cannot end in time takes half of the drive, and projects its real duration', async () => {
    const { days, projectedDays, busyShare } = await simulatePass(16, [171 * 1024]);
    expect(days).toBeGreaterThan(15);
    expect(projectedDays).toBeCloseTo(days, 0);
    expect(busyShare).toBeGreaterThan(0.45);
    expect(busyShare).toBeLessThanOrEqual(0.5);
  });

  test('after a pause, the scrub at most doubles its rate, and only briefly', async () => {
    const { days, startTimes } = await simulatePass(1, [MIB], 5);
    const normalMs = PASS_DURATION_MS / SCALE / startTimes.length;
    const intervals = startTimes.slice(1).map((at, i) => at - (startTimes[i] ?? 0));
    expect(Math.min(...intervals)).toBeGreaterThan(normalMs * 0.49);
    expect(days).toBeCloseTo(19, 0);
  });
});
