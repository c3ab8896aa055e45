/** Tests which writes are rejected as the in-memory key index approaches its memory budget. */
import { describe, expect, test } from '@jest/globals';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, openStoreOrThrow, tombstone } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const BUDGET = { indexBytesMax: 100_000 };
const buildLongName = (n: number): string => `${n}`.padStart(6, '0').padEnd(500, 'x');

async function put(store: LocalStore, n: number, version = n + 1): Promise<void> {
  await store.promise(buildKeyAt(n), buildLongName(n), ballot(version), {
    bodyId: bodyId(version),
    bytes: Buffer.alloc(0),
  });
  await store.accept(
    buildKeyAt(n),
    buildLongName(n),
    ballot(version),
    buildLiveRecord(ballot(version), bodyId(version), 0),
  );
}

/** Stores new keys until writes from `source` are rejected. Returns the resulting key count. */
async function fillIndex(store: LocalStore, source: 'client' | 'replica', from = 0): Promise<number> {
  let n = from;
  for (; store.checkCapacity(buildKeyAt(n), source) === null; n++) await put(store, n);
  return n;
}

const getUsedFraction = (store: LocalStore): number => store.indexMemory().usedBytes / store.indexMemory().budgetBytes;

describe('the index memory budget', () => {
  test('rejects new client keys above 80% but allows replication, overwrites and deletes', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), BUDGET);
    const count = await fillIndex(store, 'client');
    expect(getUsedFraction(store)).toBeGreaterThanOrEqual(0.8);
    expect(getUsedFraction(store)).toBeLessThan(0.82);
    expect(store.checkCapacity(buildKeyAt(count), 'client')).toMatchObject({
      code: 'DHT_ERR_INDEX_FULL',
      message: expect.stringContaining('--index-memory'),
    });
    expect(store.checkCapacity(buildKeyAt(count), 'replica')).toBeNull();
    expect(store.checkCapacity(buildKeyAt(0), 'client')).toBeNull();
    await put(store, 0, 1000);
    await store.accept(buildKeyAt(1), buildLongName(1), ballot(1001), tombstone(ballot(1001)));
    await store.promise(buildKeyAt(count), buildLongName(count), ballot(1002), null);
    expect(store.checkCapacity(buildKeyAt(count), 'client')).toMatchObject({ code: 'DHT_ERR_INDEX_FULL' });
    await store.close();
  });

  test('rejects all new keys at 100% but allows changes to existing ones', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), BUDGET);
    const count = await fillIndex(store, 'replica');
    expect(getUsedFraction(store)).toBeLessThan(1.02);
    const indexFull = { code: 'DHT_ERR_INDEX_FULL' };
    await expect(store.promise(buildKeyAt(count), 'new', ballot(1000), null)).rejects.toMatchObject(indexFull);
    await expect(store.accept(buildKeyAt(count), 'new', ballot(1000), tombstone(ballot(1000)))).rejects.toMatchObject(
      indexFull,
    );
    await expect(store.stage(buildKeyAt(count), bodyId(1000), Buffer.alloc(1))).rejects.toMatchObject(indexFull);
    expect(peek(store).getSummary(buildKeyAt(count))).toBeNull();
    await put(store, 0, 1001);
    await store.accept(buildKeyAt(1), buildLongName(1), ballot(1002), tombstone(ballot(1002)));
    await store.close();
  });

  test('does not prevent startup, and usage is stable across a restart', async () => {
    const disk = createTestDisk('1');
    const store = await openStoreOrThrow(disk.boot(), BUDGET);
    const count = await fillIndex(store, 'replica');
    const { usedBytes } = store.indexMemory();
    await store.close();
    const reopened = await openStoreOrThrow(disk.boot(), { indexBytesMax: 1000 });
    expect(reopened.indexMemory().isFull).toBe(true);
    expect(Math.abs(reopened.indexMemory().usedBytes / usedBytes - 1)).toBeLessThan(0.01);
    expect(reopened.totals().objects).toBe(count);
    await reopened.accept(buildKeyAt(0), buildLongName(0), ballot(1001), tombstone(ballot(1001)));
    await reopened.close();
  });

  test('accepts new keys again after tombstones are purged', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), BUDGET);
    const count = await fillIndex(store, 'client');
    for (let n = 0; n < 10; n++) {
      await store.accept(buildKeyAt(n), buildLongName(n), ballot(1000 + n), tombstone(ballot(1000 + n)));
      await store.purgeTombstones([{ key: buildKeyAt(n), ballot: ballot(1000 + n) }]);
    }
    expect(getUsedFraction(store)).toBeLessThan(0.75);
    expect(await fillIndex(store, 'client', count)).toBeGreaterThan(count + 5);
    await store.close();
  });
});
