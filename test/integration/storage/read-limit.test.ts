import { execFileSync } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';

test('an fsync completes while more reads are blocked than the thread pool has threads', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'dht-read-limit-'));
  const fifo = join(directory, 'fifo');
  execFileSync('mkfifo', [fifo]);
  const disk = new NodeDisk();
  // Opening a FIFO for reading blocks its thread until there is a writer.
  const reads = Array.from({ length: 64 }, () => disk.open(fifo, 'read'));
  const { promise: timeout, resolve } = Promise.withResolvers<string>();
  const timer = setTimeout(resolve, 4_000, 'blocked');
  try {
    expect(await Promise.race([disk.syncDirectory(directory).then(() => 'synced'), timeout])).toBe('synced');
  } finally {
    clearTimeout(timer);
    const writer = openSync(fifo, constants.O_RDWR);
    for (const file of await Promise.all(reads)) await file.close();
    closeSync(writer);
    rmSync(directory, { recursive: true });
  }
});
