/** More corrupt bodies than a store keeps marks for in memory and in `repair/`. */
import { describe, expect, test } from '@jest/globals';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { peek } from '../../../support/peek.ts';
import {
  assignSlot,
  buildCodedRecord,
  CHUNK_BYTES,
  putShard,
  SHARD_OPTIONS,
  SLOT,
  stageShard,
} from '../shard-fixture.ts';
import {
  ballot,
  buildKeyAt,
  buildLiveRecord,
  DIRECTORY,
  openStoreOrThrow,
  TINY_INDEX,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestDisk, tick, waitTicks } from '../test-disk.ts';

const LIMIT = 2;
const OPTIONS = { ...TINY_INDEX, bodies: { ...SHARD_OPTIONS.bodies, damageMarksMax: LIMIT } };
const NUMBERS = Array.from({ length: 5 * LIMIT }, (_, i) => i + 1);
/** Is damaged last, and so beyond the limit. */
const LAST = NUMBERS.length;

const getId = (n: number): BodyId => n.toString(16).padStart(2, '0').repeat(16) as BodyId;
const getKey = (n: number): ObjectKey => buildKeyAt(n);
const getLinkId = (n: number): BodyId => deriveLinkId(getId(n), '1'.repeat(16));
const LINK_KEY = buildKeyAt(LAST, 2);

class Fixture {
  readonly disk = createTestDisk('marks');
  store!: LocalStore;

  static async create(): Promise<Fixture> {
    const f = new Fixture();
    f.store = await openStoreOrThrow(f.disk.boot(), OPTIONS);
    await assignSlot(f.store);
    for (const n of NUMBERS) await putShard(f.store, getKey(n), getId(n), 1);
    return f;
  }

  async restart(from: 'log' | 'checkpoint'): Promise<void> {
    if (from === 'checkpoint') this.store.maintenance.requestCheckpoint();
    await waitTicks(10);
    await this.store.close();
    this.store = await openStoreOrThrow(this.disk.boot(), OPTIONS);
  }

  flipBit(n: number): void {
    this.disk.flipBit(getBodyPath(DIRECTORY, getId(n)), 0, 0);
  }

  async damageAll(kind: keyof typeof DAMAGES): Promise<void> {
    for (const n of NUMBERS) await DAMAGES[kind](this, n);
    await waitTicks(10);
  }

  async isIntact(key: ObjectKey): Promise<boolean> {
    return (await this.store.registers.verify(key, tick)).isIntact;
  }

  async canRead(n: number, offset: number): Promise<boolean> {
    return (await this.store.bodies.readBody(getKey(n), getId(n), offset, 1)) !== null;
  }

  listStored(): number[] {
    return NUMBERS.filter((n) => peek(this.store).hasBody(getKey(n), getId(n)));
  }

  countMarkFiles(): number {
    return this.disk.files().filter(([path]) => /\.(corrupt|mismatch)$/.test(path)).length;
  }
}

const DAMAGES = {
  corrupt: async (f: Fixture, n: number) => {
    f.flipBit(n);
    expect(await f.isIntact(getKey(n))).toBe(false);
  },
  partial: (f: Fixture, n: number) => stageShard(f.store, getKey(n), getId(n), SLOT, 'partial'),
  wrong: (f: Fixture, n: number) =>
    f.store.registers.hold(getKey(n), () => f.store.bodyRepair.markWrongShard(getKey(n), getId(n))),
};

