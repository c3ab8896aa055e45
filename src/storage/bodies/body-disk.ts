/**
 * What body files need of a Disk beside its plain calls: a missing file as an outcome, and its errors in the
 * catalogue's words.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';

/** What the system means when it has no room for more. */
const FULL_CODES: ReadonlyMap<unknown, string> = new Map([
  ['ENOSPC', 'the volume has no space or no inodes left'],
  ['EDQUOT', 'the disk quota of this process is used up'],
  ['EFBIG', 'the file would get larger than this process may write (ulimit -f) or the file system holds'],
]);

const OTHER_CODES: ReadonlyMap<unknown, string> = new Map([
  [
    'EROFS',
    'the file system is read-only, as Linux makes it after an error of the disk; see the kernel log, repair it ' +
      'and mount it again',
  ],
  ['EIO', 'the disk fails; see the kernel log'],
  ['EACCES', 'this process has no right to it'],
  ['EPERM', 'this process has no right to it'],
]);

/** An error of the disk in words that say what is wrong, beside the system's own. */
export function diskErrorText(error: unknown): string {
  const meaning = FULL_CODES.get(codeOf(error)) ?? OTHER_CODES.get(codeOf(error));
  const text = error instanceof Error ? error.message : String(error);
  return meaning === undefined ? text : `${meaning} (${text})`;
}

export function codeOf(error: unknown): unknown {
  return typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
}

export function isFull(error: unknown): boolean {
  return FULL_CODES.has(codeOf(error)) || codeOf(error) === 'DHT_ERR_DISK_FULL';
}

/** The process has no file descriptor or memory left. */
export function isShortage(error: unknown): boolean {
  return codeOf(error) === 'DHT_ERR_OVERLOADED';
}

/** Says nothing against the disk: the same may succeed later. */
export function isTemporary(error: unknown): boolean {
  return isFull(error) || isShortage(error);
}

/** `cause`: an error that `isFull`. */
export function fullDisk(cause: unknown): DhtError {
  if (cause instanceof DhtError) return cause;
  return new DhtError('DHT_ERR_DISK_FULL', FULL_CODES.get(codeOf(cause)) ?? 'there is no room on the volume', {
    cause,
  });
}

export function bodyError(error: unknown): DhtError {
  if (error instanceof DhtError) return error;
  if (isShortage(error))
    return new DhtError('DHT_ERR_OVERLOADED', 'the process has too few files or too little memory', { cause: error });
  return isFull(error)
    ? fullDisk(error)
    : new DhtError('DHT_ERR_DISK_FAILED', 'the body could not be written', { cause: error });
}

export async function openIfThere(disk: Disk, path: string, mode: 'read' | 'update'): Promise<DiskFile | null> {
  try {
    return await disk.open(path, mode);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return null;
    throw error;
  }
}

export async function removeIfThere(disk: Disk, path: string): Promise<void> {
  try {
    await disk.remove(path);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
}
