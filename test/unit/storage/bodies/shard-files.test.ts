/** Shard files and pins in the local store. */
import { describe, expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { serveChunkFetch } from '../../../../src/kv/bodies/read/chunk-server.ts';
import { buildChunkFetch } from '../../../../src/rpc/peer/chunk-fetches.ts';
import { BODY_FOOTER_BYTES, getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import { describeCorruptRecord } from '../../../../src/storage/io/corrupt-copy.ts';
import type { LocalStore, LocalStoreDeps, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { findUnexplainedBodies } from '../../../../src/storage/directory/salvage/unexplained-bodies.ts';
import { ReadOnlyStore } from '../../../../src/storage/read-only-store.ts';
import { renewIdentity } from '../../../../src/storage/directory/identity-renewal.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import {
  assignSlot,
  BODY,
  buildCodedRecord,
  CHUNK_BYTES,
  CONTENT,
  getShard,
  putShard,
  SHARD_BYTES,
  SHARD_OPTIONS,
  SLOT,
  stageShard,
} from '../shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  createSmallLogOptions,
  createStoreDeps,
  DIRECTORY,
  openStoreOrThrow,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const [KEY, OTHER_KEY] = [buildKeyAt(1, 1), buildKeyAt(1, 2)];
const ID = 'ab'.repeat(16) as BodyId;
const LINK = deriveLinkId(ID, '1'.repeat(16));
const PATH = getBodyPath(DIRECTORY, ID);
const FILE_BYTES = SHARD_BYTES + 2 * 4 + BODY_FOOTER_BYTES;
const SHARD = { dataShards: 2, index: SLOT };
const INTACT = { bytes: getShard(), size: SHARD_BYTES, shard: SHARD };

const listFiles = (disk: SimDisk): string[] =>
  disk.files().flatMap(([path]) => (path.includes('/bodies/') ? [path.slice(-32)] : []));
const listPins = (store: LocalStore): unknown[] =>
  Array.from(store.pins.listPins(), ({ bodyId: id, name, wasAccepted }) => [id, name, wasAccepted]);
const read = (store: LocalStore, key = KEY, id = ID): ReturnType<LocalStore['bodies']['readBody']> =>
  store.bodies.readBody(key, id, 0, 99);
const verify = async (store: LocalStore): Promise<boolean> =>
  (await store.registers.verify(KEY, () => Promise.resolve())).isIntact;
const remove = (store: LocalStore, hlc = 9): Promise<void> =>
  store.registers.accept(KEY, KEY, ballot(hlc), tombstone(ballot(hlc)));

/** The footer then names shard 0, and is beyond correction. */
function destroyFooter(disk: SimDisk, path = PATH): void {
  for (const offset of [14, 79]) disk.flipBit(path, FILE_BYTES - BODY_FOOTER_BYTES + offset, 1);
}

async function createStore(
  options: Partial<LocalStoreOptions> = {},
  deps: Partial<LocalStoreDeps> = {},
): Promise<{ disk: SimDisk; store: LocalStore }> {
  const disk = createTestDisk('shards');
  const store = await openStoreOrThrow(disk.boot(), { ...SHARD_OPTIONS, ...options }, deps);
  await assignSlot(store);
  return { disk, store };
}

async function restart(disk: SimDisk, store: LocalStore, from: 'log' | 'checkpoint' = 'log'): Promise<LocalStore> {
  if (from === 'checkpoint') {
    store.maintenance.requestCheckpoint();
    await waitTicks(20);
    expect(store.maintenance.report().sinceCheckpointBytes).toBe(0);
  }
  disk.crash();
  return await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
}

describe('a shard file', () => {
  test('is read by file offsets, but describes the whole body', async () => {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    expect(await read(store)).toEqual(INTACT);
    expect(await store.bodyRepair.describeBody(KEY, ID)).toEqual(buildCodedRecord(1, ID).body);
    expect(peek(store).getSummary(KEY)).toMatchObject({ size: BODY.length, dataShards: 2 });
    expect(await verify(store)).toBe(true);
    expect(store.totals()).toMatchObject({ bodyBytes: SHARD_BYTES, missingShards: 0 });
    expect(store.totals().fileBodies[2]).toEqual({ count: 1, bytes: BODY.length });
    expect(store.diskBytes() - store.totals().logBytes).toBe(SHARD_BYTES);
  });

  test('is reopened on request, but not for a read of its last byte, or once it is unlinked', async () => {
    const { disk, store } = await createStore();
    await putShard(store, KEY, ID, 1);
    await putShard(store, OTHER_KEY, LINK, 1);
    await Promise.all([read(store), read(store, OTHER_KEY, LINK)]);
    disk.loseFile(PATH);
    expect(await store.bodies.readBody(KEY, ID, SHARD_BYTES - 1, 1)).not.toBeNull();
    await store.registers.dropRegisters([{ key: OTHER_KEY, accepted: ballot(1) }]);
    await waitTicks(2);
    await store.registers.hold(KEY, () => store.bodyRepair.invalidateBodyHandle(KEY, ID));
    await store.registers.hold(OTHER_KEY, () => store.bodyRepair.invalidateBodyHandle(OTHER_KEY, LINK));
    expect([await read(store), await read(store, OTHER_KEY, LINK), listFiles(disk)]).toEqual([null, INTACT, []]);
  });

  test('must have the length of a shard', async () => {
    const { store } = await createStore();
    const writer = await store.bodies.openBody(KEY, ID, 'size');
    if (writer === 'busy') throw new Error(writer);
    await writer.append(getShard().subarray(0, CHUNK_BYTES));
    expect(await writer.finish({ ...CONTENT, shard: SHARD })).toBe('mismatch');
  });

  test('is never resumed after an interrupted rebuild, whose chunks are unverified', async () => {
    const { store } = await createStore();
    const writer = await store.bodies.openBody(KEY, ID, 'shard');
    if (writer === 'busy') throw new Error(writer);
    await writer.append(Buffer.alloc(CHUNK_BYTES));
    await writer.abort('keep');
    await stageShard(store, KEY, ID);
    expect(await read(store)).toEqual(INTACT);
  });

  test.each(['log', 'checkpoint'] as const)('keeps its number in the %s when the footer is damaged', async (from) => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    await stageShard(first, OTHER_KEY, bodyId(2));
    const store = await restart(disk, first, from);
    for (const id of [ID, bodyId(2)]) destroyFooter(disk, getBodyPath(DIRECTORY, id));
    expect([await read(store), await read(store, OTHER_KEY, bodyId(2))]).toEqual([INTACT, INTACT]);
    expect((await store.bodyRepair.readDamagedChunk(KEY, ID, 0, CHUNK_BYTES))?.shard).toEqual(SHARD);
    expect([
      peek(store).hasBody(KEY, ID),
      await store.registers.hold(KEY, () => store.pins.pinShard(KEY, KEY, ID)),
      store.totals().missingShards,
    ]).toEqual([false, null, 1]);
    const summary = peek(store).getSummary(KEY);
    expect(summary && (await describeCorruptRecord(store.bodyRepair, KEY, summary))).toMatchObject({
      body: { size: BODY.length, dataShards: 2 },
    });
    await stageShard(store, KEY, ID, SLOT, 'shard');
    expect([await verify(store), store.totals().missingShards]).toEqual([true, 0]);
  });

  test('that the log does not name has no number without its footer', async () => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    const bytes = disk.snapshot().get(PATH) ?? Buffer.alloc(0);
    disk.loseFile(PATH);
    const store = await restart(disk, first);
    expect([store.totals().missingShards, store.totals().fileBodies[2]?.count]).toEqual([1, 1]);
    disk.write(disk.open(PATH, 'create'), 0, bytes);
    expect(await read(store)).toEqual(INTACT);
    destroyFooter(disk);
    expect(await read(store)).toEqual({ ...INTACT, shard: undefined });
  });

  test('that the log does not name keeps its number if any one bit of its footer flips', async () => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    const bytes = disk.snapshot().get(PATH) ?? Buffer.alloc(0);
    disk.loseFile(PATH);
    const store = await restart(disk, first);
    disk.write(disk.open(PATH, 'create'), 0, bytes);
    for (let bit = 0; bit < 8 * BODY_FOOTER_BYTES; bit++) {
      const flip = (): void => disk.flipBit(PATH, FILE_BYTES - 1 - (bit >> 3), bit & 7);
      flip();
      expect([await read(store), (await store.bodyRepair.readDamagedChunk(KEY, ID, 0, 1))?.shard]).toEqual([
        INTACT,
        SHARD,
      ]);
      flip();
    }
  });

  test('copied from another replica is served under its true number, and fails the scrub', async () => {
    const other = await createStore();
    await stageShard(other.store, KEY, ID, 0);
    const { disk, store } = await createStore();
    await putShard(store, KEY, ID, 1);
    disk.write(disk.open(PATH, 'update'), 0, other.disk.snapshot().get(PATH) ?? Buffer.alloc(0));
    expect([await verify(store), peek(store).hasBody(KEY, ID)]).toEqual([false, false]);
    expect(await read(store)).toEqual({ ...INTACT, bytes: getShard(0), shard: { dataShards: 2, index: 0 } });
  });

  test('of an earlier slot counts as absent until it is rebuilt', async () => {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    await assignSlot(store, 0, [tokenRange(0, 0)]);
    expect([
      peek(store).hasBody(KEY, ID),
      await store.registers.hold(KEY, () => store.pins.pinShard(KEY, KEY, ID)),
      await read(store),
    ]).toEqual([false, null, INTACT]);
    await stageShard(store, KEY, ID, 0, 'shard');
    expect([peek(store).hasBody(KEY, ID), (await read(store))?.bytes]).toEqual([true, getShard(0)]);
  });

  test.each(['a write', 'a write without hard links', 'a link to identical data'])(
    'is not reported as damaged by the reads that overlap its replacement through %s',
    async (method) => {
      const reports: string[] = [];
      const reads: Promise<unknown>[] = [];
      let isReplacing = false;
      const disk = createTestDisk('shards', (operation) => {
        if (isReplacing && ['rename', 'sync-directory'].includes(operation))
          reads.push(Promise.resolve().then(() => read(store)));
      });
      const onCorruption = (detail: string): void => void reports.push(detail);
      const store = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS, { onCorruption });
      await assignSlot(store);
      await putShard(store, KEY, ID, 1);
      await assignSlot(store, 0);
      await stageShard(store, OTHER_KEY, LINK, 0);
      if (method === 'a write without hard links') disk.failNext('link', 'EMLINK');
      isReplacing = true;
      if (method.startsWith('a link')) await store.bodyRepair.linkIdenticalBody(KEY, buildCodedRecord(1, ID).body);
      else await stageShard(store, KEY, ID, 0, 'shard');
      await Promise.all(reads);
      expect([reports, peek(store).hasBody(KEY, ID)]).toEqual([[], true]);
    },
  );

  test.each(['a hard link', 'a copy'])('is linked as %s', async (kind) => {
    const { disk, store } = await createStore();
    await putShard(store, KEY, ID, 1);
    if (kind === 'a copy') disk.failNext('link', 'EMLINK');
    expect(await store.bodies.linkBody(OTHER_KEY, KEY, ID, LINK)).toBe('stored');
    expect(await read(store, OTHER_KEY, LINK)).toEqual(INTACT);
    expect(await store.bodyRepair.describeBody(OTHER_KEY, LINK)).toEqual(buildCodedRecord(1, LINK).body);
    expect(store.diskBytes() - store.totals().logBytes).toBe(SHARD_BYTES * (kind === 'a copy' ? 2 : 1));
  });

  test('is identical only to a file with the same k and number', async () => {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    const body = buildCodedRecord(1, LINK).body;
    expect(await store.bodyRepair.linkIdenticalBody(OTHER_KEY, { bodyId: LINK, ...CONTENT })).toBe(false);
    expect(await store.bodyRepair.linkIdenticalBody(OTHER_KEY, { ...body, dataShards: 3 })).toBe(false);
    await assignSlot(store, 0);
    expect(await store.bodyRepair.linkIdenticalBody(OTHER_KEY, body)).toBe(false);
    await assignSlot(store);
    expect(await store.bodyRepair.linkIdenticalBody(OTHER_KEY, body)).toBe(true);
    expect(await read(store, OTHER_KEY, LINK)).toEqual(INTACT);
  });
});

