/** Clock interface. Use monotonic time for timeouts and wall time only for version timestamps. */
import type { MonotonicMs, WallMs } from '../domain/instant.ts';

export interface Timer {
  /** Has no effect if the timer has already fired. */
  cancel(): void;
}

export interface Clock {
  monotonicNow(): MonotonicMs;
  wallNow(): WallMs;
  /**
   * Runs `fn` once after `delayMs`. A delay of 0 runs it after pending I/O. The caller must cancel the timer on
   * shutdown.
   */
  after(delayMs: number, fn: () => void): Timer;
}
