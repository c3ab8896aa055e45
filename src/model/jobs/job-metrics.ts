import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Counter, type Gauge, type Meter } from '../../common/ports/meter.ts';
import type { StorageAmount } from '../buckets/bucket.ts';
import { WAIT_CAUSES } from '../buckets/copy-state.ts';

/** The jobs that find their work through the `work` bit. */
export const WORK_JOBS = ['recovery', 'outbox', 'gc'] as const;
/** The jobs that share the scan of the node's own ranges. */
export const SCAN_JOBS = ['lifecycle', 'orphans', 'usage'] as const;

export type WorkJob = (typeof WORK_JOBS)[number];
export type ScanJob = (typeof SCAN_JOBS)[number];
export type JobName = WorkJob | ScanJob;

export interface Backlog {
  readonly items: number;
  /** How long the oldest item has been due. */
  readonly ageMs: number;
}

const MAX_NAMED_DELIVERIES = 1_000;

export class JobMetrics {
  readonly #log: Log;
  readonly #tasks: Counter;
  readonly #scanned: Counter;
  readonly #prefetched: Counter;
  readonly #freedBytes: Counter;
  readonly #backlog: Gauge;
  readonly #backlogAge: Gauge;
  readonly #events: Gauge;
  readonly #waiting: Gauge;
  /** The keys that the log has named since the outbox was last empty. */
  readonly #named = new Set<string>();

  /** @param getAgesMs - Called on each scrape, like `countStuck`. */
  constructor(
    meter: Meter,
    log: Log,
    getAgesMs: () => { readonly scan: number; readonly usage: number },
    countStuck: () => number,
  ) {
    this.#log = log;
    const allJobs = [...WORK_JOBS, ...SCAN_JOBS];
    // Prometheus reserves the label `job` for the scrape configuration.
    this.#tasks = meter.counter({
      name: 'dht_jobs_tasks_total',
      help: 'Tasks that background jobs have run. A failed task is retried.',
      ...declareLabels({ kind: allJobs, result: ['ok', 'failed'] }),
    });
    this.#backlog = meter.gauge({
      name: 'dht_jobs_backlog_items',
      help: "Items in this node's own token ranges that are due. For lifecycle and orphans: the last scan's failures.",
      ...declareLabels({ kind: [...WORK_JOBS, 'lifecycle', 'orphans'] }),
    });
    this.#backlogAge = meter.gauge({
      name: 'dht_jobs_backlog_age_seconds',
      help: "How long the oldest item in this node's own token ranges has been due; 0 if there is none.",
      ...declareLabels({ kind: WORK_JOBS }),
    });
    this.#events = meter.gauge({
      name: 'dht_jobs_outbox_events',
      help: "Events in this node's own token ranges that a webhook, broker or replication target still awaits.",
    });
    this.#waiting = meter.gauge({
      name: 'dht_jobs_expirations_awaiting_replication',
      help: "Objects in this node's own token ranges that are due to expire, but have no confirmed off-site copy.",
      ...declareLabels({ reason: WAIT_CAUSES }),
    });
    this.#freedBytes = meter.counter({
      name: 'dht_jobs_freed_bytes_total',
      help: 'Bytes of multipart parts and part lists that garbage collection has deleted, counting one copy of each.',
    });
    this.#scanned = meter.counter({
      name: 'dht_jobs_scanned_records_total',
      help: 'Records that the scan for lifecycle rules, usage and orphans has read.',
    });
    this.#prefetched = meter.counter({
      name: 'dht_jobs_scan_prefetches_total',
      help: 'Keys (name) and their metadata (record) that the periodic scan has read ahead.',
      ...declareLabels({ kind: ['name', 'record'] }),
    });
    const scanAge = meter.gauge({
      name: 'dht_jobs_scan_age_seconds',
      help: 'Time since this node last finished a scan of its own token ranges.',
    });
    const usageAge = meter.gauge({
      name: 'dht_jobs_usage_age_seconds',
      help: 'Age of the published bucket usage. One node publishes it; the others report 0.',
    });
    const stuck = meter.gauge({
      name: 'dht_jobs_stuck_deliveries',
      help: "Keys in this node's own token ranges that a replication or event target rejects, or that are damaged.",
    });
    meter.onScrape(() => {
      stuck.set(countStuck());
      const { scan, usage } = getAgesMs();
      scanAge.set(Math.max(0, scan) / 1000);
      usageAge.set(Math.max(0, usage) / 1000);
    });
  }

  recordSuccess(kind: JobName, count = 1): void {
    this.#tasks.add(count, { kind, result: 'ok' });
  }

  recordFailure(kind: JobName, bucket: string | null, error: unknown): void {
    this.#tasks.add(1, { kind, result: 'failed' });
    this.#log.debug('Background task failed; it will be retried', { kind, bucket, detail: String(error) });
  }

  /** Names each key once. */
  warnAboutStuckDelivery(name: string, error: unknown): void {
    if (this.#named.has(name) || this.#named.size >= MAX_NAMED_DELIVERIES) return;
    this.#named.add(name);
    this.#log.warn('A change cannot be delivered; it will be retried', { name, detail: String(error) });
  }

  recordScanned(records: number): void {
    this.#scanned.add(records);
  }

  /** A large scan shows no other progress until it has listed all names and read the log. */
  recordPrefetched(kind: 'name' | 'record', count: number): void {
    this.#prefetched.add(count, { kind });
  }

  recordFreed(bytes: number): void {
    this.#freedBytes.add(bytes);
  }

  setBacklog(kind: WorkJob, { items, ageMs }: Backlog): void {
    if (kind === 'outbox' && items === 0) this.#named.clear();
    this.#backlog.set(items, { kind });
    this.#backlogAge.set(ageMs / 1000, { kind });
  }

  setScanBacklog(kind: 'lifecycle' | 'orphans', items: number): void {
    this.#backlog.set(items, { kind });
  }

  /** @param totals - Of each bucket, from a whole scan. */
  setWaitingExpirations(totals: readonly StorageAmount[]): void {
    for (const reason of WAIT_CAUSES) {
      const count = totals.reduce((sum, { waiting }) => sum + (waiting?.[reason] ?? 0), 0);
      this.#waiting.set(count, { reason });
    }
  }

  setOutboxEvents(events: number): void {
    this.#events.set(events);
  }
}
