/** Maps the errors of the object model and of the cluster to S3 errors. Handlers let both kinds propagate. */
import { DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { ModelError, type ModelErrorCode } from '../../common/domain/errors/model-error.ts';
import { isOutcomeUnknown } from '../../common/domain/registers/register-update.ts';
import { PreconditionFailedError } from '../../model/transaction/guards.ts';
import { S3Error, type S3Code } from '../http/errors/s3-error.ts';

const CLUSTER_CODES: Readonly<Partial<Record<ErrorCode, S3Code>>> = {
  DHT_ERR_REQUEST_INVALID: 'InvalidRequest',
  DHT_ERR_REQUEST_TIMEOUT: 'RequestTimeout',
  DHT_ERR_NAME_TOO_LONG: 'KeyTooLongError',
  DHT_ERR_TOO_LARGE: 'EntityTooLarge',
  DHT_ERR_FORBIDDEN: 'AccessDenied',
  DHT_ERR_CONFLICT: 'OperationAborted',
  DHT_ERR_SECRET_NEEDED: 'NotImplemented',
  DHT_ERR_OVERLOADED: 'SlowDown',
  DHT_ERR_TOO_MANY_ATTEMPTS: 'SlowDown',
  DHT_ERR_NOT_READY: 'ServiceUnavailable',
  DHT_ERR_KEY_UNAVAILABLE: 'ServiceUnavailable',
  DHT_ERR_NO_QUORUM: 'ServiceUnavailable',
  DHT_ERR_DATA_LOST: 'DataLost',
  DHT_ERR_BODY_GONE: 'ServiceUnavailable',
  DHT_ERR_OUTCOME_UNKNOWN: 'ServiceUnavailable',
  DHT_ERR_EARLIER_TRY_UNKNOWN: 'OperationAborted',
  DHT_ERR_DISK_FULL: 'InsufficientStorage',
};

/**
 * Returns the S3 error for something that a handler threw, or null if it is unexpected.
 *
 * @param isWrite - The message of a cluster failure then says whether the write may have been applied.
 */
export function toS3Error(error: unknown, isWrite: boolean): S3Error | null {
  if (error instanceof S3Error) return error;
  // Of the preconditions of a write, only If-Match can fail without an object.
  if (error instanceof PreconditionFailedError && error.version?.kind !== 'object')
    return new S3Error('NoSuchKey', 'The specified key does not exist.');
  if (error instanceof ModelError) return new S3Error(toS3Code(error.code), error.message, { details: error.details });
  if (!(error instanceof DhtError)) return null;
  const outcome = isOutcomeUnknown(error.code) ? 'may or may not have been applied' : 'was not applied';
  const message = isWrite ? `The write ${outcome}: ${error.message.replace(/\.$/, '')}.` : error.message;
  return new S3Error(CLUSTER_CODES[error.code] ?? 'InternalError', message);
}

function toS3Code(code: ModelErrorCode): S3Code {
  if (code === 'KmsKeyDisabled') return 'KMS.DisabledException';
  if (code === 'KmsKeyNotFound') return 'KMS.NotFoundException';
  if (code === 'ObjectLocked') return 'AccessDenied';
  return code === 'SourceChanged' ? 'SlowDown' : code;
}
