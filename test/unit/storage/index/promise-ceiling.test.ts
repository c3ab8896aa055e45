/**
 * A node may acknowledge a Paxos promise before the promise is durable, if its ballot is below an upper bound (the
 * "ceiling") that was logged in advance. After a crash, every ballot up to the recovered
 * ceiling counts as promised, so no acknowledged promise is lost (rule R1).
 */
import { beforeEach, describe, expect, test } from '@jest/globals';
import {
  compareBallots,
  HLC_STEPS_PER_MS,
  ZERO_BALLOT,
  type Ballot,
} from '../../../../src/common/domain/registers/ballot.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { CEILING_LEAD_MS } from '../../../../src/storage/index/promise-ceiling.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { createSingleRangeLayout } from '../../../support/replica-cluster.ts';
import { buildKeyAt, node, openStoreOrThrow, tombstone } from '../store-fixture.ts';
import { createTestClock, createTestDisk, type TestClock } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const KEY = buildKeyAt(1000);
const OTHER_KEY = buildKeyAt(2 ** 47);

let clock: TestClock;
let disk: SimDisk;

beforeEach(() => {
  clock = createTestClock();
  disk = createTestDisk('promises');
});

const open = (options: Partial<LocalStoreOptions> = {}): Promise<LocalStore> =>
  openStoreOrThrow(disk.boot(), options, { clock });

/** Returns a ballot timestamped `aheadMs` from now. */
const ballotAt = (aheadMs = 0, epoch = 1): Ballot => ({
  epoch,
  hlc: (clock.wallNow() + aheadMs) * HLC_STEPS_PER_MS,
  nodeId: node(5),
});

/** Returns a layout in which this node replicates the whole ring. */
const singleNodeLayout = (store: LocalStore, epoch = 1): Layout =>
  createSingleRangeLayout(epoch, [store.node.nodeId], [store.node.nodeId]);

async function openReplica(options: Partial<LocalStoreOptions> = {}): Promise<LocalStore> {
  const store = await open(options);
  await store.node.adoptLayout(singleNodeLayout(store), []);
  return store;
}

/** Makes a promise and returns whether it waited for a log write. */
async function waitsForLog(store: LocalStore, key: ObjectKey, ballot: Ballot): Promise<boolean> {
  const before = store.node.durablePosition();
  await store.registers.promise(key, 'n', ballot, null);
  return store.node.durablePosition() > before;
}

describe('a promise', () => {
  test('below the ceiling is acknowledged immediately and persisted with the next batch', async () => {
    const store = await openReplica();
    expect(await waitsForLog(store, KEY, ballotAt())).toBe(false);
    expect(peek(store).getSummary(KEY)?.promised).toEqual(ballotAt());
    await store.registers.accept(OTHER_KEY, 'm', ballotAt(), tombstone(ballotAt()));
    disk.crash();
    expect(peek(await open()).getSummary(KEY)?.promised).toEqual(ballotAt());
  });

  test('waits for the log after an idle period, above the ceiling, in a new epoch, and on a non-member', async () => {
    const store = await openReplica();
    clock.advance(CEILING_LEAD_MS + 1);
    expect(await waitsForLog(store, KEY, ballotAt())).toBe(true);
    expect(await waitsForLog(store, KEY, ballotAt(1))).toBe(false);
    expect(await waitsForLog(store, KEY, ballotAt(CEILING_LEAD_MS + 1))).toBe(true);
    expect(await waitsForLog(store, KEY, ballotAt(0, 2))).toBe(true);
    await store.node.adoptLayout(createSingleRangeLayout(2, [node(1)], [node(1)]), []);
    expect(await waitsForLog(store, OTHER_KEY, ballotAt(0, 2))).toBe(true);
  });

  test("waits until the key's accepted record is durable, because the reply includes that record", async () => {
    const store = await openReplica();
    void store.registers.accept(KEY, 'n', ballotAt(), tombstone(ballotAt()));
    expect(await waitsForLog(store, KEY, ballotAt(1))).toBe(true);
  });

  test('waits for the log if its ballot was issued before the clock was set back', async () => {
    const store = await openReplica();
    const before = ballotAt(1000);
    clock.advance(-3_600_000);
    await store.registers.accept(OTHER_KEY, 'm', ballotAt(), tombstone(ballotAt()));
    expect(await waitsForLog(store, KEY, before)).toBe(true);
    expect(await waitsForLog(store, OTHER_KEY, ballotAt(1))).toBe(false);
  });
});

describe('after a crash', () => {
  const isAbove = (ceiling: Ballot, promised: Ballot): boolean => compareBallots(ceiling, promised) > 0;

  test('the recovered ceiling covers every acknowledged promise', async () => {
    const store = await openReplica();
    const promised = ballotAt(CEILING_LEAD_MS);
    await store.registers.promise(KEY, 'n', promised, null);
    disk.crash();
    expect(isAbove((await open()).registers.recoveredPromiseCeiling, promised)).toBe(true);
  });

  test('the recovered ceiling survives a second crash, a backward clock step and a checkpoint', async () => {
    const store = await openReplica({
      maintenance: { checkpointBytes: 100, minLiveFraction: 0.5, bytesPerSecond: Infinity, settleMs: 2 ** 30 },
    });
    const promised = ballotAt(CEILING_LEAD_MS);
    await store.registers.promise(KEY, 'n', promised, null);
    disk.crash();
    clock.advance(-3_600_000);
    for (let start = 0; start < 2; start++) {
      const reopenedStore = await open({
        maintenance: { checkpointBytes: 100, minLiveFraction: 0.5, bytesPerSecond: Infinity, settleMs: 2 ** 30 },
      });
      expect(isAbove(reopenedStore.registers.recoveredPromiseCeiling, promised)).toBe(true);
      for (let n = 0; n < 5; n++)
        await reopenedStore.registers.accept(OTHER_KEY, 'm', ballotAt(n), tombstone(ballotAt(n)));
      reopenedStore.maintenance.requestCheckpoint();
      await reopenedStore.registers.waitForFlush();
      if (start === 0) disk.crash();
      else await reopenedStore.close();
    }
    expect(isAbove((await open()).registers.recoveredPromiseCeiling, promised)).toBe(true);
  });

  test('abandoning the cluster resets the recovered ceiling', async () => {
    const store = await openReplica();
    disk.crash();
    const reopenedStore = await open();
    await reopenedStore.node.abandonLayout(singleNodeLayout(store).clusterId);
    expect(reopenedStore.registers.recoveredPromiseCeiling).toEqual(ZERO_BALLOT);
  });
});

test('a clean shutdown persists all promises and leaves no ceiling to recover', async () => {
  const store = await openReplica();
  await store.registers.promise(KEY, 'n', ballotAt(), null);
  await store.close();
  const reopenedStore = await open();
  expect([peek(reopenedStore).getSummary(KEY)?.promised, reopenedStore.registers.recoveredPromiseCeiling]).toEqual([
    ballotAt(),
    ZERO_BALLOT,
  ]);
});
