/** The shards of small bodies in the log. Source: docs/internals/erasure-coding/writes.md#small-bodies. */
import { describe, expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import { salvageNode } from '../../../../src/kv/offline/salvage.ts';
import { describeCorruptRecord } from '../../../../src/storage/io/corrupt-copy.ts';
import type { LocalStoreOptions, LocalStore } from '../../../../src/storage/local-store.ts';
import { ReadOnlyStore } from '../../../../src/storage/read-only-store.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { findInlineShard } from '../../../simulation/harness/inline-shards.ts';
import { peek } from '../../../support/peek.ts';
import {
  assignSlot,
  BODY,
  buildCodedRecord,
  getShard,
  putShard,
  SHARD_BYTES,
  SLOT,
  stageShard,
} from '../shard-fixture.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createSmallLogOptions,
  createStoreDeps,
  DIRECTORY,
  openStore,
  storeOptions,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks } from '../test-disk.ts';

const [KEY, OTHER_KEY] = [buildKeyAt(1, 1), buildKeyAt(1, 2)];
const ID = 'ab'.repeat(16) as BodyId;
const LINK = deriveLinkId(ID, '1'.repeat(16));
const SHARD = { dataShards: 2, index: SLOT };
const INTACT = { bytes: getShard(), size: SHARD_BYTES, shard: SHARD };
const BODIES = { ...BODY_LIMITS, inlineBytesMax: BODY.length, chunkBytes: 64 };
const BUSY_LOG = {
  segmentBytes: 1024,
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 600, minLiveFraction: 0.9 },
};

class Fixture {
  readonly disk = createTestDisk('inline shards');
  readonly clock = createTestClock();
  readonly corruptions: string[] = [];
  readonly #options: Partial<LocalStoreOptions>;
  #fillerCount = 0;
  store!: LocalStore;

  private constructor(options: Partial<LocalStoreOptions>) {
    this.#options = { ...createSmallLogOptions(2 ** 20), bodies: BODIES, ...options };
  }

  static async create(options: Partial<LocalStoreOptions> = {}): Promise<Fixture> {
    const f = new Fixture(options);
    await f.open();
    await assignSlot(f.store, SLOT);
    return f;
  }

