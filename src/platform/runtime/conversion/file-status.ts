/** What the thread pool's reads and the snapshot worker's have in common. */
import { constants, type BigIntStats } from 'node:fs';
import type { FileKind, FileStatus } from '../../../common/ports/read-only-files.ts';

export const OPEN_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
/** Only on Linux. Fails with EPERM for all but the owner. */
export const NO_ACCESS_TIME = constants.O_NOATIME ?? 0;
const BLOCK_BYTES = 512;

export function getKind(entry: Pick<BigIntStats, 'isFile' | 'isDirectory'>): FileKind {
  if (entry.isFile()) return 'file';
  return entry.isDirectory() ? 'directory' : 'other';
}

export function toStatus(stats: BigIntStats): FileStatus {
  return {
    kind: getKind(stats),
    isLink: stats.isSymbolicLink(),
    modifiedMs: Number(stats.mtimeMs),
    size: Number(stats.size),
    allocatedBytes: Number(stats.blocks) * BLOCK_BYTES,
    stamp: `${stats.ino}:${stats.mtimeNs}:${stats.size}`,
  };
}
