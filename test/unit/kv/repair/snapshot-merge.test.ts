/** No pin ends during a restore, although its merge can replace every record of an outdated snapshot (C9). */
import { expect, test } from '@jest/globals';
import { SnapshotMerge, type SnapshotMergeDeps } from '../../../../src/kv/repair/snapshot-merge.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { assignSlot, getShard, putShard, SHARD_BYTES, SHARD_OPTIONS } from '../../storage/shard-fixture.ts';
import { ballot, bodyId, buildKeyAt, openStoreOrThrow, tombstone } from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';

const PINS_MAX = 2;
const NUMBERS = [1, 2, 3, 4, 5, 6];

/** Another snapshot has deleted every object of this one. */
async function mergeDeletes(firstSnapshotMs: number): Promise<LocalStore> {
  const store = await openStoreOrThrow(createTestDisk('merge').boot(), { ...SHARD_OPTIONS, stagedBodiesMax: PINS_MAX });
  await assignSlot(store);
  for (const n of NUMBERS) await putShard(store, buildKeyAt(n), bodyId(n), 1);
  const entries = NUMBERS.map((n) => ({ key: buildKeyAt(n), accepted: ballot(2) }));
  const call = (_target: unknown, { keys }: { keys?: readonly string[] }): Promise<unknown> => {
    // A reserved name without a partition needs no salvage row.
    const records = keys?.map((key) => ({ key, name: '\0', ballot: ballot(2), record: tombstone(ballot(2)) }));
    const page = { kind: 'page-reply', entries: entries.splice(0), isLast: true };
    return Promise.resolve({ kind: 'reply', reply: records ? { kind: 'records-reply', records } : page });
  };
  const deps = {
    store,
    self: store.node.nodeId,
    layout: store.node.layout(),
    restore: { epoch: 9, atMs: firstSnapshotMs },
    isFirstPass: false,
    caller: { call },
    onProgress: () => undefined,
  } as unknown as SnapshotMergeDeps;
  await new SnapshotMerge(deps, { pageEntriesMax: 10, recordKeysMax: 1, callTimeoutMs: 1 }).run();
  return store;
}

test('at the limit, a shard that was replaced before the backup keeps its file but not its pin', async () => {
  const store = await mergeDeletes(Infinity);
  expect(store.totals().tombstones).toBe(NUMBERS.length);
  expect(store.totals().pinnedShards).toBeLessThanOrEqual(PINS_MAX);
  for (const n of NUMBERS)
    expect((await store.bodies.readBody(buildKeyAt(n), bodyId(n), 0, SHARD_BYTES, SHARD_BYTES))?.bytes).toEqual(
      getShard(),
    );
});

test('a shard that may have been replaced during the backup stays pinned', async () => {
  expect((await mergeDeletes(0)).totals().pinnedShards).toBe(NUMBERS.length);
});
