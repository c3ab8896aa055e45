/**
 * Applies lifecycle rules. The scan reads local records and can take hours, so it only nominates candidates. Each
 * deletion is a transaction that decides again, from the chosen records and the bucket's latest rules.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { isOutcomeUnknown, type Registers } from '../../common/domain/registers/register-update.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import { splitName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { findWaitCause } from '../buckets/copy-state.ts';
import {
  findExpiration,
  isCurrentVersionDue,
  isUploadDue,
  listNoncurrentDueTimes,
  newerVersionsRequired,
  type LifecycleObject,
  type LifecycleRule,
  type LifecycleTime,
} from '../buckets/lifecycle-rules.ts';
import type { Quotas } from '../buckets/quotas.ts';
import { getDeletionEvent } from '../objects/objects.ts';
import { isLostVersion } from '../records/lost-versions.ts';
import { isLocked, type Version } from '../records/object-version.ts';
import type { EventType, Head } from '../records/records.ts';
import { formatRowName, toVersionRow } from '../records/row-names.ts';
import { scanRecords } from '../records/scan.ts';
import { formatVersionId, NULL_VERSION_ID, type Seq } from '../records/seq.ts';
import { getAddedVersion, releaseDestroyed } from '../transaction/commit-results.ts';
import { listEventSubscriptions } from '../transaction/next-head.ts';
import {
  findBySeq,
  planDelete,
  planDeleteBatch,
  planDeleteVersion,
  read,
  runPlan,
  type Change,
  type Guard,
  type Plan,
  type PlanContext,
} from '../transaction/plans.ts';
import type { Commit, TransactionRequest, Transactions } from '../transaction/transaction.ts';
import type { Upload } from '../uploads/upload-records.ts';
import type { Uploads } from '../uploads/uploads.ts';

export interface LifecycleDeps {
  readonly registers: Registers;
  readonly localReplica: Pick<LocalReplica, 'shouldBorrowReserve'>;
  readonly buckets: Buckets;
  readonly transactions: Transactions;
  readonly uploads: Pick<Uploads, 'abort'>;
  readonly quotas: Quotas;
  readonly clusterTime: ClusterTime;
  /** Called after each commit that a subscription of the bucket must receive. */
  readonly onPublished: (bucket: string) => void;
  readonly onLifecycleAction?: ((action: LifecycleAction) => void) | undefined;
}

/** A deletion or abort that a rule caused, or may have caused if `outcome` is "unknown". */
export interface LifecycleAction {
  readonly operation: 'DeleteObject' | 'AbortMultipartUpload';
  readonly bucket: string | null;
  readonly key: string | null;
  readonly versionId?: string;
  readonly createdVersionId?: string;
  readonly deleteMarker?: boolean;
  readonly uploadId?: string;
  readonly outcome: 'success' | 'unknown';
}

/** A version that appears to be due. */
export interface Candidate {
  readonly version: Pick<Version, 'kind' | 'seq' | 'id'>;
  /** A newer version, since whose creation this one has been noncurrent. Null if this one is current. */
  readonly successor: Seq | null;
}

/**
 * The candidates of one transaction. If there are several, they are newest first and have the same successor. That
 * successor may follow them, if it is a delete marker that their deletion leaves expired.
 */
export type Batch = [Candidate, ...Candidate[]];

/** A key as the scan saw it. */
export interface ScannedKey extends Pick<Head, 'revision'> {
  readonly bucket: Pick<Bucket, 'name' | 'id'>;
  /** The full name, "bucket/key". */
  readonly name: string;
}

interface KeyWithBucket {
  readonly name: string;
  readonly head: Head;
  /** Read after the head's current version had reached this state. */
  readonly bucket: Bucket;
}

type PreparedPlan = Pick<TransactionRequest, 'plan' | 'readsRows'>;

/** The row changes of a batch must fit into a head that is full of metadata and events. */
const MAX_BATCH_SIZE = 32;

/** Finds the candidates among the versions of one key. */
export class CandidateFinder {
  readonly #rules: readonly LifecycleRule[];
  readonly #name: string;
  readonly #time: LifecycleTime;
  /** The oldest version so far that stays. */
  #successor: Version | null = null;
  #newerNoncurrent = 0;
  #nextDueMs = Infinity;

