/** Runs the actions that one scan nominates, concurrently and at the pace that clients allow. */
import type { ActionPacer } from '../../common/pacing/action-pacer.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Version } from '../records/object-version.ts';
import { listDestroyed } from '../transaction/plans.ts';
import { isItemFailure } from './item-error.ts';
import type { JobMetrics, ScanJob } from './job-metrics.ts';
import type { Batch, Candidate, Lifecycle, ScannedKey } from './lifecycle.ts';

export interface ScanActionsDeps {
  readonly lifecycle: Lifecycle;
  readonly pacer: ActionPacer;
  readonly scope: TaskScope;
  readonly metrics: JobMetrics;
  readonly log: Log;
}

export interface KeyExpiration extends ScannedKey {
  /** In the order of `CandidateFinder`, and at most MAX_CANDIDATES. */
  readonly candidates: readonly Candidate[];
  readonly onDestroyed: (version: Version) => void;
}

export const MAX_CANDIDATES = 256;
/** The versions of a batch share the reads and writes of their head, so each causes less load than an action. */
const VERSIONS_PER_SLOT = 4;

/** The methods that start an action resolve when there is room for another. They record failures, and never reject. */
export class ScanActions {
  readonly #deps: ScanActionsDeps;
  readonly #onRemoved: (count: number) => void;
  readonly #running = new Set<Promise<unknown>>();
  readonly #failures: Record<ScanJob, number> = { lifecycle: 0, orphans: 0, usage: 0 };
  #lastKey: { readonly name: string; readonly isAvailable: Promise<boolean> } | null = null;
  #report = { deleted: 0, aborted: 0, failed: 0, lastError: '' };

  /** @param onRemoved - Receives the number of versions or uploads that a rule has just removed. */
  constructor(deps: ScanActionsDeps, onRemoved: (count: number) => void) {
    this.#deps = deps;
    this.#onRemoved = onRemoved;
  }

  start(job: ScanJob, bucket: string, action: () => Promise<void>): Promise<void> {
    const { pacer, metrics } = this.#deps;
    const recordFailure = (error: unknown): void => this.recordFailure(job, bucket, error);
    return this.#track(pacer.run(action).then(() => metrics.recordSuccess(job), recordFailure));
  }

  /** A key has one transaction at a time. More would only fill its write queue, ahead of its clients. */
  async expire(expiration: KeyExpiration): Promise<void> {
    const { name } = expiration;
    if (this.#lastKey?.name === name && !(await this.#lastKey.isAvailable)) return;
    this.#lastKey = { name, isAvailable: this.#expireKey(expiration) };
    await this.#track(this.#lastKey.isAvailable);
  }

  /** Resolves once all actions have ended. */
  async drain(): Promise<void> {
    await Promise.all(this.#running);
  }

  recordAbort(): void {
    this.#report.aborted++;
    this.#onRemoved(1);
  }

  recordFailure(job: ScanJob, bucket: string, error: unknown): void {
    if (this.#deps.scope.isStopped) return;
    this.#deps.metrics.recordFailure(job, bucket, error);
    this.#failures[job]++;
    if (job !== 'lifecycle') return;
    this.#report.failed++;
    this.#report.lastError = String(error);
  }

  /** Waits for the bucket's actions, and logs their results. */
  async finishBucket(bucket: string): Promise<void> {
    await this.drain();
    const { log } = this.#deps;
    const { deleted, aborted, failed, lastError } = this.#report;
    if (deleted + aborted > 0) log.info('Applied lifecycle rules', { bucket, deleted, aborted });
    if (failed > 0) log.warn('Lifecycle actions failed; the next scan retries', { bucket, failed, lastError });
    this.#report = { deleted: 0, aborted: 0, failed: 0, lastError: '' };
  }

  finishScan(): void {
    for (const job of ['lifecycle', 'orphans'] as const) this.#deps.metrics.setScanBacklog(job, this.#failures[job]);
  }

  #track(action: Promise<unknown>): Promise<void> {
    const running: Promise<unknown> = action.then(() => this.#running.delete(running));
    this.#running.add(running);
    return this.#deps.pacer.waitForRoom();
  }

  /** Resolves to false if it gave up on the key, whose other versions would each wait for the same timeout. */
  async #expireKey(expiration: KeyExpiration): Promise<boolean> {
    const { bucket, name, candidates } = expiration;
    const batches = this.#deps.lifecycle.createBatches(bucket.name, name, candidates);
    for (let batch = batches.shift(); batch !== undefined; batch = batches.shift()) {
      try {
        if (await this.#expireBatch(expiration, batch)) continue;
      } catch (error) {
        // A full disk may reject a delete marker, but accepts the deletion of the versions behind it.
        const isUnavailable = !isItemFailure(error) && batch[0].successor !== null;
        if (isUnavailable || batch.length === 1) this.recordFailure('lifecycle', bucket.name, error);
        if (isUnavailable) return false;
      }
      // One version that is locked, damaged or no longer due must not keep the others.
      if (batch.length > 1) batches.unshift(...batch.map((candidate): Batch => [candidate]));
    }
    return true;
  }

  /** Returns false if the transaction rejected the batch. */
  async #expireBatch(expiration: KeyExpiration, batch: Batch): Promise<boolean> {
    const { pacer, lifecycle, metrics } = this.#deps;
    const slots = Math.ceil(batch.length / VERSIONS_PER_SLOT);
    const commit = await pacer.run(() => lifecycle.expire(expiration, batch), batch.length, slots);
    if (commit !== null || batch.length === 1) metrics.recordSuccess('lifecycle', batch.length);
    if (commit === null) return false;
    this.#report.deleted += batch.length;
    this.#onRemoved(batch.length);
    for (const version of listDestroyed(commit.change)) expiration.onDestroyed(version);
    return true;
  }
}
