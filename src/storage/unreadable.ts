/**
 * Handling of media errors. A bad sector fails with EIO permanently, but a single EIO may be a transient cable or
 * controller fault. A read is therefore retried once after a delay, and a second EIO is treated as corruption.
 */
import { getDiskErrorCode } from './bodies/disk-errors.ts';

export function isUnreadable(error: unknown): boolean {
  return (
    getDiskErrorCode(error) === 'EIO' ||
    (error instanceof Error && error.cause !== undefined && getDiskErrorCode(error.cause) === 'EIO')
  );
}

/** Reads with one retry. Returns null if both attempts fail with EIO; other errors propagate. */
export async function readWithRetry<T>(read: () => Promise<T>, retryDelay: () => Promise<void>): Promise<T | null> {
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
