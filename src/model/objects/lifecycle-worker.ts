/**
 * Applies lifecycle rules. The node that owns a bucket's register scans its versions and multipart uploads.
 *
 * A scan can take hours, so the listing only nominates candidates. Each deletion is decided again from the current
 * rules and the current record, and is conditional on that record.
 */
import { decide, type Authorization } from '../access/decision.ts';
import { createAdminUser } from '../access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { BUCKET_PREFIX } from '../documents/reserved-names.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { getLastModifiedMs, getObjectSize, getTags } from './attributes.ts';
import type { Bucket } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import {
  isCurrentVersionDue,
  isUploadDue,
  newerVersionsRequired,
  type LifecycleObject,
  type LifecycleRule,
  type LifecycleTime,
} from './lifecycle-rules.ts';
import { listVersions, type ListedVersion, type VersionsRequest } from './listing.ts';
import { isLocked } from './object-lock.ts';
import type { MayDelete, Objects } from './objects.ts';
import type { Upload, Uploads } from './multipart-uploads.ts';
import { getVersionHlc, findNoncurrent, getVersionId } from './versions.ts';

export interface LifecycleWorkerDeps {
  readonly registers: ObjectService;
  readonly buckets: Buckets;
  readonly objects: Objects;
  readonly uploads: Uploads;
  readonly owns: (name: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly onAction?: ((action: LifecycleAction) => void) | undefined;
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

export interface LifecycleOptions {
  /** Interval between scans. */
  readonly scanIntervalMs: number;
  /** The length of a rule's day; shorter in tests. */
  readonly dayMs: number;
}

interface ScanResult {
  deleted: number;
  aborted: number;
  failed: number;
  lastError: string | null;
}

/** The built-in principal for lifecycle actions. */
const LIFECYCLE_PRINCIPAL = createAdminUser('lifecycle');
const PAGE_SIZE = 500;

export class LifecycleWorker {
  readonly #deps: LifecycleWorkerDeps;
  readonly #options: LifecycleOptions;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(deps: LifecycleWorkerDeps, options: LifecycleOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get dayMs(): number {
    return this.#options.dayMs;
  }

  start(): void {
    this.#timer = this.#deps.clock.after(this.#options.scanIntervalMs, () => {
      void this.scan()
        .catch((error: unknown) => {
          this.#deps.log.warn('Lifecycle scan failed; the next scan retries', {
            detail: String(error),
          });
        })
        .then(() => {
          if (!this.#isStopped) this.start();
        });
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Scans every bucket that this node owns. A failure is logged and does not stop the scan. */
  async scan(): Promise<void> {
    const { buckets, owns, log } = this.#deps;
    for (const name of await buckets.listNames()) {
      if (this.#isStopped || !owns(BUCKET_PREFIX + name)) continue;
      const scan: ScanResult = { deleted: 0, aborted: 0, failed: 0, lastError: null };
      await recordFailure(scan, async () => {
        const bucket = await buckets.find(name);
        if (bucket === null || !bucket.lifecycle.some(({ isEnabled }) => isEnabled)) return;
        await recordFailure(scan, () => this.#scanVersions(bucket, scan));
        await this.#scanUploads(bucket, scan);
      });
      const { deleted, aborted, failed, lastError } = scan;
      if (deleted + aborted > 0) log.info('Applied lifecycle rules', { bucket: name, deleted, aborted });
      if (failed > 0) log.warn('Lifecycle actions failed; the next scan retries', { bucket: name, failed, lastError });
    }
  }

  async #scanVersions(bucket: Bucket, scan: ScanResult): Promise<void> {
    /** The oldest remaining version that is newer than the one being checked. */
    let successor: ListedVersion | null = null;
    let newerNoncurrent = 0;
    for await (const version of this.#versions(bucket)) {
      // A listing repeats a key from its current version if the previous page ended with a deleted null version.
      if (successor?.key !== version.key || version.isLatest) [successor, newerNoncurrent] = [null, 0];
      const expiry: Promise<boolean> =
        successor === null
          ? this.#expireCurrent(bucket, version)
          : this.#expireNoncurrent(bucket, version, successor, newerNoncurrent);
      const isExpired = (await recordFailure(scan, () => expiry)) === true;
      if (isExpired) scan.deleted++;
      if (successor !== null && isExpired) continue;
      if (successor !== null) newerNoncurrent++;
      successor = version;
    }
  }

  /** Yields all versions and delete markers by key, newest first, until the worker stops. */
  async *#versions({ name }: Bucket): AsyncGenerator<ListedVersion> {
    let after: VersionsRequest['after'] = null;
    do {
      const request = { bucket: name, prefix: '', delimiter: null, limit: PAGE_SIZE };
      const page = await listVersions(this.#deps.registers, { ...request, after });
      for (const version of page.versions) {
        if (this.#isStopped) return;
        yield version;
      }
      after = page.next;
    } while (after !== null);
  }

  /** Applies Expiration to a current version or an expired object delete marker. Returns whether it did. */
  async #expireCurrent(bucket: Bucket, version: ListedVersion): Promise<boolean> {
    const { objects, registers } = this.#deps;
    const { key, record, isMarker } = version;
    const isDue = (rules: readonly LifecycleRule[]): boolean =>
      isCurrentVersionDue(rules, lifecycleObject(key, record), isMarker, this.#time());
    if (!isDue(bucket.lifecycle)) return false;
    if (isMarker) {
      // Removing a marker that hides a version would restore the object. Older versions cannot appear later.
      const isOlder = (other: LiveRecord): boolean => getVersionHlc(other) < getVersionHlc(record);
      if ((await findNoncurrent(registers, bucket.name, key, isOlder)) !== null) return false;
      const authz = authorizeLifecycle('s3:DeleteObject', bucket, key);
      return await this.#deleteVersion(
        authz,
        version,
        async (_, isCurrent) => isCurrent && isDue(await this.#currentRules(bucket)),
      );
    }
    if (!isDue(await this.#currentRules(bucket))) return false;
    // Changing an object's tags also changes its record version.
    const condition = { kind: 'version', versions: [record.version] } as const;
    const action = { operation: 'DeleteObject', bucket: bucket.name, key } as const;
    const outcome = await objects
      .delete(authorizeLifecycle('s3:DeleteObject', bucket, key), { condition, opId: null })
      .catch((error: unknown) => this.#reportUnknown(action, error));
    if (outcome.kind === 'unknown') this.#reportUnknown(action, new DhtError(outcome.code, outcome.detail));
    if (outcome.kind === 'deleted') {
      const marker = outcome.marker === undefined ? {} : { createdVersionId: outcome.marker, deleteMarker: true };
      this.#deps.onAction?.({ ...action, ...marker, outcome: 'success' });
    }
    if (outcome.kind === 'not-applied') throw new DhtError(outcome.code, outcome.detail);
    return outcome.kind === 'deleted';
  }

  /**
   * Applies NoncurrentVersionExpiration. Returns whether the version was deleted.
   *
   * @param newerNoncurrent - The number of newer noncurrent versions, according to the listing.
   */
  async #expireNoncurrent(
    bucket: Bucket,
    version: ListedVersion,
    successor: ListedVersion,
    newerNoncurrent: number,
  ): Promise<boolean> {
    const { key } = version;
    const required = (rules: readonly LifecycleRule[], record: LiveRecord): number =>
      newerVersionsRequired(rules, lifecycleObject(key, record), getLastModifiedMs(successor.record), this.#time());
    if (newerNoncurrent < required(bucket.lifecycle, version.record)) return false;
    const authz = authorizeLifecycle('s3:DeleteObjectVersion', bucket, key);
    return await this.#deleteVersion(authz, version, async (record, isCurrent) => {
      if (isCurrent || isLocked(record, this.#time().nowMs, false)) return false;
      // While the successor exists, this version has been noncurrent ever since the successor was created.
      const found = await this.#readVersion(authz, successor.versionId);
      if (found === null || getVersionHlc(found) !== getVersionHlc(successor.record)) return false;
      return await this.#hasNewerNoncurrent(authz, record, required(await this.#currentRules(bucket), record));
    });
  }

  /** Deletes the listed version if `mayDelete` returns true. Returns false if it was kept or no longer exists. */
  async #deleteVersion(authz: Authorization, listed: ListedVersion, mayDelete: MayDelete): Promise<boolean> {
    let isApproved = false;
    const deletion = this.#deps.objects.deleteVersion(authz, listed.versionId, async (record, isCurrent) => {
      // The ID "null" may belong to a newer version by now.
      isApproved = getVersionHlc(record) === getVersionHlc(listed.record) && (await mayDelete(record, isCurrent));
      return isApproved;
    });
    const { key, versionId, isMarker: deleteMarker } = listed;
    const action = { operation: 'DeleteObject', bucket: authz.bucket, key, versionId, deleteMarker } as const;
    const outcome = await deletion.catch((error: unknown) => {
      if (isApproved) this.#reportUnknown(action, error);
      throw error;
    });
    const isDeleted = outcome.kind === 'deleted' && isApproved;
    if (isDeleted) this.#deps.onAction?.({ ...action, outcome: 'success' });
    return isDeleted;
  }

  #reportUnknown(action: Omit<LifecycleAction, 'outcome'>, error: unknown): never {
    this.#deps.onAction?.({ ...action, outcome: 'unknown' });
    throw error;
  }

  /** Whether at least `count` noncurrent versions are newer than `record`. */
  async #hasNewerNoncurrent(authz: Authorization, record: LiveRecord, count: number): Promise<boolean> {
    if (count === 0 || count === Infinity) return count === 0;
    const current = await this.#readVersion(authz, null);
    if (current === null) return false;
    // The current version can also have a copy among the noncurrent ones.
    const isBetween = (other: LiveRecord): boolean =>
      getVersionHlc(other) > getVersionHlc(record) && getVersionHlc(other) < getVersionHlc(current);
    const ids = new Set<string>();
    await findNoncurrent(this.#deps.registers, authz.bucket ?? '', authz.key ?? '', (other) => {
      if (isBetween(other)) ids.add(getVersionId(other));
      return ids.size >= count || getVersionHlc(other) <= getVersionHlc(record);
    });
    return ids.size >= count;
  }

