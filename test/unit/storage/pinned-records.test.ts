/** The records that a store keeps when one that a restore may undo replaces them (C9). */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import { salvageNode } from '../../../src/kv/offline/salvage.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { buildMember } from '../../support/builders.ts';
import { assignSlot, buildCodedRecord, SHARD_BYTES, SHARD_OPTIONS, stageShard } from './shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildLiveRecord,
  createSmallLogOptions,
  createStoreDeps,
  DIRECTORY,
  makeSingleNodeLayout,
  node,
  openStoreOrThrow,
  tombstone,
} from './store-fixture.ts';
import { createTestDisk, waitTicks } from './test-disk.ts';

const OPTIONS = { ...SHARD_OPTIONS, ...createSmallLogOptions(600, 1024) };
const KEY = objectKey('x', 48);
/** The ballot of each pinned record, and the bytes that remain of its body. */
const HISTORY = [
  [8, 0],
  [7, SHARD_BYTES],
  [6, SHARD_BYTES],
  [5, 0],
  [3, 12],
  [1, 5],
];

async function stageFile(store: LocalStore, key: ObjectKey, id: BodyId, bytes: Buffer): Promise<void> {
  const writer = await store.bodies.openBody(key, id, 'size');
  if (writer === 'busy') throw new Error('Expected a writer.');
  await writer.append(bytes);
  await writer.finish({ size: bytes.length, digest: hash('sha256', bytes) });
}

async function putCopy(store: LocalStore, hlc: number, size: number, name = 'x'): Promise<void> {
  const [key, bytes] = [objectKey(name, 48), Buffer.alloc(size, 'x')];
  const record = buildLiveRecord(ballot(hlc), bodyId(hlc), size);
  const where = size > SHARD_OPTIONS.bodies.inlineBytesMax ? 'file' : 'inline';
  const body = { ...record.body, digest: hash('sha256', bytes), where } as const;
  if (where === 'file') await stageFile(store, key, body.bodyId, bytes);
  else if (size > 0) await store.bodies.stage(key, body.bodyId, bytes);
  await store.registers.accept(key, name, ballot(hlc), { ...record, body });
}

async function putCoded(store: LocalStore, hlc: number): Promise<void> {
  await stageShard(store, KEY, bodyId(hlc));
  await store.registers.accept(KEY, 'x', ballot(hlc), buildCodedRecord(hlc, bodyId(hlc)));
}

/** Replaces an inline body, a full copy, a tombstone, two shards, and the head of a multipart object. */
async function createStore(): Promise<{ disk: SimDisk; store: LocalStore }> {
  const disk = createTestDisk('pinned records');
  const store = await openStoreOrThrow(disk.boot(), OPTIONS);
  await assignSlot(store);
  await putCopy(store, 1, 5);
  await putCoded(store, 2);
  await putCopy(store, 3, 12);
  await putCoded(store, 4);
  await store.registers.accept(KEY, 'x', ballot(5), tombstone(ballot(5)));
  await putCoded(store, 6);
  await putCoded(store, 7);
  await putCopy(store, 8, 0);
  await putCoded(store, 9);
  return { disk, store };
}

async function readHistory(store: LocalStore): Promise<unknown[]> {
  const history = [];
  let pinned = await store.pins.loadPinnedRecord(KEY, ballot(99));
  for (; pinned !== null; pinned = await store.pins.loadPinnedRecord(KEY, pinned.ballot)) {
    const stored =
      pinned.record?.kind === 'object' ? await store.bodies.readBody(KEY, pinned.record.body.bodyId, 0, 99) : null;
    history.push([pinned.record?.version.hlc, stored?.bytes.length ?? 0]);
  }
  return history;
}

async function churn(store: LocalStore, firstHlc: number): Promise<void> {
  for (let hlc = firstHlc; hlc < firstHlc + 30; hlc++) await putCopy(store, hlc, 5, 'other');
  await waitTicks(50);
}

/** Forces a salvage to rewrite the log, and reopens the store. */
async function salvage({ disk, store }: { disk: SimDisk; store: LocalStore }): Promise<LocalStore> {
  await store.close();
  disk.truncateFile(`${DIRECTORY}/node.json`, 10);
  const options = { isDryRun: false, onFinding: () => undefined };
  const deps = createStoreDeps(disk.boot());
  expect((await salvageNode({ ...deps, random: deps.random.fork('salvage') }, DIRECTORY, options)).outcome).toBe(
    'rewritten',
  );
  return await openStoreOrThrow(disk.boot(), OPTIONS);
}

test('survive checkpoints, compaction and a crash, and free their segments once released', async () => {
  const { disk, store: first } = await createStore();
  await churn(first, 100);
  expect(first.maintenance.report().removedSegments).toBeGreaterThan(0);
  disk.crash();
  const store = await openStoreOrThrow(disk.boot(), OPTIONS);
  await churn(store, 200);
  expect(await readHistory(store)).toEqual(HISTORY);

  const [oldestSegment] = disk.files().find(([path]) => path.endsWith('.seg')) ?? [];
  for (const pin of [...store.pins.listPins()]) await store.pins.releasePin(KEY, pin.bodyId, 'delete');
  await churn(store, 300);
  const paths = disk.files().map(([path]) => path);
  expect(paths).not.toContain(oldestSegment);
  expect([await readHistory(store), paths.filter((path) => path.includes('/bodies/')).length]).toEqual([[], 1]);
});

