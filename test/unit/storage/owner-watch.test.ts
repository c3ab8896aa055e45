/** Two processes on one directory, where the lock doesn't reach from one to the other: a network volume. */
import { beforeEach, expect, test } from '@jest/globals';
import type { Disk } from '../../../src/common/ports/disk.ts';
import type { ObjectStore, ObjectStoreOptions } from '../../../src/storage/object-store.ts';
import { ballot, keyAt, opened } from './store-fixture.ts';
import { testClock, testSimDisk, type TestClock } from './test-disk.ts';

const LOOK_MS = 5_000;
let disk: Disk;
let clock: TestClock;
let failures: unknown[];

beforeEach(() => {
  disk = testSimDisk('owner').boot();
  disk.lock = () => Promise.resolve({ release: () => Promise.resolve() });
  clock = testClock();
  failures = [];
});

const start = (options: Partial<ObjectStoreOptions> = {}): Promise<ObjectStore> =>
  opened(disk, options, { clock, onFailure: (error) => void failures.push(error) });
const looked = async (): Promise<void> => {
  clock.advance(LOOK_MS);
  await new Promise((resolve) => {
    setTimeout(resolve, 20);
  });
};
const TAKEN = { code: 'DHT_ERR_DATA_DIR_IN_USE' };

test('a process ends that finds the start of another one, and that one goes on', async () => {
  const first = await start();
  await looked();
  expect(failures).toEqual([]);
  const second = await start();
  await looked();
  expect(failures).toMatchObject([TAKEN]);
  await looked();
  expect(failures).toHaveLength(1);
  await second.close();
  await first.close();
});

test('a process begins no segment in the directory of another one', async () => {
  const first = await start({ segmentBytes: 200 });
  await first.promise(keyAt(1), 'a', ballot(1), null);
  await start();
  const writing = [2, 3, 4, 5].map(async (n) => {
    for (let hlc = 1; hlc < 5; hlc++) await first.promise(keyAt(n), 'a', ballot(hlc), null);
  });
  await expect(Promise.all(writing)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED', cause: TAKEN });
  expect(failures).toMatchObject([TAKEN]);
});
