/**
 * Disk faults for local pods: file corruption, and small loop-mounted file systems that can be filled (requires root).
 */
import { execFile } from 'node:child_process';
import { mkdir, readdir, rm, stat, truncate, unlink, open } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import type { CorruptionKind } from './chaos-cluster.ts';

const run = promisify(execFile);

/**
 * Larger than the disk space that a node reserves. The image is sparse and filled with fallocate, so it uses little
 * real disk space.
 */
const VOLUME_BYTES = 2 * 2 ** 30;
/** Fraction of the free space to fill. A node becomes read-only below 3% free. */
const FILL_FRACTION = 0.99;
/** Bytes to truncate from the log. Small enough to tear only the last write. */
const TAIL_BYTES = 64;

/** Mounts a new ext4 file system at `directory`. */
export async function mountVolume(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true });
  await run('truncate', ['-s', String(VOLUME_BYTES), `${directory}.img`]);
  await run('mkfs.ext4', ['-q', '-m', '0', `${directory}.img`]);
  await run('mount', ['-o', 'loop', `${directory}.img`, directory]);
}

export async function unmountVolume(directory: string): Promise<void> {
  await run('umount', [directory]);
}

/** Returns why volumes cannot be mounted on this machine, or null if they can. */
export async function checkVolumeSupport(): Promise<string | null> {
  if (process.getuid?.() !== 0) return 'mounting a volume requires root';
  return await run('sh', ['-c', 'command -v mkfs.ext4 mount truncate fallocate && test -e /dev/loop-control']).then(
    () => null,
    () => 'mkfs.ext4 or a loop device is missing',
  );
}

export async function fillVolume(directory: string): Promise<void> {
  const { stdout } = await run('df', ['--output=avail', '-B1', directory]);
  // Leave some space for file system metadata.
  const bytes = Math.floor(Number(stdout.split('\n')[1]) * FILL_FRACTION);
  await run('fallocate', ['-l', String(bytes), path.join(directory, 'filler')]);
}

export async function freeVolume(directory: string): Promise<void> {
  await rm(path.join(directory, 'filler'), { force: true });
}

/** Corrupts the files of a stopped node. Returns the number of files affected. */
export async function corruptNodeFiles(directory: string, kind: CorruptionKind): Promise<number> {
  switch (kind) {
    case 'body-bit-flip': {
      const files = await listFiles(path.join(directory, 'bodies'));
      for (const file of files) await flipBit(file, Math.floor((await stat(file)).size / 2));
      return files.length;
    }
    case 'missing-body': {
      const files = await listFiles(path.join(directory, 'bodies'));
      for (const file of files) await unlink(file);
      return files.length;
    }
    case 'truncated-log': {
      const segment = await findNewestSegment(directory);
      const end = await measureUsedBytes(segment);
      await truncate(segment, Math.max(0, end - TAIL_BYTES));
      return 1;
    }
    case 'log-bit-flip': {
      const segment = await findNewestSegment(directory);
      await flipBit(segment, Math.floor((await measureUsedBytes(segment)) / 2));
      return 1;
    }
  }
}

export async function listFiles(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true }).catch(() => []);
  return entries.filter((entry) => entry.isFile()).map((entry) => path.join(entry.parentPath, entry.name));
}

async function findNewestSegment(directory: string): Promise<string> {
  const logs = (await readdir(directory)).filter((name) => name === 'log' || name.startsWith('log-'));
  const segments = (await Promise.all(logs.map((name) => listFiles(path.join(directory, name)))))
    .flat()
    .filter((file) => /\d/.test(path.basename(file)) && !file.includes('checkpoint'))
    .sort();
  const newest = segments.at(-1);
  if (newest === undefined) throw new Error(`No log segment in ${directory}`);
  return newest;
}

/** Returns the length of a segment without its preallocated zeros. */
async function measureUsedBytes(file: string): Promise<number> {
  const handle = await open(file, 'r');
  try {
    const { size } = await handle.stat();
    const bytes = Buffer.alloc(Math.min(size, 128 * 2 ** 20));
    await handle.read(bytes, 0, bytes.length, 0);
    let end = bytes.length;
    while (end > 0 && bytes[end - 1] === 0) end -= 1;
    return end;
  } finally {
    await handle.close();
  }
}

export async function flipBit(file: string, offset: number): Promise<void> {
  const handle = await open(file, 'r+');
  try {
    const byte = Buffer.alloc(1);
    await handle.read(byte, 0, 1, offset);
    byte[0] = (byte[0] ?? 0) ^ 4;
    await handle.write(byte, 0, 1, offset);
  } finally {
    await handle.close();
  }
}
