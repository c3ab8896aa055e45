/** Clock interface. Use monotonic time for timeouts. The wall clock can be wrong: see cluster-time.ts. */
import type { MonotonicMs, WallMs } from '../domain/instant.ts';

export interface Timer {
  /** Has no effect if the timer has already fired. */
  cancel(): void;
}

export interface Clock {
  monotonicNow(): MonotonicMs;
  wallNow(): WallMs;
  /**
   * Calls `fn` once after `delayMs`, like setTimeout. With a delay of 0, `fn` runs after pending I/O. The caller must
   * cancel the timer on shutdown.
   */
  after(delayMs: number, fn: () => void): Timer;
}

/** Cannot be canceled. A wait that must end on shutdown uses a `Sleeper` or a `TaskScope`. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => {
    clock.after(delayMs, resolve);
  });
}