test('survive a salvage that rewrites the log', async () => {
  const salvaged = await salvage(await createStore());
  // No restore returns to a record below the tombstone.
  expect([await readHistory(salvaged), salvaged.totals().pinnedShards]).toEqual([HISTORY.slice(0, 4), 6]);
});

test('a salvage also keeps a shard that only a PREPARE has pinned', async () => {
  const { disk, store } = await createStore();
  await stageShard(store, KEY, bodyId(10));
  await store.registers.hold(KEY, () => store.pins.pinShard(KEY, 'x', bodyId(10)));
  const salvaged = await salvage({ disk, store });
  expect(salvaged.pins.getPin(bodyId(10))).toMatchObject({ name: 'x', wasAccepted: false });
  expect((await salvaged.bodies.readBody(KEY, bodyId(10), 0, 99))?.bytes).toHaveLength(SHARD_BYTES);
});

test('survive a round that stages or pins their body again', async () => {
  const { store } = await createStore();
  await store.bodies.stage(KEY, bodyId(1), Buffer.alloc(5, 'x'));
  await store.registers.hold(KEY, () => store.pins.pinShard(KEY, 'x', bodyId(6)));
  expect(await readHistory(store)).toEqual(HISTORY);
});

test('go with their register, unlike the shards', async () => {
  const { store } = await createStore();
  await store.registers.accept(KEY, 'x', ballot(10), tombstone(ballot(10)));
  await store.registers.purgeTombstones([{ key: KEY, ballot: ballot(10) }]);
  expect(await readHistory(store)).toEqual([]);
  expect(Array.from(store.pins.listPins(), (pin) => pin.bodyId)).toEqual([2, 4, 6, 7, 9].map((id) => bodyId(id)));
});

describe('without a code', () => {
  async function replaceWithMultipart(memberCount: number): Promise<{ disk: SimDisk; store: LocalStore }> {
    const disk = createTestDisk('pinned copies');
    const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, stagedBodiesMax: 3 });
    const members = Array.from({ length: memberCount }, (_, i) => buildMember(node(i + 1), `node:${i}`, [i]));
    await store.node.adoptLayout({ ...makeSingleNodeLayout(1, null), members }, []);
    await putCopy(store, 1, 12);
    await putCopy(store, 2, 0);
    return { disk, store };
  }

  test('a single node pins nothing', async () => {
    expect(await readHistory((await replaceWithMultipart(1)).store)).toEqual([]);
  });

  test('pins stop at their limit while nothing releases them, as during a restore', async () => {
    const { disk, store } = await replaceWithMultipart(3);
    for (let hlc = 3; hlc < 13; hlc++) await putCopy(store, hlc, hlc % 2 === 0 ? 0 : 12);
    await waitTicks(50);
    expect(store.totals().pinnedShards).toBe(3);
    expect(disk.files().filter(([path]) => path.includes('/bodies/'))).toHaveLength(3);
  });

  test('the damage mark of an inline body ends with its pin', async () => {
    const { disk, store } = await replaceWithMultipart(3);
    const record = buildLiveRecord(ballot(3), bodyId(3), 5);
    await store.bodies.stage(KEY, bodyId(3), Buffer.from('wrong'));
    await store.registers.accept(KEY, 'x', ballot(3), record);
    expect((await store.registers.verify(KEY, () => Promise.resolve())).isIntact).toBe(false);
    await putCopy(store, 4, 0);
    await store.pins.releasePin(KEY, bodyId(3), 'delete');
    await store.close();
    expect(disk.files().filter(([path]) => path.includes('/repair/'))).toEqual([]);
  });

  test('a replay does not pin a missing file that was accepted and repaired afterward', async () => {
    const { disk, store: first } = await replaceWithMultipart(3);
    const { record } = assertDefined(await first.pins.loadPinnedRecord(KEY, ballot(2)), 'a pin');
    for (const [path] of disk.files()) if (path.includes('/bodies/')) disk.loseFile(path);
    await first.registers.hold(KEY, () => first.bodyRepair.invalidateBodyHandle(KEY, bodyId(1)));
    expect(await first.bodies.readBody(KEY, bodyId(1), 0, 12)).toBeNull();
    await first.registers.accept(KEY, 'x', ballot(3), assertDefined(record, 'a record'));
    await stageFile(first, KEY, bodyId(1), Buffer.alloc(12, 'x'));
    disk.crash();
    const second = await openStoreOrThrow(disk.boot(), OPTIONS);
    for (const pin of [...second.pins.listPins()]) await second.pins.releasePin(KEY, pin.bodyId, 'delete');
    await waitTicks(50);
    expect(disk.files().filter(([path]) => path.includes('/bodies/'))).toHaveLength(1);
  });

  test('a pin survives checkpoints, and its end survives a crash', async () => {
    const { disk, store: first } = await replaceWithMultipart(3);
    await churn(first, 100);
    disk.crash();
    const second = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect(await readHistory(second)).toEqual([[1, 12]]);
    await second.pins.releasePin(KEY, bodyId(1), 'delete');
    disk.crash();
    const third = await openStoreOrThrow(disk.boot(), OPTIONS);
    await waitTicks(50);
    expect([await readHistory(third), disk.files().filter(([path]) => path.includes('/bodies/'))]).toEqual([[], []]);
  });
});