  async open(): Promise<void> {
    const deps = { clock: this.clock, onCorruption: (detail: string) => void this.corruptions.push(detail) };
    const outcome = await openStore(this.disk.boot(), this.#options, deps);
    if (outcome.kind !== 'opened') throw new Error(JSON.stringify(outcome));
    this.store = outcome.store;
    await waitTicks(10);
  }

  async restart(from: 'log' | 'checkpoint' = 'log'): Promise<void> {
    if (from === 'checkpoint') this.store.maintenance.requestCheckpoint();
    await waitTicks(20);
    this.disk.crash();
    await this.open();
  }

  /** Overwrites another key until compaction has removed the segment, by default the first. */
  async compact(segment = '000001.seg'): Promise<void> {
    const hasSegment = (): boolean => this.disk.files().some(([path]) => path.endsWith(segment));
    const key = buildKeyAt(9);
    for (let rounds = 0; hasSegment(); rounds++) {
      const i = ++this.#fillerCount;
      if (rounds === 100) throw new Error('The segment is not compacted.');
      await this.store.bodies.stage(key, bodyId(1000 + i), Buffer.alloc(40));
      await this.store.registers.accept(key, 'filler', ballot(i), buildLiveRecord(ballot(i), bodyId(1000 + i), 40));
      await waitTicks(1);
    }
  }

  read(key = KEY, id = ID): ReturnType<LocalStore['bodies']['readBody']> {
    return this.store.bodies.readBody(key, id, 0, 99, SHARD_BYTES);
  }

  /** The commit waits for the next turn of the event loop, which the test clock must start. */
  pin(key: ObjectKey, id: BodyId): Promise<void> {
    return this.store.registers.hold(key, async () => {
      const pinning = this.store.pins.pinShard(key, key, id);
      this.clock.advance(0);
      await pinning;
    });
  }

  remove(hlc = 9): Promise<void> {
    return this.store.registers.accept(KEY, KEY, ballot(hlc), tombstone(ballot(hlc)));
  }

  async verify(): Promise<boolean> {
    return (await this.store.registers.verify(KEY, () => Promise.resolve())).isIntact;
  }

  /** @param offset - From the shard's first byte. Its checksum starts at -8. */
  flipBit(offset = 0): void {
    const shard = assertDefined(findInlineShard(this.disk, ID), 'an inline shard');
    this.disk.flipBit(shard.path, shard.offset + offset, 0);
  }

  countFiles(): number {
    return this.disk.files().filter(([path]) => path.includes('/bodies/')).length;
  }
}

describe('the shard of a small body', () => {
  test.each(['log', 'checkpoint'] as const)('needs no file, and keeps its number in the %s', async (from) => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await stageShard(f.store, OTHER_KEY, bodyId(2), 1, 'shard');
    // A promise makes the entry too large for the compact format.
    await putShard(f.store, buildKeyAt(2), bodyId(3), 1);
    await f.store.registers.accept(buildKeyAt(2), 'name', ballot(2), buildCodedRecord(1, bodyId(3)));
    await f.restart(from);
    expect([await f.read(), await f.read(buildKeyAt(2), bodyId(3)), f.countFiles()]).toEqual([INTACT, INTACT, 0]);
    expect(await f.read(OTHER_KEY, bodyId(2))).toMatchObject({ bytes: getShard(1), shard: { index: 1 } });
    expect([peek(f.store).hasBody(KEY, ID), peek(f.store).hasBody(OTHER_KEY, bodyId(2))]).toEqual([true, false]);
    expect(peek(f.store).getSummary(KEY)).toMatchObject({ kind: 'object', size: BODY.length, dataShards: 2 });
    expect(f.store.totals()).toMatchObject({ bodyBytes: 2 * SHARD_BYTES, missingShards: 0 });
    expect(f.store.totals().fileBodies[2]).toEqual({ count: 2, bytes: 2 * BODY.length });
    expect([await f.verify(), f.corruptions]).toEqual([true, []]);
  });

  test('is a file if the rebuild may replace one that the log does not name', async () => {
    const f = await Fixture.create({ bodies: { ...BODIES, inventoryPauseMs: 1 } });
    // The inventory of a store with a file pauses, and the clock stands still. Another slot's shard needs a file.
    await putShard(f.store, buildKeyAt(5), bodyId(5), 1);
    await stageShard(f.store, buildKeyAt(5), bodyId(5), 0, 'shard');
    await f.restart();
    await stageShard(f.store, KEY, ID, SLOT, 'shard');
    await stageShard(f.store, OTHER_KEY, bodyId(2), SLOT, 'upload');
    expect([f.store.bodies.isTakingInventory, await f.read(), f.countFiles()]).toEqual([true, INTACT, 2]);
  });

  test('is a file if a full copy of the body would be one', async () => {
    const f = await Fixture.create({ bodies: { ...BODIES, inlineBytesMax: BODY.length - 1, chunkBytes: 16 } });
    await putShard(f.store, KEY, ID, 1);
    expect([await f.read(), f.countFiles()]).toEqual([INTACT, 1]);
  });

  test('survives compaction, whether it is accepted or retained', async () => {
    const f = await Fixture.create(BUSY_LOG);
    await putShard(f.store, OTHER_KEY, bodyId(2), 1);
    await putShard(f.store, KEY, ID, 1);
    await f.remove();
    await f.store.pins.releasePin(KEY, ID, 'retain');
    await f.compact();
    await f.restart();
    expect([await f.read(), await f.read(OTHER_KEY, bodyId(2)), f.corruptions]).toEqual([INTACT, INTACT, []]);
  });

  test('is described by the index if its record is corrupt', async () => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    const summary = assertDefined(peek(f.store).getSummary(KEY), 'a register');
    expect(await describeCorruptRecord(f.store.bodyRepair, KEY, summary)).toMatchObject({
      body: { bodyId: ID, size: BODY.length, dataShards: 2, where: 'file' },
    });
  });
});

