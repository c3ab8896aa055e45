/** The only port to time. Monotonic for every time-out; wall time serves version stamps alone. */
import type { MonotonicMs, WallMs } from '../domain/instant.ts';

export interface Timer {
  /** Cancels it; nothing happens when it already ran. */
  cancel(): void;
}

export interface Clock {
  monotonicNow(): MonotonicMs;
  wallNow(): WallMs;
  /**
   * Runs `fn` once after `delayMs`; after 0, as soon as what has arrived by now was looked at. The caller owns the
   * timer and cancels it when it stops.
   */
  after(delayMs: number, fn: () => void): Timer;
}
