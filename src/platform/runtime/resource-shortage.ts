/**
 * Errors of the operating system that tell nothing about the disk: the process or the machine has no file descriptor or
 * no memory left, or a call was interrupted. Nothing was done, so the same is tried again for a while; then the
 * operation is refused as overload, and whoever asked for it decides.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DhtError } from '../../common/domain/error-catalogue.ts';

const SHORTAGE_CODES: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EAGAIN', 'EINTR']);
/** Milliseconds between two attempts: connections that free a descriptor close all the time. */
const RETRY_MS = 50;
/** Milliseconds after which an operation is refused: clients wait for it, and the disk must not seem to hang. */
const WAIT_MS_MAX = 1000;

/** Null: the error is of another kind. */
export function shortageError(error: unknown): DhtError | null {
  const code = typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
  if (!SHORTAGE_CODES.has(code)) return null;
  return new DhtError(
    'DHT_ERR_OVERLOADED',
    `the operating system has too few files or too little memory for this process (${String(code)})`,
    { cause: error },
  );
}

/**
 * Runs an operation that does the same when it is repeated. Rejects with DHT_ERR_OVERLOADED when the shortage lasts.
 */
export async function despiteShortage<T>(operation: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
    try {
      return await operation();
    } catch (error) {
      const shortage = shortageError(error);
      if (shortage === null) throw error;
      if (waitedMs >= WAIT_MS_MAX) throw shortage;
    }
    await sleep(RETRY_MS);
  }
}
