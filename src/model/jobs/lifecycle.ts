/**
 * Applies lifecycle rules. The scan reads local records and can take hours, so it only nominates candidates. Each
 * deletion is a transaction that decides again, from the chosen records and the bucket's latest rules.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { isOutcomeUnknown, type Registers } from '../../common/domain/registers/register-update.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import { splitName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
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
import { formatRowName, toVersionRow } from '../records/row-names.ts';
import { scanRecords } from '../records/scan.ts';
import type { Seq } from '../records/seq.ts';
import { getAddedVersion, releaseDestroyed } from '../transaction/commit-results.ts';
import {
  findBySeq,
  planDelete,
  planDeleteVersion,
  read,
  type Guard,
  type Plan,
  type PlanContext,
} from '../transaction/plans.ts';
import type { Commit, Transactions } from '../transaction/transaction.ts';
import type { Upload } from '../uploads/upload-records.ts';
import type { Uploads } from '../uploads/uploads.ts';

export interface LifecycleDeps {
  readonly registers: Registers;
  readonly buckets: Buckets;
  readonly transactions: Transactions;
  readonly uploads: Pick<Uploads, 'abort'>;
  readonly quotas: Quotas;
  readonly clusterTime: ClusterTime;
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
  readonly version: Version;
  /** A newer version, since whose creation this one has been noncurrent. Null if this one is current. */
  readonly successor: Seq | null;
}

/** Finds the candidates among the versions of one key. */
export class CandidateFinder {
  readonly #rules: readonly LifecycleRule[];
  readonly #name: string;
  readonly #time: LifecycleTime;
  /** The oldest version so far that stays. */
  #successor: Version | null = null;
  #newerNoncurrent = 0;
  #isOnlyVersion = true;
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
      return isDue ? { version, successor: null } : null;
    }
    this.#isOnlyVersion = false;
    const required = isLostVersion(successor)
      ? Infinity
      : newerVersionsRequired(this.#rules, object, successor.modifiedMs, this.#time);
    if (this.#newerNoncurrent >= required && !isLocked(version, this.#time.nowMs, false))
      return { version, successor: successor.seq };
    this.#successor = version;
    this.#newerNoncurrent++;
    return null;
  }

  /** Call after the last version. Returns an expired object delete marker. */
  finish(): Candidate | null {
    const version = this.#successor;
    if (version?.kind !== 'delete-marker' || !this.#isOnlyVersion) return null;
    const isDue = isCurrentVersionDue(this.#rules, describeVersion(this.#name, version), true, this.#time);
    return isDue ? { version, successor: null } : null;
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

  /** Deletes a version, or hides it behind a delete marker, if it is still due. Returns null if it is not. */
  async expire(target: Pick<Bucket, 'name' | 'id'>, name: string, candidate: Candidate): Promise<Commit | null> {
    const { buckets, transactions, quotas } = this.#deps;
    const cached = await buckets.find(target.name);
    const bucket = cached?.id === target.id ? cached : await buckets.findUncached(target.name);
    if (bucket?.id !== target.id) return null;
    const { version, successor } = candidate;
    const isExpiration = successor === null && version.kind === 'object';
    const guard = this.#createGuard(name, candidate);
    const action = {
      operation: 'DeleteObject',
      bucket: bucket.name,
      key: getKey(name),
      ...(!isExpiration && { versionId: version.id, deleteMarker: version.kind === 'delete-marker' }),
    } as const;
    if (bucket.quota !== null) await quotas.prepareRelease(bucket);
    const commit = await this.#attempt(action, () =>
      transactions.run({
        name,
        bucket,
        plan: (context) =>
          isExpiration ? planDelete(context, guard, null) : planDeleteVersion(context, version.id, guard, 'none'),
        event: { type: (change) => `LifecycleExpiration:${getDeletionEvent(change)}`, principal: null },
        target: successor === null ? null : { versionId: version.id, needsVerifiedRow: true },
        freesSpace: !isExpiration || bucket.versioning !== 'enabled',
      }),
    );
    if (commit === null) return null;
    releaseDestroyed(quotas, name, commit);
    const marker = commit.change?.current.kind === 'added' && getAddedVersion(commit, { kind: 'delete-marker' }, null);
    const created = marker && { createdVersionId: marker.id, deleteMarker: true };
    this.#deps.onLifecycleAction?.({ ...action, ...created, outcome: 'success' });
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
    const isAborted = await this.#attempt(action, async () => {
      await this.#deps.uploads.abort(upload, guard);
      return true;
    });
    if (isAborted !== null) this.#deps.onLifecycleAction?.({ ...action, outcome: 'success' });
    return isAborted !== null;
  }

  /** Returns null if the transaction rejects the action: it is no longer due, or its target is locked or gone. */
  async #attempt<T>(action: Omit<LifecycleAction, 'outcome'>, run: () => Promise<T>): Promise<T | null> {
    try {
      return await run();
    } catch (error) {
      if (error instanceof ModelError) return null;
      if (error instanceof DhtError && isOutcomeUnknown(error.code))
        this.#deps.onLifecycleAction?.({ ...action, outcome: 'unknown' });
      throw error;
    }
  }

  *#checkUpload(upload: Upload): Plan<void> {
    const bucket = yield* read(() => this.#deps.buckets.findUncached(upload.bucket));
    if (bucket?.id !== upload.bucketId || !this.isUploadDue(bucket.lifecycle, upload)) throw createNotDueError();
  }

  #createGuard(name: string, candidate: Candidate): Guard {
    return (version, context) => this.#checkVersion(name, candidate, version, context);
  }

  *#checkVersion(name: string, candidate: Candidate, version: Version | null, context: PlanContext): Plan<void> {
    const { head, bucket: planned } = context;
    // The ID "null" may belong to a newer version by now.
    if (version?.seq !== candidate.version.seq || head.current === null || planned === null) throw createNotDueError();
    // The tags and age of a lost version are unknown.
    if (isLostVersion(version)) throw createNotDueError();
    const bucket = yield* read(() => this.#deps.buckets.findUncached(planned.name));
    // The versioning state decides whether an expiration destroys the object.
    if (bucket?.id !== planned.id || bucket.versioning !== planned.versioning) throw createNotDueError();
    // A recovery since the nomination may have rolled the key back.
    if (this.#deps.buckets.isReplicationHeld(bucket)) throw createNotDueError();
    const object = describeVersion(name, version);
    if (candidate.successor === null) {
      const isMarker = version.kind === 'delete-marker';
      const isDue = version === head.current && isCurrentVersionDue(bucket.lifecycle, object, isMarker, this.getTime());
      // Removing a marker that hides a version would restore the object.
      if (!isDue || (isMarker && (yield* hasOlderVersion(version)))) throw createNotDueError();
      return;
    }
    // While the successor exists, this version has been noncurrent ever since the successor was created.
    const successor = yield* findBySeq(head, candidate.successor);
    if (successor === null || isLostVersion(successor)) throw createNotDueError();
    const required = newerVersionsRequired(bucket.lifecycle, object, successor.modifiedMs, this.getTime());
    // Behind a lost head, the newest row may be the current version.
    const margin = isLostVersion(head.current) && required > 0 ? 1 : 0;
    const between = { name, above: version.seq, below: head.current.seq };
    if (!(yield* read(() => this.#hasVersionsBetween(between, required + margin)))) throw createNotDueError();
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

function* hasOlderVersion({ prev }: Version): Plan<boolean> {
  return prev !== null && (yield* read((key) => key.readNewestVersion(prev))) !== null;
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