describe('a pinned inline shard', () => {
  test.each(['log', 'checkpoint'] as const)('results from a delete, and is recovered from the %s', async (from) => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await f.remove();
    await f.restart(from);
    expect([f.store.pins.getPin(ID)?.wasAccepted, await f.read()]).toEqual([true, INTACT]);
    await f.store.registers.accept(KEY, KEY, ballot(10), buildCodedRecord(1, ID));
    expect([f.store.pins.getPin(ID), await f.read()]).toEqual([null, INTACT]);
  });

  test('results from a record that no restore undoes', async () => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await f.store.registers.accept(KEY, '\0row', ballot(2), tombstone(ballot(2)));
    expect([f.store.pins.getPin(ID)?.shard, await f.read()]).toEqual([SHARD, INTACT]);
  });

  test('is durable with its pin, and keeps its segment until the pin ends', async () => {
    const f = await Fixture.create(BUSY_LOG);
    await stageShard(f.store, KEY, ID, SLOT, 'upload');
    await f.pin(KEY, ID);
    f.disk.crash();
    await f.open();
    await expect(f.compact()).rejects.toThrow('not compacted');
    expect(await f.read()).toEqual(INTACT);
    await f.store.pins.releasePin(KEY, ID, 'delete');
    await f.compact();
    expect(await f.read()).toBeNull();
  });
});

describe('a link to an inline shard', () => {
  test.each(['log', 'checkpoint', 'compaction'] as const)(
    'shares its bytes, and outlives its source and a %s',
    async (event) => {
      const f = await Fixture.create(event === 'compaction' ? BUSY_LOG : {});
      await putShard(f.store, KEY, ID, 1);
      expect(await f.store.bodies.linkBody(OTHER_KEY, KEY, ID, LINK)).toBe('stored');
      await f.store.registers.accept(OTHER_KEY, OTHER_KEY, ballot(1), buildCodedRecord(1, LINK));
      await f.remove();
      await f.store.pins.releasePin(KEY, ID, 'delete');
      const log = Buffer.concat([...f.disk.snapshot('.seg').values()]);
      if (event === 'compaction') await f.compact();
      else expect(log.indexOf(getShard())).toBe(log.lastIndexOf(getShard()));
      await f.restart(event === 'log' ? event : 'checkpoint');
      expect([await f.read(), await f.read(OTHER_KEY, LINK), f.countFiles()]).toEqual([null, INTACT, 0]);
    },
  );

  test.each([
    ['in the log', {}],
    ['in a file', { bodies: { ...BODIES, inlineBytesMax: 0 } }],
  ])('keeps a shard %s from being reported as unreferenced until the link is deleted too', async (where, options) => {
    const f = await Fixture.create(options);
    await putShard(f.store, KEY, ID, 1);
    expect(f.countFiles()).toBe(where === 'in a file' ? 1 : 0);
    await f.store.bodies.linkBody(OTHER_KEY, KEY, ID, LINK);
    await f.store.registers.accept(OTHER_KEY, OTHER_KEY, ballot(1), buildCodedRecord(1, LINK));
    await f.remove();
    expect([f.store.totals().pinnedShards, f.store.unreferenced.pinnedBytes]).toEqual([1, 0]);
    await f.restart('checkpoint');
    expect([f.store.totals().pinnedShards, f.store.unreferenced.pinnedBytes]).toEqual([1, 0]);
    await f.store.registers.accept(OTHER_KEY, OTHER_KEY, ballot(9), tombstone(ballot(9)));
    expect([f.store.totals().pinnedShards, f.store.unreferenced.pinnedBytes]).toEqual([2, SHARD_BYTES]);
    await f.store.pins.releasePin(KEY, ID, 'delete');
    await f.store.pins.releasePin(OTHER_KEY, LINK, 'delete');
    expect(f.store.unreferenced.pinnedBytes).toBe(0);
  });

  test('keeps the bytes of a damaged source, but does not count as stored', async () => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    f.flipBit(-8);
    await f.verify();
    expect(await f.store.bodies.linkBody(OTHER_KEY, KEY, ID, LINK)).toBe('stored');
    expect([peek(f.store).hasBody(OTHER_KEY, LINK), await f.read(OTHER_KEY, LINK)]).toEqual([false, null]);
    const remains = await f.store.bodyRepair.readDamagedChunk(OTHER_KEY, LINK, 0, SHARD_BYTES);
    expect(remains).toMatchObject({ bytes: getShard(), shard: SHARD, checksum: null });
  });

  test.each(['accepted', 'pinned'])('is found for a restore if its source is %s', async (state) => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    if (state === 'pinned') await f.remove();
    const { body } = buildCodedRecord(1, LINK);
    expect(await f.store.bodyRepair.linkIdenticalBody(OTHER_KEY, body, 'replica', 'files')).toBe(false);
    expect(await f.store.bodyRepair.linkIdenticalBody(OTHER_KEY, body, 'replica', 'all')).toBe(true);
    expect(await f.read(OTHER_KEY, LINK)).toEqual(INTACT);
  });
});

