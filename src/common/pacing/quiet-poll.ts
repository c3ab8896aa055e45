/** Saves an idle host the polls that would find no change. */
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';
import type { Clock } from '../ports/clock.ts';

/** Quietness is only a hint, so polls slow down but never stop. */
const MAX_RESULT_AGE_MS = 60_000;

/**
 * Returns a function that calls `poll`, or repeats its last result for up to a minute. A failure is never repeated.
 *
 * @param isQuietSince - Whether the polled state has very likely not changed since the given time.
 */
export function skipWhileQuiet<T>(
  clock: Clock,
  isQuietSince: (at: MonotonicMs) => boolean,
  poll: () => Promise<T>,
): () => Promise<T> {
  let last: { readonly at: MonotonicMs; readonly result: T } | null = null;
  return async () => {
    const at = clock.monotonicNow();
    if (last === null || elapsedMs(last.at, at) >= MAX_RESULT_AGE_MS || !isQuietSince(last.at))
      last = { at, result: await poll() };
    return last.result;
  };
}
