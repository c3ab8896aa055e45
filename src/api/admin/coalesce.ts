import type { Clock } from '../../common/ports/clock.ts';

const MIN_INTERVAL_MS = 50;

/**
 * Bounds the CPU time that unauthenticated clients can spend on `compute`. Runs never overlap and are at least 50 ms
 * apart. Callers share the next run to start, so a result is never older than the call that returns it.
 */
export function coalesce<T>(clock: Clock, compute: () => T | Promise<T>): () => Promise<T> {
  let ready: Promise<void> = Promise.resolve();
  let next: Promise<T> | null = null;
  const delay = (): Promise<void> =>
    new Promise((resolve) => {
      clock.after(MIN_INTERVAL_MS, resolve);
    });
  return () => {
    if (next !== null) return next;
    next = ready.then(() => {
      next = null;
      return compute();
    });
    ready = next.then(delay, delay);
    return next;
  };
}
