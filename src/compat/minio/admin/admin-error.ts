import { toS3Error } from '../../../api/s3/error-mapping.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { findAdvice } from './equivalents.ts';

const MAX_ECHOED_LENGTH = 64;

/** MinIO's error codes with their HTTP status. `mc`, Terraform and operators branch on them. */
const STATUS = {
  AccessDenied: 403,
  NotImplemented: 501,
  XMinioAdminGroupNotEmpty: 400,
  XMinioAdminInvalidArgument: 400,
  XMinioAdminNoQuorum: 424,
  XMinioAdminNoSuchGroup: 404,
  XMinioAdminNoSuchPolicy: 404,
  XMinioAdminNoSuchUser: 404,
  XMinioAdminPolicyChangeAlreadyApplied: 400,
  XMinioAdminVersionMismatch: 426,
  XMinioIAMPolicyInUse: 400,
  XMinioIAMServiceAccountNotAllowed: 400,
  XMinioInvalidIAMCredentials: 404,
  XMinioMalformedIAMPolicy: 400,
} as const;

export class AdminError extends Error {
  override readonly name = 'AdminError';
  readonly code: keyof typeof STATUS;
  readonly status: number;

  constructor(code: keyof typeof STATUS, message: string) {
    super(message);
    this.code = code;
    this.status = STATUS[code];
  }
}

/** @param name - The path that follows the API version. */
export function createNotImplementedError(name: string, query = ''): AdminError {
  const call = JSON.stringify(name.slice(0, MAX_ECHOED_LENGTH));
  const advice = findAdvice(`${name}?${query}`);
  return new AdminError('NotImplemented', `This server is dht, where the call ${call} is not implemented. ${advice}`);
}

/** `mc admin info` would retry status 503 in silence, just when the operator needs a diagnosis. */
export function toInfoError(error: unknown): unknown {
  if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_NO_QUORUM') return error;
  return new AdminError('XMinioAdminNoQuorum', 'The cluster has no quorum. Run "dht status" on one of its hosts.');
}

export interface ErrorResponse {
  readonly status: number;
  readonly code: string;
  readonly message: string;
}

/** Returns null for an unexpected error. */
export function toErrorResponse(error: unknown, isWrite: boolean): ErrorResponse | null {
  if (error instanceof AdminError) return error;
  if (error instanceof DhtError && (error.code === 'DHT_ERR_REQUEST_INVALID' || error.code === 'DHT_ERR_NOT_FOUND'))
    return new AdminError('XMinioAdminInvalidArgument', error.message);
  // A call can consist of several writes, so "not applied" would not be true of all of them.
  const response = toS3Error(error, false);
  if (response === null || !isWrite || response.status < 500) return response;
  const message = `The change may be incomplete; repeat it: ${response.message}`;
  return { status: response.status, code: response.code, message };
}
