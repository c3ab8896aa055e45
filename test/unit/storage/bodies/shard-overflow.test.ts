/** More retained or displaced shards than a store keeps in memory (C8). */
import { describe, expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { ReadOnlyStore } from '../../../../src/storage/read-only-store.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import {
  assignSlot,
  buildCodedRecord,
  CHUNK_BYTES,
  getShard,
  putShard,
  SHARD_BYTES,
  SHARD_OPTIONS,
  SLOT,
  stageShard,
} from '../shard-fixture.ts';
import {
  ballot,
  buildKeyAt,
  createStoreDeps,
  DIRECTORY,
  openStore,
  openStoreOrThrow,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks } from '../test-disk.ts';

const LIMIT = 8;
const OPTIONS = { stagedBodiesMax: LIMIT, bodies: { ...SHARD_OPTIONS.bodies, inventoryOrphansMax: LIMIT } };
const NUMBERS = Array.from({ length: 5 * LIMIT }, (_, i) => i + 1);

const getId = (n: number): BodyId => n.toString(16).padStart(2, '0').repeat(16) as BodyId;
const getKey = (n: number): ObjectKey => buildKeyAt(n);

class Fixture {
  readonly disk: SimDisk = createTestDisk('overflow');
  readonly clock = createTestClock();
  store!: LocalStore;

  static async create(): Promise<Fixture> {
    const f = new Fixture();
    f.store = await openStoreOrThrow(f.disk.boot(), OPTIONS, { clock: f.clock });
    await assignSlot(f.store);
    for (const n of NUMBERS) await putShard(f.store, getKey(n), getId(n), 1);
    return f;
  }

  async restart(from: 'log' | 'checkpoint'): Promise<void> {
    if (from === 'checkpoint') this.store.maintenance.requestCheckpoint();
    await waitTicks(10);
    await this.store.close();
    const outcome = await openStore(this.disk.boot(), OPTIONS, { clock: this.clock });
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    this.store = outcome.store;
    await waitTicks(10);
  }

  async advance(ms: number): Promise<void> {
    this.clock.advance(ms);
    await waitTicks(10);
  }

  countFiles(part: string): number {
    return this.disk.files().filter(([path]) => path.includes(part)).length;
  }
}

describe('shards of an earlier membership', () => {
  const retainers = {
    'a discard': (store: LocalStore) => assignSlot(store, 0, [tokenRange(0, 0)]),
    'released pins': async (store: LocalStore) => {
      for (const n of NUMBERS) {
        await store.registers.accept(getKey(n), 'name', ballot(2), tombstone(ballot(2)));
        await store.pins.releasePin(getKey(n), getId(n), 'retain');
      }
    },
  };
  const readAll = (store: LocalStore): Promise<unknown[]> =>
    Promise.all(
      NUMBERS.map(async (n) => (await store.bodies.readBody(getKey(n), getId(n), 0, 99, SHARD_BYTES))?.bytes),
    );

  test.each([
    ['a discard', 'nothing'],
    ['a discard', 'log'],
    ['a discard', 'checkpoint'],
    ['released pins', 'nothing'],
    ['released pins', 'log'],
  ] as const)('after %s and a restart from %s are served until they are swept, in rounds', async (cause, from) => {
    const f = await Fixture.create();
    await retainers[cause](f.store);
    if (from !== 'nothing') await f.restart(from);
    for (let i = 0; i < 3; i++) await f.advance(BODY_LIMITS.stagingTtlMs);
    expect(f.store.state.staged.snapshot().ids).toHaveLength(LIMIT);
    expect(await readAll(f.store)).toEqual(NUMBERS.map(() => getShard()));
    for (let round = 0; round < 12; round++) {
      const candidates = f.store.unreferenced.listUnreferenced(0);
      expect(candidates.length).toBeLessThanOrEqual(2 * LIMIT);
      await f.store.unreferenced.dropUnreferenced(candidates, 0);
      await f.advance(10_000);
    }
    expect(f.countFiles('/bodies/')).toBe(0);
  });

  test.each(['rebuild', 'link'])('survive a failed %s of their body, its expiry and a lack of space', async (step) => {
    const f = await Fixture.create();
    await retainers['a discard'](f.store);
    await waitTicks(10);
    const [n, link] = [NUMBERS.length, deriveLinkId(getId(NUMBERS.length), '1'.repeat(16))];
    if (step === 'link') {
      await stageShard(f.store, getKey(99), link, 0);
      f.disk.failNext('link', 'ENOSPC');
      await expect(f.store.bodies.linkBody(getKey(n), getKey(99), link, getId(n))).rejects.toThrow();
    } else {
      const writer = await f.store.bodies.openBody(getKey(n), getId(n), 'shard');
      if (writer === 'busy') throw new Error(writer);
      await writer.append(getShard(0).subarray(0, CHUNK_BYTES));
      await writer.abort('keep');
    }
    f.disk.setCapacity(f.disk.usedBytes() + 4096);
    await expect(f.store.bodies.openBody(getKey(98), getId(98), 'shard')).rejects.toThrow();
    f.disk.clearFaults();
    for (let i = 0; i < 3; i++) await f.advance(BODY_LIMITS.stagingTtlMs);
    expect(await readAll(f.store)).toEqual(NUMBERS.map(() => getShard()));
  });
});