  constructor(rules: readonly LifecycleRule[], name: string, time: LifecycleTime) {
    this.#rules = rules;
    this.#name = name;
    this.#time = time;
  }

  /** If there was no candidate, these versions and rules have none before this time, in Unix milliseconds. */
  get nextDueMs(): number {
    return this.#nextDueMs;
  }

  /** Call for each version, newest first. */
  visit(version: Version): Candidate | null {
    const successor = this.#successor;
    const object = describeVersion(this.#name, version);
    this.#updateNextDue(version, object);
    if (successor === null) {
      this.#successor = version;
      const isDue =
        version.kind === 'object' &&
        !isLostVersion(version) &&
        isCurrentVersionDue(this.#rules, object, false, this.#time);
      return isDue ? nominate(version, null) : null;
    }
    const required = isLostVersion(successor)
      ? Infinity
      : newerVersionsRequired(this.#rules, object, successor.modifiedMs, this.#time);
    if (this.#newerNoncurrent >= required && !isLocked(version, this.#time.nowMs, false))
      return nominate(version, successor.seq);
    this.#successor = version;
    this.#newerNoncurrent++;
    return null;
  }

  /** Call after the last version. Returns a delete marker that is expired once the other candidates are gone. */
  finish(): Candidate | null {
    const version = this.#successor;
    if (version?.kind !== 'delete-marker' || this.#newerNoncurrent > 0) return null;
    const isDue = isCurrentVersionDue(this.#rules, describeVersion(this.#name, version), true, this.#time);
    return isDue ? nominate(version, null) : null;
  }

  #updateNextDue(version: Version, object: LifecycleObject): void {
    const { nowMs, dayMs } = this.#time;
    const unlockMs = (version.kind === 'object' ? version.protection.retention?.untilMs : null) ?? Infinity;
    const times =
      this.#successor === null
        ? [findExpiration(this.#rules, object, dayMs)?.atMs ?? Infinity]
        : [unlockMs, ...listNoncurrentDueTimes(this.#rules, object, this.#successor.modifiedMs, dayMs)];
    this.#nextDueMs = Math.min(this.#nextDueMs, ...times.filter((atMs) => atMs > nowMs));
  }
}

/** Every method throws DhtError if the cluster fails. The next scan then tries again. */
export class Lifecycle {
  readonly #deps: LifecycleDeps;
  readonly #dayMs: number;

  constructor(deps: LifecycleDeps, dayMs: number) {
    this.#deps = deps;
    this.#dayMs = dayMs;
  }

  getTime(): LifecycleTime {
    return { nowMs: this.#deps.clusterTime.getConfirmed(), dayMs: this.#dayMs };
  }

  /** Divides a key's candidates, in the order of `CandidateFinder`, into transactions. */
  createBatches(bucketName: string, name: string, candidates: readonly Candidate[]): Batch[] {
    const bucket = this.#deps.buckets.findLastKnown(bucketName);
    const maxSize = bucket !== undefined && needsEventPerVersion(bucket, name) ? 1 : MAX_BATCH_SIZE;
    const batches: Batch[] = [];
    for (const candidate of candidates) {
      const last = batches.at(-1);
      if (last !== undefined && last.length < maxSize && canShareBatch(last[0], candidate)) last.push(candidate);
      else batches.push([candidate]);
    }
    return batches;
  }

  /** Deletes the versions, or hides one behind a delete marker. Returns null unless all of them are still due. */
  async expire(key: ScannedKey, batch: Batch): Promise<Commit | null> {
    const { bucket: target, name } = key;
    const { buckets, transactions, quotas } = this.#deps;
    const cached = await buckets.find(target.name);
    const bucket = cached?.id === target.id ? cached : await buckets.findUncached(target.name);
    if (bucket?.id !== target.id) return null;
    const [{ version, successor }] = batch;
    const addsMarker = isCurrentObject(batch[0]) && becomesNoncurrent(bucket, version);
    const freesSpace = !addsMarker || (await this.#mayMarkerUseReserve(bucket, name));
    const actions = batch.map((candidate) => describeDeletion(bucket, name, candidate));
    if (bucket.quota !== null) await quotas.prepareRelease(bucket);
    const plan = await this.#preparePlan(key, batch, bucket);
    const commit = await this.#attempt(actions, () =>
      transactions.run({
        name,
        bucket,
        ...plan,
        archives: addsMarker,
        event: { type: getEventType, principal: null },
        target: successor === null || batch.length > 1 ? null : { versionId: version.id, needsVerifiedRow: true },
        freesSpace,
        obeysBacklogLimit: addsMarker,
      }),
    );
    if (commit === null) return null;
    releaseDestroyed(quotas, name, commit);
    if (isPublished(name, commit)) this.#deps.onPublished(bucket.name);
    const marker = commit.change?.current.kind === 'added' && getAddedVersion(commit, { kind: 'delete-marker' }, null);
    const created = marker && { createdVersionId: marker.id, deleteMarker: true };
    for (const action of actions) this.#deps.onLifecycleAction?.({ ...action, ...created, outcome: 'success' });
    return commit;
  }

  isUploadDue(rules: readonly LifecycleRule[], upload: Upload): boolean {
    return isUploadDue(rules, upload, this.getTime());
  }

  /**
   * Aborts an incomplete multipart upload if it is still due. Returns whether it did.
   *
   * @param guard - Decides that in place of the bucket's rules, and throws ModelError if it is not.
   */
  async abort(upload: Upload, guard = (): Plan<void> => this.#checkUpload(upload)): Promise<boolean> {
    const { bucket, key, id: uploadId } = upload;
    const action = { operation: 'AbortMultipartUpload', bucket, key, uploadId } as const;
    const isAborted = await this.#attempt([action], async () => {
      await this.#deps.uploads.abort(upload, guard);
      return true;
    });
    if (isAborted !== null) this.#deps.onLifecycleAction?.({ ...action, outcome: 'success' });
    return isAborted !== null;
  }

  /** A delete marker takes space, but without it, no rule could ever free a volume that is full of current versions. */
  async #mayMarkerUseReserve({ lifecycle }: Bucket, name: string): Promise<boolean> {
    const freesLater = lifecycle.some(
      ({ isEnabled, noncurrent, prefix }) => isEnabled && noncurrent?.kept === 0 && getKey(name).startsWith(prefix),
    );
    return freesLater && (await this.#deps.localReplica.shouldBorrowReserve());
  }

  /** Returns null if the transaction rejects the action: it is no longer due, or its target is locked or gone. */
  async #attempt<T>(actions: Omit<LifecycleAction, 'outcome'>[], run: () => Promise<T>): Promise<T | null> {
    try {
      return await run();
    } catch (error) {
      if (error instanceof ModelError) return null;
      if (error instanceof DhtError && isOutcomeUnknown(error.code))
        for (const action of actions) this.#deps.onLifecycleAction?.({ ...action, outcome: 'unknown' });
      throw error;
    }
  }

  *#checkUpload(upload: Upload): Plan<void> {
    const bucket = yield* read(() => this.#deps.buckets.findLatest(upload.bucket));
    if (bucket?.id !== upload.bucketId || !this.isUploadDue(bucket.lifecycle, upload)) throw createNotDueError();
  }

  /**
   * In an unversioned bucket, reading the rules first lets the plan run inside the Paxos round, like a client's delete.
   * Those rules are valid only for the revision that the scan saw before, because later tags may rely on later rules.
   */
  async #preparePlan({ name, revision }: ScannedKey, batch: Batch, cached: Bucket): Promise<PreparedPlan> {
    const [candidate] = batch;
    if (batch.length > 1) return { plan: (context) => this.#planBatch(name, batch, context), readsRows: true };
    const plan: PreparedPlan['plan'] = (context) => this.#planSingle(name, candidate, context);
    const latest = canExpireInRound(cached, candidate) ? await this.#deps.buckets.findLatest(cached.name) : null;
    if (latest?.id !== cached.id || !canExpireInRound(latest, candidate)) return { plan, readsRows: true };
    const guard: Guard = (found, { head }) =>
      this.#checkCurrent({ name, head, bucket: latest }, requireNominated(candidate, found), []);
    return {
      plan: (context) => (context.head.revision === revision ? planDelete(context, guard, null) : plan(context)),
    };
  }

  #planSingle(name: string, candidate: Candidate, context: PlanContext): Plan<Change | null> {
    const guard: Guard = (found) => this.#requireDue(name, [candidate], [requireNominated(candidate, found)], context);
    return isCurrentObject(candidate)
      ? planDelete(context, guard, null)
      : planDeleteVersion(context, candidate.version.id, guard, 'none');
  }

  *#planBatch(name: string, batch: Batch, context: PlanContext): Plan<Change> {
    if (needsEventPerVersion(context.bucket, name)) throw createNotDueError();
    const found = yield* read((key, ciphers) =>
      Promise.all(batch.map(({ version }) => runPlan(findBySeq(context.head, version.seq), key, ciphers))),
    );
    const versions = batch.map((candidate, i) => requireNominated(candidate, found[i] ?? null));
    yield* this.#requireDue(name, batch, versions, context);
    return yield* planDeleteBatch(context, versions);
  }

  /** @param versions - Those of the batch, as the transaction has read them. */
  *#requireDue(name: string, batch: Batch, versions: Version[], context: PlanContext): Plan<void> {
    const key = { name, head: context.head, bucket: yield* this.#readBucket(context) };
    const noncurrent = versions.filter((_, i) => batch[i]?.successor !== null);
    const current = versions[noncurrent.length];
    if (noncurrent.length > 0) yield* this.#checkNoncurrent(key, batch[0], noncurrent);
    if (current !== undefined) yield* this.#checkCurrent(key, current, noncurrent);
  }

  /** @param expired - The noncurrent versions that the same commit deletes, newest first. */
  *#checkCurrent({ name, head, bucket }: KeyWithBucket, version: Version, expired: Version[]): Plan<void> {
    const object = describeVersion(name, version);
    const isMarker = version.kind === 'delete-marker';
    const isDue = version === head.current && isCurrentVersionDue(bucket.lifecycle, object, isMarker, this.getTime());
    if (findWaitCause(bucket, object.key, head) !== null) throw createNotDueError();
    // Removing a marker that hides a version would restore the object.
    if (!isDue || (isMarker && (yield* hasOtherVersion([version, ...expired])))) throw createNotDueError();
  }

  /** @param candidate - That of the newest of the versions. */
  *#checkNoncurrent({ name, head, bucket }: KeyWithBucket, candidate: Candidate, versions: Version[]): Plan<void> {
    if (head.current === null || candidate.successor === null) throw createNotDueError();
    // While the successor exists, these versions have been noncurrent ever since the successor was created.
    const successor = yield* findBySeq(head, candidate.successor);
    if (successor === null || isLostVersion(successor)) throw createNotDueError();
    const countRequired = (version: Version): number =>
      newerVersionsRequired(bucket.lifecycle, describeVersion(name, version), successor.modifiedMs, this.getTime());
    const required = Math.max(...versions.map(countRequired));
    // Behind a lost head, the newest row may be the current version.
    const margin = isLostVersion(head.current) && required > 0 ? 1 : 0;
    const between = { name, above: candidate.version.seq, below: head.current.seq };
    if (!(yield* read(() => this.#hasVersionsBetween(between, required + margin)))) throw createNotDueError();
  }

  *#readBucket({ bucket: planned }: PlanContext): Plan<Bucket> {
    const bucket = yield* read(() => this.#deps.buckets.findLatest(planned.name));
    // The versioning state decides whether an expiration destroys the object.
    if (bucket?.id !== planned.id || bucket.versioning !== planned.versioning) throw createNotDueError();
    // A recovery since the nomination may have rolled the key back.
    if (this.#deps.buckets.isReplicationHeld(bucket)) throw createNotDueError();
    return bucket;
  }

  async #hasVersionsBetween(range: { name: string; above: Seq; below: Seq }, required: number): Promise<boolean> {
    if (required === 0 || required === Infinity) return required === 0;
    const { name, above, below } = range;
    const prefix = formatRowName(name, { table: 'version', id: '' });
    const from = { name: formatRowName(name, toVersionRow(below)), isInclusive: false };
    const end = formatRowName(name, toVersionRow(above));
    let count = 0;
    const limit = Math.min(required, MAX_LIST_PAGE_SIZE);
    for await (const row of scanRecords(this.#deps.registers, { prefix, from, limit }, 'skip')) {
      if (row.name >= end) return false;
      if (++count === required) return true;
    }
    return false;
  }
}

/** Omits the metadata, because many candidates can be waiting. */
function nominate({ kind, seq, id }: Version, successor: Seq | null): Candidate {
  return { version: { kind, seq, id }, successor };
}

function requireNominated(candidate: Candidate, version: Version | null): Version {
  // The ID "null" may belong to a newer version by now.
  if (version?.seq !== candidate.version.seq) throw createNotDueError();
  // The tags and age of a lost version are unknown.
  if (isLostVersion(version)) throw createNotDueError();
  return version;
}

function isCurrentObject({ version, successor }: Candidate): boolean {
  return successor === null && version.kind === 'object';
}

/** Whether an expiration keeps the current version. With versioning suspended, it replaces only the null version. */
function becomesNoncurrent({ versioning }: Bucket, { id }: Candidate['version']): boolean {
  return versioning === 'enabled' || (versioning === 'suspended' && id !== NULL_VERSION_ID);
}

/** A replication hold must be checked after the key is read. */
function canExpireInRound({ versioning, replication, replicationHold }: Bucket, candidate: Candidate): boolean {
  return isCurrentObject(candidate) && versioning === 'off' && !replication && replicationHold !== 'held';
}

/** Excludes the null version, and imported IDs, whose aliases would not fit into the head. */
function canShareBatch(first: Candidate, next: Candidate): boolean {
  const hasNativeId = ({ version }: Candidate): boolean => version.id === formatVersionId(version.seq);
  return first.successor === (next.successor ?? next.version.seq) && hasNativeId(first) && hasNativeId(next);
}

function needsEventPerVersion(bucket: Bucket, name: string): boolean {
  return listEventSubscriptions(bucket, name, 'LifecycleExpiration:Delete').length > 0;
}

function isPublished(name: string, { bucket, change }: Commit): boolean {
  if (bucket.subscriptions.some(({ kind }) => kind === 'latest-state')) return true;
  return change !== null && listEventSubscriptions(bucket, name, getEventType(change)).length > 0;
}

function getEventType(change: Change): EventType {
  return `LifecycleExpiration:${getDeletionEvent(change)}`;
}

function describeDeletion(bucket: Bucket, name: string, candidate: Candidate): Omit<LifecycleAction, 'outcome'> {
  const { id, kind } = candidate.version;
  const version = !isCurrentObject(candidate) && { versionId: id, deleteMarker: kind === 'delete-marker' };
  return { operation: 'DeleteObject', bucket: bucket.name, key: getKey(name), ...version };
}

/** Whether a version lies between or below these, which are newest first. An unbroken chain of `prev` needs no read. */
function* hasOtherVersion(versions: readonly Version[]): Plan<boolean> {
  for (const [i, { prev }] of versions.entries()) {
    const expected = versions[i + 1]?.seq;
    if (prev === null || prev === expected) continue;
    if ((yield* read((key) => key.readNewestVersion(prev)))?.seq !== expected) return true;
  }
  return false;
}

function describeVersion(name: string, version: Version): LifecycleObject {
  const object = version.kind === 'object' ? version : null;
  const { modifiedMs } = version;
  return { key: getKey(name), size: object?.content.size ?? 0, tags: object?.protection.tags ?? [], modifiedMs };
}

function getKey(name: string): string {
  return splitName(name)?.key ?? '';
}

function createNotDueError(): ModelError {
  return new ModelError('PreconditionFailed', 'The lifecycle rule no longer applies.');
}
