/**
 * Buckets: made, changed, listed and deleted. Nothing in the ring spans names, so deleting takes care of writes that
 * are under way elsewhere:
 *
 *   open --delete--> closing --it is empty--> gone
 *     ^                 |
 *     '--it isn't-------'
 *
 * Whoever wrote an object looks at the bucket again afterwards (`confirm`): while it is open, the object will be seen
 * by anybody who closes it later; once it is gone, the writer takes the object back. Writes of the same moment share
 * one look.
 */
import { canonicalIdOf, isOwner, type Principal } from '../access/principal.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import { DocumentCache, SETTINGS_CACHE } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { BUCKET_PREFIX, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { bucketOf, isBucketName, newBucket, type Bucket, type BucketSettings } from './bucket.ts';
import { findFirst } from './find-first.ts';
import { S3Error } from './s3-error.ts';

export interface BucketsDeps {
  readonly documents: Documents;
  readonly objects: Pick<ObjectService, 'list'>;
  readonly clock: Clock;
  /** Whether the ring has no other node. */
  readonly isAlone: () => boolean;
}

/** A name means whichever bucket has it now. A bucket means that one, and not a later bucket of the same name. */
export type BucketTarget = string | Pick<Bucket, 'name' | 'createdMs'>;

/** Milliseconds between two looks at a bucket that somebody is deleting, and until it counts as abandoned. */
const CLOSING_POLL_MS = 50;
const CLOSING_MS_MAX = 10_000;
/** Concurrent listings of all buckets. Each holds every name. */
const LISTINGS_MAX = 4;
const READ_CONCURRENCY = 32;
/** Milliseconds for which a scan of buckets may block the event loop. */
const SCAN_SLICE_MS = 10;

export class Buckets {
  readonly #listings: FairSemaphore;
  readonly #deps: BucketsDeps;
  readonly #cache: DocumentCache<Bucket>;
  /** Looks that have not begun yet, by bucket. */
  readonly #confirming = new Map<string, Promise<boolean>>();
  readonly #looking = new Map<string, Promise<boolean>>();

  constructor(deps: BucketsDeps) {
    this.#deps = deps;
    this.#listings = new FairSemaphore(deps.clock, LISTINGS_MAX);
    this.#cache = new DocumentCache(deps.documents, deps.clock, parseBucket);
  }

  /** Null: there is none. May be some seconds old. Rejects with a DhtError when the ring can't tell. */
  async find(name: string): Promise<Bucket | null> {
    return isBucketName(name) ? await this.#cache.get(BUCKET_PREFIX + name) : null;
  }

  /** The same, as it is now. */
  async findNow(name: string): Promise<Bucket | null> {
    this.#cache.forget(BUCKET_PREFIX + name);
    return await this.find(name);
  }

  async get(name: string): Promise<Bucket> {
    const bucket = await this.find(name);
    if (bucket === null) throw noSuchBucket(name);
    return bucket;
  }

