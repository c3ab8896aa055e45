/** The memory and the reads that background work on the index needs. */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { Checkpointer } from '../../../../src/storage/maintenance/checkpointer.ts';
import { KeyIndex } from '../../../../src/storage/index/key-index.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { assignSlot, buildCodedRecord, getShard, putShard, SHARD_OPTIONS } from '../shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  createSmallLogOptions,
  node,
  openStoreOrThrow,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks, type TestClock } from '../test-disk.ts';

const { write: writeCheckpoint } = Checkpointer.prototype;
const RING = tokenRange(0, 0);
const getKey = (n: number): ReturnType<typeof buildKeyAt> => buildKeyAt(1 + (n % 7), n, 48);

async function createStore(
  shardCount: number,
  clock: TestClock = createTestClock(),
  options: Partial<LocalStoreOptions> = {},
): Promise<LocalStore> {
  const disk = createTestDisk('scans').boot();
  const store = await openStoreOrThrow(disk, { ...SHARD_OPTIONS, stagedBodiesMax: 600, ...options }, { clock });
  await assignSlot(store);
  for (let n = 1; n <= shardCount; n++) await putShard(store, getKey(n), bodyId(n), 1);
  return store;
}

/** Adds a second member, from which the store regains the whole ring. */
function rejoin(store: LocalStore, discards = [RING]): Promise<void> {
  const layout = assertDefined(store.node.layout() ?? undefined, 'layout');
  const members = layout.members.flatMap((member) => [member, { ...member, nodeId: node(2) }]);
  const ranges = layout.ranges.map((range) => ({ ...range, old: [] }));
  return store.node.adoptLayout({ ...layout, members, ranges }, discards);
}

afterEach(() => void jest.restoreAllMocks());

describe('a discard of more shards than may be retained', () => {
  test.each(['sweep', 'rebalance', 'free space'])('keeps the rest on disk until the end of the %s', async (end) => {
    const clock = createTestClock();
    const store = await createStore(560, clock);
    await rejoin(store);
    await waitTicks(50);
    clock.advance(10_000);
    await waitTicks(50);
    expect([store.unreferenced.listUnreferenced(0).length, store.totals().registers]).toEqual([500, 60]);
    expect((await store.scanner.scan(RING, null, 10)).entries).toEqual([]);
    const [key, id] = [getKey(559), bodyId(559)];
    expect((await store.bodies.readBody(key, id, 0, 99))?.bytes).toEqual(getShard());
    await store.registers.accept(key, key, ballot(2), buildCodedRecord(1, id));

    if (end === 'sweep') await store.unreferenced.dropUnreferenced(store.unreferenced.listUnreferenced(0), 0);
    else if (end === 'rebalance') await assignSlot(store);
    else {
      const low = { ...store.space.view(), level: 'low' } as const;
      store.space.view = () => low;
    }
    clock.advance(10_000);
    await waitTicks(50);
    expect(store.totals()).toMatchObject({ registers: 1, missingShards: 0 });
    await expect(store.scanner.digests([RING], null)).resolves.toBeDefined();
  });

  test('does not keep compaction busy with the records of the rest', async () => {
    const clock = createTestClock();
    const store = await createStore(900, clock, createSmallLogOptions(20_000));
    const before = store.maintenance.report().checkpoints;
    let isSpinning = false;
    const write = jest.spyOn(Checkpointer.prototype, 'write');
    write.mockImplementation(function (this: Checkpointer, ...args) {
      isSpinning ||= store.maintenance.report().checkpoints > before + 60;
      return isSpinning ? Promise.resolve(false) : writeCheckpoint.apply(this, args);
    });
    await rejoin(store);
    await waitTicks(50);
    // Fills the log until a round is due.
    for (let i = 0; i < 30; i++) await store.bodies.stage(getKey(0), bodyId(0), Buffer.alloc(4096));
    await waitTicks(50);
    expect([isSpinning, store.totals().registers]).toEqual([false, 400]);
    expect(store.totals().logBytes).toBeLessThan(100_000);
    expect((await store.bodies.readBody(getKey(895), bodyId(895), 0, 99))?.bytes).toEqual(getShard());
  });
});

test('the scan for suspect bodies returns only missing, damaged, foreign and outnumbered shards', async () => {
  const store = await createStore(2);
  const listSuspects = async (): Promise<readonly string[]> =>
    (await store.bodyRepair.scanSuspectBodies(null, 10)).keys;
  expect(await listSuspects()).toEqual([1, 2].map(getKey));
  await rejoin(store, []);
  expect(await store.bodyRepair.scanSuspectBodies(null, 1)).toEqual({ keys: [], next: getKey(1) });
  await store.registers.hold(getKey(2), () => store.bodyRepair.markWrongShard(getKey(2), bodyId(2)));
  await store.registers.accept(getKey(3), 'name', ballot(1), buildCodedRecord(1, bodyId(3)));
  expect(await listSuspects()).toEqual([2, 3].map(getKey));
  await assignSlot(store, 0);
  await rejoin(store, []);
  expect(await listSuspects()).toEqual([1, 2, 3].map(getKey));
});

test('a partial bucket is read again only if it has changed since the last read began', async () => {
  const store = await createStore(3);
  const ranges = [tokenRange(1, 3)];
  const summarize = (): Promise<unknown[]> =>
    Promise.all([store.scanner.countObjects(ranges), store.scanner.digests(ranges, null)]);
  const [before] = await store.registers.hold(getKey(1), () =>
    Promise.all([summarize(), store.registers.accept(getKey(1), getKey(1), ballot(2), tombstone(ballot(2)))]),
  );
  const after = await summarize();
  expect([before[0], after[0]]).toEqual([2, 1]);
  expect(after[1]).not.toEqual(before[1]);
  const walk = jest.spyOn(KeyIndex.prototype, 'walk');
  expect(await summarize()).toEqual(after);
  expect(walk).not.toHaveBeenCalled();
});
