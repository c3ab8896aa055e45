/** Many registers at one ring position, such as the versions of one key, share a hash bucket of the key index. */
import { afterEach, expect, jest, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { NOTHING_ACCEPTED } from '../../../../src/storage/index/entry-format.ts';
import { EntryTable } from '../../../../src/storage/index/entry-table.ts';
import { KeyIndex } from '../../../../src/storage/index/key-index.ts';
import {
  ballot,
  buildKeyAt,
  createSmallLogOptions,
  openStoreOrThrow,
  tokenRange,
  tombstone,
} from '../store-fixture.ts';
import { createTestDisk, createTestRandom } from '../test-disk.ts';

const FULL_SPAN = { first: 0, last: 2 ** 48 - 1 };
/** Distinct keys at one position, in scrambled order. */
const makeKey = (n: number): ObjectKey => buildKeyAt(2 ** 40, Math.imul(n, 0x9e3779b1) >>> 0);

function write(index: KeyIndex, key: ObjectKey, hlc: number): void {
  const accepted = ballot(hlc);
  index.setAccepted(key, { ...NOTHING_ACCEPTED, accepted, version: accepted, kind: 'object' });
}

function listKeys(index: KeyIndex, after: ObjectKey | null, limit = Infinity): ObjectKey[] {
  const keys: ObjectKey[] = [];
  index.scan(FULL_SPAN, after, (key) => (keys.push(key) < limit ? 'continue' : 'stop'));
  return keys;
}

/** Returns the bytes shifted by 20 overwrites, and the entries touched by resuming a scan. */
function measureCosts(registers: number): { movedBytes: number; touchedEntries: number } {
  const index = new KeyIndex();
  for (let n = 0; n < registers; n++) write(index, makeKey(n), 1);
  const copyWithin = jest.spyOn(Buffer.prototype as Buffer, 'copyWithin');
  for (let n = 0; n < 20; n++) {
    index.setPromised(makeKey(n), ballot(2));
    write(index, makeKey(n), 2);
  }
  const movedBytes = copyWithin.mock.calls.reduce((sum, [, start, end]) => sum + (end ?? start) - start, 0);
  const getSlab = jest.spyOn(EntryTable.prototype, 'getSlab');
  expect(listKeys(index, buildKeyAt(2 ** 40, 2 ** 31), 1)).toHaveLength(1);
  const touchedEntries = getSlab.mock.calls.length;
  jest.restoreAllMocks();
  return { movedBytes, touchedEntries };
}

afterEach(() => {
  jest.restoreAllMocks();
});

test('a write and a resumed scan cost about the same with 100 and 100,000 registers at one position', () => {
  const [small, large] = [measureCosts(100), measureCosts(100_000)];
  expect(small.movedBytes).toBeGreaterThan(0);
  expect(large.movedBytes).toBeLessThan(2 * small.movedBytes);
  expect(large.touchedEntries).toBeLessThan(3 * small.touchedEntries);
});

test('a bucket stays sorted while its blocks split and empty', () => {
  const random = createTestRandom('blocks');
  const index = new KeyIndex();
  const keys = new Set<ObjectKey>();
  for (let round = 1; round <= 12; round++) {
    for (let i = 0; i < 600; i++) {
      const key = makeKey(random.intBelow(3000));
      if (random.intBelow(3) === 0) index.setPromised(key, ballot(100 + round));
      else write(index, key, round);
      keys.add(key);
    }
    // Removing a run of keys empties whole blocks. Every third run includes the first block.
    const sorted = [...keys].sort();
    for (const key of sorted.splice(round % 3 === 0 ? 0 : random.intBelow(sorted.length), 350)) {
      index.remove(key);
      keys.delete(key);
    }
    expect(listKeys(index, null)).toEqual(sorted);
    const after = makeKey(random.intBelow(3000));
    expect(listKeys(index, after)).toEqual(sorted.filter((key) => key > after));
    expect(sorted.filter((key) => index.find(key) === null)).toEqual([]);
  }
  for (const key of keys) index.remove(key);
  expect([index.registers, index.allocatedBytes, listKeys(index, null)]).toEqual([0, 0, []]);
});

test('a checkpoint restores a bucket that it had to split into several items', async () => {
  const disk = createTestDisk('1');
  const options = createSmallLogOptions(2 ** 21, 2 ** 22);
  const store = await openStoreOrThrow(disk.boot(), options);
  const writes = Array.from({ length: 5000 }, (_, n) =>
    n % 2 === 0
      ? store.accept(makeKey(n), `row ${n}`, ballot(1), tombstone(ballot(1)))
      : store.promise(makeKey(n), `row ${n}`, ballot(1), null),
  );
  await Promise.all(writes);
  const before = JSON.stringify(await store.scan(tokenRange(0, 0), null, Infinity));
  await store.close();
  const reopened = await openStoreOrThrow(disk.boot(), options);
  expect(reopened.maintenanceStats().sinceCheckpointBytes).toBe(0);
  expect(JSON.stringify(await reopened.scan(tokenRange(0, 0), null, Infinity))).toBe(before);
});
