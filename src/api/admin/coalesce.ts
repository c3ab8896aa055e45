import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Clock } from '../../common/ports/clock.ts';

const MIN_INTERVAL_MS = 50;

/**
 * Coalesces and rate-limits calls to `compute`, to bound the CPU time that unauthenticated clients can consume. Runs
 * never overlap and are at least 50 ms apart. Each call waits for a run that starts after it, so results are never
 * stale.
 */
export function coalesce<T>(clock: Clock, compute: () => T | Promise<T>): () => Promise<T> {
  const queue = new SerialQueue();
  let nextRun: Promise<T> | null = null;
  const delay = (): Promise<void> =>
    new Promise((resolve) => {
      clock.after(MIN_INTERVAL_MS, resolve);
    });
  return () => {
    if (nextRun !== null) return nextRun;
    nextRun = queue.run(async () => {
      nextRun = null;
      return await compute();
    });
    void queue.run(delay);
    return nextRun;
  };
}
