import { expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { LostItems } from '../../../../src/common/domain/status/lost-items.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { CorruptionRepair, type CorruptionRepairDeps } from '../../../../src/kv/repair/corruption-repair.ts';
import { flushMicrotasks, ManualClock } from '../../../support/replica-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';

const [KEY, OTHER_KEY] = [objectKey('n', 48), objectKey('other', 48)];

/** A queue for one key, which by default stays corrupt. */
class Fixture {
  readonly clock = new ManualClock();
  readonly lostItems = new LostItems();
  readonly repair: CorruptionRepair;
  repairCount = 0;

  constructor(overrides: Partial<CorruptionRepairDeps>) {
    this.repair = new CorruptionRepair(
      {
        scope: new TaskScope(this.clock, silentLog),
        log: silentLog,
        findName: () => Promise.resolve('n'),
        isIntact: () => Promise.resolve(false),
        restoreRecord: () => Promise.resolve(false),
        isRecordLost: () => Promise.resolve(false),
        lostItems: this.lostItems,
        writeBack: () => Promise.resolve(false),
        onRepaired: () => this.repairCount++,
        onAllIntact: () => undefined,
        ...overrides,
      },
      { pendingMax: 1, delayMinMs: 1_000, delayMaxMs: 600_000 },
    );
    this.repair.add(KEY);
  }

  /** Runs until no repairable key is left, or for an hour. */
  async drain(): Promise<void> {
    while (this.repair.pendingCount > 0 && this.clock.nowMs < 3_600_000) {
      this.clock.step();
      await flushMicrotasks();
    }
  }
}

test('forgets an unrepairable object soon after it is deleted', async () => {
  const deletedAtMs = 520_000;
  const f: Fixture = new Fixture({ isIntact: () => Promise.resolve(f.clock.nowMs >= deletedAtMs) });
  await f.drain();
  expect(f.clock.nowMs - deletedAtMs).toBeLessThanOrEqual(32_000);
});

test('counts an object that a read has already repaired', async () => {
  const f = new Fixture({ isIntact: () => Promise.resolve(true) });
  await f.drain();
  expect(f.repairCount).toBe(1);
});

test('counts a repair once, although its own verification and write-back report the key', async () => {
  let isIntact = false;
  const f: Fixture = new Fixture({
    isIntact: () => {
      if (!isIntact) f.repair.add(KEY);
      return Promise.resolve(isIntact);
    },
    writeBack: () => {
      f.repair.add(KEY);
      return Promise.resolve((isIntact = true));
    },
  });
  await f.drain();
  expect(f.repairCount).toBe(1);
});

test('verifies a key again that is reported while a verification passes', async () => {
  let verifyCount = 0;
  const f: Fixture = new Fixture({
    isIntact: () => {
      if (++verifyCount === 1) f.repair.add(KEY);
      return Promise.resolve(true);
    },
  });
  await f.drain();
  expect(verifyCount).toBe(2);
});

test('a lost body leaves the queue, although the write-back reports it', async () => {
  const f: Fixture = new Fixture({
    writeBack: (name) => {
      f.lostItems.report({ key: KEY, name, part: 'body', sinceMs: 0 });
      f.repair.add(KEY);
      return Promise.resolve(true);
    },
  });
  await f.drain();
  expect(f.repair.queue.has(KEY)).toBe(false);
});

test('a full queue turns a key away', () => {
  const { repair } = new Fixture({});
  repair.add(OTHER_KEY);
  expect([...repair.queue.keys()]).toEqual([KEY]);
});

test('a lost record stays queued, but leaves its slot to a repairable key', async () => {
  const f = new Fixture({ isRecordLost: () => Promise.resolve(true) });
  await f.drain();
  f.repair.add(OTHER_KEY);
  expect([...f.repair.queue.keys()]).toEqual([KEY, OTHER_KEY]);
});