describe('two files of one shard that differ despite their checksums', () => {
  async function createWrongAndRight(): Promise<LocalStore> {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    const writer = await store.bodies.openBody(OTHER_KEY, LINK, 'size');
    if (writer === 'busy') throw new Error(writer);
    for (const length of [CHUNK_BYTES, SHARD_BYTES - CHUNK_BYTES]) await writer.append(Buffer.alloc(length));
    await writer.finish({ ...CONTENT, shard: SHARD });
    await store.registers.accept(OTHER_KEY, OTHER_KEY, ballot(1), buildCodedRecord(1, LINK));
    return store;
  }

  test('are not merged by the scrub', async () => {
    const store = await createWrongAndRight();
    await store.registers.verify(OTHER_KEY, () => Promise.resolve());
    expect([await verify(store), await read(store)]).toEqual([true, INTACT]);
  });

  test('allow the one that is known to be wrong to be replaced, but not with the same bytes', async () => {
    const store = await createWrongAndRight();
    const { body } = buildCodedRecord(1, LINK);
    await store.registers.hold(OTHER_KEY, () => store.bodyRepair.markWrongShard(OTHER_KEY, LINK));
    expect([await store.bodyRepair.linkIdenticalBody(OTHER_KEY, body), await read(store, OTHER_KEY, LINK)]).toEqual([
      true,
      INTACT,
    ]);
    await stageShard(store, KEY, deriveLinkId(ID, '2'.repeat(16)));
    await store.registers.hold(OTHER_KEY, () => store.bodyRepair.markWrongShard(OTHER_KEY, LINK));
    expect(await store.bodyRepair.linkIdenticalBody(OTHER_KEY, body)).toBe(false);
  });
});