describe('displaced shards', () => {
  async function createDisplaced(): Promise<Fixture> {
    const f = await Fixture.create();
    await assignSlot(f.store, 0);
    for (const n of NUMBERS) await stageShard(f.store, getKey(n), getId(n), 0, 'shard');
    return f;
  }

  test.each([false, true])('are all served, and offered to the sweeper in turns (restart: %s)', async (restarts) => {
    const f = await createDisplaced();
    if (restarts) await f.restart('log');
    for (const n of NUMBERS) {
      expect(await f.store.bodyRepair.listDisplacedShards(getId(n))).toEqual([SLOT]);
      expect((await f.store.bodyRepair.readDisplacedShard(getId(n), SLOT, SHARD_BYTES, 0, 99))?.bytes).toEqual(
        getShard(),
      );
    }
    // Half of them stay, like those of lost bodies, and must not hide the others.
    for (let pass = 0; pass < NUMBERS.length; pass++) {
      const bodies = await f.store.unreferenced.findDisplacedBodies();
      expect(Math.max(bodies.length, f.store.unreferenced.listUnreferenced(0).length)).toBeLessThanOrEqual(LIMIT);
      for (const { bodyId: id } of bodies)
        if (Number.parseInt(id.slice(-2), 16) % 2 === 0) await f.store.unreferenced.dropDisplacedShards(id, [SLOT]);
    }
    expect(f.countFiles('.shard-')).toBe(NUMBERS.length / 2);
  });

  test('are candidates in two consecutive passes, which a deletion needs', async () => {
    const { store, disk } = await createDisplaced();
    let previous = new Set<string>();
    for (let pass = 0; pass < NUMBERS.length; pass++) {
      await store.unreferenced.findDisplacedBodies();
      const candidates = store.unreferenced.listUnreferenced(0);
      const garbage = candidates.filter(({ bodyId: id }) => previous.has(id));
      await store.unreferenced.dropUnreferenced(garbage, 0);
      previous = new Set(candidates.map(({ bodyId: id }) => id));
    }
    expect(disk.list(`${DIRECTORY}/repair`)).toEqual([]);
  });

  test('survive a crash, and are found by an export', async () => {
    const { disk } = await createDisplaced();
    disk.crash();
    const outcome = await ReadOnlyStore.open({ ...createStoreDeps(disk.boot()), chunkBytes: CHUNK_BYTES }, DIRECTORY);
    if (outcome.kind !== 'opened') throw new Error(outcome.kind);
    for (const n of NUMBERS) {
      const copies = await Array.fromAsync(outcome.store.listCopies(getKey(n), buildCodedRecord(1, getId(n)).body));
      const opened = await Promise.all(copies.map((open) => open()));
      expect(opened.flatMap((copy) => copy?.index ?? [])).toEqual([0, SLOT]);
    }
  });

  test('do not count as absent if their directory cannot be listed', async () => {
    const { store, disk } = await createDisplaced();
    disk.failNext('list', 'ESTALE');
    await expect(store.bodyRepair.listDisplacedShards(getId(NUMBERS.length))).rejects.toThrow('failed to read');
  });
});
