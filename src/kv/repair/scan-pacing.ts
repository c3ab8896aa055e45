/** Keeps the cost of repeated index scans independent of the size of the store. */

/** Reading an entry takes a few microseconds, so a job's fruitless scans use under 1% of a core. */
const PAUSE_MS_PER_KEY = 1;
const PAUSE_MAX_MS = 7 * 24 * 3_600_000;

/** Returns the minimum pause after a scan that has read that many keys in vain: 14 hours for 50 million. */
export function getScanPauseMs(keyCount: number): number {
  return Math.min(PAUSE_MAX_MS, keyCount * PAUSE_MS_PER_KEY);
}
