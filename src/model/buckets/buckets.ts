/**
 * Creates, updates, lists and deletes buckets. There are no multi-key transactions, so DeleteBucket uses a state
 * machine to handle writes in flight on other nodes:
 *
 *   open --DeleteBucket--> closing --empty--> deleted --CreateBucket--> open, with a new ID
 *     ^                       |
 *     '--not empty, or write--'
 *
 * A writer rereads the bucket after each commit (`confirmExists`). If it is open, any later DeleteBucket will find the
 * object. If it is closing, the writer reopens it. If it is deleted, the object carries a dead bucket ID and is
 * invisible. Source: protocol#buckets.
 */
import { HLC_STEPS_PER_MS } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isDataLost, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { createNoSuchBucketError, ModelError } from '../../common/domain/errors/model-error.ts';
import { findBucketNameProblem, isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ConditionValues } from '../../iam/access/condition-keys.ts';
import type { Principal } from '../../iam/access/principal.ts';
import { createBucketFilter } from '../../iam/access/visibility.ts';
import { DocumentCache, SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Document, Documents } from '../../documents/documents.ts';
import { BUCKET_PREFIX } from '../../documents/reserved-names.ts';
import { decodeHead, decodeRow } from '../records/record-codec.ts';
import { BUILT_IN_STAMP, isBuiltIn, isInBucket, type EventSegment } from '../records/records.ts';
import { getTablePrefix } from '../records/row-names.ts';
import { scanRecords } from '../records/scan.ts';
import { toSeq, type Seq } from '../records/seq.ts';
import {
  BUILT_IN_BUCKET,
  isHeld,
  newBucket,
  toBucket,
  type Bucket,
  type BucketRecord,
  type BucketSettings,
} from './bucket.ts';
import { decodeBucketRecord, encodeBucketSettings } from './bucket-codec.ts';
import { planDroppingBucket, type KeyScanDeps } from './legacy/key-scan.ts';
import { MinioConversion } from './minio-conversion.ts';
import { REPLICATION_SUBSCRIPTION } from './replication-rules.ts';
import type { S3Defaults } from './s3-defaults.ts';
import { throwIfDisconnected } from '../../common/domain/registers/object-operation.ts';
import { Coalescer } from '../../common/pacing/coalescer.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';

interface BucketListOptions {
  readonly prefix?: string;
  readonly after?: string;
  readonly limit?: number;
  /** For the conditions of s3:ListAllMyBuckets. By default, all are unknown. */
  readonly conditionValues?: ConditionValues;
}

export interface BucketsDeps extends KeyScanDeps {
  readonly documents: Documents;
  readonly clock: Clock;
  /** Whether this is the only node in the cluster. */
  readonly isSingleNode: () => boolean;
  /** The epoch of the latest forced recovery or snapshot restore in this node's layout, or 0. */
  readonly getRecoveryEpoch: () => number;
  /** Tries to deliver the bucket's waiting events, which would otherwise block DeleteBucket. */
  readonly flushOutbox: (bucket: Bucket) => Promise<void>;
  /** Awaited by an update that sets a quota. */
  readonly onQuotaSet?: (name: string) => Promise<void>;
  /** If absent, new buckets get no further settings. */
  readonly getS3Defaults?: () => S3Defaults;
  /** Set for `dht server`. It does not follow the S3 profile, which must not change existing buckets. */
  readonly migratesLeadingSlash?: boolean;
}

/** A name refers to whichever bucket currently has it. A `Bucket` never refers to a later bucket of the same name. */
export type BucketTarget = string | Pick<Bucket, 'name' | 'id'>;

const READ_CONCURRENCY = 32;
const EMPTINESS_PAGE_SIZE = 100;
/** After this long, no cache holds a deleted bucket, unless the nodes' clocks differ by almost as much. */
const RECENT_DELETION_MS = 24 * 3600_000;

/** Every method throws DhtError if the system records have no quorum. */
export class Buckets {
  /** Whether this node migrates the buckets whose `leadingSlash` is `unset` (key-names.ts). */
  readonly migratesLeadingSlash: boolean;
  readonly minioConversion: MinioConversion;
  readonly #deps: BucketsDeps;
  readonly #cache: DocumentCache<Bucket>;
  readonly #openIds = new Coalescer((name: string) => this.#readOpenId(name));
  readonly #latest = new Coalescer((name: string) => this.#readLatest(name));

