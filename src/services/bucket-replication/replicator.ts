/** Brings one key at the target to its current state. Source: protocol#outbox. */
import { LRUCache } from 'lru-cache';
import { getBallotWallMs, parseBallot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import { unquote } from '../../common/s3-client/listing.ts';
import type { Fields } from '../../common/s3-client/s3-client.ts';
import { isResponse, S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { Action } from '../../iam/access/actions.ts';
import { decide, type Authorization } from '../../iam/access/decision.ts';
import { createAdminUser, ROOT_USER } from '../../iam/access/principal.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { isArchived } from '../../model/buckets/copy-state.ts';
import {
  findReplicationRule,
  REPLICATION_SUBSCRIPTION,
  type ReplicationConfig,
} from '../../model/buckets/replication-rules.ts';
import { isKeyUnavailable } from '../../model/encryption/key-service-client.ts';
import { DeliveryEvidence, isItemFailure, ItemError } from '../../model/jobs/item-error.ts';
import type { Jobs } from '../../model/jobs/jobs.ts';
import type { FoundMetadata, FoundObject, ObjectReader } from '../../model/objects/object-reader.ts';
import { getImportOrigin, type ObjectVersion, type Tags } from '../../model/records/object-version.ts';
import type { CopyFailure } from '../../model/records/records.ts';
import { toSeq } from '../../model/records/seq.ts';
import { diffFields, getFields, wasCopiedWithTags, type CopyFields } from './copy-fields.ts';
import type { CopyRecords } from './copy-records.ts';
import { uploadCopy } from './copy-upload.ts';
import { BusyError } from './lease.ts';
import {
  buildCopyHeaders,
  classifyObstacle,
  findObstacle,
  formatSourceId,
  getLeadSeconds,
  hasOtherMetadata,
  isAmbiguousKey,
  isAheadOfSource,
  isCopy,
  isCopyOfLaterVersion,
  isCurrentCopy,
  isForeign,
  isOwnCopy,
} from './object-copy.ts';
import type { ReplicationMetrics } from './replication-metrics.ts';
import { isThrottling, type KeyState, type TargetClient } from './target-client.ts';
import { FOLDER_KEYS, predictLostFields, type TargetProbes } from './target-probe.ts';
import type { Targets } from './targets.ts';
import type { TargetTransfers, Transfer } from './transfer.ts';

export type ReplicatedBucket = Bucket & { readonly replication: ReplicationConfig };

export interface ReplicatorDeps {
  readonly buckets: Pick<Buckets, 'isReplicationHeld'>;
  readonly reader: Pick<ObjectReader, 'find' | 'findDeleteRevision' | 'isAfterDiscard' | 'isDirty' | 'get'>;
  readonly jobs: Pick<Jobs, 'markChanged'>;
  readonly targets: Targets;
  readonly probes: TargetProbes;
  readonly transfers: TargetTransfers;
  readonly copyRecords: CopyRecords;
  readonly metrics: ReplicationMetrics;
  readonly scope: TaskScope;
  readonly clusterTime: ClusterTime;
  /** Reports the keys that the target will not list once this key has a copy. Returns whether there are any. */
  readonly reportHiddenKeys: (client: TargetClient, bucket: ReplicatedBucket, key: string) => Promise<boolean>;
  readonly hasAncestor: (client: TargetClient, bucket: ReplicatedBucket, key: string) => Promise<boolean>;
}

interface Attempt {
  readonly replicatesDeletes: boolean;
  /** The target has rejected the key's last delivery. */
  readonly isRetry: boolean;
}

/** The outbox stops waiting for a delivery after 30 seconds, so its own limits do not cover long transfers. */
const MAX_RUNNING_PER_BUCKET = 160;
const MAX_RUNNING = 512;
const BUSY_WAIT_MS = 5_000;
const MAX_ROUNDS = 4;
/** Fewer failures in a row may be transient. */
const PERSISTENT_FAILURES = 3;
/** Errors that concern one object and would recur. Only the next comparison retries them. */
const OBJECT_REJECTIONS = new Set([
  ...['EntityTooLarge', 'InvalidArgument', 'InvalidTag', 'InvalidURI', 'KeyTooLongError', 'MetadataTooLarge'],
  ...['NotImplemented', 'XMinioInvalidObjectName', 'XMinioInvalidResourceName'],
]);
export const READ_CURRENT = { versionId: null, customerKey: null, wantBody: true } as const;

export class Replicator {
  readonly #deps: ReplicatorDeps;
  /** By "bucket/key". The promises never reject. */
  readonly #running = new Map<string, Promise<unknown>>();
  readonly #evidence = new DeliveryEvidence();
  /** Consecutive failures other than outages, by "bucket/key". */
  readonly #failures = new LRUCache<string, number>({
    maxSize: 2 ** 20,
    sizeCalculation: (_, name) => 64 + name.length,
  });

  constructor(deps: ReplicatorDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves once the target has a state that the key had after this call, or the object was reported as not
   * replicable. A transfer goes on if the caller stops waiting, and a later call finds its result.
   *
   * @throws ItemError, S3ClientError, BusyError or DhtError. The caller should retry.
   */
  async replicate(bucket: ReplicatedBucket, key: string): Promise<void> {
    const rule = findReplicationRule(bucket.replication, key);
    if (rule === null) return;
    this.#checkNotHeld(bucket);
    const name = `${bucket.name}/${key}`;
    const previous = this.#running.get(name);
    if (previous !== undefined) await this.#deps.scope.withTimeout(previous, BUSY_WAIT_MS);
    if (this.#running.has(name) || !this.#hasRoom(bucket)) throw new BusyError('Earlier transfers are still running.');
    const failures = this.#failures.get(name) ?? 0;
    this.#failures.delete(name);
    const attempt = { replicatesDeletes: rule.replicatesDeletes, isRetry: failures > 0 };
    const work = this.#deliver(bucket, key, attempt).finally(() => this.#running.delete(name));
    const recordFailure = (error: unknown): void => {
      if (isItemFailure(error) || isThrottling(error)) this.#failures.set(name, failures + 1);
      if (!(error instanceof BusyError)) this.#deps.metrics.recordProblem('failed', bucket.name, String(error));
    };
    this.#running.set(name, work.catch(recordFailure));
    await work;
  }

  /** Whether this node's last deliveries of the key were rejected, or the last one was skipped. */
  isFailing({ name }: Bucket, key: string): boolean {
    return (this.#failures.get(`${name}/${key}`) ?? 0) >= PERSISTENT_FAILURES;
  }

  /** Has the outbox replicate the key. Returns false if the key has no head that could carry the flag. */
  enqueue(bucket: Bucket, key: string): Promise<boolean> {
    return this.#deps.jobs.markChanged(bucket, key, REPLICATION_SUBSCRIPTION);
  }

  isEnqueued(bucket: Bucket, key: string): Promise<boolean> {
    return this.#deps.reader.isDirty(authorizeRead(bucket, key), REPLICATION_SUBSCRIPTION);
  }

  /** Returns the key's current object, or null. */
  async findCurrent(bucket: Bucket, key: string): Promise<ObjectVersion | null> {
    return (await this.find(bucket, key))?.version ?? null;
  }

  /** Returns when the key's current object last changed, in Unix milliseconds, or null if it has none. */
  async findChangedMs(bucket: Bucket, key: string): Promise<number | null> {
    const found = await this.find(bucket, key);
    const ballot = found && parseBallot(found.revision);
    return found && (ballot === null ? 0 : getBallotWallMs(ballot));
  }

  /** Returns null if the version is no longer current. @throws ModelError KmsKeyDisabled */
  async open(bucket: Bucket, key: string, { seq }: ObjectVersion): Promise<FoundObject | null> {
    const source = await this.#deps.reader.get(authorizeRead(bucket, key), READ_CURRENT);
    return source.kind === 'found' && source.version.seq === seq ? source : null;
  }

  async find(bucket: Bucket, key: string): Promise<FoundMetadata | null> {
    const found = await this.#deps.reader.find(authorizeRead(bucket, key), null);
    return found.kind === 'found' ? found : null;
  }

  #checkNotHeld(bucket: Bucket): void {
    if (this.#deps.buckets.isReplicationHeld(bucket)) throw createHeldError(bucket);
  }

  #hasRoom({ name }: Bucket): boolean {
    const inBucket = [...this.#running.keys()].filter((running) => running.startsWith(`${name}/`));
    return this.#running.size < MAX_RUNNING && inBucket.length < MAX_RUNNING_PER_BUCKET;
  }

  async #deliver(bucket: ReplicatedBucket, key: string, attempt: Attempt): Promise<void> {
    const client = await this.#deps.targets.connectFor(bucket.replication);
    await this.#converge(client, bucket, key, attempt).catch(async (error: unknown) => {
      await this.#recordTargetError(bucket, key, error).catch(() => undefined);
      // A target that throttles writes may still serve listings.
      const isRejected = isThrottling(error)
        ? this.#evidence.recordFailure(client.bucketUrl, key)
        : await client.isObjectError(error);
      throw isRejected ? new ItemError(`The target rejects it: ${String(error)}`) : error;
    });
    this.#evidence.recordSuccess(client.bucketUrl, key);
  }

  /** An outage is worth a write only where the status may have to explain a delayed expiration. */
  async #recordTargetError(bucket: Bucket, key: string, error: unknown): Promise<void> {
    if (!(error instanceof S3ClientError)) return;
    const isDenied = isResponse(error, 403);
    if (!isDenied && (bucket.lifecycle.length === 0 || !isArchived(bucket, key))) return;
    const found = await this.find(bucket, key);
    if (found !== null) await this.#deps.copyRecords.update(bucket, found, isDenied ? 'denied' : 'unavailable');
  }

  /**
   * Another node may deliver a newer state and clear the key's flag while this write is in flight. So any writer
   * to the target reads the source again afterward. If it fails to, the periodic comparison finds the old copy.
   */
  async #converge(
    client: TargetClient,
    bucket: ReplicatedBucket,
    key: string,
    { replicatesDeletes, isRetry }: Attempt,
  ): Promise<void> {
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const found = await this.find(bucket, key);
      // The read may have waited for a recovery.
      this.#checkNotHeld(bucket);
      const version = found?.version ?? null;
      const isChanged =
        found === null
          ? replicatesDeletes && (await this.#delete(client, bucket, key))
          : await this.#copy(client, bucket, key, found, isRetry);
      if (!isChanged || (await this.#isCurrent(bucket, key, version))) return;
      // This write may have replaced the confirmed copy of a newer version.
      const newer = await this.find(bucket, key);
      if (newer !== null) await this.#deps.copyRecords.update(bucket, newer, 'absent');
      if (await this.enqueue(bucket, key)) return;
    }
    throw new BusyError('The key keeps changing.');
  }

  async #isCurrent(bucket: Bucket, key: string, version: ObjectVersion | null): Promise<boolean> {
    const current = await this.findCurrent(bucket, key);
    return (current && formatSourceId(bucket, current)) === (version && formatSourceId(bucket, version));
  }

  /** Returns whether the key must be read again. Deletes only if the key's head records a delete. */
  async #delete(client: TargetClient, bucket: ReplicatedBucket, key: string): Promise<boolean> {
    if ((await this.#deps.probes.findKeyObstacle(client, bucket, key)) !== null) return false;
    const copy = isAmbiguousKey(key) ? null : await client.headObject(key);
    if (copy === null || !isOwnCopy(copy, bucket)) return false;
    const revision = await this.#deps.reader.findDeleteRevision(authorizeRead(bucket, key));
    if (this.#isAhead(copy, bucket, revision)) return await this.#keepCopy(bucket, key, null);
    await client.retry(async (isRetry) => {
      if (!isRetry || (await this.#isCurrent(bucket, key, null))) await client.deleteObject(key);
    });
    this.#deps.metrics.recordSuccess('deleted');
    return true;
  }

  /** Returns false if the target needed no change or cannot take the object. */
  async #copy(
    client: TargetClient,
    bucket: ReplicatedBucket,
    key: string,
    found: FoundMetadata,
    isRetry: boolean,
  ): Promise<boolean> {
    const { version, revision } = found;
    const { probes, metrics, copyRecords, reportHiddenKeys, hasAncestor } = this.#deps;
    const obstacle = findObstacle(key, version) ?? (await probes.findKeyObstacle(client, bucket, key));
    if (obstacle !== null) return await this.#giveUp(bucket, found, classifyObstacle(version), obstacle);
    const state = await client.inspectKey(key);
    const copy = state.object;
    const fields = getFields(version);
    const restored = copy !== null && isCurrentCopy(copy, bucket, version) ? await client.readFields(key, copy) : null;
    const differing = diffFields(fields, restored?.fields ?? fields);
    if (restored?.isPartial === true) return await this.#giveUp(bucket, found, 'metadata', describeLoss(differing));
    const isMatching = restored !== null && differing.length === 0;
    await copyRecords.update(bucket, found, isMatching ? 'matching' : 'absent');
    if (isMatching) return false;
    const losses = await probes.getLosses(client, bucket);
    const mayCollide = copy === null && losses.includes(FOLDER_KEYS);
    if (mayCollide && ((await hasAncestor(client, bucket, key)) || (await client.hasVersions(`${key}/`))))
      return await this.#giveUp(bucket, found, 'object-key', `the target does not preserve ${FOLDER_KEYS}`);
    const isBackfill = await this.#isBackfill(bucket, key, found);
    if (isBackfill && (await hasNewerWrite(client, bucket, { key, version }, state))) {
      await copyRecords.update(bucket, found, 'conflict');
      return this.#skip(bucket, 'the target has a newer object or delete marker');
    }
    if (copy !== null && this.#isAhead(copy, bucket, revision)) return await this.#keepCopy(bucket, key, found);
    const isRollback = copy !== null && isCopyOfLaterVersion(copy, bucket, version);
    if (isRollback && (await this.#deps.reader.isAfterDiscard(authorizeRead(bucket, key))))
      return await this.#keepCopy(bucket, key, found);
    const hidesKeys = copy === null && (await reportHiddenKeys(client, bucket, key));
    try {
      const source = await this.open(bucket, key, version);
      if (source === null) return true;
      const lost = [...predictLostFields(fields, losses), ...differing, ...(restored?.carried ?? [])];
      let stored = null as CopyFields | null;
      const send = async (headers: Fields): Promise<CopyFields | null> =>
        (stored = await this.#send(bucket, { client, key, source, headers, isRetry }, version));
      const missing = await uploadCopy({ fields, lost, hasCopy: restored !== null, send });
      if (missing.length > 0) await this.#giveUp(bucket, found, 'metadata', describeLoss(missing));
      else if (stored !== null) await copyRecords.update(bucket, found, 'intact');
    } catch (error) {
      // The key is retried on its own, so that the bucket's unencrypted objects do not wait for it.
      if (isKeyUnavailable(error)) throw new ItemError(error.message);
      if (!isObjectRejection(error)) throw error;
      return await this.#giveUp(bucket, found, error instanceof ModelError ? 'kms-key' : 'rejected', error.message);
    }
    metrics.recordSuccess('copied');
    // A comparison during the transfer has found nothing hidden yet.
    if (hidesKeys) await reportHiddenKeys(client, bucket, key);
    return true;
  }

  /** Returns the fields that a restore would find, or null if the target has another state of the key by now. */
  async #send(
    bucket: ReplicatedBucket,
    transfer: Omit<Transfer, 'targetName' | 'isWanted'>,
    version: ObjectVersion,
  ): Promise<CopyFields | null> {
    const { client, key } = transfer;
    await this.#deps.transfers.run({
      ...transfer,
      targetName: bucket.replication.destination.target,
      headers: { ...transfer.headers, ...buildCopyHeaders(bucket, version) },
      isWanted: () => this.#isCurrent(bucket, key, version),
    });
    const copy = await client.headObject(key);
    return copy !== null && isCurrentCopy(copy, bucket, version) ? (await client.readFields(key, copy)).fields : null;
  }

  /** Whether the version precedes the configuration, and no client has since changed it or made it current again. */
  async #isBackfill(bucket: ReplicatedBucket, key: string, { version, revision }: FoundMetadata): Promise<boolean> {
    const { configuredMs } = bucket.replication;
    if (version.modifiedMs >= configuredMs) return false;
    const ballot = parseBallot(revision);
    // The commit that imports an old version can follow the configuration.
    if (ballot === null || getBallotWallMs(ballot) < configuredMs || toSeq(ballot) === version.seq) return true;
    return await this.#deps.reader.isAfterDiscard(authorizeRead(bucket, key));
  }

  #isAhead(copy: ReadonlyMap<string, string>, bucket: Bucket, revision: string): boolean {
    return isAheadOfSource(copy, bucket, revision, this.#deps.clusterTime.getTimestamp());
  }

  /** Returns true if the key has changed since `version` was read, which explains a newer copy without any loss. */
  async #keepCopy(bucket: Bucket, key: string, found: FoundMetadata | null): Promise<boolean> {
    if (!(await this.#isCurrent(bucket, key, found?.version ?? null))) return true;
    if (found !== null) await this.#deps.copyRecords.update(bucket, found, 'conflict');
    return this.#skip(bucket, 'the target has a copy that the source may have lost');
  }

  /** Skips the key, and has its delivery check for a gap. */
  async #giveUp(bucket: Bucket, found: FoundMetadata, failure: CopyFailure, reason: string): Promise<false> {
    this.#failures.set(found.name, PERSISTENT_FAILURES);
    await this.#deps.copyRecords.update(bucket, found, failure);
    return this.#skip(bucket, reason);
  }

  #skip(bucket: Bucket, reason: string): false {
    this.#deps.metrics.recordProblem('skipped', bucket.name, reason);
    return false;
  }
}

/** Whether another writer may have replaced or deleted the key at the target after this version was written. */
async function hasNewerWrite(
  client: TargetClient,
  bucket: Bucket,
  { key, version }: { readonly key: string; readonly version: ObjectVersion },
  { object, hasDeleteMarker }: KeyState,
): Promise<boolean> {
  if (object !== null) {
    const leadSeconds = getLeadSeconds(object, version);
    if (!isForeign(object, bucket, version) || leadSeconds < 0) return false;
    if (unquote(object.get('etag') ?? '') !== version.content.etag) return true;
    // The same bytes are a seed, unless the version has another origin, which may have replicated later changes.
    if (getImportOrigin(version) === null) return false;
    // MinIO's replicas keep the time of their source. A change of metadata advances it, but a change of tags does not.
    if (leadSeconds > 0 && hasOtherMetadata(object, version)) return true;
    return await hasOtherTags(client, key, object, version.protection.tags);
  }
  if (!hasDeleteMarker) return false;
  const deletion = await client.describeDeletion(key);
  // The server that an imported version came from may have replicated a later delete.
  if (deletion === null) return getImportOrigin(version) !== null;
  // A deleted copy is damage to the backup, which the comparison repairs.
  if (deletion.object !== null && !isForeign(deletion.object, bucket, version)) return false;
  return deletion.deletedMs >= version.modifiedMs;
}

/** Whether the tags of the target's object differ from these. Without permission, compares the counts. */
async function hasOtherTags(
  client: TargetClient,
  key: string,
  object: ReadonlyMap<string, string>,
  tags: Tags,
): Promise<boolean> {
  const count = Number(object.get('x-amz-tagging-count') ?? 0);
  // The target may not store tags.
  if (count === 0 && isCopy(object)) return !wasCopiedWithTags(object, tags);
  if (count !== tags.length) return true;
  if (count === 0) return false;
  const found = await client.getTags(key).catch((error: unknown) => {
    if (error instanceof S3ClientError && error.status === 403) return [];
    throw error;
  });
  const own = new Map(tags);
  return found.some(([name, value]) => own.get(name) !== value);
}

export function isReplicated(bucket: Bucket | null): bucket is ReplicatedBucket {
  return bucket !== null && bucket.replication !== null;
}

export function hasEnabledRule({ rules }: ReplicationConfig): boolean {
  return rules.some(({ isEnabled }) => isEnabled);
}

export function createHeldError({ name }: Bucket): DhtError {
  return new DhtError(
    'DHT_ERR_NOT_FOUND',
    `The replication of ${name} is held. Unless this is a rehearsal or a trial, copy back anything lost, ` +
      `and then run "dht replication resume ${name}".`,
  );
}

export function authorizeRead(bucket: Bucket, key: string | null): Authorization {
  return authorizeAsAdmin(bucket, key === null ? 's3:ListBucket' : 's3:GetObject', key);
}

/** Only an administrator can configure replication or start a restore, so both have an administrator's permissions. */
export function authorizeAsAdmin({ name, access }: Bucket, action: Action, key: string | null): Authorization {
  const principal = createAdminUser(ROOT_USER);
  const decision = decide({ principal, action, bucket: name, key, settings: access, conditionValues: () => [] });
  if (decision.kind !== 'granted') throw new Error('An administrator may access every bucket.');
  return decision.authorization;
}

function describeLoss(names: readonly string[]): string {
  return `its data is copied, but the target has no space for ${names.slice(0, 5).join(', ')}`;
}

function isObjectRejection(error: unknown): error is Error {
  if (error instanceof ModelError) return error.code === 'KmsKeyDisabled';
  return error instanceof S3ClientError && OBJECT_REJECTIONS.has(error.code);
}