describe('a damaged inline shard', () => {
  test.each([
    ['corrupt', 'memory'],
    ['wrong', 'memory'],
    ['corrupt', 'the index'],
  ])('that is %s and marked in %s stops counting until it is rebuilt, which needs no file', async (damage, marks) => {
    const f = await Fixture.create({ bodies: { ...BODIES, damageMarksMax: marks === 'memory' ? 10 : 0 } });
    await putShard(f.store, KEY, ID, 1);
    if (damage === 'corrupt') f.flipBit();
    else await f.store.registers.hold(KEY, () => f.store.bodyRepair.markWrongShard(KEY, ID));
    expect([await f.verify(), await f.read(), f.store.totals().missingShards]).toEqual([false, null, 1]);
    await f.restart('checkpoint');
    expect([peek(f.store).hasBody(KEY, ID), await f.verify()]).toEqual([false, false]);
    await stageShard(f.store, KEY, ID, SLOT, 'shard');
    await f.restart();
    expect([await f.read(), await f.verify(), f.store.bodyRepair.mayLackBodies(true)]).toEqual([INTACT, true, false]);
    expect(f.countFiles()).toBe(0);
  });

  test('keeps its mark while it is pinned, and loses it with the pin', async () => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await f.store.registers.hold(KEY, () => f.store.bodyRepair.markWrongShard(KEY, ID));
    await f.remove();
    await f.restart();
    expect([await f.read(), peek(f.store).hasPartialBody(KEY, ID)]).toEqual([null, true]);
    await f.store.pins.releasePin(KEY, ID, 'delete');
    expect(f.store.bodyRepair.mayLackBodies(true)).toBe(false);
  });
});