describe.each(['log', 'checkpoint'] as const)('across a restart from the %s', (from) => {
  test.each(['corrupt', 'partial', 'wrong'] as const)('all %s shards stay known until repaired', async (kind) => {
    const f = await Fixture.create();
    await f.damageAll(kind);
    for (const n of NUMBERS)
      await f.store.registers.accept(getKey(n), getKey(n), ballot(2), buildCodedRecord(1, getId(n)));
    await f.store.registers.promise(getKey(LAST), getKey(LAST), ballot(3), null);
    await f.restart(from);
    expect(f.countMarkFiles()).toBeLessThanOrEqual(2 * LIMIT);
    expect([f.listStored(), f.store.totals().missingShards]).toEqual([[], NUMBERS.length]);
    expect((await f.store.bodyRepair.scanSuspectBodies(null, 100)).keys).toEqual(NUMBERS.map(getKey));
    expect(peek(f.store).hasPartialBody(getKey(LAST), getId(LAST))).toBe(true);
    expect(await f.canRead(LAST, CHUNK_BYTES)).toBe(kind !== 'wrong');

    for (const n of NUMBERS.slice(0, -1)) await stageShard(f.store, getKey(n), getId(n));
    expect([f.store.bodyRepair.mayLackBodies(true), f.store.totals().missingShards]).toEqual([true, 1]);
    await stageShard(f.store, getKey(LAST), getId(LAST));
    await f.restart(from);
    expect([f.listStored(), f.store.bodyRepair.mayLackBodies(true), f.countMarkFiles()]).toEqual([NUMBERS, false, 0]);
  });

  test.each([
    [
      'a replaced record',
      (store: LocalStore) => store.registers.accept(getKey(LAST), 'a', ballot(2), tombstone(ballot(2))),
    ],
    ['a discarded range', (store: LocalStore) => assignSlot(store, SLOT, [tokenRange(0, 0)])],
  ])('the shard of %s keeps its mark', async (_, retire) => {
    const f = await Fixture.create();
    await f.damageAll('wrong');
    await retire(f.store);
    await f.restart(from);
    expect([f.listStored(), await f.canRead(LAST, 0)]).toEqual([[], false]);
    await f.store.registers.accept(getKey(LAST), 'a', ballot(3), buildCodedRecord(1, getId(LAST)));
    await f.restart(from);
    expect([f.listStored(), peek(f.store).hasPartialBody(getKey(LAST), getId(LAST))]).toEqual([[], true]);
  });

  test('a shard that is known to be wrong does not repair another version', async () => {
    const f = await Fixture.create();
    await f.damageAll('wrong');
    await f.restart(from);
    const link = { ...buildCodedRecord(1, getLinkId(LAST)).body };
    expect(await f.store.bodyRepair.linkIdenticalBody(LINK_KEY, link)).toBe(false);
    for (const n of NUMBERS) await stageShard(f.store, getKey(n), getId(n));
    expect(await f.store.bodyRepair.linkIdenticalBody(LINK_KEY, link)).toBe(true);
  });
});

test('a link inherits the mark, and needs no rebuild after that of its source', async () => {
  const f = await Fixture.create();
  await f.damageAll('corrupt');
  const record = buildCodedRecord(1, getLinkId(LAST));
  await f.store.bodies.linkBody(LINK_KEY, getKey(LAST), getId(LAST), getLinkId(LAST));
  await f.store.registers.accept(LINK_KEY, 'link', ballot(1), record);
  await waitTicks(10);
  expect([peek(f.store).hasBody(LINK_KEY, getLinkId(LAST)), f.countMarkFiles()]).toEqual([false, LIMIT]);
  await stageShard(f.store, getKey(LAST), getId(LAST), SLOT, 'shard');
  expect(await f.store.bodyRepair.linkIdenticalBody(LINK_KEY, record.body)).toBe(true);
  expect(peek(f.store).hasBody(LINK_KEY, getLinkId(LAST))).toBe(true);
});

test('verification clears the mark of a file that has been restored', async () => {
  const f = await Fixture.create();
  await f.damageAll('corrupt');
  f.flipBit(LAST);
  expect([await f.isIntact(getKey(LAST)), f.listStored()]).toEqual([true, [LAST]]);
});

test('deleting the registers ends the damage', async () => {
  const f = await Fixture.create();
  await f.damageAll('corrupt');
  await f.store.registers.dropRegisters(NUMBERS.map((n) => ({ key: getKey(n), accepted: ballot(1) })));
  expect([f.store.bodyRepair.mayLackBodies(true), f.store.totals().missingShards]).toEqual([false, 0]);
});

test('a new copy repairs an inline body', async () => {
  const f = await Fixture.create();
  await f.damageAll('corrupt');
  const [key, id, bytes] = [getKey(LAST + 1), getId(LAST + 1), Buffer.from('inline')];
  const put = async (hlc: number): Promise<void> => {
    await f.store.bodies.stage(key, id, bytes);
    await f.store.registers.accept(key, key, ballot(hlc), buildLiveRecord(ballot(1), id, bytes.length));
  };
  await put(1);
  for (const [path, content] of f.disk.snapshot())
    if (content.includes(bytes)) f.disk.flipBit(path, content.indexOf(bytes), 0);
  expect(await f.isIntact(key)).toBe(false);
  await waitTicks(10);
  expect([peek(f.store).hasBody(key, id), f.countMarkFiles()]).toEqual([false, LIMIT]);
  await put(2);
  expect(peek(f.store).hasBody(key, id)).toBe(true);
});
