/**
 * Measures the usage of buckets that have a quota. The node that owns a bucket's register scans it, throttled and one
 * bucket at a time, and stores the total in the bucket's settings for all nodes to read.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import type { ListedObject, ObjectService } from '../../common/domain/object-operation.ts';
import { BUCKET_PREFIX, KEY_END, UPLOAD_PREFIX, VERSION_PREFIX } from '../documents/reserved-names.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { getObjectSize } from './attributes.ts';
import type { StorageAmount } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import { partsPrefix } from './manifests.ts';
import { isDeleteMarker } from './versions.ts';

export interface UsageCounterDeps {
  readonly registers: Pick<ObjectService, 'list'>;
  readonly buckets: Buckets;
  /** Whether this node is currently responsible for background work on the name. */
  readonly owns: (name: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
}

export interface UsageCounterOptions {
  /** Interval between scans. A lower value enforces quotas more closely at a higher cost. */
  readonly scanIntervalMs: number;
  /** Delay between listing pages. */
  readonly pageDelayMs: number;
}

export const USAGE_OPTIONS: UsageCounterOptions = { scanIntervalMs: 300_000, pageDelayMs: 50 };

export class UsageCounter {
  readonly #deps: UsageCounterDeps;
  readonly #options: UsageCounterOptions;
  #timer: Timer | null = null;
  #isStopped = false;
  /** The tail of the queue of counts. */
  #queueTail: Promise<void> = Promise.resolve();
  /** Counts that have not started, by bucket. Requests share them, so that the queue is bounded. */
  readonly #queued = new Map<string, Promise<void>>();

  constructor(deps: UsageCounterDeps, options: UsageCounterOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  start(): void {
    this.#timer = this.#deps.clock.after(this.#options.scanIntervalMs, () => {
      void this.scan().then(() => {
        if (!this.#isStopped) this.start();
      });
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Counts every bucket with a quota that this node owns. Never rejects. */
  async scan(): Promise<void> {
    const { buckets, owns } = this.#deps;
    const names = await buckets.listNames().catch(() => []);
    for (const name of names) if (owns(BUCKET_PREFIX + name)) await this.count(name);
  }

  /** Queues a count of one bucket. Never rejects; the next scan retries a failure. */
  count(name: string): Promise<void> {
    const queued = this.#queued.get(name);
    if (queued !== undefined) return queued;
    this.#queueTail = this.#queueTail
      .then(() => {
        this.#queued.delete(name);
        return this.#count(name);
      })
      .catch((error: unknown) => {
        this.#deps.log.debug('Failed to measure bucket usage', { bucket: name, detail: String(error) });
      });
    this.#queued.set(name, this.#queueTail);
    return this.#queueTail;
  }

  async #count(name: string): Promise<void> {
    const { buckets, clock } = this.#deps;
    const bucket = await buckets.find(name);
    if (bucket === null || bucket.quota === null) return;
    let bytes = 0;
    let objects = 0;
    for (const prefix of [`${name}/`, `${VERSION_PREFIX}${name}/`])
      for await (const { record, size } of this.#listAll(prefix)) {
        if (record !== undefined && isDeleteMarker(record)) continue;
        bytes += record === undefined ? size : getObjectSize(record);
        objects += 1;
      }
    for await (const upload of this.#listAll(`${UPLOAD_PREFIX}${name}/`)) {
      const id = upload.name.slice(upload.name.lastIndexOf(KEY_END) + KEY_END.length);
      for await (const { size } of this.#listAll(partsPrefix(id))) bytes += size;
    }
    if (this.#isStopped) return;
    const amount: StorageAmount = { bytes, objects };
    const used = { ...amount, countedMs: clock.wallNow() };
    // A write to a closing bucket would make its DeleteBucket fail.
    await buckets.update(bucket, ({ quota, state }) =>
      quota === null || state === 'closing' ? null : { quota: { ...quota, used } },
    );
  }

  async *#listAll(prefix: string): AsyncGenerator<ListedObject> {
    const { registers, clock } = this.#deps;
    let cursor: string | null = null;
    do {
      const request = { prefix, delimiter: null, limit: MAX_LIST_PAGE_SIZE, cursor, records: 'empty' } as const;
      const page = await registers.list(request);
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      yield* page.objects;
      cursor = page.cursor;
      if (cursor !== null)
        await new Promise<void>((resolve) => {
          clock.after(this.#options.pageDelayMs, resolve);
        });
    } while (cursor !== null && !this.#isStopped);
  }
}