describe('an inline shard of another slot (C8)', () => {
  const readDisplaced = (f: Fixture, id = ID): Promise<unknown> =>
    f.store.bodyRepair.readDisplacedShard(id, SLOT, SHARD_BYTES, 0, 99);

  test.each(['a rebuild', 'a partial copy'])('is displaced by %s', async (method) => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await assignSlot(f.store, 0);
    expect(await f.verify()).toBe(false);
    if (method === 'a rebuild') await stageShard(f.store, KEY, ID, 0, 'shard');
    else {
      const writer = await f.store.bodies.openBody(KEY, ID, 'partial');
      if (writer === 'busy') throw new Error(writer);
      await writer.append(getShard(0), { checksum: null });
      await writer.finish({ ...buildCodedRecord(1, ID).body, shard: { dataShards: 2, index: 0 } });
    }
    await f.restart();
    expect(await readDisplaced(f)).toEqual(INTACT);
    expect(peek(f.store).hasBody(KEY, ID)).toBe(method === 'a rebuild');
  });

  test('is not replaced by a link to a file', async () => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    await assignSlot(f.store, 0);
    // The shard that replaces another slot's is a file.
    for (const index of [1, 0]) await stageShard(f.store, OTHER_KEY, LINK, index, 'shard');
    expect(await f.store.bodyRepair.linkIdenticalBody(KEY, buildCodedRecord(1, ID).body)).toBe(false);
    expect(await f.read()).toEqual(INTACT);
  });

  test('is offered to a damaged link, without taking its key', async () => {
    const f = await Fixture.create();
    await stageShard(f.store, KEY, ID);
    await f.restart('checkpoint');
    const source = { key: null, bodyId: ID };
    expect(await f.store.unreferenced.shareRemains(source, { key: OTHER_KEY, bodyId: LINK })).toBe(true);
    expect(f.store.unreferenced.listUnreferenced(0)).toContainEqual(source);
    await f.store.unreferenced.dropUnreferenced([{ key: KEY, bodyId: ID }], 0);
    expect(await readDisplaced(f, LINK)).toEqual(INTACT);
  });

  test.each(['nothing', 'log', 'checkpoint'] as const)(
    'moves to a file beyond the limit on retained shards, and survives a restart from %s',
    async (from) => {
      const limit = 4;
      const f = await Fixture.create({ stagedBodiesMax: limit });
      const numbers = Array.from({ length: 5 * limit }, (_, i) => i + 1);
      const getId = (n: number): BodyId => n.toString(16).padStart(2, '0').repeat(16) as BodyId;
      for (const n of numbers) await putShard(f.store, buildKeyAt(n), getId(n), 1);
      await assignSlot(f.store, 0, [tokenRange(0, 0)]);
      await waitTicks(200);
      if (from !== 'nothing') await f.restart(from);
      f.clock.advance(2 * BODY_LIMITS.stagingTtlMs);
      await waitTicks(20);
      expect([[...f.store.state.staged.entries()].length, f.countFiles()]).toEqual([limit, numbers.length - limit]);
      for (const n of numbers) expect(await f.read(buildKeyAt(n), getId(n))).toMatchObject(INTACT);
    },
  );
});

