/**
 * Creates, updates, lists and deletes buckets. There are no multi-key transactions, so DeleteBucket uses a state
 * machine to handle writes in flight on other nodes:
 *
 *   open --DeleteBucket--> closing --empty--> deleted
 *     ^                       |
 *     '------not empty--------'
 *
 * A writer rereads the bucket after each write (`confirmExists`). If it is open, any later DeleteBucket will find the
 * object. If it is deleted, the writer rolls the object back. Concurrent writes share one read.
 */
import { getCanonicalId, isAdmin, type Principal } from '../access/principal.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import { DocumentCache, SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { BUCKET_PREFIX, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { toBucket, isBucketName, newBucket, type Bucket, type BucketSettings } from './bucket.ts';
import { findFirst } from './find-first.ts';
import { S3Error } from './s3-error.ts';

export interface BucketsDeps {
  readonly documents: Documents;
  readonly objects: Pick<ObjectService, 'list'>;
  readonly clock: Clock;
  /** Whether this is the only node in the cluster. */
  readonly isSingleNode: () => boolean;
}

/** A name refers to whichever bucket currently has it. A `Bucket` never refers to a later bucket of the same name. */
export type BucketTarget = string | Pick<Bucket, 'name' | 'createdMs'>;

/** How often a writer polls a closing bucket, and how long until the deletion counts as abandoned. */
const CLOSING_POLL_MS = 50;
const CLOSING_TIMEOUT_MS = 10_000;
/** Concurrent listings of all buckets. Each holds every name. */
const LISTING_CONCURRENCY = 4;
const READ_CONCURRENCY = 32;
/** Milliseconds for which a scan of buckets may block the event loop. */
const SCAN_SLICE_MS = 10;

export class Buckets {
  readonly #listings: FairSemaphore;
  readonly #deps: BucketsDeps;
  readonly #cache: DocumentCache<Bucket>;
  /** Existence checks that have not started yet, by bucket. */
  readonly #queuedChecks = new Map<string, Promise<boolean>>();
  readonly #runningChecks = new Map<string, Promise<boolean>>();

  constructor(deps: BucketsDeps) {
    this.#deps = deps;
    this.#listings = new FairSemaphore(deps.clock, LISTING_CONCURRENCY);
    this.#cache = new DocumentCache(deps.documents, deps.clock, parseBucket);
  }

  /**
   * Returns the cached bucket, which may be a few seconds stale, or null.
   *
   * @throws DhtError if no quorum is available.
   */
  async find(name: string): Promise<Bucket | null> {
    return isBucketName(name) ? await this.#cache.get(BUCKET_PREFIX + name) : null;
  }

  /** Like `find`, but bypasses the cache. */
  async findUncached(name: string): Promise<Bucket | null> {
    this.#cache.invalidate(BUCKET_PREFIX + name);
    return await this.find(name);
  }

  async get(name: string): Promise<Bucket> {
    const bucket = await this.find(name);
    if (bucket === null) throw noSuchBucket(name);
    return bucket;
  }

  listNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(BUCKET_PREFIX);
  }

  /** Visits the named buckets that exist, in order. Holds only a few at a time, and yields to the event loop. */
  async scan(names: readonly string[], visit: (bucket: Bucket) => Promise<void> | void): Promise<void> {
    const { clock } = this.#deps;
    let yieldedAt = clock.monotonicNow();
    for (let at = 0; at < names.length; at += READ_CONCURRENCY)
      for (const bucket of await Promise.all(names.slice(at, at + READ_CONCURRENCY).map((name) => this.find(name)))) {
        if (bucket !== null) await visit(bucket);
        if (elapsedMs(yieldedAt, clock.monotonicNow()) < SCAN_SLICE_MS) continue;
        await new Promise<void>((resolve) => {
          clock.after(0, resolve);
        });
        yieldedAt = clock.monotonicNow();
      }
  }

  /**
   * Lists the buckets that the principal owns or has a grant in. Buckets that are merely public are not listed.
   *
   * @param summarize - Must not retain the bucket, whose settings can take hundreds of KiB.
   * @param isClientWaiting - False once the client has disconnected; a queued listing then fails.
   */
  async listFor<T>(
    principal: Principal,
    summarize: (bucket: Bucket) => T,
    isClientWaiting: () => boolean,
  ): Promise<readonly T[]> {
    if (principal.kind === 'anonymous') return [];
    const { grants } = principal;
    const user = getCanonicalId(principal);
    const isGranted = (name: string): boolean =>
      grants.some(({ resource }) => resource === '' || resource.startsWith(`${name}/`));
    const summaries: T[] = [];
    await this.#listings.run(user ?? '', 1, async () => {
      if (!isClientWaiting()) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
      await this.scan(await this.listNames(), (bucket) => {
        if (isAdmin(principal) || bucket.owner === user || isGranted(bucket.name)) summaries.push(summarize(bucket));
      });
    });
    return summaries;
  }

  /**
   * Creates a bucket.
   *
   * @param mayAdopt - Whether the bucket may take over objects that /v1 has already stored under its name.
   * @throws S3Error BucketAlreadyExists, BucketAlreadyOwnedByYou or InvalidBucketName.
   */
  async create(name: string, settings: Partial<BucketSettings> & { owner: string }, mayAdopt: boolean): Promise<void> {
    if (!isBucketName(name))
      throw new S3Error(
        'InvalidBucketName',
        'A bucket name must have 3 to 63 characters: lowercase letters, digits, dots and hyphens.',
      );
    const { documents } = this.#deps;
    const existing = await documents.read(BUCKET_PREFIX + name);
    if (existing === null && !mayAdopt && !(await this.#isEmpty(name)))
      throw new S3Error(
        'BucketAlreadyExists',
        `Objects already exist under ${name}/. Only an administrator can create a bucket over them.`,
      );
    const isCreated = existing === null && (await this.#insert(name, { ...newBucket(settings.owner), ...settings }));
    this.#cache.invalidate(BUCKET_PREFIX + name);
    if (isCreated) return;
    const other = await this.find(name);
    throw other?.owner === settings.owner
      ? new S3Error('BucketAlreadyOwnedByYou', 'You already own a bucket with this name.')
      : new S3Error('BucketAlreadyExists', 'The requested bucket name is not available.');
  }

  /** Returns false if the bucket exists. */
  async #insert(name: string, settings: BucketSettings): Promise<boolean> {
    const { documents } = this.#deps;
    const register = BUCKET_PREFIX + name;
    if (await documents.write(register, { name, ...settings }, { kind: 'unused' })) return true;
    if ((await documents.read(register)) !== null) return false;
    // Other nodes may still cache a deleted bucket of this name, and would apply its owner and settings to this one.
    await this.#waitForCacheExpiry();
    return await documents.write(register, { name, ...settings }, { kind: 'absent' });
  }

  /**
   * Changes the bucket's settings atomically.
   *
   * @param change - May run more than once and may throw. Returns null to change nothing.
   * @throws S3Error NoSuchBucket.
   */
  async update(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings> | null): Promise<void> {
    const name = getTargetName(target);
    const changed = await this.#deps.documents.update(BUCKET_PREFIX + name, (document) => {
      if (typeof target !== 'string' && document.createdMs !== target.createdMs) throw noSuchBucket(name);
      const settings = change(parseBucket(document));
      return settings === null ? null : { ...(document.value as object), ...settings };
    });
    this.#cache.invalidate(BUCKET_PREFIX + name);
    if (changed === null) throw noSuchBucket(name);
  }

  /** Like `update`, but returns only after the previous settings have expired from every node's cache. */
  async updateOnAllNodes(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings>): Promise<void> {
    await this.update(target, change);
    await this.#waitForCacheExpiry();
  }

  /** Waits until every node's cached settings have expired. */
  async #waitForCacheExpiry(): Promise<void> {
    if (this.#deps.isSingleNode()) return;
    await new Promise<void>((resolve) => {
      this.#deps.clock.after(SETTINGS_CACHE.maxAgeMs, resolve);
    });
  }

  /**
   * Deletes an empty bucket.
   *
   * @throws S3Error BucketNotEmpty, NoSuchBucket, or OperationAborted if the bucket changed concurrently.
   * @throws DhtError if the bucket could not be listed.
   * @see docs/internals/protocol.md#r17
   */
  async delete(target: BucketTarget): Promise<void> {
    const name = getTargetName(target);
    const register = BUCKET_PREFIX + name;
    const { documents } = this.#deps;
    await this.update(target, () => ({ state: 'closing' }));
    const closing = await documents.read(register);
    if (closing === null) throw noSuchBucket(name);
    // Writes to a reopened bucket are acknowledged, and the listing below could miss them.
    if (parseBucket(closing).state !== 'closing') throw concurrentChangeError();
    try {
      if (!(await this.#isEmpty(name)))
        throw new S3Error(
          'BucketNotEmpty',
          'The bucket you tried to delete is not empty. Delete all objects and versions first.',
        );
    } catch (error) {
      await this.#reopen(name);
      throw error;
    }
    const isDeleted = await documents.remove(register, { kind: 'version', versions: [closing.version] });
    this.#cache.invalidate(register);
    if (!isDeleted) throw concurrentChangeError();
  }

  /** Returns whether the bucket still exists, from a read that starts after this call. Call it after a write. */
  confirmExists(name: string): Promise<boolean> {
    const next = this.#queuedChecks.get(name);
    if (next !== undefined) return next;
    const previous = this.#runningChecks.get(name) ?? Promise.resolve(true);
    const check = previous
      .catch(() => true)
      .then(() => {
        this.#queuedChecks.delete(name);
        this.#runningChecks.set(name, check);
        return this.#isOpen(name);
      })
      .finally(() => {
        if (this.#runningChecks.get(name) === check) this.#runningChecks.delete(name);
      });
    this.#queuedChecks.set(name, check);
    return check;
  }

  async #isOpen(name: string): Promise<boolean> {
    const { documents, clock } = this.#deps;
    for (let waitedMs = 0; ; waitedMs += CLOSING_POLL_MS) {
      const document = await documents.read(BUCKET_PREFIX + name);
      if (document === null) return false;
      if (parseBucket(document).state === 'open') return true;
      // The DeleteBucket has crashed or is slow. The bucket now holds an object, so it must stay.
      if (waitedMs >= CLOSING_TIMEOUT_MS) return await this.#reopen(name);
      await new Promise<void>((resolve) => {
        clock.after(CLOSING_POLL_MS, resolve);
      });
    }
  }

  /** Makes a DeleteBucket in flight fail. Returns false if the bucket is already deleted. */
  async #reopen(name: string): Promise<boolean> {
    const register = BUCKET_PREFIX + name;
    const reopened = await this.#deps.documents.update(register, ({ value }) => ({
      ...(value as object),
      state: 'open',
    }));
    this.#cache.invalidate(register);
    return reopened !== null;
  }

  /** Ignores incomplete multipart uploads: they are aborted after the bucket is deleted. */
  async #isEmpty(name: string): Promise<boolean> {
    for (const prefix of [`${name}/`, `${VERSION_PREFIX}${name}/`])
      if ((await findFirst(this.#deps.objects, prefix)) !== null) return false;
    return true;
  }
}

function getTargetName(target: BucketTarget): string {
  return typeof target === 'string' ? target : target.name;
}

export function noSuchBucket(name: string): S3Error {
  return new S3Error('NoSuchBucket', 'The specified bucket does not exist', { details: { BucketName: name } });
}

function concurrentChangeError(): S3Error {
  return new S3Error('OperationAborted', 'The bucket was modified concurrently. Try again.');
}

function parseBucket(document: Document): Bucket {
  return toBucket((document.value as { readonly name: string }).name, document);
}
