import { describe, expect, jest, test } from '@jest/globals';
import { fc } from '../../../support/property-testing.ts';
import { MAX_NAME_BYTES } from '../../../../src/common/domain/limits.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { computeObjectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { NameIndex, type NamedKey } from '../../../../src/storage/index/name-index.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, openStoreOrThrow, tombstone } from '../store-fixture.ts';
import { createTestClock, createTestDisk } from '../test-disk.ts';

const hashName = (name: string): ObjectKey => computeObjectKey(name, 48);
/**
 * Returns the hashed key for a name. Some keys are deliberately scrambled, to test keys that the index cannot derive.
 */
const makeKey = (name: string): ObjectKey =>
  name.length % 4 === 0 ? (hashName(name).split('').reverse().join('') as ObjectKey) : hashName(name);

/** Pairs the index with a reference Map. Removed names stay in the index until `sweep` garbage-collects them. */
class IndexModel {
  readonly names = new Map<string, ObjectKey>();
  readonly index = new NameIndex({ hashName, isLive: (key) => this.#keys.has(key) });
  readonly #keys = new Set<string>();

  add(name: string): void {
    if (this.names.has(name)) return;
    const key = makeKey(name);
    this.names.set(name, key);
    this.#keys.add(key);
    this.index.add(name, key);
  }

  remove(name: string): void {
    this.#keys.delete(this.names.get(name) ?? '');
    this.names.delete(name);
  }

  expected(prefix: string, from: { name: string; isInclusive: boolean } | null): string[] {
    return [...this.names.keys()]
      .filter((name) => Buffer.from(name).subarray(0, Buffer.byteLength(prefix)).equals(Buffer.from(prefix)))
      .filter((name) => {
        if (from === null) return true;
        const order = Buffer.compare(Buffer.from(name), Buffer.from(from.name));
        return order > 0 || (order === 0 && from.isInclusive);
      })
      .sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  }

  /** Returns all names in the index, including stale ones. */
  listAll(): string[] {
    const names: string[] = [];
    this.index.scan('', null, ({ name }) => {
      names.push(name);
      return 'continue';
    });
    return names;
  }

  scan(prefix: string, from: { name: string; isInclusive: boolean } | null, limit = Infinity): string[] {
    const result: NamedKey[] = [];
    this.index.scan(prefix, from, (entry) => {
      if (!this.#keys.has(entry.key)) return 'continue';
      if (result.length === limit) return 'stop';
      result.push(entry);
      return 'continue';
    });
    for (const { name, key } of result) expect(key).toBe(this.names.get(name));
    return result.map(({ name }) => name);
  }
}

/** Generates names that share prefixes, are prefixes of each other, and sort differently in UTF-8 and UTF-16. */
const arbitraryName = fc.oneof(
  fc
    .array(fc.constantFrom('a', 'b', '/', '\0', 'é', '\u{ffff}', '\u{1f600}'), { minLength: 1, maxLength: 6 })
    .map((parts) => parts.join('')),
  fc.nat(300).map((n) => `${'long/'.repeat(40)}${n}`),
  fc.nat(30).map((n) => 'x'.repeat(1 + n * Math.floor((MAX_NAME_BYTES - 1) / 30))),
);
const arbitraryCursor = fc.option(fc.record({ name: arbitraryName, isInclusive: fc.boolean() }), { nil: null });
const arbitraryStep = fc.oneof(
  { weight: 12, arbitrary: fc.record({ kind: fc.constant('add' as const), name: arbitraryName }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('remove' as const), nth: fc.nat() }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('sweep' as const), names: fc.nat(200) }) },
);

describe('the name index', () => {
  test('behaves as a sorted set regardless of when bulk loading ends', () => {
    fc.assert(
      fc.property(
        fc.array(arbitraryStep, { maxLength: 400, size: 'max' }),
        fc.nat(400),
        fc.constantFrom('', 'a', 'é', 'long/long/', 'x', '\u{1f600}', 'zz'),
        arbitraryCursor,
        (steps, bulkLoadEndStep, prefix, from) => {
          const model = new IndexModel();
          const finishBulkLoad = (): void => {
            model.index.finishLoading();
          };
          steps.forEach((step, i) => {
            if (i === Math.min(bulkLoadEndStep, steps.length - 1)) finishBulkLoad();
            if (step.kind === 'add') model.add(step.name);
            else if (step.kind === 'sweep') model.index.sweep(step.names);
            else model.remove([...model.names.keys()][step.nth % Math.max(1, model.names.size)] ?? '');
          });
          if (steps.length === 0) finishBulkLoad();
          expect(model.scan('', null)).toEqual(model.expected('', null));
          expect(model.scan(prefix, from)).toEqual(model.expected(prefix, from));
          expect(model.scan(prefix, from, 3)).toEqual(model.expected(prefix, from).slice(0, 3));
          model.index.sweep(1000);
          expect(model.scan('', null)).toEqual(model.expected('', null));
          expect(model.listAll()).toEqual(model.expected('', null));
        },
      ),
      { numRuns: 150 },
    );
  });

  test('handles maximum-length names and duplicates', () => {
    const model = new IndexModel();
    for (let n = 0; n < 20; n++) model.add(`${'é'.repeat(MAX_NAME_BYTES / 2 - 1)}${String(n).padStart(2, '0')}`);
    model.index.add('twice', makeKey('twice'));
    model.index.add('twice', makeKey('twice'));
    model.index.finishLoading();
    model.add('twice');
    expect(model.scan('', null)).toEqual(model.expected('', null));
  });

  test('omits names that were removed during bulk loading', () => {
    const model = new IndexModel();
    for (let n = 0; n < 100; n++) model.add(`name ${n}`);
    for (let n = 0; n < 50; n++) model.remove(`name ${n}`);
    model.index.finishLoading();
    expect(model.listAll()).toEqual(model.expected('', null));
  });

  test('starts a scan at any cursor, whether or not that name exists', () => {
    const model = new IndexModel();
    model.index.finishLoading();
    for (let n = 0; n < 2000; n++) model.add(`name ${n}`);
    for (const name of ['', 'name', 'name 1', 'name 1000', 'name 1000 ', 'zzz', 'z'.repeat(5000)]) {
      for (const isInclusive of [true, false]) {
        expect(model.scan('name 1', { name, isInclusive })).toEqual(model.expected('name 1', { name, isInclusive }));
      }
    }
  });

  test('garbage-collects removed names incrementally', () => {
    const model = new IndexModel();
    for (let n = 0; n < 5000; n++) model.add(`name ${n}`);
    model.index.finishLoading();
    for (let n = 0; n < 5000; n += 2) {
      model.remove(`name ${n}`);
      if (n % 16 === 0) model.index.sweep(80);
    }
    expect(model.listAll().length).toBeLessThan(1.3 * model.names.size);
    expect(model.scan('', null)).toEqual(model.expected('', null));
  });
});

describe('store listings', () => {
  const names = ['b', 'a/2', 'a/1', '\u{1f600}', '\u{ffff}', 'a'];
  const sorted = ['a', 'a/1', 'a/2', 'b', '\u{ffff}', '\u{1f600}'];

  test('list stored objects in byte order with their versions, before and after a restart', async () => {
    const disk = createTestDisk('1');
    let store = await openStoreOrThrow(disk.boot());
    for (const [i, name] of names.entries())
      await store.accept(buildKeyAt(i), name, ballot(i + 10), buildLiveRecord(ballot(i + 1), bodyId(i), i));
    await store.promise(buildKeyAt(50), 'only promised', ballot(1), null);
    await store.accept(buildKeyAt(1), 'a/2', ballot(30), tombstone(ballot(30)));
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await store.close();
        store = await openStoreOrThrow(disk.boot());
      }
      const { entries, isLast } = await store.scanNames('', null, 100);
      expect(entries.map(({ name }) => name)).toEqual(sorted);
      expect(isLast).toBe(true);
      expect(entries[0]).toMatchObject({
        name: 'a',
        key: buildKeyAt(5),
        accepted: ballot(15),
        version: ballot(6),
        kind: 'object',
        size: 5,
        recordAt: expect.any(Number),
        recordBytes: expect.any(Number),
        hasWork: false,
        isHidden: false,
      });
      expect(entries[2]).toEqual({
        name: 'a/2',
        key: buildKeyAt(1),
        accepted: ballot(30),
        version: ballot(30),
        kind: 'tombstone',
        size: 0,
        hasWork: false,
        isHidden: false,
        recordAt: expect.any(Number),
        recordBytes: expect.any(Number),
      });
    }
    const first = await store.scanNames('a', null, 2);
    expect(first).toMatchObject({ entries: [{ name: 'a' }, { name: 'a/1' }], isLast: false });
    expect(await store.scanNames('a', { name: 'a/1', isInclusive: false }, 2)).toMatchObject({
      entries: [{ name: 'a/2' }],
      isLast: true,
    });
    expect(await store.scanNames('a/', { name: 'a', isInclusive: true }, 2)).toMatchObject({
      entries: [{ name: 'a/1' }, { name: 'a/2' }],
      isLast: true,
    });
    expect((await store.scanNames('', null, 6)).isLast).toBe(true);
    expect(await store.scanNames('c', null, 6)).toEqual({ entries: [], isLast: true });
    expect(await store.scanNames('', null, 0)).toEqual({ entries: [], isLast: false });
  });