  /** Returns a version or delete marker, or null. A null ID means the current one. */
  async #readVersion(authz: Authorization, versionId: string | null): Promise<LiveRecord | null> {
    const found = await this.#deps.objects.find(authz, versionId);
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    return found.kind === 'found' ? found.record : found.marker;
  }

  async #scanUploads(bucket: Bucket, scan: ScanResult): Promise<void> {
    if (bucket.lifecycle.every(({ abortUploadsDays }) => abortUploadsDays === null)) return;
    for await (const upload of this.#deps.uploads.list(bucket.name, '', '')) {
      if (this.#isStopped) return;
      if ((await recordFailure(scan, () => this.#abortUpload(bucket, upload))) === true) scan.aborted++;
    }
  }

  /** Applies AbortIncompleteMultipartUpload. Returns whether the upload was aborted. */
  async #abortUpload(bucket: Bucket, upload: Upload): Promise<boolean> {
    if (!isUploadDue(bucket.lifecycle, upload, this.#time())) return false;
    if (!isUploadDue(await this.#currentRules(bucket), upload, this.#time())) return false;
    const { key, id: uploadId } = upload;
    const action = { operation: 'AbortMultipartUpload', bucket: bucket.name, key, uploadId } as const;
    await this.#deps.uploads.discard(upload).catch((error: unknown) => this.#reportUnknown(action, error));
    this.#deps.onAction?.({ ...action, outcome: 'success' });
    return true;
  }

  /** Reads the rules, bypassing the cache. A bucket that was deleted or re-created has none. */
  async #currentRules({ name, createdMs }: Bucket): Promise<readonly LifecycleRule[]> {
    const bucket = await this.#deps.buckets.findUncached(name);
    return bucket?.createdMs === createdMs ? bucket.lifecycle : [];
  }

  #time(): LifecycleTime {
    return { nowMs: this.#deps.clock.wallNow(), dayMs: this.#options.dayMs };
  }
}

/** Runs one step of a scan. Returns null if it fails. */
async function recordFailure<T>(scan: ScanResult, step: () => Promise<T>): Promise<T | null> {
  try {
    return await step();
  } catch (error) {
    scan.failed++;
    scan.lastError = String(error);
    return null;
  }
}

function lifecycleObject(key: string, record: LiveRecord): LifecycleObject {
  return { key, size: getObjectSize(record), tags: getTags(record), modifiedMs: getLastModifiedMs(record) };
}

function authorizeLifecycle(
  action: 's3:DeleteObject' | 's3:DeleteObjectVersion',
  bucket: Bucket,
  key: string,
): Authorization {
  const request = {
    principal: LIFECYCLE_PRINCIPAL,
    action,
    bucket: bucket.name,
    key,
    settings: bucket.access,
    conditionValues: () => [],
  };
  const decision = decide(request);
  if (decision.kind !== 'granted') throw new Error('The lifecycle principal must always be authorized.');
  return decision.authorization;
}
