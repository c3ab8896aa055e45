import { DAY_MS } from '../buckets/lifecycle-rules.ts';

/** Times are in milliseconds. */
export interface JobsOptions {
  /** The length of a lifecycle rule's day; shorter in tests. */
  readonly dayMs: number;
  /** Scans start at multiples of this wall-clock interval, so that all nodes measure usage at about the same time. */
  readonly scanIntervalMs: number;
  /** The longest pause after a scan. The longer a scan takes, the longer the pause. */
  readonly maxScanPauseMs: number;
  /** How long a standby may postpone a scan. By default, a maintenance window opens sooner. */
  readonly maxScanDeferralMs: number;
  /** How often a running scan saves its cursor. */
  readonly saveIntervalMs: number;
  /** The pause between two checks of the local work index. */
  readonly pollIntervalMs: number;
  /** How long each replica leaves a work item to the replica before it. */
  readonly takeoverDelayMs: number;
  /** Undelivered events of one bucket, above which its writes are refused. */
  readonly maxBacklogEvents: number;
  /** Work items whose state is kept in memory. Any others are read again whenever they are checked. */
  readonly maxTrackedItems: number;
}

const MINUTE_MS = 60_000;

/**
 * Returns the default options. A shortened lifecycle day is scanned four times.
 *
 * @param maxScanIntervalMs - Can only make scans more frequent, for a short expiry of idle multipart uploads.
 */
export function createJobsOptions(dayMs = DAY_MS, maxScanIntervalMs: number | null = null): JobsOptions {
  const maxScanDeferralMs = Math.min(dayMs / 4, maxScanIntervalMs ?? Infinity);
  return {
    dayMs,
    scanIntervalMs: Math.min(5 * MINUTE_MS, maxScanDeferralMs),
    maxScanDeferralMs,
    maxScanPauseMs: Math.min(60 * MINUTE_MS, dayMs / 4),
    saveIntervalMs: 30_000,
    pollIntervalMs: 1_000,
    takeoverDelayMs: MINUTE_MS,
    maxBacklogEvents: 1_000_000,
    maxTrackedItems: 50_000,
  };
}
