/**
 * Handles transient system errors that do not indicate a disk failure: descriptor or memory exhaustion, and interrupted
 * calls. The failed call had no effect, so it is retried briefly and then reported as overload.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';

const SHORTAGE_CODES: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EAGAIN', 'EINTR']);
/** A short delay is enough, because descriptors are freed whenever a connection closes. */
const RETRY_DELAY_MS = 50;
/** Kept short, because clients are waiting and the disk must not appear stalled. */
const MAX_WAIT_MS = 1000;

/** Converts a resource exhaustion error to DHT_ERR_OVERLOADED. Returns null for any other error. */
export function toShortageError(error: unknown): DhtError | null {
  const code = typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
  if (!SHORTAGE_CODES.has(code)) return null;
  return new DhtError('DHT_ERR_OVERLOADED', `the process is out of file descriptors or memory (${String(code)})`, {
    cause: error,
  });
}

/**
 * Runs an idempotent operation, retrying on resource exhaustion.
 *
 * @throws DhtError DHT_ERR_OVERLOADED if the exhaustion persists.
 */
export async function retryOnResourceShortage<T>(operation: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += RETRY_DELAY_MS) {
    try {
      return await operation();
    } catch (error) {
      const overloadError = toShortageError(error);
      if (overloadError === null) throw error;
      if (waitedMs >= MAX_WAIT_MS) throw overloadError;
    }
    await sleep(RETRY_DELAY_MS);
  }
}
