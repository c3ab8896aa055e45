/** Maps internal errors and write failures to S3 errors. */
import { assertNever } from '../../common/domain/assert.ts';
import type { ErrorCode } from '../../common/domain/error-catalog.ts';
import type { WriteFailure } from '../../common/domain/object-operation.ts';
import { S3Error, type S3Code } from './s3-error.ts';

const CODES: Readonly<Partial<Record<ErrorCode, S3Code>>> = {
  DHT_ERR_REQUEST_INVALID: 'InvalidRequest',
  DHT_ERR_NAME_TOO_LONG: 'KeyTooLongError',
  DHT_ERR_TOO_LARGE: 'EntityTooLarge',
  DHT_ERR_DIGEST_MISMATCH: 'BadDigest',
  DHT_ERR_FORBIDDEN: 'AccessDenied',
  DHT_ERR_QUOTA_EXCEEDED: 'QuotaExceeded',
  DHT_ERR_NOT_FOUND: 'NoSuchBucket',
  DHT_ERR_CONFLICT: 'OperationAborted',
  DHT_ERR_SECRET_NEEDED: 'NotImplemented',
  DHT_ERR_OVERLOADED: 'SlowDown',
  DHT_ERR_TOO_MANY_ATTEMPTS: 'SlowDown',
  DHT_ERR_NOT_READY: 'ServiceUnavailable',
  DHT_ERR_NO_QUORUM: 'ServiceUnavailable',
  DHT_ERR_OUTCOME_UNKNOWN: 'ServiceUnavailable',
  DHT_ERR_EARLIER_TRY_UNKNOWN: 'OperationAborted',
  DHT_ERR_DISK_FULL: 'InsufficientStorage',
  DHT_ERR_INDEX_FULL: 'InsufficientStorage',
};

export function toS3Error(code: ErrorCode, detail: string): S3Error {
  return new S3Error(CODES[code] ?? 'InternalError', detail);
}

/**
 * Converts a write failure.
 *
 * @param isIfMatch - The condition was If-Match, so a missing object is NoSuchKey.
 */
export function toS3WriteError(failure: WriteFailure, isIfMatch = false): S3Error {
  switch (failure.kind) {
    case 'precondition-failed':
      return isIfMatch && failure.current === null
        ? new S3Error('NoSuchKey', 'The specified key does not exist.')
        : new S3Error('PreconditionFailed', 'At least one of the preconditions you specified did not hold.');
    case 'not-applied':
      return toS3Error(failure.code, `The write was not applied: ${failure.detail}.`);
    case 'unknown':
      return toS3Error(failure.code, `The write may or may not have been applied: ${failure.detail}.`);
    default:
      return assertNever(failure);
  }
}