describe('a displaced shard', () => {
  const readDisplaced = (store: LocalStore): Promise<unknown> =>
    store.bodyRepair.readDisplacedShard(ID, SLOT, SHARD_BYTES, 0, 99);

  test.each([
    ['a write', 'intact'],
    ['a write', 'without a footer'],
    ['a write', 'unknown to the log'],
    ['a write', 'unknown to the log, with a flipped bit in its footer'],
    ['a link to identical data', 'intact'],
    ['a link to identical data', 'unknown to the log'],
    ['a new link', 'unknown to the log'],
    ['a write without hard links', 'intact'],
  ])('survives %s if it is %s, until the sweeper drops it', async (method, state) => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    const bytes = disk.snapshot().get(PATH) ?? Buffer.alloc(0);
    if (state === 'without a footer') destroyFooter(disk);
    if (state.startsWith('unknown')) disk.loseFile(PATH);
    const second = await restart(disk, first);
    if (state.startsWith('unknown')) {
      const file = disk.open(PATH, 'create');
      disk.write(file, 0, bytes);
      file.markSynced(file.changeCount);
    }
    if (state.includes('flipped')) disk.flipBit(PATH, FILE_BYTES - 1, 0);
    await assignSlot(second, 0);
    await stageShard(second, OTHER_KEY, LINK, 0);
    if (method === 'a write without hard links') disk.failNext('link', 'EMLINK');
    if (method === 'a new link') await second.bodies.linkBody(KEY, OTHER_KEY, LINK, ID);
    else if (method.startsWith('a link')) await second.bodyRepair.linkIdenticalBody(KEY, buildCodedRecord(1, ID).body);
    else await stageShard(second, KEY, ID, 0, 'shard');
    // A crash may keep a name that was never synced.
    expect(disk.takeSnapshot().files.filter(([path]) => path.includes('.shard-'))).toHaveLength(1);
    const store = await restart(disk, second);
    expect([(await read(store))?.bytes, await readDisplaced(store)]).toEqual([getShard(0), INTACT]);
    await store.unreferenced.dropUnreferenced(store.unreferenced.listUnreferenced(0), 0);
    expect([await readDisplaced(store), disk.files().filter(([path]) => path.includes('.shard-'))]).toEqual([null, []]);
  });

  test('is not replaced by a later file of its number that lacks other cells', async () => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    for (const offset of [0, CHUNK_BYTES]) {
      if (offset > 0) await stageShard(first, KEY, ID, SLOT, 'shard');
      disk.flipBit(PATH, offset, 0);
      await stageShard(first, KEY, ID, 0, 'shard');
    }
    const store = await restart(disk, first);
    const reads = [0, CHUNK_BYTES].map((offset) =>
      store.bodyRepair.readDisplacedShard(ID, SLOT, SHARD_BYTES, offset, CHUNK_BYTES),
    );
    expect(Buffer.concat((await Promise.all(reads)).flatMap((cell) => cell?.bytes ?? []))).toEqual(getShard());
  });

  test('serves the cells whose checksums are lost to a caller that verifies them', async () => {
    const { disk, store } = await createStore();
    await putShard(store, KEY, ID, 1);
    disk.truncateFile(PATH, SHARD_BYTES);
    await stageShard(store, KEY, ID, 0, 'shard');
    const deps = { store, sleeper: new Sleeper(createTestClock()) };
    const range = { shardBytes: SHARD_BYTES, offset: 0, length: CHUNK_BYTES };
    const request = buildChunkFetch({ key: KEY, bodyId: ID, ...range, wantsDamaged: true, preferredIndex: SLOT });
    const body = getShard().subarray(0, CHUNK_BYTES);
    expect(await store.registers.hold(KEY, () => serveChunkFetch(deps, request))).toMatchObject({
      state: 'damaged',
      checksum: null,
      shard: SHARD,
      body,
    });
  });

  test('is offered to a damaged link, with the file that has replaced it', async () => {
    const { store } = await createStore();
    await stageShard(store, KEY, ID, 0, 'shard');
    await stageShard(store, KEY, ID, SLOT, 'shard');
    const link = { key: KEY, bodyId: LINK };
    expect(await store.unreferenced.shareRemains({ key: null, bodyId: ID }, link)).toBe(true);
    await store.unreferenced.dropUnreferenced([{ key: KEY, bodyId: ID }], 0);
    for (const index of [0, SLOT])
      expect(await store.bodyRepair.readDisplacedShard(link.bodyId, index, SHARD_BYTES, 0, 1)).toMatchObject({
        shard: { index },
      });
  });

  test('does not result from the same number, or from wrong bytes', async () => {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    await stageShard(store, KEY, ID, SLOT, 'shard');
    await store.registers.hold(KEY, () => store.bodyRepair.markWrongShard(KEY, ID));
    await stageShard(store, KEY, ID, 0, 'shard');
    expect(await store.bodyRepair.listDisplacedShards(ID)).toEqual([]);
  });
});

