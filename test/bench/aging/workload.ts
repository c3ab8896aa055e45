/** The same requests for every day. After one retention period, as much is deleted or expires as is written. */
import { hash, randomBytes } from 'node:crypto';
import pMap from 'p-map';
import type { S3Client } from '../compare/s3-client.ts';
import { CONCURRENCY, ModeledBucket } from './modeled-bucket.ts';
import { RETENTION_DAYS } from './results.ts';

/** Stored in the log with any number of drives. */
const SMALL_BYTES = 16 * 1024;
/** Stored in a file with any number of drives. */
const LARGE_BYTES = 132 * 1024;
/** Each body is a slice of this buffer at its own offset, so the model holds no copies. */
const NOISE = randomBytes(4 * 2 ** 20);
/** The objects that a day adds to each unversioned bucket. */
const DAILY_SIZES = [LARGE_BYTES, SMALL_BYTES, SMALL_BYTES, SMALL_BYTES];
const DOCUMENT_DAYS = 10;

type Operation = () => Promise<unknown>;

const formatOrderedKey = (day: number, i: number | string): string => `${String(day).padStart(5, '0')}/${i}`;
const formatHashedKey = (day: number, i: number | string): string => hash('sha256', `${day}/${i}`);

export class Workload {
  readonly #buckets: Readonly<Record<'logs' | 'cache' | 'registry' | 'documents', ModeledBucket>>;
  /** Not verified, because the outcome of its writes is unknown. */
  readonly #interrupted: ModeledBucket;
  #bodyCount = 0;

  constructor(client: S3Client, dayMs: number) {
    this.#buckets = {
      logs: new ModeledBucket(client, 'logs', { dayMs, expiryDays: RETENTION_DAYS }),
      cache: new ModeledBucket(client, 'cache', { dayMs, expiryDays: RETENTION_DAYS }),
      registry: new ModeledBucket(client, 'registry', { dayMs }),
      documents: new ModeledBucket(client, 'documents', { dayMs, noncurrentDays: RETENTION_DAYS - DOCUMENT_DAYS }),
    };
    this.#interrupted = new ModeledBucket(client, 'interrupted', { dayMs, expiryDays: 1 });
  }

  async createBuckets(): Promise<void> {
    for (const bucket of [...Object.values(this.#buckets), this.#interrupted]) await bucket.create();
  }

  async runDay(day: number): Promise<void> {
    const operations = [
      ...this.#planMultipartUploads(day),
      ...this.#planVersions(day),
      ...this.#planObjects(day),
      ...this.#planReads(day),
    ];
    await pMap(operations, (operate) => operate(), { concurrency: CONCURRENCY });
  }

  /** Calls `crash` while uploads are in flight. */
  async interruptUploads(crash: () => Promise<void>): Promise<void> {
    const uploads = Array.from({ length: CONCURRENCY }, (_, i) =>
      this.#interrupted.put(String(i), this.#createBody((i + 1) * LARGE_BYTES)),
    );
    await Promise.any(uploads);
    await crash();
    await Promise.allSettled(uploads);
  }

  /** @see ModeledBucket.verify */
  async verify(frozenMs?: number): Promise<void> {
    for (const bucket of Object.values(this.#buckets)) await bucket.verify(frozenMs);
  }

  /** In turn, an upload is left to expiry, to a client's delete, and incomplete. Two deletes in three miss. */
  #planMultipartUploads(day: number): Operation[] {
    const { cache, registry } = this.#buckets;
    const [key, body] = [formatHashedKey(day, 'multipart'), this.#createBody(2 * LARGE_BYTES)];
    const bucket = [cache, registry][day % 3];
    return [
      () => bucket?.putMultipart(key, body) ?? registry.uploadParts(key, body),
      () => registry.delete(formatHashedKey(day - RETENTION_DAYS, 'multipart')),
    ];
  }

  /** One key gets a version every day. The others get two versions and then a delete marker. */
  #planVersions(day: number): Operation[] {
    const { documents } = this.#buckets;
    return [
      () => documents.put('index', this.#createBody(SMALL_BYTES)),
      () => documents.put(formatOrderedKey(day, 0), this.#createBody(LARGE_BYTES)),
      () => documents.put(formatOrderedKey(day - 1, 0), this.#createBody(SMALL_BYTES)),
      () => documents.delete(formatOrderedKey(day - DOCUMENT_DAYS, 0)),
    ];
  }

  #planObjects(day: number): Operation[] {
    const { logs, cache, registry } = this.#buckets;
    // Those of the first days stay forever, so compaction has to move them.
    const tag = `tags/${Math.min(day, RETENTION_DAYS)}`;
    return [
      () => registry.put(tag, this.#createBody(day % 2 === 0 ? SMALL_BYTES : LARGE_BYTES)),
      ...DAILY_SIZES.flatMap((bytes, i) => [
        () => logs.put(formatOrderedKey(day, i), this.#createBody(bytes)),
        () => cache.put(formatHashedKey(day, i), this.#createBody(bytes)),
        () => registry.put(formatHashedKey(day, i), this.#createBody(bytes)),
        () => registry.delete(formatHashedKey(day - RETENTION_DAYS, i)),
      ]),
    ];
  }

  #planReads(day: number): Operation[] {
    const { logs, registry, documents } = this.#buckets;
    return [
      ...[0, 1, 'multipart'].map((i) => () => registry.get(formatHashedKey(day - 1, i))),
      () => registry.get('tags/1'),
      () => logs.get(formatOrderedKey(day - 1, 1)),
      () => logs.listFirstPage(),
      () => documents.listFirstPage(),
    ];
  }

  #createBody(bytes: number): Buffer {
    const offset = this.#bodyCount++ % (NOISE.length - bytes);
    return NOISE.subarray(offset, offset + bytes);
  }
}
