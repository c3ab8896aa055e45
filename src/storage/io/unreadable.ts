/**
 * Handling of media errors. A bad sector fails with EIO permanently, but a single EIO may be a transient cable or
 * controller fault. A read is therefore retried once after a delay, and a second EIO is treated as corruption.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';

/** ext4 and XFS report corrupt metadata as EBADMSG (74) or EUCLEAN (117), for which Node.js has no names. */
const UNREADABLE_CODES: ReadonlySet<unknown> = new Set([
  'EIO',
  'Unknown system error -74',
  'Unknown system error -117',
]);

export function isUnreadable(error: unknown): boolean {
  return (
    UNREADABLE_CODES.has(getErrnoCode(error)) ||
    (error instanceof Error && UNREADABLE_CODES.has(getErrnoCode(error.cause)))
  );
}

/** A failed read does not imply corruption. The error is passed to the caller, which tries another replica. */
export function throwReadError(error: unknown): never {
  throw error instanceof DhtError
    ? error
    : new DhtError('DHT_ERR_DISK_FAILED', 'failed to read from disk', { cause: error });
}

/** Reads with one retry. Returns null if both attempts fail with EIO; other errors propagate. */
export async function readWithRetry<T>(
  read: () => Promise<T>,
  retryDelay = (): Promise<void> => Promise.resolve(),
): Promise<T | null> {
  try {
    return await read();
  } catch (error) {
    if (!isUnreadable(error)) throw error;
  }
  await retryDelay();
  return catchUnreadable(read());
}

/** Returns null if the read fails with EIO; other errors propagate. */
export async function catchUnreadable<T>(pendingRead: Promise<T>): Promise<T | null> {
  try {
    return await pendingRead;
  } catch (error) {
    if (isUnreadable(error)) return null;
    throw error;
  }
}

/** Returns null if the read fails with DHT_ERR_DATA_DAMAGED; other errors propagate. */
export async function catchDamaged<T>(pendingRead: Promise<T>): Promise<T | null> {
  try {
    return await pendingRead;
  } catch (error) {
    if (getErrnoCode(error) === 'DHT_ERR_DATA_DAMAGED') return null;
    throw error;
  }
}

/** Rejects if the read fails. If it fails with EIO, and so does a second attempt, calls `onUnreadable` first. */
export async function readOrReport<T>(read: () => Promise<T>, onUnreadable: () => void): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (isUnreadable(error) && (await catchUnreadable(read())) === null) onUnreadable();
    throw error;
  }
}
