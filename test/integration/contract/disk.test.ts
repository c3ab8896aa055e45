/** Contract tests for Disk, run against both implementations so that the simulator matches the real file system. */
import { afterAll, beforeEach, describe, expect, test } from '@jest/globals';
import { chmodSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Disk } from '../../../src/common/ports/disk.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { createTestDisk } from '../../unit/storage/test-disk.ts';

const tempRoot = mkdtempSync(path.join(tmpdir(), 'dht-disk-'));
let directoryCount = 0;
afterAll(() => {
  rmSync(tempRoot, { recursive: true, force: true });
});

const disks: readonly (readonly [string, () => { readonly disk: Disk; readonly directory: string }])[] = [
  ['NodeDisk', () => ({ disk: new NodeDisk(), directory: path.join(tempRoot, `d${++directoryCount}`) })],
  ['SimDisk', () => ({ disk: createTestDisk('contract').boot(), directory: '/data/node' })],
];

describe.each(disks)('%s', (_name, open) => {
  let disk: Disk;
  let directory: string;

  beforeEach(async () => {
    ({ disk, directory } = open());
    await disk.makeDirectory(directory);
  });

  test('reads back written data, with short reads only at end of file', async () => {
    const file = await disk.open(`${directory}/a`, 'create');
    await file.write(0, [Buffer.from('hello '), Buffer.alloc(0), Buffer.from('world')]);
    expect((await file.read(0, 100)).toString()).toBe('hello world');
    expect((await file.read(6, 3)).toString()).toBe('wor');
    expect((await file.read(11, 5)).length).toBe(0);
    expect(await file.size()).toBe(11);
    await file.close();
  });

  test('data written with writeDurably is readable through the same handle', async () => {
    const file = await disk.open(`${directory}/a`, 'create');
    await file.write(0, [Buffer.from('plain')]);
    await file.writeDurably(5, [Buffer.from(' and'), Buffer.alloc(0), Buffer.from(' durable')]);
    expect((await file.read(0, 100)).toString()).toBe('plain and durable');
    await file.close();
    await expect(file.writeDurably(0, [Buffer.from('x')])).rejects.toThrow();
  });

  test('readFile returns a whole small file, and rejects a missing one', async () => {
    const file = await disk.open(`${directory}/a`, 'create');
    const content = Buffer.alloc(512 * 1024, 'content');
    await file.write(0, [content]);
    await file.close();
    expect((await disk.readFile(`${directory}/a`)).equals(content)).toBe(true);
    await expect(disk.readFile(`${directory}/b`)).rejects.toMatchObject({ code: 'ENOENT' });
  });

  test('a file that is opened for durable writes is readable through the same handle', async () => {
    const file = await disk.open(`${directory}/a`, 'create', { writesDurably: true });
    await file.writeDurably(0, [Buffer.from('durable')]);
    expect((await file.read(0, 100)).toString()).toBe('durable');
    await file.close();
  });

  test('a hard link shares the file, never replaces another, and outlives its source', async () => {
    const [source, link, other] = [`${directory}/a`, `${directory}/b`, `${directory}/c`];
    for (const file of [source, other]) {
      const handle = await disk.open(file, 'create');
      await handle.write(0, [Buffer.from(file)]);
      await handle.close();
    }
    await disk.link(source, link);
    expect(await disk.getFileId(link)).toBe(await disk.getFileId(source));
    expect(await disk.getFileId(other)).not.toBe(await disk.getFileId(source));
    await expect(disk.link(other, link)).rejects.toMatchObject({ code: 'EEXIST' });
    await disk.remove(source);
    await expect(disk.link(source, `${directory}/d`)).rejects.toMatchObject({ code: 'ENOENT' });
    const handle = await disk.open(link, 'read');
    expect((await handle.read(0, 1000)).toString()).toBe(source);
    await handle.close();
  });

  test('fills a gap with zeros and truncates', async () => {
    const file = await disk.open(`${directory}/a`, 'create');
    await file.write(4, [Buffer.from('xy')]);
    expect(await file.read(0, 6)).toEqual(Buffer.from([0, 0, 0, 0, 0x78, 0x79]));
    await file.truncate(5);
    await file.sync();
    expect(await file.size()).toBe(5);
    await file.truncate(8);
    expect(await file.read(0, 8)).toEqual(Buffer.from([0, 0, 0, 0, 0x78, 0, 0, 0]));
    await file.close();
  });

  test('an open file stays readable after it is renamed, replaced or removed', async () => {
    const writer = await disk.open(`${directory}/a`, 'create');
    await writer.write(0, [Buffer.from('first')]);
    const reader = await disk.open(`${directory}/a`, 'read');
    await disk.rename(`${directory}/a`, `${directory}/b`);
    expect((await reader.read(0, 5)).toString()).toBe('first');
    const other = await disk.open(`${directory}/c`, 'create');
    await other.write(0, [Buffer.from('second')]);
    await disk.rename(`${directory}/c`, `${directory}/b`);
    expect((await reader.read(0, 5)).toString()).toBe('first');
    const second = await disk.open(`${directory}/b`, 'read');
    await disk.remove(`${directory}/b`);
    expect((await second.read(0, 6)).toString()).toBe('second');
    expect((await reader.read(0, 5)).toString()).toBe('first');
    for (const file of [writer, reader, other, second]) await file.close();
  });

  test('writes thousands of chunks in order in one call', async () => {
    const file = await disk.open(`${directory}/a`, 'create');
    const chunks = Array.from({ length: 3000 }, (_, i) => Buffer.from([i & 255, i >> 8, 7]));
    await file.write(10, chunks);
    expect(await file.read(10, 9000)).toEqual(Buffer.concat(chunks));
    await file.close();
  });

  test('rejects creating an existing file and opening a missing one', async () => {
    await (await disk.open(`${directory}/a`, 'create')).close();
    await expect(disk.open(`${directory}/a`, 'create')).rejects.toMatchObject({ code: 'EEXIST' });
    await expect(disk.open(`${directory}/b`, 'update')).rejects.toMatchObject({ code: 'ENOENT' });
    await expect(disk.open(`${directory}/b`, 'read')).rejects.toMatchObject({ code: 'ENOENT' });
    await expect(disk.open(`${directory}/no/b`, 'create')).rejects.toMatchObject({ code: 'ENOENT' });
  });

  test('lists names in sorted order, and nothing for a missing directory', async () => {
    for (const name of ['c', 'a', 'b']) await (await disk.open(`${directory}/${name}`, 'create')).close();
    await disk.makeDirectory(`${directory}/log`);
    expect(await disk.list(directory)).toEqual(['a', 'b', 'c', 'log']);
    expect(await disk.list(`${directory}/none`)).toEqual([]);
  });

  test('renames over an existing file and removes files', async () => {
    for (const name of ['a', 'b']) {
      const file = await disk.open(`${directory}/${name}`, 'create');
      await file.write(0, [Buffer.from(name)]);
      await file.sync();
      await file.close();
    }
    await disk.rename(`${directory}/a`, `${directory}/b`);
    await disk.syncDirectory(directory);
    expect(await disk.list(directory)).toEqual(['b']);
    const file = await disk.open(`${directory}/b`, 'read');
    expect((await file.read(0, 9)).toString()).toBe('a');
    await file.close();
    await disk.remove(`${directory}/b`);
    expect(await disk.list(directory)).toEqual([]);
    await expect(disk.remove(`${directory}/b`)).rejects.toMatchObject({ code: 'ENOENT' });
    await expect(disk.rename(`${directory}/b`, `${directory}/c`)).rejects.toMatchObject({ code: 'ENOENT' });
  });

  test('reports total and free space', async () => {
    const { totalBytes, freeBytes } = await disk.getSpace(directory);
    expect(totalBytes).toBeGreaterThan(0);
    expect(freeBytes).toBeGreaterThan(0);
    expect(freeBytes).toBeLessThanOrEqual(totalBytes);
  });

  test('a directory lock is exclusive until released', async () => {
    const lock = await disk.lock(directory);
    await expect(disk.lock(directory)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_IN_USE' });
    await lock.release();
    const secondLock = await disk.lock(directory);
    await secondLock.release();
  });
});

test('NodeDisk does not load a large file through readFile', async () => {
  const disk = new NodeDisk();
  const file = await disk.open(path.join(tempRoot, 'large'), 'create');
  await file.truncate(16 * 2 ** 20);
  await file.close();
  const isLoaded = await disk.readFile(path.join(tempRoot, 'large')).then(
    () => true,
    () => false,
  );
  expect(isLoaded).toBe(false);
});

test('the creation ID of a file outlasts a change of its mode, if the file system has birth times', async () => {
  const [disk, file] = [new NodeDisk(), path.join(tempRoot, 'origin')];
  writeFileSync(file, '');
  const before = await disk.getFileId(file, 'creation');
  // File times advance with the kernel's tick.
  await setTimeout(20);
  chmodSync(file, 0o600);
  const { birthtimeMs, ctimeMs } = statSync(file);
  expect((await disk.getFileId(file, 'creation')) === before).toBe(birthtimeMs > 0 && birthtimeMs < ctimeMs);
});