describe('a shard from an earlier membership', () => {
  test.each([
    ['discarded', 'log'],
    ['discarded', 'checkpoint'],
    ['pinned', 'log'],
    ['unknown to a new identity', 'log'],
  ] as const)('that was %s survives expiry, eviction and a restart from the %s', async (state, from) => {
    const [clock, options] = [createTestClock(), { ...SHARD_OPTIONS, stagedBodiesMax: 2 }];
    const { disk, store: first } = await createStore(options, { clock });
    await putShard(first, KEY, ID, 1);
    if (state === 'discarded') await assignSlot(first, 0, [tokenRange(0, 0)]);
    if (state === 'pinned') await remove(first).then(() => first.pins.releasePin(KEY, ID, 'retain'));
    await (await restart(disk, first, from)).close();
    if (state.startsWith('unknown')) await renewIdentity(createStoreDeps(disk.boot()), DIRECTORY, []);
    const store = await openStoreOrThrow(disk.boot(), options, { clock });
    for (const n of [1, 2, 3]) await stageShard(store, OTHER_KEY, bodyId(n));
    clock.advance(2 * BODY_LIMITS.stagingTtlMs);
    await waitTicks(5);
    expect([listFiles(disk), await read(store)]).toEqual([[ID], INTACT]);
    await store.unreferenced.dropUnreferenced(store.unreferenced.listUnreferenced(0), 0);
    await waitTicks(2);
    expect(listFiles(disk)).toEqual([]);
  });
});