  names(): Promise<readonly string[]> {
    return this.#deps.documents.names(BUCKET_PREFIX);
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
   * @param isAwaited - False once the client has disconnected; a queued listing then fails.
   */
  async allOf<T>(
    principal: Principal,
    summarize: (bucket: Bucket) => T,
    isAwaited: () => boolean,
  ): Promise<readonly T[]> {
    if (principal.kind === 'anonymous') return [];
    const { grants } = principal;
    const user = canonicalIdOf(principal);
    const isGranted = (name: string): boolean =>
      grants.some(({ resource }) => resource === '' || resource.startsWith(`${name}/`));
    const summaries: T[] = [];
    await this.#listings.run(user ?? '', 1, async () => {
      if (!isAwaited()) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
      await this.scan(await this.names(), (bucket) => {
        if (isOwner(principal) || bucket.owner === user || isGranted(bucket.name)) summaries.push(summarize(bucket));
      });
    });
    return summaries;
  }

  /**
   * `mayAdopt`: also over objects that are there already, which somebody stored over /v1. BucketAlreadyExists,
   * BucketAlreadyOwnedByYou, InvalidBucketName.
   */
  async create(name: string, settings: Partial<BucketSettings> & { owner: string }, mayAdopt: boolean): Promise<void> {
    if (!isBucketName(name))
      throw new S3Error('InvalidBucketName', 'A bucket has 3 to 63 lower-case letters, digits, dots and dashes.');
    const { documents } = this.#deps;
    const existing = await documents.read(BUCKET_PREFIX + name);
    if (existing === null && !mayAdopt && !(await this.#isEmpty(name)))
      throw new S3Error(
        'BucketAlreadyExists',
        `Objects below ${name}/ exist without a bucket; only an operator can make the bucket over them.`,
      );
    const isCreated = existing === null && (await this.#insert(name, { ...newBucket(settings.owner), ...settings }));
    this.#cache.forget(BUCKET_PREFIX + name);
    if (isCreated) return;
    const other = await this.find(name);
    throw other?.owner === settings.owner
      ? new S3Error('BucketAlreadyOwnedByYou', 'You have a bucket of this name already.')
      : new S3Error('BucketAlreadyExists', 'Somebody has a bucket of this name already.');
  }

  /** Returns false if the bucket exists. */
  async #insert(name: string, settings: BucketSettings): Promise<boolean> {
    const { documents } = this.#deps;
    const register = BUCKET_PREFIX + name;
    if (await documents.write(register, { name, ...settings }, { kind: 'unused' })) return true;
    if ((await documents.read(register)) !== null) return false;
    // Other nodes may still cache a deleted bucket of this name, and would apply its owner and settings to this one.
    await this.#untilKnown();
    return await documents.write(register, { name, ...settings }, { kind: 'absent' });
  }

  /**
   * Changes the bucket's settings atomically.
   *
   * @param change - May run more than once and may throw. Returns null to change nothing.
   * @throws S3Error NoSuchBucket.
   */
  async update(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings> | null): Promise<void> {
    const name = nameOf(target);
    const changed = await this.#deps.documents.change(BUCKET_PREFIX + name, (document) => {
      if (typeof target !== 'string' && document.createdMs !== target.createdMs) throw noSuchBucket(name);
      const settings = change(parseBucket(document));
      return settings === null ? null : { ...(document.value as object), ...settings };
    });
    this.#cache.forget(BUCKET_PREFIX + name);
    if (changed === null) throw noSuchBucket(name);
  }

  /** Like `update`, but returns only after the previous settings have expired from every node's cache. */
  async updateEverywhere(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings>): Promise<void> {
    await this.update(target, change);
    await this.#untilKnown();
  }

  /** Until every node has what was changed. */
  async #untilKnown(): Promise<void> {
    if (this.#deps.isAlone()) return;
    await new Promise<void>((resolve) => {
      this.#deps.clock.after(SETTINGS_CACHE.oldMs, resolve);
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
    const name = nameOf(target);
    const register = BUCKET_PREFIX + name;
    const { documents } = this.#deps;
    await this.update(target, () => ({ state: 'closing' }));
    const closing = await documents.read(register);
    if (closing === null) throw noSuchBucket(name);
    // Writes to a reopened bucket are acknowledged, and the listing below could miss them.
    if (parseBucket(closing).state !== 'closing') throw changedMeanwhile();
    try {
      if (!(await this.#isEmpty(name)))
        throw new S3Error('BucketNotEmpty', 'The bucket still has objects or versions of them.');
    } catch (error) {
      await this.#reopen(name);
      throw error;
    }
    const isGone = await documents.remove(register, { kind: 'version', versions: [closing.version] });
    this.#cache.forget(register);
    if (!isGone) throw changedMeanwhile();
  }

  /** Whether the bucket is there after a write that is over now. */
  confirm(name: string): Promise<boolean> {
    const next = this.#confirming.get(name);
    if (next !== undefined) return next;
    const before = this.#looking.get(name) ?? Promise.resolve(true);
    const looking = before
      .catch(() => true)
      .then(() => {
        this.#confirming.delete(name);
        this.#looking.set(name, looking);
        return this.#isOpen(name);
      })
      .finally(() => {
        if (this.#looking.get(name) === looking) this.#looking.delete(name);
      });
    this.#confirming.set(name, looking);
    return looking;
  }

  async #isOpen(name: string): Promise<boolean> {
    const { documents, clock } = this.#deps;
    for (let waitedMs = 0; ; waitedMs += CLOSING_POLL_MS) {
      const document = await documents.read(BUCKET_PREFIX + name);
      if (document === null) return false;
      if (parseBucket(document).state === 'open') return true;
      // The DeleteBucket has crashed or is slow. The bucket now holds an object, so it must stay.
      if (waitedMs >= CLOSING_MS_MAX) return await this.#reopen(name);
      await new Promise<void>((resolve) => {
        clock.after(CLOSING_POLL_MS, resolve);
      });
    }
  }

  /** Makes a DeleteBucket in flight fail. Returns false if the bucket is already deleted. */
  async #reopen(name: string): Promise<boolean> {
    const register = BUCKET_PREFIX + name;
    const reopened = await this.#deps.documents.change(register, ({ value }) => ({
      ...(value as object),
      state: 'open',
    }));
    this.#cache.forget(register);
    return reopened !== null;
  }

  /** Ignores incomplete multipart uploads: they are aborted after the bucket is deleted. */
  async #isEmpty(name: string): Promise<boolean> {
    for (const prefix of [`${name}/`, `${VERSION_PREFIX}${name}/`])
      if ((await findFirst(this.#deps.objects, prefix)) !== null) return false;
    return true;
  }
}

function nameOf(target: BucketTarget): string {
  return typeof target === 'string' ? target : target.name;
}

export function noSuchBucket(name: string): S3Error {
  return new S3Error('NoSuchBucket', 'The specified bucket does not exist', { details: { BucketName: name } });
}

function changedMeanwhile(): S3Error {
  return new S3Error('OperationAborted', 'Somebody changed the bucket at the same time; try again.');
}

function parseBucket(document: Document): Bucket {
  return bucketOf((document.value as { readonly name: string }).name, document);
}
