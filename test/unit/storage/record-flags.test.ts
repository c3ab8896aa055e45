import { describe, expect, jest, test } from '@jest/globals';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import { EntryView } from '../../../src/storage/index/row-format.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { isBodyStored } from '../../../src/storage/io/store.ts';
import { dumpStore } from './store-dump.ts';
import {
  ballot,
  bodyId,
  buildLiveRecord,
  createSmallLogOptions,
  makeSingleNodeLayout,
  openStoreOrThrow,
  tokenRange,
  tombstone,
} from './store-fixture.ts';
import { createTestDisk, createTestRandom, tick } from './test-disk.ts';
import { peek } from '../../support/peek.ts';

const toKey = (name: string): ObjectKey => objectKey(name, 48);
const listWork = async (store: LocalStore): Promise<string[]> =>
  (await store.scanner.scanWork(null, Infinity)).entries.map(({ name }) => name);

function put(store: LocalStore, name: string, hlc: number, fields: Partial<LiveRecord> = {}): Promise<void> {
  return store.registers.accept(toKey(name), name, ballot(hlc), {
    ...buildLiveRecord(ballot(hlc), bodyId(hlc), 0),
    ...fields,
  });
}

describe('scanWork', () => {
  test('pages through the registers with work in name order', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    for (const name of ['d', 'b', 'c', 'a']) await put(store, name, 1, { hasWork: name !== 'c' });
    await store.registers.promise(toKey('b'), 'b', ballot(2), null);
    expect(await store.scanner.scanWork(null, 2)).toMatchObject({
      entries: [{ name: 'a', key: toKey('a'), version: ballot(1), hasWork: true }, { name: 'b' }],
      isLast: false,
    });
    expect(await store.scanner.scanWork('b', 2)).toMatchObject({ entries: [{ name: 'd' }], isLast: true });
    expect(store.totals().registersWithWork).toBe(3);
  });

  test('a subscriber hears of each register that gains work', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    const heard: Promise<string[]>[] = [];
    const unsubscribe = store.registers.subscribeToWork(() => heard.push(listWork(store)));
    await put(store, 'a', 1);
    await put(store, 'b', 1, { hasWork: true });
    unsubscribe();
    await put(store, 'c', 1, { hasWork: true });
    expect(await Promise.all(heard)).toEqual([['b']]);
  });

  test('omits registers that were rewritten, deleted, dropped or handed off', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    for (const name of ['rewritten', 'deleted', 'dropped', 'kept']) await put(store, name, 1, { hasWork: true });
    await put(store, 'rewritten', 2);
    await store.registers.accept(toKey('deleted'), 'deleted', ballot(2), tombstone(ballot(2)));
    await store.registers.dropRegisters([{ key: toKey('dropped'), accepted: ballot(1) }]);
    expect(await listWork(store)).toEqual(['kept']);
    await store.node.adoptLayout(makeSingleNodeLayout(1), [tokenRange(0, 0)]);
    expect(await listWork(store)).toEqual([]);
    await tick();
    expect(store.totals().registersWithWork).toBe(0);
  });

  test('does not pay for other registers or for finished work', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    const names = Array.from({ length: 3000 }, (_, n) => `name ${n}`);
    await Promise.all(names.map((name) => put(store, name, 1, { hasWork: true })));
    await Promise.all(names.slice(3).map((name) => put(store, name, 2)));
    const visit = jest.spyOn(EntryView.prototype, 'moveTo');
    expect(await listWork(store)).toEqual(names.slice(0, 3));
    expect(visit.mock.calls.length).toBeLessThanOrEqual(3);
    visit.mockRestore();
  });

  test('agrees with the accepted records across crashes, checkpoints and compaction', async () => {
    const disk = createTestDisk('1');
    const random = createTestRandom('work');
    const options = createSmallLogOptions(8000);
    let store = await openStoreOrThrow(disk.boot(), options);
    for (let hlc = 1; hlc <= 1500; hlc++) {
      const flags = { value: `value ${hlc}`, hasWork: random.intBelow(2) === 0, isHidden: random.intBelow(2) === 0 };
      await put(store, `name ${random.intBelow(100)}`, hlc, flags);
      if (hlc % 300 !== 0) continue;
      const dump = await dumpStore(store);
      store = await openStoreOrThrow(disk.boot(), options);
      expect(await dumpStore(store)).toEqual(dump);
      const { entries } = await store.scanner.scanNames('', null, Infinity);
      expect((await store.scanner.scanWork(null, Infinity)).entries).toEqual(entries.filter(({ hasWork }) => hasWork));
    }
    expect(store.maintenance.report().checkpointBytes).toBeGreaterThan(0);
  });

  test('a checkpoint does not omit work that only an undurable change has cleared', async () => {
    const disk = createTestDisk('1');
    const names = Array.from({ length: 64 }, (_, n) => `name ${n}`);
    const store = await openStoreOrThrow(disk.boot());
    await Promise.all(names.map((name) => put(store, name, 1, { hasWork: true })));
    await tick();
    const clearWork = (): void => {
      // Blocks the log until the crash.
      disk.failNext('write', 'ENOSPC', 0, '.seg');
      for (const name of names) void put(store, name, 2);
    };
    disk.watchNext({ operation: 'write', pathFilter: '/index/', run: clearWork });
    store.maintenance.requestCheckpoint();
    await tick();
    expect(await listWork(store)).toEqual([]);
    expect(await listWork(await openStoreOrThrow(disk.boot()))).toEqual(names.sort());
  });
});

test('a hidden record is listed with its flag but is not counted as an object', async () => {
  const store = await openStoreOrThrow(createTestDisk('1').boot());
  await put(store, 'a', 1);
  await put(store, 'b', 1);
  await put(store, 'b', 2, { isHidden: true });
  const position = parseInt(toKey('b').slice(0, 12), 16);
  expect(peek(store).getSummary(toKey('b'))).toMatchObject({ kind: 'object', isHidden: true, hasWork: false });
  expect((await store.scanner.scanNames('', null, 10)).entries.map(({ isHidden }) => isHidden)).toEqual([false, true]);
  expect(store.totals()).toMatchObject({ registers: 2, objects: 1, tombstones: 0 });
  expect(await store.scanner.countObjects([tokenRange(0, 0)])).toBe(1);
  expect(await store.scanner.countObjects([tokenRange(position - 1, position)])).toBe(0);
});

test('an empty body counts as stored without staging', async () => {
  const disk = createTestDisk('1');
  const first = await openStoreOrThrow(disk.boot());
  expect(isBodyStored(peek(first), toKey('a'), buildLiveRecord(ballot(1), bodyId(1), 0).body)).toBe(true);
  expect(isBodyStored(peek(first), toKey('a'), buildLiveRecord(ballot(1), bodyId(1), 1).body)).toBe(false);
  await put(first, 'a', 1);
  const store = await openStoreOrThrow(disk.boot());
  expect([peek(store).hasBody(toKey('a'), bodyId(1)), peek(store).hasBody(toKey('a'), bodyId(2))]).toEqual([
    true,
    false,
  ]);
  expect(await store.bodies.readBody(toKey('a'), bodyId(1), 0, 10)).toEqual({ bytes: Buffer.alloc(0), size: 0 });
  expect(await store.registers.verify(toKey('a'), () => Promise.resolve())).toMatchObject({ isIntact: true });
});
