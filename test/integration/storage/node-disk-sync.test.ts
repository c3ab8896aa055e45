/** The fsyncs of a directory share a descriptor, which must never make one miss a change. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { FileDescriptor } from '../../../src/platform/runtime/disk/file-descriptor.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';

let directory: string;
/** The directory's descriptor for each fsync. */
let synced: FileDescriptor[];
let onSync: () => void;

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-sync-'));
  synced = [];
  onSync = () => undefined;
  jest.useFakeTimers({ doNotFake: ['nextTick'] });
  jest.spyOn(FileDescriptor.prototype, 'sync').mockImplementation(function sync(this: FileDescriptor) {
    synced.push(this);
    onSync();
    return Promise.resolve();
  });
});

afterEach(() => {
  jest.runAllTimers();
  jest.useRealTimers();
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true, force: true });
});

test('concurrent callers share an fsync', async () => {
  const disk = new NodeDisk();
  await Promise.all([disk.syncDirectory(directory), disk.syncDirectory(directory)]);
  expect(synced).toHaveLength(1);
});

test('a caller during an fsync gets another on the same descriptor', async () => {
  const disk = new NodeDisk();
  let second: Promise<void> | undefined;
  onSync = () => void (second ??= disk.syncDirectory(directory));
  await disk.syncDirectory(directory);
  await second;
  expect(synced.map((descriptor) => descriptor === synced[0])).toEqual([true, true]);
});

test('a directory that has been renamed is not synced under its old path', async () => {
  const disk = new NodeDisk();
  await disk.makeDirectory(`${directory}/a`);
  await disk.syncDirectory(`${directory}/a`);
  await disk.rename(`${directory}/a`, `${directory}/b`);
  await expect(disk.syncDirectory(`${directory}/a`)).rejects.toMatchObject({ code: 'ENOENT' });
});

test('an idle directory is closed', async () => {
  await new NodeDisk().syncDirectory(directory);
  await jest.runAllTimersAsync();
  await expect(synced[0]?.stat()).rejects.toMatchObject({ code: 'EBADF' });
});
