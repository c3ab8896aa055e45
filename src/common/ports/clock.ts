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
  /** Milliseconds on a monotonic clock that all processes of the host share. Without it, no timers are coalesced. */
  readonly hostNow?: (() => number) | undefined;
}

const COALESCING_PERIOD_MS = 500;
/** A timer can fire slightly early, which must not make the next one fire in the same period. */
const COALESCING_SLACK_MS = 5;

/**
 * Shortens the pause of a periodic task by less than 1 s, so that it ends when the host's other periodic tasks run.
 * An idle process spends most of its CPU time on waking up with cold caches. Not for timeouts or minimum delays.
 *
 * @returns Milliseconds, at most 5 more than `delayMs`. A delay up to 250 ms is unchanged.
 */
export function alignDelay(clock: Clock, delayMs: number): number {
  if (clock.hostNow === undefined || delayMs <= COALESCING_PERIOD_MS / 2) return delayMs;
  const periodMs = delayMs < 2 * COALESCING_PERIOD_MS ? COALESCING_PERIOD_MS : 2 * COALESCING_PERIOD_MS;
  const latestMs = Math.floor(delayMs) + COALESCING_SLACK_MS;
  const alignedMs = latestMs - ((Math.floor(clock.hostNow()) + latestMs) % periodMs);
  return alignedMs > COALESCING_SLACK_MS ? alignedMs : delayMs;
}

/** Cannot be canceled. A wait that must end on shutdown uses a `Sleeper` or a `TaskScope`. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => {
    clock.after(delayMs, resolve);
  });
}
