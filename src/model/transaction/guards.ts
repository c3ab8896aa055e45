/** The checks that a transaction repeats on the version that it is about to change: access and preconditions. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { createNoSuchBucketError, ModelError } from '../../common/domain/errors/model-error.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { BUILT_IN_BUCKET, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { rejectLostVersion } from '../records/lost-versions.ts';
import { snapshotAccess, type Version } from '../records/object-version.ts';
import { revealEtag, type Guard, type PlanContext } from './plans.ts';

/** A condition on the version that a write replaces or deletes. */
export interface Precondition {
  /** Equal for equivalent conditions. It tells a retry from another write with the same idempotency key. */
  readonly id: string;
  /** The result confirms or refutes a guess of the ETag, which can be a digest of the data. */
  readonly comparesEtag?: boolean;
  /** The write must not replace the null version, so versioning must be enabled at its commit. */
  readonly needsVersioning?: boolean;
  /**
   * @param version - Null if there is none.
   * @param revision - The `x-dht-version` token of the current version.
   */
  readonly holds: (version: Version | null, revision: string) => boolean;
}

/** An MD5 in hex, but not the node ID that ends a version token. */
const MD5_PATTERN = /(?<![\w-])[\da-f]{32}/i;

/** Whether a condition may contain the ETag of an SSE-S3 object, which is a digest of its plaintext. */
export function mayContainMd5(condition: string): boolean {
  return MD5_PATTERN.test(condition);
}

export class PreconditionFailedError extends ModelError {
  /** The version on which the precondition failed, or null if there was none. */
  readonly version: Version | null;
  readonly revision: string;

  constructor(version: Version | null, revision: string) {
    super('PreconditionFailed', 'At least one of the preconditions you specified did not hold.');
    this.version = version;
    this.revision = revision;
  }
}

/**
 * Returns the guard for a request.
 *
 * @param scope - With `key`, the request replaces whatever is current, so an authorization that depended on an object
 *   is void once that object is gone. With `version`, a missing version is simply not changed.
 */
export function createGuard(authz: Authorization, precondition: Precondition | null, scope: 'key' | 'version'): Guard {
  // Not a generator expression: V8 allocates a prototype and a map for each one, which keeps the request alive until a
  // major garbage collection.
  return (version, context) => checkVersion({ authz, precondition, scope }, version, context);
}

function* checkVersion(
  { authz, precondition, scope }: { authz: Authorization; precondition: Precondition | null; scope: 'key' | 'version' },
  version: Version | null,
  { head: { revision }, bucket }: PlanContext,
): ReturnType<Guard> {
  if (precondition?.needsVersioning === true) requireVersioning(bucket);
  if (!isUnconditional(authz, { precondition })) rejectLostVersion(version);
  const isExempt = scope === 'version' && version?.kind !== 'object';
  if (!isExempt && !isStillAuthorized(authz, version)) throw createAccessChangedError();
  if (precondition === null || (scope === 'version' && version === null)) return;
  const revealed = yield* revealEtag(version);
  if (!precondition.holds(revealed, revision)) throw new PreconditionFailedError(revealed, revision);
}

/** @throws ModelError OperationAborted. */
export function requireVersioning({ versioning }: Bucket): void {
  if (versioning !== 'enabled') throw new ModelError('OperationAborted', 'Versioning must be enabled on the bucket.');
}

/** Whether a request replaces the current version without depending on it in any way. */
export function isUnconditional(
  { objectSnapshot }: Authorization,
  { precondition, imported }: { readonly precondition?: Precondition | null; readonly imported?: object | null },
): boolean {
  return objectSnapshot === undefined && !precondition && !imported;
}

/** Whether the owner, ACL and tags that the authorization depends on are unchanged. */
export function isStillAuthorized({ objectSnapshot }: Authorization, version: Version | null): boolean {
  return (
    objectSnapshot === undefined || objectSnapshot === (version?.kind === 'object' ? snapshotAccess(version) : null)
  );
}

/** Retryable: the next attempt is authorized against the new state. */
export function createAccessChangedError(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', "the object's permissions changed during the request");
}

/**
 * Returns the cached settings of the authorized bucket.
 *
 * @throws ModelError NoSuchBucket if the bucket was deleted or re-created after authorization.
 */
export async function findAuthorizedBucket(
  buckets: Pick<Buckets, 'find'>,
  { bucket: name, bucketId }: Authorization,
): Promise<Bucket> {
  if (name === BUILT_IN_BUCKET.name) return BUILT_IN_BUCKET;
  const bucket = await buckets.find(name ?? '');
  if (bucket === null || bucket.id !== (bucketId ?? bucket.id)) throw createNoSuchBucketError(name ?? '');
  return bucket;
}

/** For a key whose head names a bucket that is not the request's and is not known to be deleted. */
export function createBucketMismatchError(idState: 'live' | 'unknown'): DhtError {
  return idState === 'live'
    ? new DhtError('DHT_ERR_OVERLOADED', 'the bucket was created during the request')
    : new DhtError('DHT_ERR_DATA_DAMAGED', 'The object belongs to a bucket of which the cluster has no record.');
}
