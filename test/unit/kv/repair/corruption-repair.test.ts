import { expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/hasher.ts';
import { LostItems } from '../../../../src/common/domain/lost-items.ts';
import type { Log } from '../../../../src/common/ports/log.ts';
import { CorruptionRepair } from '../../../../src/kv/repair/corruption-repair.ts';
import { getNextRetryDelayMs } from '../../../../src/kv/repair/retry-delay.ts';
import { flushMicrotasks, ManualClock } from '../../../support/replica-cluster.ts';

/** Queues a key that no write-back repairs, but that becomes intact at the given time. Runs until it is dequeued. */
async function runUntilIntact(intactAtMs: number): Promise<{ endMs: number; repairs: number }> {
  const clock = new ManualClock();
  let repairs = 0;
  const ignore = (): void => undefined;
  const log: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore, child: () => log };
  const repair = new CorruptionRepair(
    {
      clock,
      log,
      findName: () => Promise.resolve('n'),
      isIntact: () => Promise.resolve(clock.nowMs >= intactAtMs),
      restoreRecord: () => Promise.resolve(false),
      isRecordLost: () => Promise.resolve(false),
      lostItems: new LostItems(),
      writeBack: () => Promise.resolve(false),
      onRepaired: () => repairs++,
      onAllIntact: ignore,
    },
    { pendingMax: 10, delayMinMs: 1_000, delayMaxMs: 600_000 },
  );
  repair.add(objectKey('n', 48));
  while (repair.pendingCount > 0) {
    clock.step();
    await flushMicrotasks();
  }
  return { endMs: clock.nowMs, repairs };
}

test('forgets an unrepairable object soon after it is deleted', async () => {
  const deletedAtMs = 520_000;
  expect((await runUntilIntact(deletedAtMs)).endMs - deletedAtMs).toBeLessThanOrEqual(32_000);
});

test('counts an object that a read has already repaired', async () => {
  expect((await runUntilIntact(0)).repairs).toBe(1);
});

test('a long queue of failing repairs backs off further', () => {
  const delays = [1, 1_000, 100_000].map((queuedKeys) => getNextRetryDelayMs(512_000, queuedKeys, 600_000));
  expect(delays).toEqual([32_000, 100_000, 600_000]);
});
