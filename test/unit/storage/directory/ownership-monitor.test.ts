/**
 * Tests detection of two processes that share a data directory because file locking does not work, as on some network
 * volumes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, expect, jest, test } from '@jest/globals';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { ballot, buildKeyAt, openStoreOrThrow } from '../store-fixture.ts';
import { createTestClock, createTestDisk, type TestClock } from '../test-disk.ts';

const CHECK_INTERVAL_MS = 5_000;
let disk: Disk;
let clock: TestClock;
let failures: unknown[];

beforeEach(() => {
  disk = createTestDisk('owner').boot();
  disk.lock = () => Promise.resolve({ release: () => Promise.resolve() });
  clock = createTestClock();
  failures = [];
});

const startStore = (options: Partial<LocalStoreOptions> = {}): Promise<LocalStore> =>
  openStoreOrThrow(disk, options, { clock, onFailure: (error) => void failures.push(error) });
const waitForCheck = async (): Promise<void> => {
  clock.advance(CHECK_INTERVAL_MS);
  await sleep(20);
};
const IN_USE_ERROR = { code: 'DHT_ERR_DATA_DIR_IN_USE' };

test('the first process fails when a second one starts, and the second keeps running', async () => {
  const first = await startStore();
  await waitForCheck();
  expect(failures).toEqual([]);
  const second = await startStore();
  await waitForCheck();
  expect(failures).toMatchObject([IN_USE_ERROR]);
  await waitForCheck();
  expect(failures).toHaveLength(1);
  await second.close();
  await first.close();
});

test('a process in standby reads no file, and still fails when a second one starts', async () => {
  const first = await startStore();
  first.setStandby(true);
  await waitForCheck();
  const open = jest.spyOn(disk, 'open');
  await waitForCheck();
  expect([open.mock.calls.filter(([, mode]) => mode === 'read'), failures]).toEqual([[], []]);
  await startStore();
  await waitForCheck();
  expect(failures).toMatchObject([IN_USE_ERROR]);
});

test('a process creates no log segment after another process has taken over the directory', async () => {
  const first = await startStore({ segmentBytes: 200 });
  await first.registers.promise(buildKeyAt(1), 'a', ballot(1), null);
  await startStore();
  const writes = [2, 3, 4, 5].map(async (n) => {
    for (let hlc = 1; hlc < 5; hlc++) await first.registers.promise(buildKeyAt(n), 'a', ballot(hlc), null);
  });
  await expect(Promise.all(writes)).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FAILED', cause: IN_USE_ERROR });
  expect(failures).toMatchObject([IN_USE_ERROR]);
});