  test('omit removed objects and include recreated ones', async () => {
    const disk = createTestDisk('1');
    let store = await openStoreOrThrow(disk.boot());
    for (const [i, name] of names.entries()) await store.accept(buildKeyAt(i), name, ballot(1), tombstone(ballot(1)));
    await store.dropRegisters([
      { key: buildKeyAt(0), accepted: ballot(1) },
      { key: buildKeyAt(2), accepted: ballot(1) },
    ]);
    await store.accept(buildKeyAt(2), 'a/1', ballot(2), buildLiveRecord(ballot(2), bodyId(2), 7));
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await store.close();
        store = await openStoreOrThrow(disk.boot());
      }
      const { entries } = await store.scanNames('', null, 100);
      expect(entries.map(({ name }) => name)).toEqual(sorted.filter((name) => name !== 'b'));
      expect(entries.find(({ name }) => name === 'a/1')).toMatchObject({ kind: 'object', size: 7 });
    }
  });

  test('recover the name of an object whose record is corrupt', async () => {
    const disk = createTestDisk('1');
    const clock = createTestClock();
    const store = await openStoreOrThrow(disk.boot(), { recordCacheBytes: 0 }, { clock });
    const makeName = (n: number): string => `name ${String(n).padStart(5, '0')}`;
    for (let n = 0; n < 5000; n++)
      void store.accept(hashName(makeName(n)), makeName(n), ballot(1), buildLiveRecord(ballot(1), bodyId(n), 0));
    await store.waitForFlush();
    for (const [path, bytes] of disk.snapshot())
      for (const n of [0, 4999]) if (bytes.includes(makeName(n))) disk.flipBit(path, bytes.indexOf(makeName(n)), 1);
    for (const name of [makeName(0), makeName(4999), null]) {
      const result = store.findName(hashName(name ?? 'not here'));
      for (let i = 0; i < 10; i++) {
        await new Promise((resolve) => setImmediate(resolve));
        clock.advance(0);
      }
      expect(await result).toBe(name);
    }
  });

  test('recover the names of many corrupt records with a shared scan, and remember them', async () => {
    const disk = createTestDisk('1');
    const clock = createTestClock();
    const store = await openStoreOrThrow(disk.boot(), { recordCacheBytes: 0 }, { clock });
    const makeName = (n: number): string => `name ${String(n).padStart(5, '0')}`;
    for (let n = 0; n < 5000; n++)
      void store.accept(hashName(makeName(n)), makeName(n), ballot(1), tombstone(ballot(1)));
    await store.waitForFlush();
    jest.spyOn(store, 'load').mockRejectedValue(new Error('corrupt'));
    const scan = jest.spyOn(NameIndex.prototype, 'scan');
    const find = (name: string): Promise<string | null> => store.findName(hashName(name));
    const names = [4999, 4999, 4000, 3000, 2500].map(makeName);
    const results = names.map(find);
    for (let i = 0; i < 10; i++) {
      await new Promise((resolve) => setImmediate(resolve));
      // The scan has already passed this name.
      if (i === 0) results.push(find(makeName(0)));
      clock.advance(0);
    }
    expect(await Promise.all(results)).toEqual([...names, makeName(0)]);
    expect(scan).toHaveBeenCalledTimes(4);
    expect(await find(makeName(4999))).toBe(makeName(4999));
    expect(scan).toHaveBeenCalledTimes(4);
    scan.mockRestore();
  });

  test('free the memory of removed names incrementally after a bulk removal', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    const makeName = (n: number): string => `${n} `.padStart(6, '0').repeat(10);
    const keys = Array.from({ length: 5000 }, (_, n) => hashName(makeName(n)));
    for (const [n, key] of keys.entries()) void store.accept(key, makeName(n), ballot(1), tombstone(ballot(1)));
    await store.dropRegisters(keys.map((key) => ({ key, accepted: ballot(1) })));
    const usedBytes = [store.indexMemory().usedBytes];
    for (let n = 0; n < 4; n++) {
      await store.promise(buildKeyAt(1), 'other', ballot(2 + n), null);
      usedBytes.push(store.indexMemory().usedBytes);
    }
    expect(usedBytes[0]).toBeGreaterThan(50_000);
    expect(usedBytes[4]).toBeLessThan(1_000);
    expect(usedBytes[1]).toBeGreaterThan(10_000);
  });
});