describe('a pinned shard', () => {
  test('survives expiry, eviction, discards and the body sweeper until it is unpinned', async () => {
    const clock = createTestClock();
    const { disk, store } = await createStore({ stagedBodiesMax: 2 }, { clock });
    await stageShard(store, KEY, ID);
    await store.registers.hold(KEY, () => store.pins.pinShard(KEY, 'name', ID));
    for (const n of [1, 2, 3]) await stageShard(store, OTHER_KEY, bodyId(n));
    clock.advance(2 * BODY_LIMITS.stagingTtlMs);
    await store.bodies.discardBody(KEY, ID);
    await store.unreferenced.dropUnreferenced([{ key: KEY, bodyId: ID }], 0);
    await waitTicks(2);
    expect([listFiles(disk), await read(store), store.pins.getPinnedName(KEY)]).toEqual([[ID], INTACT, 'name']);
    expect(await store.unreferenced.measureUnusedSpace()).toMatchObject({ unreferencedBytes: 0 });
    // The discard was deferred.
    await store.pins.releasePin(KEY, ID, 'unpin');
    expect([store.unreferenced.listUnreferenced(0), store.pins.getPinnedName(KEY)]).toEqual([[], null]);
    await waitTicks(2);
    expect(listFiles(disk)).toEqual([]);
  });

  test('results from accepting another record, and ends when its own is accepted again', async () => {
    const { store } = await createStore();
    await putShard(store, KEY, ID, 1);
    await store.registers.accept(KEY, KEY, ballot(2), buildCodedRecord(1, ID));
    await store.registers.hold(KEY, () => store.pins.pinShard(KEY, KEY, ID));
    expect(listPins(store)).toEqual([]);
    await remove(store);
    expect(listPins(store)).toEqual([[ID, KEY, true]]);
    expect(store.totals()).toMatchObject({ bodyBytes: 0, pinnedShards: 1, pinnedBytes: SHARD_BYTES });
    await store.registers.accept(KEY, KEY, ballot(10), buildCodedRecord(1, ID));
    await store.pins.releasePin(KEY, ID, 'delete');
    expect([store.pins.getPin(ID), await read(store), store.totals().pinnedBytes]).toEqual([null, INTACT, 0]);
  });

  test('keeps the promise of an empty register from being purged', async () => {
    const { store } = await createStore();
    const purge = (hlc: number): Promise<number> =>
      store.registers.purgeTombstones([{ key: KEY, ballot: ballot(hlc) }]);
    await stageShard(store, KEY, ID);
    await store.registers.promise(KEY, KEY, ballot(2), null);
    await store.registers.hold(KEY, () => store.pins.pinShard(KEY, KEY, ID));
    expect([await purge(2), store.totals().emptyRegisters]).toEqual([0, 1]);
    await store.pins.releasePin(KEY, ID, 'delete');
    expect([await purge(1), await purge(2), store.totals().emptyRegisters]).toEqual([0, 1, 0]);
  });

  test.each(['log', 'checkpoint'] as const)('outlives its register, and is recovered from the %s', async (from) => {
    const { disk, store: first } = await createStore();
    await putShard(first, KEY, ID, 1);
    await remove(first);
    await first.registers.purgeTombstones([{ key: KEY, ballot: ballot(9) }]);
    await stageShard(first, OTHER_KEY, bodyId(2));
    await first.registers.hold(OTHER_KEY, () => first.pins.pinShard(OTHER_KEY, 'other', bodyId(2)));
    await assignSlot(first, SLOT, [tokenRange(0, 0)]);
    const store = await restart(disk, first, from);
    expect(listPins(store)).toEqual([
      [ID, KEY, true],
      [bodyId(2), 'other', false],
    ]);
    await store.pins.releasePin(KEY, ID, 'delete');
    await waitTicks(2);
    expect(listFiles(disk)).toEqual([bodyId(2)]);
  });

  test.each(['rebuilt', 'put back'])(
    'that was missing when its record was accepted stays once it is %s',
    async (how) => {
      const { disk, store: first } = await createStore();
      await stageShard(first, KEY, ID);
      await first.registers.hold(KEY, () => first.pins.pinShard(KEY, KEY, ID));
      const bytes = disk.snapshot().get(PATH) ?? Buffer.alloc(0);
      disk.loseFile(PATH);
      expect(await read(first)).toBe(null);
      await first.registers.accept(KEY, KEY, ballot(1), buildCodedRecord(1, ID));
      if (how === 'rebuilt') await stageShard(first, KEY, ID, SLOT, 'shard');
      disk.kill();
      if (how === 'put back') disk.write(disk.open(PATH, 'create'), 0, bytes);
      const store = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
      await store.pins.releasePin(KEY, ID, 'delete');
      await waitTicks(2);
      expect([listFiles(disk), await read(store)]).toEqual([[ID], INTACT]);
    },
  );

  test('is not set aside by a salvage', async () => {
    const { disk, store } = await createStore();
    await putShard(store, KEY, ID, 1);
    await remove(store);
    await stageShard(store, OTHER_KEY, bodyId(2));
    await store.close();
    const deps = createStoreDeps(disk.boot());
    const outcome = await ReadOnlyStore.open(deps, DIRECTORY);
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    for (const filesPerWalk of [0, 100]) {
      const pages = findUnexplainedBodies(deps.disk, DIRECTORY, outcome.store.state, filesPerWalk);
      expect(await Array.fromAsync(pages)).toEqual([[bodyId(2)]]);
    }
  });

  test('is refused at the limit, which spares existing pins and replaced shards', async () => {
    const { store } = await createStore({ stagedBodiesMax: 1 });
    await putShard(store, KEY, ID, 1);
    await stageShard(store, OTHER_KEY, bodyId(1));
    await store.registers.hold(OTHER_KEY, () => store.pins.pinShard(OTHER_KEY, 'other', bodyId(1)));
    await stageShard(store, OTHER_KEY, bodyId(2));
    expect(await store.registers.hold(OTHER_KEY, () => store.pins.pinShard(OTHER_KEY, 'other', bodyId(2)))).toBe(null);
    await expect(
      store.registers.hold(OTHER_KEY, () => store.pins.pinShard(OTHER_KEY, 'other', bodyId(1))),
    ).resolves.toBeUndefined();
    await remove(store);
    expect(listPins(store)).toEqual([
      [bodyId(1), 'other', false],
      [ID, KEY, true],
    ]);
  });

  test('and its promise survive a crash at any disk operation, with checkpoints and compaction', async () => {
    const options = { ...SHARD_OPTIONS, ...createSmallLogOptions(600, 1024) };
    for (let crashAt = 1, isComplete = false; !isComplete; crashAt += 2) {
      const { promise: crashed, resolve } = Promise.withResolvers<boolean>();
      const disk: SimDisk = createTestDisk(`${crashAt}`, (_operation, count) => {
        if (count !== crashAt || isComplete) return;
        disk.crash();
        resolve(false);
      });
      const required = new Set<BodyId>();
      let promised = 0;
      const run = async (): Promise<boolean> => {
        const store = await openStoreOrThrow(disk.boot(), options);
        await assignSlot(store);
        for (let n = 1; n <= 5; n++) {
          await stageShard(store, KEY, bodyId(n));
          await Promise.all([
            store.registers.promise(KEY, KEY, ballot(n), null),
            store.registers.hold(KEY, () => store.pins.pinShard(KEY, KEY, bodyId(n))),
          ]);
          required.add(bodyId(n));
          promised = n;
          if (n !== 2) await store.registers.accept(KEY, KEY, ballot(n), buildCodedRecord(n, bodyId(n)));
          if (required.delete(bodyId(n - 2))) await store.pins.releasePin(KEY, bodyId(n - 2), 'delete');
        }
        await store.close();
        return true;
      };
      isComplete = await Promise.race([run(), crashed]);
      const store = await openStoreOrThrow(disk.boot(), options);
      for (const id of required) {
        await store.bodies.discardBody(KEY, id);
        expect([peek(store).hasBody(KEY, id), await read(store, KEY, id)]).toEqual([true, INTACT]);
      }
      expect(peek(store).getSummary(KEY)?.promised.hlc ?? 0).toBeGreaterThanOrEqual(promised);
    }
  });
});
