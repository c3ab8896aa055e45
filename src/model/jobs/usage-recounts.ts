/** Counts single buckets on request, by listing them, so that a new quota need not wait for the next scan. */
import type { Registers } from '../../common/domain/register-update.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { Quotas } from '../buckets/quotas.ts';
import { addAmounts, BUCKET_USAGE_PREFIX, NO_STORAGE, updateValue, type UsageRecord } from '../buckets/usage.ts';
import { measureStoredVersion } from '../transaction/commit-results.ts';
import type { Uploads } from '../uploads/uploads.ts';
import { createClusterSource, readKeys, readUploads } from './bucket-contents.ts';
import type { JobMetrics } from './job-metrics.ts';
import { createThrottle } from './throttle.ts';
import { isInBucket } from '../records/records.ts';

export interface UsageRecountsDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'find'>;
  readonly uploads: Pick<Uploads, 'measure'>;
  readonly quotas: Pick<Quotas, 'invalidateUsage'>;
  readonly clock: Clock;
  readonly scope: TaskScope;
  readonly metrics: JobMetrics;
}

const THROTTLE_RECORDS = 1000;
const THROTTLE_PAUSE_MS = 50;

export class UsageRecounts {
  readonly #deps: UsageRecountsDeps;
  /** Counts that have not started, by bucket. Requests share them, so that the queue is bounded. */
  readonly #queued = new Map<string, Promise<boolean>>();
  #queueTail = Promise.resolve(true);

  constructor(deps: UsageRecountsDeps) {
    this.#deps = deps;
  }

  /** Queues a count. Resolves to false if it fails, which the next scan makes up for. */
  request(name: string): Promise<boolean> {
    const { metrics } = this.#deps;
    const queued = this.#queued.get(name);
    if (queued !== undefined) return queued;
    this.#queueTail = this.#queueTail
      .then(async () => {
        this.#queued.delete(name);
        await this.#count(name);
        metrics.recordSuccess('usage');
        return true;
      })
      .catch((error: unknown) => {
        metrics.recordFailure('usage', name, error);
        return false;
      });
    this.#queued.set(name, this.#queueTail);
    return this.#queueTail;
  }

  async #count(bucketName: string): Promise<void> {
    const { registers, buckets, uploads, quotas, clock, scope } = this.#deps;
    const bucket = await buckets.find(bucketName);
    if (bucket === null) return;
    const countedMs = clock.wallNow();
    const source = createClusterSource(registers, createThrottle(scope, THROTTLE_RECORDS, THROTTLE_PAUSE_MS));
    let total = NO_STORAGE;
    for await (const { name, head, versions } of readKeys(source, bucketName, null)) {
      if (scope.isStopped) return;
      if (!isInBucket(head, bucket.id)) continue;
      for await (const version of versions) total = addAmounts(total, measureStoredVersion(name, version));
    }
    for await (const { upload } of readUploads(source, bucketName, null)) {
      if (scope.isStopped) return;
      if (upload?.bucketId === bucket.id) total = addAmounts(total, await uploads.measure(upload));
    }
    await updateValue<UsageRecord>(registers, BUCKET_USAGE_PREFIX + bucketName, (stored) =>
      stored !== null && stored.bucketId > bucket.id ? null : { ...total, bucketId: bucket.id, countedMs },
    );
    quotas.invalidateUsage(bucket);
  }
}
