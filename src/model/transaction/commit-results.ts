/** Interprets a commit for the client and for the bucket's quota. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { isOutcomeUnknown } from '../../common/domain/registers/register-update.ts';
import type { Bucket, StorageAmount } from '../buckets/bucket.ts';
import type { QuotaRequest, QuotaReservation, Quotas } from '../buckets/quotas.ts';
import { NO_STORAGE } from '../buckets/usage.ts';
import { isLostVersion } from '../records/lost-versions.ts';
import type { MarkerDraft, ObjectDraft, Version } from '../records/object-version.ts';
import { measureMetadata } from '../records/record-codec.ts';
import { assignIdentity } from './next-head.ts';
import { listDestroyed, type ImportedIdentity } from './plans.ts';
import type { Commit, TransactionRequest, Transactions } from './transaction.ts';

/** Approximate bytes that a record takes besides its name and metadata. */
const RECORD_OVERHEAD_BYTES = 256;

/** Returns the version that a commit added. If an earlier attempt made the commit, it is rebuilt from the request. */
export function getAddedVersion(
  { change, ballot, nowMs, bucket }: Commit,
  draft: ObjectDraft | MarkerDraft,
  imported: ImportedIdentity | null,
): Version {
  const replayed = { draft, imported, isNull: bucket.versioning !== 'enabled', prev: null };
  return assignIdentity(change?.current.kind === 'added' ? change.current : replayed, { ballot, nowMs });
}

/** Returns what a version counts toward usage. `object` is null for a delete marker. */
export function measureVersion(
  name: string,
  size: number,
  object: Pick<ObjectDraft, 'metadata' | 'protection'> | null,
): StorageAmount {
  const metadataBytes =
    RECORD_OVERHEAD_BYTES + Buffer.byteLength(name) + (object === null ? 0 : measureMetadata(object));
  return { bytes: size, objects: object === null ? 0 : 1, metadataBytes };
}

/** Returns what a version or delete marker counts toward usage. A lost one counts nothing. */
export function measureStoredVersion(name: string, version: Version): StorageAmount {
  if (isLostVersion(version)) return NO_STORAGE;
  return version.kind === 'object'
    ? measureVersion(name, version.content.size, version)
    : measureVersion(name, 0, null);
}

/** Returns the quota request for a new version, which replaces the null version unless versioning is enabled. */
export function requestVersionQuota(
  transactions: Transactions,
  target: { readonly name: string; readonly bucket: Bucket },
  amount: StorageAmount,
): QuotaRequest {
  if (target.bucket.versioning === 'enabled') return { amount };
  const measure = async (): Promise<StorageAmount> => {
    const version = await transactions.findNullVersion(target);
    return version === null ? NO_STORAGE : measureStoredVersion(target.name, version);
  };
  return { amount, replaced: { name: target.name, measure } };
}

/**
 * Charges a write in full if its plan adds a version beside the null version. Versioning may have been enabled since
 * the reservation, and only the plan knows the settings of the commit.
 *
 * @param keptBytes - The data that the new version takes over without having reserved it.
 */
export function planWithinQuota(
  reservation: QuotaReservation | null,
  plan: TransactionRequest['plan'],
  keptBytes = 0,
): TransactionRequest['plan'] {
  if (reservation === null) return plan;
  return function* (context) {
    const change = yield* plan(context);
    if (change?.current.kind === 'added' && !change.current.isNull) reservation.keepReplaced(keptBytes);
    return change;
  };
}

/**
 * Runs a write within the bucket's quota. The reservation is null if there is no quota.
 *
 * @param request - The earlier attempt of a retry may have used up the quota. A retry that does not fit therefore still
 *   runs, and must fail with `rejection` unless it finds that attempt.
 * @throws ModelError QuotaExceeded.
 */
export function withReservation<T>(
  quotas: Quotas,
  bucket: Bucket,
  request: QuotaRequest & { readonly isRetry?: boolean },
  write: (reservation: QuotaReservation | null, rejection?: ModelError) => Promise<T>,
): Promise<T> {
  if (bucket.quota === null) return write(null);
  return quotas.reserve(bucket, request).then(
    (reservation) => settleAfter(reservation, write),
    (error: unknown) => {
      if (request.isRetry === true && error instanceof ModelError) return write(null, error);
      throw error;
    },
  );
}

/**
 * Commits an upload whose body has arrived. Meanwhile, the bucket may have been counted or given another quota, so the
 * upload is charged to the present one. It has been admitted, and is not refused.
 *
 * @param bucket - Its present settings.
 * @param getRequest - Describes the upload, in case it has no reservation.
 */
export function commitUpload<T>(
  quotas: Quotas,
  { bucket, reservation }: { readonly bucket: Bucket; readonly reservation: QuotaReservation | null },
  getRequest: () => QuotaRequest,
  commit: (reservation: QuotaReservation | null) => Promise<T>,
): Promise<T> {
  const charge = async (): Promise<T> => {
    const result = await settleAfter(reservation ?? (await quotas.reserveStarted(bucket, getRequest())), commit);
    await quotas.announceStored(bucket);
    return result;
  };
  return bucket.quota === null ? commit(reservation) : charge();
}

async function settleAfter<T>(
  reservation: QuotaReservation,
  write: (reservation: QuotaReservation) => Promise<T>,
): Promise<T> {
  let isStored = true;
  try {
    return await write(reservation);
  } catch (error) {
    isStored = error instanceof DhtError && isOutcomeUnknown(error.code);
    throw error;
  } finally {
    reservation.settle(isStored);
  }
}

/**
 * Credits the versions that a commit destroyed to their bucket's quota.
 *
 * @param keptBytes - The data that the new version took over without reserving it.
 */
export function releaseDestroyed(quotas: Quotas, name: string, commit: Commit | null, keptBytes = 0): void {
  if (commit === null || commit.bucket.quota === null) return;
  for (const version of listDestroyed(commit.change)) {
    if (isLostVersion(version)) continue;
    const object = version.kind === 'object' ? version : null;
    quotas.release(commit.bucket, measureVersion(name, (object?.content.size ?? 0) - keptBytes, object), name);
  }
}
