/** A short queue can afford frequent retries, and the cluster is not healthy until it is empty. */
const SHORT_QUEUE_DELAY_MAX_MS = 32_000;
/** Limits a long queue of failing repairs to about ten attempts per second. */
const DELAY_MS_PER_KEY = 100;

/** Doubles the delay of a failed repair, up to a limit that grows with the queue but never exceeds `delayMaxMs`. */
export function getNextRetryDelayMs(delayMs: number, queuedKeys: number, delayMaxMs: number): number {
  return Math.min(2 * delayMs, Math.max(SHORT_QUEUE_DELAY_MAX_MS, queuedKeys * DELAY_MS_PER_KEY), delayMaxMs);
}
