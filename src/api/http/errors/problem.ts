/**
 * Serializes errors from the error catalog as problem details. A failed write always reports its `outcome`, either
 * "not-applied" or "unknown". Source: [RFC 9457] "Problem Details for HTTP APIs".
 */
import { spellHeader } from '../../../common/domain/http/header-spelling.ts';
import type { OutgoingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { DhtError, ERRORS, type ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import type { ModelError, ModelErrorCode } from '../../../common/domain/errors/model-error.ts';
import { hasRequestBody, expectsContinue } from '../bodies/body-collector.ts';
import { BROWSER_HEADERS } from '../browser/browser-headers.ts';

export const PROBLEM_TYPE = 'application/problem+json';

/** Long enough for the cluster to detect a failed node, and shorter than typical client timeouts. */
const RETRY_AFTER_SECONDS = 1;

export type FailedWriteOutcome = 'not-applied' | 'unknown';

export interface Problem {
  readonly code: ErrorCode;
  readonly detail: string;
  readonly requestId: string;
  /** Present for writes. */
  readonly outcome?: FailedWriteOutcome;
  /** Present after a failed precondition. Null if the object does not exist. */
  readonly currentEtag?: string | null;
  /** The `x-dht-version` token that goes with `currentEtag`. */
  readonly currentVersion?: string | null;
  /** For a failed multipart/form-data upload, the result of each form part. */
  readonly parts?: readonly unknown[];
  /** Overrides the HTTP status that the error catalog assigns to `code`. */
  readonly status?: number;
}

export function toProblemJson(problem: Problem): Pick<Problem, 'code' | 'detail'> & Record<string, unknown> {
  const { title, retryable } = ERRORS[problem.code];
  const {
    code,
    detail,
    requestId,
    outcome,
    currentEtag,
    currentVersion,
    parts,
    status = ERRORS[code].status,
  } = problem;
  return {
    type: `urn:dht:error:${code}`,
    title,
    status,
    code,
    detail,
    retryable,
    requestId,
    outcome,
    currentEtag,
    currentVersion,
    parts,
  };
}

export function encodeProblem(problem: Problem): Buffer {
  return Buffer.from(`${JSON.stringify(toProblemJson(problem))}\n`);
}

export function buildProblemHeaders(problem: Problem, bodyBytes: number): OutgoingHttpHeaders {
  const headers: OutgoingHttpHeaders = {
    'content-type': PROBLEM_TYPE,
    'content-length': bodyBytes,
    'cache-control': 'no-store',
    'x-request-id': problem.requestId,
    ...BROWSER_HEADERS,
  };
  if ([429, 503].includes(ERRORS[problem.code].status)) headers['retry-after'] = String(RETRY_AFTER_SECONDS);
  if (problem.code === 'DHT_ERR_UNAUTHORIZED') headers['www-authenticate'] = 'Bearer';
  return headers;
}

export function shouldCloseConnection(req: HttpRequest, code: ErrorCode): boolean {
  // A client rejected while waiting for "100 Continue" may or may not send its body, so the framing is ambiguous.
  if (!req.complete && hasRequestBody(req)) return expectsContinue(req);
  return code === 'DHT_ERR_UNAUTHORIZED';
}

interface RawResponse {
  readonly status: number;
  readonly reason: string;
  readonly code: ErrorCode;
  readonly detail: string;
}

const RAW_RESPONSES: ReadonlyMap<string, RawResponse> = new Map([
  [
    'HPE_HEADER_OVERFLOW',
    {
      status: 431,
      reason: 'Request Header Fields Too Large',
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: 'The request headers exceed 16 KiB or 256 fields.',
    },
  ],
  [
    'ERR_HTTP_REQUEST_TIMEOUT',
    {
      status: 408,
      reason: 'Request Timeout',
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: 'Timed out waiting for the request headers.',
    },
  ],
  [
    'ERR_TOO_MANY_CONNECTIONS',
    {
      status: 503,
      reason: 'Service Unavailable',
      code: 'DHT_ERR_OVERLOADED',
      detail: 'Too many connections from this client.',
    },
  ],
]);

/** Builds a complete HTTP response for a socket that has no ServerResponse, such as after a parse error. */
export function encodeRawProblem(cause: string, requestId: string): Buffer {
  const { status, reason, code, detail } = RAW_RESPONSES.get(cause) ?? {
    status: 400,
    reason: 'Bad Request',
    code: 'DHT_ERR_REQUEST_INVALID',
    detail: `Malformed HTTP/1.1 request (${cause}).`,
  };
  const problem = { code, detail, requestId, status } as const;
  const body = encodeProblem(problem);
  const headers = Object.entries({ ...buildProblemHeaders(problem, body.length), connection: 'close' });
  const lines = [
    `HTTP/1.1 ${status} ${reason}`,
    ...headers.map(([name, value]) => `${spellHeader(name)}: ${String(value)}`),
  ];
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), body]);
}

const MODEL_ERROR_CODES: Readonly<Partial<Record<ModelErrorCode, ErrorCode>>> = {
  BadDigest: 'DHT_ERR_DIGEST_MISMATCH',
  KmsKeyDisabled: 'DHT_ERR_FORBIDDEN',
  NotImplemented: 'DHT_ERR_CONFLICT',
  ObjectLocked: 'DHT_ERR_FORBIDDEN',
  OperationAborted: 'DHT_ERR_CONFLICT',
  PreconditionFailed: 'DHT_ERR_PRECONDITION_FAILED',
  QuotaExceeded: 'DHT_ERR_QUOTA_EXCEEDED',
};

/** Gives an error of the object model its /v1 error code. */
export function toDhtError(error: DhtError | ModelError): DhtError {
  if (error instanceof DhtError) return error;
  // An object request can miss the bucket or the object, and both have one code.
  if (error.code === 'NoSuchBucket')
    return new DhtError(
      'DHT_ERR_NOT_FOUND',
      `NoSuchBucket: the bucket "${error.details['BucketName'] ?? ''}" does not exist.`,
    );
  return new DhtError(MODEL_ERROR_CODES[error.code] ?? 'DHT_ERR_REQUEST_INVALID', error.message);
}
