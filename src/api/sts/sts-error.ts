/** STS error codes and their HTTP status codes. Source: [STS] "Common Errors" and the errors of each action. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { SessionError } from '../../iam/sts/sessions.ts';
import type { S3Code } from '../http/errors/s3-error.ts';
import { toS3Error } from '../s3/error-mapping.ts';

const STATUS = {
  AccessDenied: 403,
  ExpiredToken: 403,
  /** The web identity token has expired. */
  ExpiredTokenException: 400,
  IDPCommunicationError: 400,
  IDPRejectedClaim: 403,
  IncompleteSignature: 400,
  InternalFailure: 500,
  InvalidAction: 400,
  InvalidClientTokenId: 403,
  InvalidIdentityToken: 400,
  MalformedPolicyDocument: 400,
  MissingAction: 400,
  MissingAuthenticationToken: 403,
  PackedPolicyTooLarge: 400,
  RequestExpired: 400,
  RequestTimeout: 400,
  ServiceUnavailable: 503,
  SignatureDoesNotMatch: 403,
  Throttling: 400,
  ValidationError: 400,
} as const;

export type StsCode = keyof typeof STATUS;

/** Authentication and the cluster report their failures as S3 errors. Other codes are mapped by their status. */
const S3_CODES: Readonly<Partial<Record<S3Code, StsCode>>> = {
  AuthorizationHeaderMalformed: 'IncompleteSignature',
  AuthorizationQueryParametersError: 'IncompleteSignature',
  ExpiredToken: 'ExpiredToken',
  InternalError: 'InternalFailure',
  InvalidAccessKeyId: 'InvalidClientTokenId',
  InvalidToken: 'InvalidClientTokenId',
  RequestTimeTooSkewed: 'RequestExpired',
  RequestTimeout: 'RequestTimeout',
  SignatureDoesNotMatch: 'SignatureDoesNotMatch',
  SlowDown: 'Throttling',
};

/** An error that the dispatcher sends to the client as an STS error response. */
export class StsError extends Error {
  override readonly name = 'StsError';
  readonly code: StsCode;

  constructor(code: StsCode, message: string) {
    super(message);
    this.code = code;
  }

  get status(): number {
    return STATUS[this.code];
  }
}

/** Returns the STS error for something that an action threw, or null if it is unexpected. */
export function toStsError(error: unknown): StsError | null {
  if (error instanceof StsError) return error;
  if (error instanceof SessionError) return new StsError(error.code, error.message);
  // A retry cannot succeed until the operator has configured the secret.
  if (error instanceof DhtError && error.code === 'DHT_ERR_SECRET_NEEDED')
    return new StsError('InvalidAction', error.message);
  const s3Error = toS3Error(error, false);
  if (s3Error === null) return null;
  const { code, status, message } = s3Error;
  const fallback = status >= 500 ? 'ServiceUnavailable' : status === 403 ? 'AccessDenied' : 'ValidationError';
  return new StsError(S3_CODES[code] ?? fallback, message);
}
