/** Promises that are answered before they are durable, and what a start knows of those that a crash took (R1). */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { compareBallots, HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../../src/common/domain/ballot.ts';
import type { Layout } from '../../../src/common/domain/layout.ts';
import type { ObjectKey } from '../../../src/common/domain/ring-position.ts';
import type { ObjectStore, ObjectStoreOptions } from '../../../src/storage/object-store.ts';
import { CEILING_LEAD_MS } from '../../../src/storage/promise-ceiling.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { layoutOf } from '../../support/replica-ring.ts';
import { keyAt, node, opened, tombstone } from './store-fixture.ts';
import { testClock, testSimDisk, type TestClock } from './test-disk.ts';

const KEY = keyAt(1000);
const OTHER = keyAt(2 ** 47);

let clock: TestClock;
let disk: SimDisk;

beforeEach(() => {
  clock = testClock();
  disk = testSimDisk('promises');
});

const open = (options: Partial<ObjectStoreOptions> = {}): Promise<ObjectStore> =>
  opened(disk.boot(), options, { clock });

/** A ballot of `aheadMs` from now. */
const soon = (aheadMs = 0, epoch = 1): Ballot => ({
  epoch,
  hlc: (clock.wallNow() + aheadMs) * HLC_STEPS_PER_MS,
  nodeId: node(5),
});

/** Of the whole ring. */
const ownLayout = (store: ObjectStore, epoch = 1): Layout => layoutOf(epoch, [store.nodeId], [store.nodeId]);

async function openReplica(options: Partial<ObjectStoreOptions> = {}): Promise<ObjectStore> {
  const store = await open(options);
  await store.adoptLayout(ownLayout(store), []);
  return store;
}

/** Whether the log was written before the promise was answered. */
async function isWritten(store: ObjectStore, key: ObjectKey, ballot: Ballot): Promise<boolean> {
  const before = store.durablePosition();
  await store.promise(key, 'n', ballot, null);
  return store.durablePosition() > before;
}

describe('a promise', () => {
  test('is answered at once while other writes go on, and goes to the disk with the next one', async () => {
    const store = await openReplica();
    expect(await isWritten(store, KEY, soon())).toBe(false);
    expect(store.head(KEY)?.promised).toEqual(soon());
    await store.accept(OTHER, 'm', soon(), tombstone(soon()));
    disk.crash();
    expect((await open()).head(KEY)?.promised).toEqual(soon());
  });

  test('is written first after a pause, above the ceiling, of a new layout, and by who is no replica', async () => {
    const store = await openReplica();
    clock.advance(CEILING_LEAD_MS + 1);
    expect(await isWritten(store, KEY, soon())).toBe(true);
    expect(await isWritten(store, KEY, soon(1))).toBe(false);
    expect(await isWritten(store, KEY, soon(CEILING_LEAD_MS + 1))).toBe(true);
    expect(await isWritten(store, KEY, soon(0, 2))).toBe(true);
    await store.adoptLayout(layoutOf(2, [node(1)], [node(1)]), []);
    expect(await isWritten(store, OTHER, soon(0, 2))).toBe(true);
  });

  test('waits for what is accepted for the key: its reply shows that', async () => {
    const store = await openReplica();
    void store.accept(KEY, 'n', soon(), tombstone(soon()));
    expect(await isWritten(store, KEY, soon(1))).toBe(true);
  });

  test('of the time before the clock was set back is not answered at once', async () => {
    const store = await openReplica();
    const before = soon(1000);
    clock.advance(-3_600_000);
    await store.accept(OTHER, 'm', soon(), tombstone(soon()));
    expect(await isWritten(store, KEY, before)).toBe(true);
    expect(await isWritten(store, OTHER, soon(1))).toBe(false);
  });
});

describe('after a crash', () => {
  const isAbove = (floor: Ballot, promised: Ballot): boolean => compareBallots(floor, promised) > 0;

  test('the store knows how far it may have promised', async () => {
    const store = await openReplica();
    const promised = soon(CEILING_LEAD_MS);
    await store.promise(KEY, 'n', promised, null);
    disk.crash();
    expect(isAbove((await open()).promiseFloor, promised)).toBe(true);
  });

  test('the same after a second one, with the clock set back, and from a checkpoint', async () => {
    const store = await openReplica({ upkeep: { checkpointBytes: 100, liveShareMin: 0.5, bytesPerSecond: Infinity } });
    const promised = soon(CEILING_LEAD_MS);
    await store.promise(KEY, 'n', promised, null);
    disk.crash();
    clock.advance(-3_600_000);
    for (let start = 0; start < 2; start++) {
      const next = await open({ upkeep: { checkpointBytes: 100, liveShareMin: 0.5, bytesPerSecond: Infinity } });
      expect(isAbove(next.promiseFloor, promised)).toBe(true);
      for (let n = 0; n < 5; n++) await next.accept(OTHER, 'm', soon(n), tombstone(soon(n)));
      next.checkpointSoon();
      await next.flushed();
      if (start === 0) disk.crash();
      else await next.close();
    }
    expect(isAbove((await open()).promiseFloor, promised)).toBe(true);
  });

  test('not in another ring', async () => {
    const store = await openReplica();
    disk.crash();
    const next = await open();
    await next.abandonLayout(ownLayout(store).clusterId);
    expect(next.promiseFloor).toEqual(ZERO_BALLOT);
  });
});

test('a node that was stopped has forgotten nothing', async () => {
  const store = await openReplica();
  await store.promise(KEY, 'n', soon(), null);
  await store.close();
  const next = await open();
  expect([next.head(KEY)?.promised, next.promiseFloor]).toEqual([soon(), ZERO_BALLOT]);
});
