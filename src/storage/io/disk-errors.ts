/** Classifies file system errors and maps them to DhtError codes. */
import { getErrnoCode, getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';

/** Out-of-space errno codes and their descriptions. */
const OUT_OF_SPACE_CODES: ReadonlyMap<unknown, string> = new Map([
  ['ENOSPC', 'the volume is out of space or inodes'],
  ['EDQUOT', 'disk quota exceeded'],
  ['EFBIG', 'the file size limit of the process (ulimit -f) or file system was exceeded'],
]);

const OTHER_CODES: ReadonlyMap<unknown, string> = new Map([
  [
    'EROFS',
    'the file system is read-only, possibly remounted after a disk error; check the kernel log, then repair and ' +
      'remount it',
  ],
  ['EIO', 'disk I/O error; check the kernel log'],
  ['EACCES', 'permission denied'],
  ['EPERM', 'permission denied'],
]);

const LINK_UNSUPPORTED_CODES: ReadonlySet<unknown> = new Set(['EMLINK', 'EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS']);

/** Formats a disk error as a description followed by the original system message. */
export function formatDiskError(error: unknown): string {
  const description = OUT_OF_SPACE_CODES.get(getErrnoCode(error)) ?? OTHER_CODES.get(getErrnoCode(error));
  const text = getErrorMessage(error);
  return description === undefined ? text : `${description} (${text})`;
}

export function isOutOfSpace(error: unknown): boolean {
  return OUT_OF_SPACE_CODES.has(getErrnoCode(error)) || getErrnoCode(error) === 'DHT_ERR_DISK_FULL';
}

/** Returns whether a hard link failed because the file system has none, or the file has reached its link limit. */
export function isLinkUnsupported(error: unknown): boolean {
  return LINK_UNSUPPORTED_CODES.has(getErrnoCode(error));
}

/** Returns whether the process ran out of file descriptors or memory. */
export function isResourceExhausted(error: unknown): boolean {
  return getErrnoCode(error) === 'DHT_ERR_OVERLOADED';
}

/** Returns whether the error is transient: the disk is healthy and a retry may succeed. */
export function isTransientDiskError(error: unknown): boolean {
  return isOutOfSpace(error) || isResourceExhausted(error);
}

/** Wraps an out-of-space error as DHT_ERR_DISK_FULL. */
export function toDiskFullError(cause: unknown): DhtError {
  if (cause instanceof DhtError) return cause;
  return new DhtError(
    'DHT_ERR_DISK_FULL',
    OUT_OF_SPACE_CODES.get(getErrnoCode(cause)) ?? 'the volume is out of space',
    {
      cause,
    },
  );
}

export function toBodyWriteError(error: unknown): DhtError {
  if (error instanceof DhtError) return error;
  if (isResourceExhausted(error))
    return new DhtError('DHT_ERR_OVERLOADED', 'the process is out of file descriptors or memory', { cause: error });
  return isOutOfSpace(error)
    ? toDiskFullError(error)
    : new DhtError('DHT_ERR_DISK_FAILED', 'failed to write the body', { cause: error });
}

export async function openIfExists(disk: Disk, path: string, mode: 'read' | 'update'): Promise<DiskFile | null> {
  try {
    return await disk.open(path, mode);
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return null;
    throw error;
  }
}

export async function removeIfExists(disk: Disk, path: string): Promise<void> {
  try {
    await disk.remove(path);
  } catch (error) {
    if (getErrnoCode(error) !== 'ENOENT') throw error;
  }
}

/** Runs `use` on the open file. Returns null if the file does not exist. */
export async function withFile<T>(disk: Disk, path: string, use: (file: DiskFile) => Promise<T>): Promise<T | null> {
  const file = await openIfExists(disk, path, 'read');
  return file === null ? null : await use(file).finally(() => file.close());
}

/** Returns the file's size, or 0 if it is missing or unreadable. */
export async function measureFile(disk: Disk, path: string): Promise<number> {
  return (await withFile(disk, path, (file) => file.size()).catch(() => null)) ?? 0;
}
