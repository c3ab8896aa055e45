import { describe, expect, test } from '@jest/globals';
import { fc } from '../../support/property-testing.ts';
import { NAME_BYTES_MAX } from '../../../src/common/domain/limits.ts';
import type { ObjectKey } from '../../../src/common/domain/ring-position.ts';
import { keyOfName } from '../../../src/common/domain/hasher.ts';
import { NameIndex, type NamedKey } from '../../../src/storage/index/name-index.ts';
import { ballot, bodyId, keyAt, liveRecord, opened, tombstone } from './store-fixture.ts';
import { testClock, testSimDisk } from './test-disk.ts';

const hashed = (name: string): ObjectKey => keyOfName(name, 48);
/** Some keys aren't the hashes of their names. */
const keyOf = (name: string): ObjectKey =>
  name.length % 4 === 0 ? (hashed(name).split('').reverse().join('') as ObjectKey) : hashed(name);

/** The index beside what it should be: a map from name to key; removed names stay in the index until they are swept. */
class Model {
  readonly names = new Map<string, ObjectKey>();
  readonly index = new NameIndex({ keyOf: hashed, isLive: (key) => this.#keys.has(key) });
  readonly #keys = new Set<string>();

  add(name: string): void {
    if (this.names.has(name)) return;
    const key = keyOf(name);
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

  /** All names that take memory. */
  held(): string[] {
    const names: string[] = [];
    this.index.walk('', null, ({ name }) => {
      names.push(name);
      return 'go-on';
    });
    return names;
  }

  walked(prefix: string, from: { name: string; isInclusive: boolean } | null, limit = Infinity): string[] {
    const found: NamedKey[] = [];
    this.index.walk(prefix, from, (each) => {
      if (!this.#keys.has(each.key)) return 'go-on';
      if (found.length === limit) return 'stop';
      found.push(each);
      return 'go-on';
    });
    for (const { name, key } of found) expect(key).toBe(this.names.get(name));
    return found.map(({ name }) => name);
  }
}

/** Names that begin in the same way, are beginnings of each other, and whose UTF-8 order isn't their UTF-16 order. */
const someName = fc.oneof(
  fc
    .array(fc.constantFrom('a', 'b', '/', '\0', 'é', '\u{ffff}', '\u{1f600}'), { minLength: 1, maxLength: 6 })
    .map((parts) => parts.join('')),
  fc.nat(300).map((n) => `${'long/'.repeat(40)}${n}`),
  fc.nat(30).map((n) => 'x'.repeat(1 + n * Math.floor((NAME_BYTES_MAX - 1) / 30))),
);
const somePlace = fc.option(fc.record({ name: someName, isInclusive: fc.boolean() }), { nil: null });
const someStep = fc.oneof(
  { weight: 12, arbitrary: fc.record({ kind: fc.constant('add' as const), name: someName }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('remove' as const), nth: fc.nat() }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('sweep' as const), names: fc.nat(200) }) },
);

describe('the name index', () => {
  test('is a sorted set of names, whenever it was sealed', () => {
    fc.assert(
      fc.property(
        fc.array(someStep, { maxLength: 400, size: 'max' }),
        fc.nat(400),
        fc.constantFrom('', 'a', 'é', 'long/long/', 'x', '\u{1f600}', 'zz'),
        somePlace,
        (steps, sealAt, prefix, from) => {
          const model = new Model();
          const seal = (): void => {
            model.index.seal();
          };
          steps.forEach((step, i) => {
            if (i === Math.min(sealAt, steps.length - 1)) seal();
            if (step.kind === 'add') model.add(step.name);
            else if (step.kind === 'sweep') model.index.sweep(step.names);
            else model.remove([...model.names.keys()][step.nth % Math.max(1, model.names.size)] ?? '');
          });
          if (steps.length === 0) seal();
          expect(model.walked('', null)).toEqual(model.expected('', null));
          expect(model.walked(prefix, from)).toEqual(model.expected(prefix, from));
          expect(model.walked(prefix, from, 3)).toEqual(model.expected(prefix, from).slice(0, 3));
          model.index.sweep(1000);
          expect(model.walked('', null)).toEqual(model.expected('', null));
          expect(model.held()).toEqual(model.expected('', null));
        },
      ),
      { numRuns: 150 },
    );
  });

  test('takes names of the longest kind and one name twice', () => {
    const model = new Model();
    for (let n = 0; n < 20; n++) model.add(`${'é'.repeat(NAME_BYTES_MAX / 2 - 1)}${String(n).padStart(2, '0')}`);
    model.index.add('twice', keyOf('twice'));
    model.index.add('twice', keyOf('twice'));
    model.index.seal();
    model.add('twice');
    expect(model.walked('', null)).toEqual(model.expected('', null));
  });

  test('leaves names out whose registers went before it was sealed', () => {
    const model = new Model();
    for (let n = 0; n < 100; n++) model.add(`name ${n}`);
    for (let n = 0; n < 50; n++) model.remove(`name ${n}`);
    model.index.seal();
    expect(model.held()).toEqual(model.expected('', null));
  });

  test('begins behind any place, whole name or not', () => {
    const model = new Model();
    model.index.seal();
    for (let n = 0; n < 2000; n++) model.add(`name ${n}`);
    for (const name of ['', 'name', 'name 1', 'name 1000', 'name 1000 ', 'zzz', 'z'.repeat(5000)]) {
      for (const isInclusive of [true, false]) {
        expect(model.walked('name 1', { name, isInclusive })).toEqual(model.expected('name 1', { name, isInclusive }));
      }
    }
  });

  test('forgets the names of registers that were released, a few with each release', () => {
    const model = new Model();
    for (let n = 0; n < 5000; n++) model.add(`name ${n}`);
    model.index.seal();
    for (let n = 0; n < 5000; n += 2) {
      model.remove(`name ${n}`);
      if (n % 16 === 0) model.index.sweep(80);
    }
    expect(model.held().length).toBeLessThan(1.3 * model.names.size);
    expect(model.walked('', null)).toEqual(model.expected('', null));
  });
});

describe('listing the store', () => {
  const names = ['b', 'a/2', 'a/1', '\u{1f600}', '\u{ffff}', 'a'];
  const sorted = ['a', 'a/1', 'a/2', 'b', '\u{ffff}', '\u{1f600}'];

  test('shows accepted registers in byte order with their versions, before and after a restart', async () => {
    const disk = testSimDisk('1');
    let store = await opened(disk.boot());
    for (const [i, name] of names.entries())
      await store.accept(keyAt(i), name, ballot(i + 10), liveRecord(ballot(i + 1), bodyId(i), i));
    await store.promise(keyAt(50), 'only promised', ballot(1), null);
    await store.accept(keyAt(1), 'a/2', ballot(30), tombstone(ballot(30)));
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await store.close();
        store = await opened(disk.boot());
      }
      const { entries, isLast } = store.scanNames('', null, 100);
      expect(entries.map(({ name }) => name)).toEqual(sorted);
      expect(isLast).toBe(true);
      expect(entries[0]).toEqual({
        name: 'a',
        key: keyAt(5),
        accepted: ballot(15),
        version: ballot(6),
        kind: 'object',
        size: 5,
      });
      expect(entries[2]).toEqual({
        name: 'a/2',
        key: keyAt(1),
        accepted: ballot(30),
        version: ballot(30),
        kind: 'tombstone',
        size: 0,
      });
    }
    const first = store.scanNames('a', null, 2);
    expect(first).toMatchObject({ entries: [{ name: 'a' }, { name: 'a/1' }], isLast: false });
    expect(store.scanNames('a', { name: 'a/1', isInclusive: false }, 2)).toMatchObject({
      entries: [{ name: 'a/2' }],
      isLast: true,
    });
    expect(store.scanNames('a/', { name: 'a', isInclusive: true }, 2)).toMatchObject({
      entries: [{ name: 'a/1' }, { name: 'a/2' }],
      isLast: true,
    });
    expect(store.scanNames('', null, 6).isLast).toBe(true);
    expect(store.scanNames('c', null, 6)).toEqual({ entries: [], isLast: true });
    expect(store.scanNames('', null, 0)).toEqual({ entries: [], isLast: false });
  });

  test('does not show what was released, and shows it again when it came back', async () => {
    const disk = testSimDisk('1');
    let store = await opened(disk.boot());
    for (const [i, name] of names.entries()) await store.accept(keyAt(i), name, ballot(1), tombstone(ballot(1)));
    await store.release([
      { key: keyAt(0), accepted: ballot(1) },
      { key: keyAt(2), accepted: ballot(1) },
    ]);
    await store.accept(keyAt(2), 'a/1', ballot(2), liveRecord(ballot(2), bodyId(2), 7));
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await store.close();
        store = await opened(disk.boot());
      }
      const { entries } = store.scanNames('', null, 100);
      expect(entries.map(({ name }) => name)).toEqual(sorted.filter((name) => name !== 'b'));
      expect(entries.find(({ name }) => name === 'a/1')).toMatchObject({ kind: 'object', size: 7 });
    }
  });

  test('has the name of a record that cannot be read', async () => {
    const disk = testSimDisk('1');
    const clock = testClock();
    const store = await opened(disk.boot(), { recordCacheBytes: 0 }, { clock });
    const nameOf = (n: number): string => `name ${String(n).padStart(5, '0')}`;
    for (let n = 0; n < 5000; n++)
      void store.accept(hashed(nameOf(n)), nameOf(n), ballot(1), liveRecord(ballot(1), bodyId(n), 0));
    await store.flushed();
    for (const [path, bytes] of disk.snapshot())
      for (const n of [0, 4999]) if (bytes.includes(nameOf(n))) disk.flipBit(path, bytes.indexOf(nameOf(n)), 1);
    for (const name of [nameOf(0), nameOf(4999), null]) {
      const found = store.nameOf(hashed(name ?? 'not here'));
      for (let i = 0; i < 10; i++) {
        await new Promise((resolve) => setImmediate(resolve));
        clock.advance(0);
      }
      expect(await found).toBe(name);
    }
  });

  test('forgets the names of many released registers bit by bit', async () => {
    const store = await opened(testSimDisk('1').boot());
    const nameOf = (n: number): string => `${n} `.padStart(6, '0').repeat(10);
    const keys = Array.from({ length: 5000 }, (_, n) => hashed(nameOf(n)));
    for (const [n, key] of keys.entries()) void store.accept(key, nameOf(n), ballot(1), tombstone(ballot(1)));
    await store.release(keys.map((key) => ({ key, accepted: ballot(1) })));
    const left = [store.indexMemory().usedBytes];
    for (let n = 0; n < 4; n++) {
      await store.promise(keyAt(1), 'other', ballot(2 + n), null);
      left.push(store.indexMemory().usedBytes);
    }
    expect(left[0]).toBeGreaterThan(50_000);
    expect(left[4]).toBeLessThan(1_000);
    expect(left[1]).toBeGreaterThan(10_000);
  });
});
