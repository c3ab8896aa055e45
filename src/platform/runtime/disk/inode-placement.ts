/**
 * Keeps the inodes of redundant files in different disk blocks. XFS does that for files in different directories, but
 * ext4 hands out the lowest free inode of a block group, and only directories below its root get their own groups.
 */
import { constants } from 'node:fs';
import * as fs from 'node:fs/promises';
import { dirname } from 'node:path';
import type { DriveIo } from './drive-io.ts';
import { FileDescriptor } from './file-descriptor.ts';

const EXT4_MAGIC = 0xef53;
/** With the default sizes of 4 KiB and 256 B. Inode numbers start at 1. */
const INODES_PER_BLOCK = 16;
const MAX_SPACERS = 4 * INODES_PER_BLOCK;
/** Linux's O_TMPFILE: a file without a name, which a crash cannot leave behind. */
const UNNAMED_FILE = 0o20000000 | constants.O_DIRECTORY | constants.O_WRONLY;

/** Runs `create` while the free inodes next to those of `others` are taken. Any failure to take them is ignored. */
export async function createApart<T>(
  io: DriveIo,
  path: string,
  others: readonly string[],
  create: () => Promise<T>,
): Promise<T> {
  if (others.length === 0) return create();
  const spacers: FileDescriptor[] = [];
  const release = (): Promise<unknown> => Promise.allSettled(spacers.map((spacer) => spacer.close()));
  // The spacers may have used up the descriptors or inodes.
  await addSpacers(io, dirname(path), others, spacers).catch(release);
  return await create().finally(release);
}

async function addSpacers(
  io: DriveIo,
  directory: string,
  others: readonly string[],
  spacers: FileDescriptor[],
): Promise<void> {
  if ((await io.run('other', () => fs.statfs(directory))).type !== EXT4_MAGIC) return;
  const toBlock = ({ ino }: { readonly ino: number }): number => Math.floor((ino - 1) / INODES_PER_BLOCK);
  const blocks = new Set(
    await Promise.all(others.map((other) => io.run('other', () => fs.stat(other)).then(toBlock, () => null))),
  );
  while (spacers.length < MAX_SPACERS) {
    const spacer = await FileDescriptor.open(io, directory, UNNAMED_FILE, 0o600);
    spacers.push(spacer);
    // Its inode is then the lowest free one again.
    if (!blocks.has(toBlock(await spacer.stat()))) return await spacer.close();
  }
}
