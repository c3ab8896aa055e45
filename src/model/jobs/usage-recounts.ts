/** Counts single buckets on request, by listing them, so that neither a new quota nor a user waits for a scan. */
import { LRUCache } from 'lru-cache';
import { elapsedMs } from '../../common/domain/instant.ts';
import { throwIfDisconnected, type IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Standby } from '../../common/ports/standby.ts';
import type { Bucket, Usage } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { Quotas } from '../buckets/quotas.ts';
import {
  addAmounts,
  BUCKET_USAGE_PREFIX,
  NO_STORAGE,
  readUsage,
  updateValue,
  type UsageRecord,
} from '../buckets/usage.ts';
import { measureStoredVersion } from '../transaction/commit-results.ts';
import type { Uploads } from '../uploads/uploads.ts';
import {
  createClusterSource,
  getKeyPrefixes,
  getUploadPrefix,
  readKeys,
  readUploads,
  type KeyContents,
} from './bucket-contents.ts';
import type { JobMetrics } from './job-metrics.ts';
import { LocalSource } from './local-source.ts';
import { createThrottle, UNTHROTTLED, type Throttle } from './throttle.ts';
import { VerifiedReplica } from './verified-replica.ts';
import { isInBucket } from '../records/records.ts';

export interface UsageRecountsDeps {
  readonly registers: Registers;
  readonly localReplica: LocalReplica;
  readonly buckets: Pick<Buckets, 'find'>;
  readonly uploads: Pick<Uploads, 'measure'>;
  readonly quotas: Pick<Quotas, 'invalidateUsage'>;
  readonly standby?: Standby | undefined;
  readonly clock: Clock;
  readonly scope: TaskScope;
  readonly metrics: JobMetrics;
}

export interface CurrentUsage {
  /** Null if a large bucket has not been counted yet. */
  readonly usage: Usage | null;
  readonly isCounting: boolean;
}

/** A request that counts this many costs as much as ten pages of a listing. */
const MAX_IMMEDIATE_RECORDS = 10_000;
/** Measuring an upload lists its parts. */
const UPLOAD_COST = 100;
const MIN_RECOUNT_AGE_MS = 30_000;
const MAX_WAITING_BUCKETS = 100;
const MAX_OWN_COUNTS = 1000;
/** The pause after counting a large bucket, as a multiple of the count's duration. */
const PAUSE_FACTOR = 9;
const THROTTLE_RECORDS = 1000;
const THROTTLE_PAUSE_MS = 50;

export class UsageRecounts {
  readonly #deps: UsageRecountsDeps;
  /** Counts that have not started, by bucket. Requests share them, so that the queue is bounded. */
  readonly #queued = new Map<string, Promise<boolean>>();
  #queueTail = Promise.resolve(true);
  /** The large buckets that `getCurrent` has queued. They have their own queue, because writes wait for the other. */
  readonly #waiting = new Map<string, Bucket>();
  readonly #ownCounts = new LRUCache<string, Usage>({ maxSize: MAX_OWN_COUNTS, sizeCalculation: () => 1 });
  #isCountingLarge = false;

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

