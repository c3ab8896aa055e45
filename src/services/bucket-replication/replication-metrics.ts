import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';

const WARNINGS = {
  skipped: 'An object cannot be replicated',
  failed: 'Bucket replication failed; it will be retried',
};
const WARNING_INTERVAL_MS = 60_000;

interface VerificationSummary {
  readonly gaps: number;
  /** When the last comparison finished or, before the first, when it last made progress. Unix milliseconds. */
  readonly verifiedMs: number;
}

export class ReplicationMetrics {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #results: Counter;
  readonly #verifications = new Map<string, VerificationSummary>();
  /** Monotonic milliseconds. */
  readonly #warnedAt = { skipped: -Infinity, failed: -Infinity };

  constructor({ meter, log, clock }: { readonly meter: Meter; readonly log: Log; readonly clock: Clock }) {
    this.#log = log;
    this.#clock = clock;
    this.#results = meter.counter({
      name: 'dht_jobs_bucket_replication_total',
      help: 'Objects that bucket replication copied, deleted or skipped as not replicable, and attempts that failed.',
      ...declareLabels({ result: ['copied', 'deleted', 'skipped', 'failed'] }),
    });
    const gaps = meter.gauge({
      name: 'dht_jobs_replication_gaps',
      help: 'Objects whose off-site copy was missing or outdated when it was last compared with the source.',
    });
    const age = meter.gauge({
      name: 'dht_jobs_replication_verification_age_seconds',
      help: 'The longest time since a bucket was last compared with its off-site copy; 0 if there is none.',
    });
    meter.onScrape(() => {
      const all = [...this.#verifications.values()];
      gaps.set(all.reduce((sum, summary) => sum + summary.gaps, 0));
      age.set(all.reduce((max, { verifiedMs }) => Math.max(max, clock.wallNow() - verifiedMs), 0) / 1000);
    });
  }

  /** @param summary - Null if the bucket is not replicated. */
  setVerification(bucket: string, summary: VerificationSummary | null): void {
    if (summary === null) this.#verifications.delete(bucket);
    else this.#verifications.set(bucket, summary);
  }

  retainVerifications(buckets: readonly string[]): void {
    for (const bucket of new Set(this.#verifications.keys()).difference(new Set(buckets)))
      this.#verifications.delete(bucket);
  }

  recordSuccess(result: 'copied' | 'deleted'): void {
    this.#results.add(1, { result });
  }

  /** Logs at most one warning of each kind per minute. */
  recordProblem(result: keyof typeof WARNINGS, bucket: string, detail: string): void {
    this.#results.add(1, { result });
    const now = this.#clock.monotonicNow();
    if (now - this.#warnedAt[result] < WARNING_INTERVAL_MS) return;
    this.#warnedAt[result] = now;
    this.#log.warn(WARNINGS[result], { bucket, detail });
  }
}