describe('a stopped node', () => {
  async function listCopies(f: Fixture): Promise<unknown[]> {
    const outcome = await ReadOnlyStore.open({ ...createStoreDeps(f.disk.boot()), chunkBytes: 64 }, DIRECTORY);
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    const copies = [];
    for await (const open of outcome.store.listCopies(KEY, buildCodedRecord(1, ID).body)) {
      const copy = await open();
      const readDamaged = async (): Promise<unknown> => (await copy?.readDamaged?.(0, SHARD_BYTES))?.bytes;
      if (copy !== null) copies.push([copy.index, await copy.read(0, SHARD_BYTES).catch(readDamaged)]);
    }
    return copies;
  }

  test.each(['intact', 'displaced', 'without its checksum'])('exports an inline shard that is %s', async (state) => {
    const f = await Fixture.create();
    await putShard(f.store, KEY, ID, 1);
    if (state === 'displaced') await stageShard(f.store, KEY, ID, 0, 'shard');
    await f.restart('checkpoint');
    await f.store.close();
    if (state === 'without its checksum') f.flipBit(-8);
    expect(await listCopies(f)).toContainEqual([SLOT, getShard()]);
  });

  test.each(['as written', 'compacted'])('keeps every inline shard in a salvage without an index, %s', async (log) => {
    const f = await Fixture.create(log === 'compacted' ? BUSY_LOG : {});
    const [accepted, retained, replaced, proposed] = [1, 2, 3, 4].map((n) => [buildKeyAt(n), bodyId(n)] as const);
    const all = [accepted, retained, replaced, proposed].map((body) => assertDefined(body, 'a body'));
    for (const [i, [key, id]] of all.entries()) {
      if (i === 2 && log === 'compacted') await f.compact();
      if (i === 3) await stageShard(f.store, key, id);
      else await putShard(f.store, key, id, 1);
      if (i === 1 || i === 2) await f.store.registers.accept(key, key, ballot(2), tombstone(ballot(2)));
      if (i === 1) await f.store.pins.releasePin(key, id, 'retain');
      if (i === 3) await f.pin(key, id);
    }
    all.push([buildKeyAt(1, 1), deriveLinkId(bodyId(1), '1'.repeat(16))]);
    const [linkKey, linkId] = assertDefined(all.at(-1), 'a link');
    await f.store.bodies.linkBody(linkKey, buildKeyAt(1), bodyId(1), linkId);
    await f.store.registers.accept(linkKey, linkKey, ballot(1), buildCodedRecord(1, linkId));
    await f.restart('checkpoint');
    await f.store.close();
    for (const [path] of f.disk.files()) if (path.includes('/index')) f.disk.loseFile(path);
    // Forces the salvage to rewrite the log.
    if (log === 'as written') f.disk.truncateFile(`${DIRECTORY}/node.json`, 10);
    const deps = createStoreDeps(f.disk.boot());
    const result = await salvageNode({ ...deps, random: deps.random.fork('salvage') }, DIRECTORY, {
      isDryRun: false,
      onFinding: () => null,
    });
    expect(result.outcome).toBe('rewritten');
    await f.open();
    f.clock.advance(2 * BODY_LIMITS.stagingTtlMs);
    await waitTicks(10);
    for (const [key, id] of all) expect([id, await f.read(key, id)]).toEqual([id, INTACT]);
  });

  test('finds a link without an index after compaction has dropped the record that made it', async () => {
    const f = await Fixture.create(createSmallLogOptions(600));
    await putShard(f.store, KEY, ID, 1);
    // A live neighbor keeps the shard's segment from being compacted.
    await f.store.bodies.stage(buildKeyAt(7), bodyId(700), Buffer.alloc(2500));
    await f.store.registers.accept(buildKeyAt(7), 'neighbor', ballot(1), buildLiveRecord(ballot(1), bodyId(700), 2500));
    const getLastSegment = (): string => f.disk.files().findLast(([path]) => path.endsWith('.seg'))?.[0] ?? '';
    for (let i = 1; getLastSegment().endsWith('000001.seg'); i++)
      await f.store.registers.promise(buildKeyAt(8), 'filler', ballot(i), {
        bodyId: bodyId(i),
        bytes: Buffer.alloc(9),
      });
    await f.store.bodies.linkBody(OTHER_KEY, KEY, ID, LINK);
    await f.store.registers.accept(OTHER_KEY, 'the name of the link', ballot(1), buildCodedRecord(1, LINK));
    const segments = [...f.disk.snapshot('.seg')].filter(([, bytes]) => bytes.includes(LINK, 0, 'hex'));
    for (const [path] of segments) await f.compact(path);
    // Compaction budgets for one copy of the name. With a second, it would rewrite its own output on a full volume.
    const logs = Buffer.concat([...f.disk.snapshot('.seg').values()]);
    expect(logs.toString('latin1').split('the name of the link')).toHaveLength(2);
    await f.store.close();
    for (const [path] of f.disk.files()) if (path.includes('/index')) f.disk.loseFile(path);
    const outcome = await ReadOnlyStore.open(createStoreDeps(f.disk.boot()), DIRECTORY);
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    expect(await outcome.store.readInlineBody(OTHER_KEY)).toEqual(getShard());
  });
});
