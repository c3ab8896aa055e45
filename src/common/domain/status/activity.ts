/** What each node keeps in memory about its recent requests and its delivery backlogs, for the console. */

export const ACTIVITY_INTERVAL_MS = 15_000;
export const ACTIVITY_INTERVAL_COUNT = 60;
/** A node reports the buckets with the highest lag. */
export const MAX_BACKLOG_BUCKETS = 1000;
export const MAX_BACKLOG_WEBHOOKS = 100;
/** Upper bounds of the request latency histograms. */
export const LATENCY_BOUNDS_SECONDS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30];

/** The requests of one operation that ended in one interval. */
export interface RequestSample {
  readonly operation: string;
  /** Unix time divided by ACTIVITY_INTERVAL_MS, rounded down. */
  readonly interval: number;
  /** Responses with a 4xx status. */
  readonly clientErrors: number;
  /** Responses with a 5xx status. */
  readonly serverErrors: number;
  /** The number of requests per latency bound, not cumulative. The last entry counts those above all bounds. */
  readonly latencies: readonly number[];
}

/** The changes of one bucket, in one node's own token ranges, that have not reached the replication target. */
export interface ReplicationBacklog {
  readonly bucket: string;
  readonly items: number;
  readonly ageMs: number;
}

/** The keys, in one node's own token ranges, whose events have not reached a webhook. */
export interface WebhookBacklog {
  readonly webhook: string;
  readonly items: number;
  readonly ageMs: number;
}

export interface NodeActivity {
  readonly requests: readonly RequestSample[];
  readonly backlogs: readonly ReplicationBacklog[];
  readonly webhookBacklogs: readonly WebhookBacklog[];
}
