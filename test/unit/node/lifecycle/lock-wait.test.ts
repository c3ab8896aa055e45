import { describe, expect, test } from '@jest/globals';
import { openWhenUnlocked } from '../../../../src/node/lifecycle/lock-wait.ts';
import { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { createTestClock, createTestRandom } from '../../storage/test-disk.ts';

const OPTIONS = { waitMs: 1_000, retryMs: 250 };

/** Locks a directory as another process would, then starts an attempt to open it, which waits for the lock. */
async function setUpLockedDirectory() {
  const clock = createTestClock();
  const latency = { minMs: 0, maxMs: 0 };
  const disk = new SimDisk(
    { clock, random: createTestRandom('disk') },
    { capacityBytes: 2 ** 20, syncLatency: latency, otherLatency: latency },
  ).boot();
  await disk.makeDirectory('/data');
  const lock = await disk.lock('/data');
  const waitCalls: string[] = [];
  const open = (): Promise<{ kind: string }> =>
    disk.lock('/data').then(
      () => ({ kind: 'opened' }),
      () => ({ kind: 'in-use' }),
    );
  const advance = async (ms: number): Promise<void> => {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += OPTIONS.retryMs) {
      clock.advance(OPTIONS.retryMs);
      for (let i = 0; i < 100; i++) await Promise.resolve();
    }
  };
  return {
    lock,
    advance,
    waitCalls,
    opening: openWhenUnlocked(clock, OPTIONS, open, () => {
      waitCalls.push('wait');
    }),
  };
}

describe('a locked data directory', () => {
  test('opens once the other process releases the lock', async () => {
    const { lock, advance, waitCalls, opening } = await setUpLockedDirectory();
    await advance(500);
    await lock.release();
    await advance(500);
    expect(await opening).toMatchObject({ kind: 'opened' });
    expect(waitCalls).toEqual(['wait']);
  });

  test('times out if the other process keeps the lock', async () => {
    const { advance, opening } = await setUpLockedDirectory();
    await advance(1_500);
    expect(await opening).toEqual({ kind: 'in-use' });
  });
});
