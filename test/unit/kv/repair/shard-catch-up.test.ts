/** When a replica has caught up on a coded key (C6), on a real store whose peers and coordinator are scripted. */
import { describe, expect, jest, test } from '@jest/globals';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import type { ReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutRange } from '../../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { MergedEntry } from '../../../../src/kv/repair/range-sync.ts';
import { needsShards, ShardCatchUp, type ShardCatchUpDeps } from '../../../../src/kv/repair/shard-catch-up.ts';
import { buildLayout, buildMember } from '../../../support/builders.ts';
import {
  assignSlot,
  buildCodedRecord,
  restartWithoutFile,
  SHARD_OPTIONS,
  stageShard,
} from '../../storage/shard-fixture.ts';
import { ballot, bodyId, node, openStoreOrThrow, tombstone } from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';
import { peek } from '../../../support/peek.ts';

const [NAME, ID, EPOCH] = ['x', bodyId(1), 2];
const KEY = objectKey(NAME, 48);
const RECORD = buildCodedRecord(1, ID);
const CHOSEN = { ballot: ballot(5, EPOCH), record: RECORD };
const SOURCES = [1, 2].map((n) => ({ nodeId: node(n), advertise: '' }));
/** Both sources have accepted the record, in the previous epoch. */
const ENTRY: MergedEntry = {
  key: KEY,
  accepted: ballot(1),
  promised: ballot(1),
  source: null,
  size: 0,
  holderCount: 2,
};

/** Node 4 has the slot of node 3. */
function buildSets(next: readonly number[]): ReplicaSets {
  const [old, slots] = [[1, 2, 3].map(node), new Map([1, 2, 3, 4].map((n) => [node(n), Math.min(n - 1, 2)]))];
  const all = [...new Set([...old, ...next.map(node)])];
  return { from: 0 as Position, end: 0 as Position, old, new: next.map(node), isMoving: true, all, slots };
}

function buildMovingLayout(lost?: NodeId): Layout {
  const members = [1, 2, 3, 4].map((n) =>
    buildMember(node(n), `node:${n}`, [n], { state: node(n) === lost ? 'lost' : 'member' }),
  );
  return buildLayout(members, [], [], { epoch: EPOCH, phase: 'moving', code: { dataShards: 2, parityShards: 1 } });
}

/** The store has accepted the record. Unless a test says otherwise, write-backs fail and no peer replies. */
async function createCatchUp({ hasShard = true, losesFile = false, next = [1, 2, 4] } = {}) {
  const disk = createTestDisk('catch-up');
  let store = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
  await assignSlot(store);
  if (hasShard) await stageShard(store, KEY, ID);
  await store.registers.accept(KEY, NAME, ballot(1), RECORD);
  if (losesFile) store = await restartWithoutFile(store, disk, ID);
  const layout = {
    ...buildMovingLayout(),
    ranges: [{ ...buildSets(next), replicaStartEpochs: new Map() } as LayoutRange],
  };
  const view = { self: node(next.at(-1) ?? 0), layout, unreachable: new Set(), overload: NO_OVERLOAD };
  const settle = jest.fn<ShardCatchUpDeps['settle']>().mockResolvedValue(null);
  const download = jest.fn<() => Promise<string>>().mockResolvedValue('failed');
  const deps = {
    store,
    settle,
    rules: ALL_RULES,
    views: { current: () => view, layoutBarrier: () => null },
    caller: { call: () => Promise.resolve({ kind: 'no-reply' }) },
    lostBodies: { download, canAcceptWithout: () => false },
  } as unknown as ShardCatchUpDeps;
  const catchUp = new ShardCatchUp(deps, { layout, callTimeoutMs: 1 });
  return { catchUp, store, settle, download };
}

test('C6 applies to a new replica, and to the others only if the set shrinks or loses a member', () => {
  const [layout, sets] = [buildMovingLayout(), buildSets([1, 2, 4])];
  expect([4, 1].map((n) => needsShards(layout, sets, node(n)))).toEqual([true, false]);
  expect(needsShards(layout, buildSets([1, 2]), node(1))).toBe(true);
  expect(needsShards(buildMovingLayout(node(3)), sets, node(1))).toBe(true);
});