  /**
   * Counts a small bucket now. For a large one, returns the latest count and queues another. These counts are not
   * published, because a reader must not be able to change the quota ledgers.
   *
   * @throws DhtError without a quorum, or if the client has disconnected.
   */
  async getCurrent(bucket: Bucket, isClientWaiting?: IsClientWaiting): Promise<CurrentUsage> {
    const { clock, scope } = this.#deps;
    const key = `${bucket.name}/${bucket.id}`;
    const latest = await this.#findLatest(bucket, key);
    // Otherwise a console that was left open would keep the drives spinning.
    if (latest !== null && this.#isIdleSince(latest.countedMs)) return { usage: latest, isCounting: false };
    if ((latest?.objects ?? 0) <= MAX_IMMEDIATE_RECORDS && !this.#waiting.has(key)) {
      const usage = await this.#measure(bucket, MAX_IMMEDIATE_RECORDS, isClientWaiting);
      if (usage !== null) {
        this.#ownCounts.set(key, usage);
        return { usage, isCounting: false };
      }
    }
    const isDue = latest === null || clock.wallNow() - latest.countedMs >= MIN_RECOUNT_AGE_MS;
    if (isDue && this.#waiting.size < MAX_WAITING_BUCKETS) this.#waiting.set(key, bucket);
    if (this.#waiting.size > 0 && !this.#isCountingLarge) scope.run('usage-count', () => this.#countWaiting());
    return { usage: latest, isCounting: isDue };
  }

  async #findLatest(bucket: Bucket, key: string): Promise<Usage | null> {
    const published = (await readUsage(this.#deps.registers, bucket))?.usage ?? null;
    const own = this.#ownCounts.get(key) ?? null;
    return own !== null && own.countedMs >= (published?.countedMs ?? 0) ? own : published;
  }

  #isIdleSince(wallMs: number): boolean {
    const { clock, standby } = this.#deps;
    return Math.abs(clock.wallNow() - wallMs) < (standby?.getIdleMs() ?? 0);
  }

  async #countWaiting(): Promise<void> {
    const { clock, scope, metrics } = this.#deps;
    this.#isCountingLarge = true;
    // The iterator also visits the entries that are added during the loop.
    for (const [key, bucket] of this.#waiting) {
      if (scope.isStopped) break;
      const startedAt = clock.monotonicNow();
      const usage = await this.#measure(bucket).catch((error: unknown) => {
        metrics.recordFailure('usage', bucket.name, error);
        return null;
      });
      if (usage !== null) this.#ownCounts.set(key, usage);
      this.#waiting.delete(key);
      await scope.wait(PAUSE_FACTOR * elapsedMs(startedAt, clock.monotonicNow()));
    }
    this.#isCountingLarge = false;
  }

  async #count(bucketName: string): Promise<void> {
    const { registers, buckets, quotas } = this.#deps;
    const bucket = await buckets.find(bucketName);
    const usage = bucket && (await this.#measure(bucket));
    if (bucket === null || usage === null) return;
    await updateValue<UsageRecord>(registers, BUCKET_USAGE_PREFIX + bucketName, (stored) => {
      if (stored !== null && stored.bucketId > bucket.id) return null;
      return { ...usage, bucketId: bucket.id, waiting: stored?.bucketId === bucket.id ? stored.waiting : undefined };
    });
    quotas.invalidateUsage(bucket);
  }

  /** Returns null if the scope stops, or if the bucket has more than `maxRecords`. */
  async #measure(bucket: Bucket, maxRecords = Infinity, isClientWaiting?: IsClientWaiting): Promise<Usage | null> {
    const { registers, uploads, clock, scope } = this.#deps;
    const countedMs = clock.wallNow();
    const throttle = maxRecords === Infinity ? createThrottle(scope, THROTTLE_RECORDS, THROTTLE_PAUSE_MS) : UNTHROTTLED;
    let records = 0;
    const source = createClusterSource(registers, (cost) => {
      throwIfDisconnected(isClientWaiting);
      records += cost;
      return throttle(cost);
    });
    const mustStop = (): boolean => scope.isStopped || records > maxRecords;
    let total = NO_STORAGE;
    const keys = maxRecords === Infinity ? this.#readAllKeys(bucket.name, throttle) : readKeys(source, bucket.name);
    for await (const { name, head, versions } of keys) {
      if (mustStop()) return null;
      if (!isInBucket(head, bucket.id)) continue;
      for await (const version of versions) {
        if (mustStop()) return null;
        total = addAmounts(total, measureStoredVersion(name, version));
      }
    }
    for await (const { upload } of readUploads(source(getUploadPrefix(bucket.name), null))) {
      if (mustStop()) return null;
      if (upload?.bucketId !== bucket.id) continue;
      throwIfDisconnected(isClientWaiting);
      records += UPLOAD_COST;
      total = addAmounts(total, await uploads.measure(upload));
    }
    return scope.isStopped ? null : { ...total, countedMs };
  }

  /** Reads the log once if this node replicates the whole bucket. May end early once the scope is stopped. */
  async *#readAllKeys(bucket: string, throttle: Throttle): AsyncGenerator<KeyContents, void> {
    const { registers, localReplica } = this.#deps;
    const verified = new VerifiedReplica(registers, localReplica);
    if (!(await verified.isMostlyLocal(getKeyPrefixes(bucket)[0]))) {
      yield* readKeys(createClusterSource(registers, throttle), bucket);
      return;
    }
    const source = new LocalSource({ ...this.#deps, localReplica: verified }, () => [[0, Infinity]], throttle);
    const section = { bucket, phase: 'keys', after: null } as const;
    try {
      await source.open([section]);
      yield* source.readKeys(section);
    } finally {
      await source.close();
    }
  }
}
