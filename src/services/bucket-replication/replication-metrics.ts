import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Counter, type Meter } from '../../common/ports/meter.ts';

const WARNINGS = {
  skipped: 'An object cannot be replicated',
  failed: 'Bucket replication failed; it will be retried',
};
const WARNING_INTERVAL_MS = 60_000;

export class ReplicationMetrics {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #results: Counter;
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