describe('a key', () => {
  test('needs no round if the replica has its shard of the record of a majority', async () => {
    const { catchUp, settle } = await createCatchUp();
    expect([await catchUp.confirm([ENTRY], SOURCES), settle.mock.calls]).toEqual([true, []]);
  });

  test.each<[string, Partial<MergedEntry>, boolean]>([
    ['only a minority stores its record', { holderCount: 1 }, true],
    ['a source has a higher promise', { promised: ballot(2) }, true],
    ['the replica has accepted another ballot', { accepted: ballot(2), promised: ballot(2) }, true],
    ['the replica lacks its shard', {}, false],
  ])('needs a round if %s', async (_title, change, hasShard) => {
    const { catchUp, settle } = await createCatchUp({ hasShard });
    const entry = { ...ENTRY, ...change };
    expect([await catchUp.confirm([entry], SOURCES), settle.mock.calls]).toEqual([false, [[NAME, entry.promised]]]);
  });

  test('is forgotten after many write-backs without a confirmed page, as in a partial sync', async () => {
    const { catchUp, settle } = await createCatchUp();
    settle.mockResolvedValue({ ...CHOSEN, record: tombstone(CHOSEN.ballot) });
    await catchUp.writeBack(NAME, ZERO_BALLOT);
    for (let n = 0; n < 20_000; n++) await catchUp.writeBack(String(n), ZERO_BALLOT);
    settle.mockResolvedValue(null);
    expect(await catchUp.confirm([{ ...ENTRY, holderCount: 1 }], SOURCES)).toBe(false);
  });

  test('has not caught up if its shard has vanished before the start (R17)', async () => {
    const { catchUp } = await createCatchUp({ losesFile: true });
    expect(await catchUp.confirm([ENTRY], SOURCES)).toBe(false);
  });

  test('with only a promise waits for the sources, which may have a pin', async () => {
    const { catchUp } = await createCatchUp();
    const entry = { ...ENTRY, key: objectKey('other', 48), accepted: ZERO_BALLOT };
    expect(await catchUp.confirm([entry], SOURCES)).toBe(false);
  });

  test('blocks a set that would shrink to k replicas, with or without a round', async () => {
    const { catchUp, settle } = await createCatchUp({ next: [1, 2] });
    settle.mockResolvedValue(CHOSEN);
    expect(await catchUp.confirm([ENTRY], SOURCES)).toBe(false);
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(false);
  });

  test('that must be recoded gets no round, which would preempt the recode', async () => {
    const { catchUp, store, settle } = await createCatchUp({ next: [1, 2] });
    await store.registers.accept(KEY, NAME, CHOSEN.ballot, RECORD);
    // Both sources are outside the new set, which would otherwise call for a write-back.
    const sources = [3, 4].map((n) => ({ nodeId: node(n), advertise: '' }));
    const entry = { ...ENTRY, accepted: CHOSEN.ballot, promised: CHOSEN.ballot };
    expect([await catchUp.confirm([entry], sources), settle.mock.calls]).toEqual([false, []]);
  });
});

describe('a write-back', () => {
  test('counts only in the epoch of the rebalance', async () => {
    const { catchUp, settle } = await createCatchUp();
    settle.mockResolvedValue({ ...CHOSEN, ballot: ballot(5, EPOCH + 1) });
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(false);
  });

  test('does not count a shard that has vanished before the start (R17)', async () => {
    const { catchUp, settle } = await createCatchUp({ losesFile: true });
    settle.mockResolvedValue(CHOSEN);
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(false);
  });

  test('counts only once the shard of the chosen value is pinned, under a promise of its ballot', async () => {
    const { catchUp, store, settle, download } = await createCatchUp();
    const chosenId = bodyId(2);
    settle.mockResolvedValue({ ...CHOSEN, record: buildCodedRecord(5, chosenId) });
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(false);
    // The shard is evicted before it can be pinned.
    download.mockResolvedValue('stored');
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(false);
    await stageShard(store, KEY, chosenId);
    expect(await catchUp.writeBack(NAME, ZERO_BALLOT)).toBe(true);
    expect([store.pins.getPin(chosenId)?.name, peek(store).getSummary(KEY)?.promised]).toEqual([NAME, CHOSEN.ballot]);
  });
});
