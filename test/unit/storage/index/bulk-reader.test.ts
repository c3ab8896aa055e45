import { hash } from 'node:crypto';
import { afterEach, expect, jest, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { KeyIndex } from '../../../../src/storage/index/key-index.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { LogCache } from '../../../../src/storage/log/log-cache.ts';
import { LogSegments } from '../../../../src/storage/log/log-segments.ts';
import type { NamedEntry } from '../../../../src/storage/io/store.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { ballot, bodyId, buildLiveRecord, createSmallLogOptions, openStoreOrThrow } from '../store-fixture.ts';
import { createTestDisk, tick } from '../test-disk.ts';

const NAMES = Array.from({ length: 300 }, (_, i) => `é${hash('sha1', String(i))}`);
const SORTED = NAMES.toSorted();
/** Gives both spools several groups of files. */
const OPTIONS: Partial<LocalStoreOptions> = {
  ...createSmallLogOptions(2 ** 18, 16_384),
  bulkRead: { batchBytes: 4096, extentBytes: 8192, memoryBytes: 2048, partitionsPerGroup: 4 },
};

afterEach(() => void jest.restoreAllMocks());

/** Each record's value is its name. */
async function write(store: LocalStore, hlc: number): Promise<void> {
  for (const name of NAMES)
    await store.registers.accept(objectKey(name, 48), name, ballot(hlc), {
      ...buildLiveRecord(ballot(hlc), bodyId(hlc), 0),
      value: name,
    });
}

async function createStore() {
  const disk = createTestDisk('1');
  disk.setCapacity(2 ** 36);
  const store = await openStoreOrThrow(disk.boot(), OPTIONS);
  await write(store, 1);
  const listFiles = (): string[] => disk.files().map(([path]) => path);
  return { disk, store, listFiles, listSpools: () => listFiles().filter((path) => path.includes('/spool-')) };
}

function read(store: LocalStore, afterListing = (): unknown => null) {
  async function* list() {
    const entries = (await store.scanner.scanNames('', null, Infinity)).entries.map((entry) => ({
      ...entry,
      location: entry,
    }));
    while (entries.length > 0) yield entries.splice(0, 10);
    await afterListing();
  }
  return store.bulkReader.read(list(), () => Promise.resolve());
}

async function readValues(...args: Parameters<typeof read>): Promise<unknown[]> {
  const values = [];
  for await (const { record } of read(...args)) values.push(record?.kind === 'object' ? record.value : null);
  return values;
}

async function countPasses(store: LocalStore): Promise<number> {
  const reads = jest.spyOn(LogSegments.prototype, 'read');
  expect(await readValues(store)).toEqual(SORTED);
  return reads.mock.calls.filter(([position], i, calls) => position < (calls[i - 1]?.[0] ?? Infinity)).length;
}

function setFreeReserve(store: LocalStore, disk: SimDisk, fraction: number): void {
  const space = { ...disk.space(), freeBytes: fraction * store.space.view().reserveBytes };
  jest.spyOn(disk, 'space').mockReturnValue(space);
}

test('returns hashed names in order from one ascending pass, without index lookups', async () => {
  const { store, listSpools } = await createStore();
  const [reads, lookups] = [jest.spyOn(LogSegments.prototype, 'read'), jest.spyOn(KeyIndex.prototype, 'find')];
  expect(await readValues(store, () => lookups.mockClear())).toEqual(SORTED);
  const bounds = reads.mock.calls.flatMap(([position, length]) => [position, position + length]);
  expect(bounds).toEqual(bounds.toSorted((a, b) => a - b));
  expect([lookups.mock.calls, listSpools()]).toEqual([[], []]);
});

test('follows the records of segments that are removed during the pass', async () => {
  const { store, listFiles } = await createStore();
  const firstSegment = listFiles().find((path) => path.endsWith('.seg')) ?? '';
  const replaceAll = async (): Promise<void> => {
    for (let hlc = 2; listFiles().includes(firstSegment); hlc++) {
      await write(store, hlc);
      await tick();
    }
  };
  expect(await readValues(store, replaceAll)).toEqual(SORTED);
});

async function loadValues(store: LocalStore, entries: readonly (NamedEntry | null)[]): Promise<unknown[]> {
  return (await store.registers.loadListed(entries)).map((record) =>
    record?.kind === 'object' ? record.value : record,
  );
}

test('loadListed looks up a key only if its listed segment has been removed', async () => {
  const { store, listFiles } = await createStore();
  const firstSegment = listFiles().find((path) => path.endsWith('.seg')) ?? '';
  const { entries } = await store.scanner.scanNames('', null, Infinity);
  const lookups = jest.spyOn(KeyIndex.prototype, 'find');
  expect([await loadValues(store, [null, ...entries]), lookups.mock.calls]).toEqual([[null, ...SORTED], []]);
  for (let hlc = 2; listFiles().includes(firstSegment); hlc++) {
    await write(store, hlc);
    await tick();
  }
  expect(await loadValues(store, entries)).toEqual(SORTED);
});

test('loadListed reads each segment once, and omits only a corrupt record', async () => {
  const { disk, store, listFiles } = await createStore();
  const segments = listFiles().filter((path) => path.endsWith('.seg'));
  const { entries } = await store.scanner.scanNames('', null, Infinity);
  jest.spyOn(LogCache.prototype, 'view').mockReturnValue(null);
  const reads = jest.spyOn(LogSegments.prototype, 'read');
  expect(await loadValues(store, entries)).toEqual(SORTED);
  expect(reads).toHaveBeenCalledTimes(segments.length);
  disk.flipBit(segments[0] ?? '', 300, 0);
  const values = await loadValues(store, entries);
  expect(values.filter((value, i) => value !== SORTED[i])).toEqual([null]);
});

test('omits only a corrupt record', async () => {
  const { disk, store, listFiles } = await createStore();
  disk.flipBit(listFiles().find((path) => path.endsWith('.seg')) ?? '', 300, 0);
  expect(await readValues(store)).toEqual(SORTED.map((name) => (name === NAMES[0] ? null : name)));
});

test('needs one pass on a volume that rejects uploads', async () => {
  const { disk, store } = await createStore();
  setFreeReserve(store, disk, 0.9);
  expect(await countPasses(store)).toBe(1);
});

test("needs one pass after a read that failed with its caller's error", async () => {
  const { store } = await createStore();
  await expect(readValues(store, () => Promise.reject(new Error('no quorum')))).rejects.toThrow('no quorum');
  expect(await countPasses(store)).toBe(1);
});

test('gives up its files if other writers take the space that it planned with', async () => {
  const { disk, store, listSpools } = await createStore();
  await expect(readValues(store, () => setFreeReserve(store, disk, 0.5))).rejects.toThrow('Out of space');
  expect(listSpools()).toEqual([]);
});

test('creates no files in the last half of the reserve', async () => {
  const { disk, store } = await createStore();
  setFreeReserve(store, disk, 0.5);
  disk.failNext('write', 'ENOSPC', 0, 'spool-');
  expect(await readValues(store)).toEqual(SORTED);
});

test.each(['unwritable', 'corrupt', 'truncated'])('fails if a file is %s, and then does without', async (fault) => {
  const { disk, store, listSpools } = await createStore();
  const damage = (): void => {
    if (fault === 'unwritable') disk.failNext('write', 'ENOSPC', 0, 'spool-');
    for (const path of listSpools())
      if (fault === 'corrupt') disk.flipBit(path, 40, 0);
      else if (fault === 'truncated') disk.truncateFile(path, 0);
  };
  await expect(readValues(store, damage)).rejects.toThrow();
  expect(listSpools()).toEqual([]);
  expect(await readValues(store, damage)).toEqual(SORTED);
});

test('leaves no files after a restart, or when it is closed early', async () => {
  const { disk, store, listFiles, listSpools } = await createStore();
  const segments = listFiles().filter((path) => path.endsWith('.seg'));
  await read(store).next();
  disk.kill();
  expect(listSpools()).not.toEqual([]);
  const records = read(await openStoreOrThrow(disk.boot(), OPTIONS));
  expect(listSpools()).toEqual([]);
  expect(listFiles()).toEqual(expect.arrayContaining(segments));
  await records.next();
  await records.return();
  expect(listSpools()).toEqual([]);
});