  constructor(deps: BucketsDeps) {
    this.#deps = deps;
    this.migratesLeadingSlash = deps.migratesLeadingSlash === true;
    this.minioConversion = new MinioConversion(deps.documents, deps.clock);
    this.#cache = new DocumentCache(deps.documents, deps.clock, (document) =>
      parseBucket(document, this.migratesLeadingSlash),
    );
  }

  /** Returns the cached bucket or null. It is a few seconds stale if this node has missed an invalidation. */
  find(name: string): Promise<Bucket | null> {
    return Promise.resolve(isBucketName(name) ? this.#cache.get(BUCKET_PREFIX + name) : null);
  }

  /** Like `find`, but bypasses the cache. */
  async findUncached(name: string): Promise<Bucket | null> {
    this.#cache.invalidate(BUCKET_PREFIX + name);
    return await this.find(name);
  }

  /** Like `findUncached`, for frequent calls: they share reads, and requests go on using an unchanged cache entry. */
  findLatest(name: string): Promise<Bucket | null> {
    return this.#latest.run(name);
  }

  /** Returns the settings that this node last read, however outdated. They must authorize nothing. */
  findLastKnown(name: string): Bucket | undefined {
    return this.#cache.getLastKnown(BUCKET_PREFIX + name);
  }

  /** Returns newer settings of the same bucket, or `bucket` itself. Null if no change is known since it was read. */
  revalidate(bucket: Bucket): Promise<Bucket> | null {
    if (isBuiltIn(bucket) || this.#cache.isCurrent(BUCKET_PREFIX + bucket.name, bucket)) return null;
    return this.find(bucket.name).then((latest) =>
      latest?.id === bucket.id && latest.generation > bucket.generation ? latest : bucket,
    );
  }

  /** Like `find`. @throws ModelError NoSuchBucket. */
  async get(name: string): Promise<Bucket> {
    const bucket = await this.find(name);
    if (bucket === null) throw createNoSuchBucketError(name);
    return bucket;
  }

  /**
   * Classifies the bucket ID in a head, from a quorum read. Only `deleted` is evidence that the head may be purged. An
   * `unknown` ID means that the bucket's record was lost or restored from an older copy.
   */
  async getIdState(name: string, id: Seq): Promise<'live' | 'deleted' | 'unknown'> {
    if (isBuiltIn({ id })) return 'live';
    const record = await this.#readRecord(name);
    if (record === null || id < record.firstId || id > record.id) return 'unknown';
    if (id < record.id || record.state === 'deleted') return 'deleted';
    // The caller's view was stale, and so may be the cache.
    this.#cache.invalidate(BUCKET_PREFIX + name);
    return 'live';
  }

  /**
   * Call this after reading something under the bucket's name that carries no bucket ID. It belongs to the bucket only
   * if the bucket still exists, because an authorization can outlive it.
   *
   * @throws DhtError DHT_ERR_OVERLOADED if the bucket was deleted. A retry is authorized without it.
   */
  async checkNotDeleted({ name, id }: Pick<Bucket, 'name' | 'id'>): Promise<void> {
    const record = await this.#readRecord(name);
    if (record?.id === id && record.state !== 'deleted') return;
    this.#cache.invalidate(BUCKET_PREFIX + name);
    throw new DhtError('DHT_ERR_OVERLOADED', 'the bucket was deleted during the request');
  }

  getRecoveryEpoch(): number {
    return this.#deps.getRecoveryEpoch();
  }

  /** Call after reading the state to act on: a read that was waiting for a quorum can return what a recovery left. */
  isReplicationHeld(bucket: BucketSettings): boolean {
    return isHeld(bucket, this.getRecoveryEpoch());
  }

  listNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(BUCKET_PREFIX);
  }

  /**
   * Visits the named buckets that exist, in order. Holds only a few at a time, and yields to the event loop.
   *
   * @param onLost - Called for a bucket whose record is lost. Returns a stand-in to visit, or null. Without it, the
   *   scan fails with DHT_ERR_DATA_LOST.
   */
  async scan(
    names: readonly string[],
    visit: (bucket: Bucket) => Promise<void> | void,
    { isDone = () => false, onLost }: { isDone?: () => boolean; onLost?: (name: string) => Bucket | null } = {},
  ): Promise<void> {
    const find = (name: string): Promise<Bucket | null> =>
      this.find(name).catch((error: unknown) => {
        if (onLost === undefined || !isDataLost(error)) throw error;
        return onLost(name);
      });
    for (let at = 0; at < names.length && !isDone(); at += READ_CONCURRENCY)
      for (const bucket of await Promise.all(names.slice(at, at + READ_CONCURRENCY).map(find))) {
        if (bucket !== null) await runInSlice(this.#deps.clock, () => visit(bucket));
      }
  }

  /**
   * Lists the buckets that the principal owns or has a grant or policy for. Merely public buckets are not listed.
   * A bucket whose record is lost has the built-in ID, no owner and default settings, which must authorize nothing.
   *
   * @param summarize - Must not retain the bucket, whose settings can take hundreds of KiB.
   * @param isClientWaiting - False once the client has disconnected; the listing then fails.
   * @param page - Selects the first `limit` such buckets whose names start with `prefix` and follow `after`.
   */
  async listFor<T>(
    principal: Principal,
    summarize: (bucket: Bucket) => Promise<T> | T,
    isClientWaiting: () => boolean,
    { prefix = '', after = '', limit = Infinity, conditionValues = () => undefined }: BucketListOptions = {},
  ): Promise<readonly T[]> {
    if (principal.kind === 'anonymous') return [];
    const isVisible = await runInSlice(this.#deps.clock, () => createBucketFilter(principal, conditionValues));
    const summaries: T[] = [];
    const names = (await this.listNames()).filter((name) => name.startsWith(prefix) && name > after);
    const visit = async (bucket: Bucket): Promise<void> => {
      throwIfDisconnected(isClientWaiting);
      if (summaries.length < limit && isVisible(bucket)) summaries.push(await summarize(bucket));
    };
    const onLost = (name: string): Bucket => ({ ...BUILT_IN_BUCKET, name });
    await this.scan(names, visit, { isDone: () => summaries.length >= limit, onLost });
    return summaries;
  }

  /**
   * Creates a bucket.
   *
   * @param mayAdopt - Whether the bucket may take over the unadopted objects under its name.
   * @throws ModelError BucketAlreadyExists, BucketAlreadyOwnedByYou or InvalidBucketName.
   */
  async create(name: string, settings: Partial<BucketSettings> & { owner: string }, mayAdopt: boolean): Promise<void> {
    const problem = findBucketNameProblem(name);
    if (problem !== null) throw new ModelError('InvalidBucketName', problem);
    const existing = await this.#deps.documents.read(BUCKET_PREFIX + name);
    const isAvailable = existing === null || parseBucket(existing) === null;
    if (isAvailable && !mayAdopt && (await this.hasUnadoptedObjects(name)))
      throw new ModelError(
        'BucketAlreadyExists',
        `Objects already exist under ${name}/. Only an administrator can create a bucket over them.`,
      );
    const initial = { ...(await this.getDefaults(settings.owner)), ...settings };
    const isCreated = isAvailable && (await this.#insert(name, initial, existing));
    this.#cache.invalidate(BUCKET_PREFIX + name);
    if (isCreated) return;
    throw (await this.find(name))?.owner === settings.owner
      ? new ModelError('BucketAlreadyOwnedByYou', 'You already own a bucket with this name.')
      : new ModelError('BucketAlreadyExists', 'The requested bucket name is not available.');
  }

  /** Creates a bucket unless one with this valid name exists or has ever existed. Nodes may try concurrently. */
  async createOnce(name: string, owner: string): Promise<'created' | 'exists' | 'deleted'> {
    const record = await this.#readRecord(name);
    if (record !== null) return record.state === 'deleted' ? 'deleted' : 'exists';
    const isCreated = await this.#insert(name, await this.getDefaults(owner), null);
    return isCreated ? 'created' : 'exists';
  }

  /** Whether the bucket accepts ACLs without effect, as MinIO does. */
  async ignoresAcls({ access }: Bucket): Promise<boolean> {
    return !access.hasAcls && (await this.minioConversion.isConverted());
  }

  /** Returns the settings of a new bucket. */
  async getDefaults(owner: string): Promise<BucketSettings> {
    const ownership = (await this.minioConversion.isConverted()) ? 'BucketOwnerEnforced' : null;
    return { ...newBucket(owner), ownership, ...this.#deps.getS3Defaults?.().newBucket };
  }

  /** Whether there are objects under a name that no bucket has. See `isInBucket`. */
  hasUnadoptedObjects(name: string): Promise<boolean> {
    return this.#hasVersions(name, BUILT_IN_STAMP.id);
  }

  /**
   * Changes the bucket's settings atomically.
   *
   * @param change - May run more than once and may throw. Returns null to change nothing.
   * @throws ModelError NoSuchBucket.
   */
  async update(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings> | null): Promise<void> {
    const name = getTargetName(target);
    let setsQuota = false as boolean;
    const changed = await this.#deps.documents.update(BUCKET_PREFIX + name, (document) => {
      const bucket = parseBucket(document);
      if (bucket === null || (typeof target !== 'string' && bucket.id !== target.id))
        throw createNoSuchBucketError(name);
      const settings = change(bucket);
      setsQuota = Boolean(settings?.quota);
      return settings === null ? null : { ...(document.value as object), ...settings };
    });
    if (changed === null) throw createNoSuchBucketError(name);
    if (setsQuota) await this.#deps.onQuotaSet?.(name);
  }

  /** Like `update`, but returns only once no node uses the previous settings, even if one is unreachable. */
  async updateOnAllNodes(target: BucketTarget, change: (bucket: Bucket) => Partial<BucketSettings>): Promise<void> {
    await this.update(target, change);
    await this.#waitForAllNodes(getTargetName(target));
  }

  /**
   * Makes another user the owner. The previous owner's grants in the bucket's ACL pass to the new one.
   *
   * @param owner - A canonical user ID.
   */
  transferOwnership(target: BucketTarget, owner: string): Promise<void> {
    return this.updateOnAllNodes(target, (bucket) => ({
      owner,
      acl:
        bucket.acl?.map((grant) =>
          'user' in grant.grantee && grant.grantee.user === bucket.owner
            ? { ...grant, grantee: { user: owner } }
            : grant,
        ) ?? null,
    }));
  }

  /**
   * Deletes an empty bucket. Undelivered events count as content. Open multipart uploads are aborted later.
   *
   * @throws ModelError BucketNotEmpty, NoSuchBucket, or OperationAborted if the bucket changed concurrently.
   */
  async delete(target: BucketTarget): Promise<void> {
    const name = getTargetName(target);
    const { documents, clock, flushOutbox } = this.#deps;
    const cached = await this.find(name);
    // The events of removed notification rules wait until a delivery discards them.
    if (cached !== null && (cached.subscriptions.length > 0 || cached.notifications !== undefined))
      await flushOutbox(cached);
    await this.update(target, () => ({ state: 'closing' }));
    const closing = await documents.read(BUCKET_PREFIX + name);
    const bucket = closing && parseBucket(closing);
    if (closing === null || bucket === null) throw createNoSuchBucketError(name);
    // Writes to a reopened bucket are acknowledged, and the scan below could miss them.
    if (bucket.state !== 'closing' || (typeof target !== 'string' && bucket.id !== target.id))
      throw createConcurrentChangeError();
    try {
      await this.#checkEmpty(bucket);
    } catch (error) {
      await this.#reopen(name);
      throw error;
    }
    const deleted: BucketRecord = {
      state: 'deleted',
      name,
      id: bucket.id,
      firstId: bucket.firstId,
      deletedMs: clock.wallNow(),
    };
    const unchanged = { kind: 'version', versions: [closing.version] } as const;
    const isDeleted = await documents.write(BUCKET_PREFIX + name, deleted, unchanged, { isHidden: true });
    if (!isDeleted) throw createConcurrentChangeError();
  }

  /**
   * Returns whether the bucket still exists, from a read that starts after this call, and makes any DeleteBucket in
   * flight fail. Call it after a commit and before delivering events. Concurrent callers share one read.
   */
  async confirmExists({ name, id }: Pick<Bucket, 'name' | 'id'>): Promise<boolean> {
    const exists = (await this.#openIds.run(name)) === id;
    if (!exists) this.#cache.invalidate(BUCKET_PREFIX + name);
    return exists;
  }

  async #readOpenId(name: string): Promise<Seq | null> {
    const record = await this.#readRecord(name);
    return getOpenId(record?.state === 'closing' ? await this.#reopen(name) : record);
  }

  async #readLatest(name: string): Promise<Bucket | null> {
    const document = await this.#deps.documents.read(BUCKET_PREFIX + name);
    const known = this.findLastKnown(name);
    if (document !== null && known?.generation === toSeq(document.version)) return known;
    this.#cache.invalidate(BUCKET_PREFIX + name);
    return document && parseBucket(document, this.migratesLeadingSlash);
  }

  async #readRecord(name: string): Promise<BucketRecord | null> {
    const document = await this.#deps.documents.read(BUCKET_PREFIX + name);
    return document && decodeBucketRecord(document.value);
  }

  /** Makes a DeleteBucket in flight fail, unless it has already succeeded. Returns the resulting record. */
  async #reopen(name: string): Promise<BucketRecord | null> {
    const record = await this.#deps.documents.update(BUCKET_PREFIX + name, ({ value }) =>
      decodeBucketRecord(value).state === 'closing' ? { ...(value as object), state: 'open' } : null,
    );
    return record === null ? null : decodeBucketRecord(record);
  }

  /** Returns false if another request created the bucket first. @param deleted - The name's previous record. */
  async #insert(name: string, settings: BucketSettings, deleted: Document | null): Promise<boolean> {
    const { documents, clock } = this.#deps;
    const previous = (deleted?.value ?? null) as Extract<BucketRecord, { state: 'deleted' }> | null;
    // Other nodes may still cache the deleted bucket, and would answer for this one as if it were empty.
    if (previous !== null && clock.wallNow() - previous.deletedMs < RECENT_DELETION_MS)
      await this.#waitForAllNodes(name);
    const naming = settings.leadingSlash === 'dropped' ? await planDroppingBucket(this.#deps, name) : {};
    const createdMs = clock.wallNow();
    // IDs increase even if the clock does not. The time keeps them unique even if the previous record is lost.
    const hlc = Math.max(Math.floor(createdMs) * HLC_STEPS_PER_MS, parseInt(previous?.id ?? '0', 16) + 1);
    const id = toSeq({ epoch: 0, hlc });
    const record: BucketRecord = { ...settings, ...naming, name, id, firstId: previous?.firstId ?? id, createdMs };
    const condition =
      deleted === null ? ({ kind: 'absent' } as const) : ({ kind: 'version', versions: [deleted.version] } as const);
    return await documents.write(BUCKET_PREFIX + name, encodeBucketSettings(record), condition, { freesSpace: false });
  }

  async #checkEmpty({ name, id }: Bucket): Promise<void> {
    if (await this.#hasVersions(name, id))
      throw new ModelError(
        'BucketNotEmpty',
        'The bucket you tried to delete is not empty. Delete all objects and versions first.',
      );
    // Events move from heads to segments, so scanning in this order cannot miss any.
    const segments = { prefix: `${getTablePrefix('events')}${name}/`, limit: EMPTINESS_PAGE_SIZE };
    for await (const { record } of scanRecords(this.#deps.registers, segments, 'skip'))
      if (decodeRow<EventSegment>(record).events.some(({ bucketId }) => bucketId === id))
        throw createUndeliveredEventsError();
  }

  /**
   * Whether any key under the name has a version that the bucket with this ID contains or would adopt.
   *
   * @throws ModelError BucketNotEmpty if a key without versions has undelivered changes.
   */
  async #hasVersions(name: string, id: Seq): Promise<boolean> {
    const heads = { prefix: `${name}/`, limit: EMPTINESS_PAGE_SIZE, includesHidden: true };
    for await (const { record } of scanRecords(this.#deps.registers, heads, 'include')) {
      // A lost head may have versions, even locked ones.
      if (isLostRecord(record)) return true;
      const head = decodeHead(record);
      const { current, bucket, events, dirty } = head;
      if (current !== null && isInBucket(head, id)) return true;
      // A dead target must not keep the bucket alive. It misses only deletes, and so keeps more than it should.
      const isDirty = Object.keys(dirty).some((subscription) => subscription !== REPLICATION_SUBSCRIPTION);
      if (events.some(({ bucketId }) => bucketId === id) || (bucket.id === id && !isBuiltIn(bucket) && isDirty))
        throw createUndeliveredEventsError();
    }
    return false;
  }

  /** Resolves once every node has confirmed that it uses no earlier record of the bucket, or its cache has expired. */
  async #waitForAllNodes(name: string): Promise<void> {
    const { documents, clock, isSingleNode } = this.#deps;
    if (isSingleNode()) return;
    const sleeper = new Sleeper(clock);
    const expiry = sleeper.wait(SETTINGS_CACHE.maxAgeMs);
    const confirmation = documents.invalidate(BUCKET_PREFIX + name, { drainsWrites: true });
    if ((await Promise.race([confirmation, expiry])) !== true) await expiry;
    sleeper.stop();
  }
}

function getTargetName(target: BucketTarget): string {
  return typeof target === 'string' ? target : target.name;
}

function getOpenId(record: BucketRecord | null): Seq | null {
  return record?.state === 'open' ? record.id : null;
}

function createConcurrentChangeError(): ModelError {
  return new ModelError('OperationAborted', 'The bucket was modified concurrently. Try again.');
}

function createUndeliveredEventsError(): ModelError {
  return new ModelError('BucketNotEmpty', 'The bucket has changes that have not been delivered to its subscriptions.');
}

function parseBucket({ value, version }: Document, migratesLeadingSlash = false): Bucket | null {
  const record = decodeBucketRecord(value);
  return record.state === 'deleted' ? null : toBucket(record, toSeq(version), migratesLeadingSlash);
}
