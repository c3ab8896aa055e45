/**
 * The errors of the object model. A ModelError means that the request broke a rule and changed nothing. Failures of the
 * cluster itself are DhtErrors, for which `isOutcomeUnknown` tells whether a write may have taken effect. Each API maps
 * both kinds to its responses in one place.
 */

/** Named as in [S3] "Error responses", where S3 has the error. */
export type ModelErrorCode =
  | 'BadDigest'
  | 'BucketAlreadyExists'
  | 'BucketAlreadyOwnedByYou'
  | 'BucketNotEmpty'
  | 'EntityTooSmall'
  | 'IncompleteBody'
  | 'InvalidArgument'
  | 'InvalidBucketName'
  | 'InvalidPart'
  | 'InvalidRequest'
  | 'KmsKeyDisabled'
  | 'KmsKeyNotFound'
  | 'NoSuchBucket'
  | 'NoSuchUpload'
  | 'NotImplemented'
  | 'ObjectLocked'
  | 'OperationAborted'
  | 'PreconditionFailed'
  | 'QuotaExceeded'
  | 'SignatureDoesNotMatch'
  /** The source of a copy within a key changed after the caller read it. The caller should start over. */
  | 'SourceChanged';

export class ModelError extends Error {
  override readonly name = 'ModelError';
  readonly code: ModelErrorCode;
  /** Additional elements of an S3 error document. */
  readonly details: Readonly<Record<string, string>>;

  constructor(code: ModelErrorCode, message: string, details: Readonly<Record<string, string>> = {}) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

export function createNoSuchBucketError(name: string): ModelError {
  return new ModelError('NoSuchBucket', 'The specified bucket does not exist', { BucketName: name });
}

export function createNoSuchUploadError(): ModelError {
  return new ModelError(
    'NoSuchUpload',
    'The specified multipart upload does not exist. It may have been completed or aborted.',
  );
}
