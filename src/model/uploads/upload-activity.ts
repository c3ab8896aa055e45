/**
 * Keeps the uploads that clients are using from being aborted as stale. An upload's row records when it was last
 * active, and a request renews that time once half of the expiry has passed, so a short upload costs nothing more.
 * A renewal commits through the key's head, as the abort does. Source: protocol#objects.
 */
import pMap from 'p-map';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { createNoSuchUploadError } from '../../common/domain/errors/model-error.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { S3Defaults } from '../buckets/s3-defaults.ts';
import { planRenewUpload } from '../transaction/plans.ts';
import type { Transactions } from '../transaction/transaction.ts';
import { getActiveMs, type Upload } from './upload-records.ts';

export interface UploadActivityDeps {
  readonly transactions: Transactions;
  readonly buckets: Pick<Buckets, 'findUncached'>;
  readonly clusterTime: ClusterTime;
  readonly getS3Defaults: () => S3Defaults;
  readonly scope: TaskScope;
}

interface ActiveUpload {
  readonly upload: Upload;
  /** Known to be committed. Unix milliseconds. */
  activeMs: number;
  requestCount: number;
}

const CHECKS_PER_EXPIRY = 8;
const MAX_CHECK_INTERVAL_MS = 60_000;
const RENEWAL_CONCURRENCY = 16;

export class UploadActivity {
  readonly #deps: UploadActivityDeps;
  /** The uploads with a request in flight on this node, by ID. */
  readonly #uploads = new Map<string, ActiveUpload>();

  constructor(deps: UploadActivityDeps) {
    this.#deps = deps;
    const getIntervalMs = (): number =>
      Math.min(deps.getS3Defaults().staleUploadMs / CHECKS_PER_EXPIRY, MAX_CHECK_INTERVAL_MS);
    deps.scope.every(getIntervalMs(), 'upload-renewal', () => this.#renewAll().then(getIntervalMs));
  }

  /**
   * Keeps the upload active for as long as `work` runs.
   *
   * @param work - Must await `confirm` before it acknowledges a part, because a renewal may have failed meanwhile.
   * @throws ModelError NoSuchUpload if a renewal finds the upload closed, or DhtError.
   */
  async run<T>(upload: Upload, work: (confirm: () => Promise<void>) => Promise<T>): Promise<T> {
    const active = this.#uploads.get(upload.id) ?? { upload, activeMs: -Infinity, requestCount: 0 };
    this.#uploads.set(upload.id, active);
    active.activeMs = Math.max(active.activeMs, getActiveMs(upload));
    active.requestCount++;
    try {
      await this.#renewIfDue(active);
      return await work(() => this.#renewIfDue(active));
    } finally {
      if (--active.requestCount === 0) this.#uploads.delete(upload.id);
    }
  }

  async #renewAll(): Promise<void> {
    // The request itself finds out about a failure, and the next check tries again.
    const renew = (active: ActiveUpload): Promise<void> => this.#renewIfDue(active).catch(() => undefined);
    await pMap([...this.#uploads.values()], renew, { concurrency: RENEWAL_CONCURRENCY });
  }

  async #renewIfDue(active: ActiveUpload): Promise<void> {
    const { transactions, buckets, clusterTime, getS3Defaults } = this.#deps;
    const nowMs = Math.floor(clusterTime.getTimestamp());
    if (nowMs - active.activeMs < getS3Defaults().staleUploadMs / 2) return;
    const { name, id, bucketId } = active.upload;
    const bucket = await buckets.findUncached(active.upload.bucket);
    if (bucket?.id !== bucketId) throw createNoSuchUploadError();
    const request = { name, bucket, plan: () => planRenewUpload(id, nowMs), event: null, obeysBacklogLimit: false };
    // No abort can commit behind a lost head either.
    if (await transactions.run(request).catch(ignoreLost)) active.activeMs = Math.max(active.activeMs, nowMs);
  }
}
