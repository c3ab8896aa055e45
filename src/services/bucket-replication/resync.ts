/**
 * Compares each replicated bucket with its destination after a change of its configuration, which is the backfill, and
 * daily from then on. Any node may do it. The cursor is a system record, so that another node can resume.
 */
import { hash } from 'node:crypto';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { DAY_MS } from '../../model/buckets/lifecycle-rules.ts';
import { REPLICATION_LEASE_PREFIX, RESYNC_PREFIX } from '../../documents/reserved-names.ts';
import { comparePage, type ComparisonDeps } from './comparison.ts';
import { BusyError, Lease, toCondition, type LeaseDeps } from './lease.ts';
import type { ReplicationMetrics } from './replication-metrics.ts';
import { createHeldError, isReplicated, type ReplicatedBucket } from './replicator.ts';

export interface ResyncDeps extends ComparisonDeps, LeaseDeps {
  readonly buckets: Pick<Buckets, 'findUncached' | 'isReplicationHeld'>;
  readonly metrics: ReplicationMetrics;
  readonly scope: TaskScope;
  /** Milliseconds after which every node writes with a bucket's new settings. */
  readonly getSettleMs: () => number;
}

/** The property names are part of the stored format. */
interface Progress {
  /** Identifies the bucket and the configuration to which the cursor belongs. Null before the first page. */
  readonly configId: string | null;
  /** Null if no comparison is in progress. */
  readonly cursor: string | null;
  /** Unix milliseconds. */
  readonly savedMs: number;
}

const POLL_INTERVAL_MS = 60_000;
/** A record is written before the configuration that it belongs to, so a recent one may not be removed. */
const ORPHAN_AGE_MS = 60 * 60_000;
const MAX_CONCURRENT_BUCKETS = 4;

export class Resync {
  readonly #deps: ResyncDeps;
  readonly #running = new Map<string, Promise<void>>();

  constructor(deps: ResyncDeps) {
    this.#deps = deps;
  }

  /** Returns the names of all replicated buckets, and of some that no longer are. */
  listBucketNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(RESYNC_PREFIX);
  }

  /** Call before storing a configuration. Makes a comparison due. */
  async register(name: string): Promise<void> {
    const progress: Progress = { configId: null, cursor: null, savedMs: this.#deps.clock.wallNow() };
    await this.#deps.documents.write(RESYNC_PREFIX + name, progress, { kind: 'none' });
  }

  /** Polls until the scope stops. */
  start(): void {
    this.#deps.scope.every(POLL_INTERVAL_MS, 'replication-resync', async () => {
      for (const name of await this.listBucketNames()) {
        if (this.#running.size >= MAX_CONCURRENT_BUCKETS) await Promise.race(this.#running.values());
        void this.runIfDue(name);
      }
    });
  }

  /** Runs or resumes the bucket's comparison, unless another node does. Never rejects; the next poll retries. */
  runIfDue(name: string): Promise<void> {
    const running =
      this.#running.get(name) ??
      this.#comparePages(name)
        .catch((error: unknown) => {
          if (!(error instanceof BusyError)) this.#deps.metrics.recordProblem('failed', name, String(error));
        })
        .finally(() => this.#running.delete(name));
    this.#running.set(name, running);
    return running;
  }

  async #comparePages(name: string): Promise<void> {
    const { documents, buckets, clock, scope } = this.#deps;
    const lease = new Lease(this.#deps, `${REPLICATION_LEASE_PREFIX}resync/${name}`);
    try {
      while (!scope.isStopped) {
        const document = await documents.read(RESYNC_PREFIX + name);
        if (document === null) return;
        const progress = document.value as Progress;
        const ageMs = Math.abs(clock.wallNow() - progress.savedMs);
        const bucket = await buckets.findUncached(name);
        // Every poll counts as a failure, so that a forgotten hold raises an alert even if the bucket is idle.
        if (bucket !== null && buckets.isReplicationHeld(bucket)) throw createHeldError(bucket);
        if (!isReplicated(bucket)) {
          if (ageMs > ORPHAN_AGE_MS) await documents.remove(RESYNC_PREFIX + name, toCondition(document.version));
          return;
        }
        const configId = hash('sha256', JSON.stringify([bucket.id, bucket.replication]), 'hex');
        const isNew = progress.configId !== configId;
        if (!isNew && progress.cursor === null && ageMs < DAY_MS) return;
        await lease.hold();
        // A write under the previous settings sets no flag, so it must be visible before the listing starts.
        if (isNew) await scope.wait(this.#deps.getSettleMs());
        const cursor = await this.#repairPage(bucket, isNew ? null : progress.cursor);
        const next: Progress = { configId, cursor, savedMs: clock.wallNow() };
        await documents.write(RESYNC_PREFIX + name, next, toCondition(document.version));
      }
    } finally {
      await lease.release();
    }
  }

  /** Returns the next cursor. */
  async #repairPage(bucket: ReplicatedBucket, cursor: string | null): Promise<string | null> {
    const { replicator, scope } = this.#deps;
    if (scope.isStopped) throw new BusyError('The node is stopping.');
    const page = await comparePage(this.#deps, bucket, cursor);
    for (const { key, kind } of page.differences) {
      if (kind === 'foreign') continue;
      if (kind === 'not-replicable' || !(await replicator.enqueue(bucket, key)))
        await replicator.replicate(bucket, key);
    }
    return page.cursor;
  }
}
