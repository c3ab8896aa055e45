/** The failures of outgoing S3 requests. */
import type { HttpClientResponse } from '../ports/http-client.ts';
import { getChildText, parseXmlResponse } from './xml-response.ts';

/** The code of an S3ClientError for a network error or a timeout. */
export const NO_RESPONSE = 'NoResponse';

const MAX_MESSAGE_LENGTH = 300;
/** S3 can also report these after it has sent the status 200, and some with the status 400. */
const TRANSIENT_CODES = [
  NO_RESPONSE,
  'IncompleteBody',
  'InternalError',
  'RequestTimeout',
  'ServiceUnavailable',
  'SlowDown',
];

type ErrorDetails = Partial<Pick<S3ClientError, 'status' | 'code' | 'headers'>>;

/** An S3 server rejected a request, did not respond, or returned something unusable. The message has no secret. */
export class S3ClientError extends Error {
  override readonly name = 'S3ClientError';
  /** Null unless the error describes a response. */
  readonly status: number | null;
  /** The S3 error code, NO_RESPONSE, or "". */
  readonly code: string;
  readonly headers: HttpClientResponse['headers'];

  constructor(message: string, { status, code, headers }: ErrorDetails = {}) {
    super(message);
    this.status = status ?? null;
    this.code = code ?? '';
    this.headers = headers ?? new Map();
  }

  /** Whether the request addressed a delete marker. */
  get isDeleteMarker(): boolean {
    return this.headers.get('x-amz-delete-marker') === 'true';
  }
}

/** Describes an error response, or a 2xx response that lacks the expected result, such as a proxy's page. */
export function parseErrorResponse({ status, headers, body }: HttpClientResponse, messagePrefix = ''): S3ClientError {
  const root = parseXmlResponse(body);
  const isTruncated = status === 200 && root === null && /^\s*<\?xml|^\s+$/.test(body.toString('latin1'));
  const code = root?.name === 'Error' ? getChildText(root, 'Code') : isTruncated ? 'IncompleteBody' : '';
  const detail = root === null || code === '' ? 'without an S3 result' : `${code}: ${getChildText(root, 'Message')}`;
  const message = `${messagePrefix}status ${status} ${detail}`.slice(0, MAX_MESSAGE_LENGTH);
  return new S3ClientError(message, { status, code, headers });
}

export function isResponse(error: unknown, ...statuses: readonly number[]): error is S3ClientError {
  return error instanceof S3ClientError && statuses.includes(error.status ?? 0);
}

/** Whether the same request may succeed later. It may also have been applied. */
export function isTransient(error: unknown): boolean {
  if (isResponse(error, 408, 429, 500, 502, 503, 504)) return true;
  return error instanceof S3ClientError && (error.status ?? 0) <= 400 && TRANSIENT_CODES.includes(error.code);
}

/** Returns a rejection handler that yields null for these statuses. It also accepts the errors of the CLI's client. */
export function ignoreStatus(...statuses: readonly number[]): (error: unknown) => null {
  return (error) => {
    if (error instanceof Error && 'status' in error && statuses.some((status) => status === error.status)) return null;
    throw error;
  };
}

/** Returns a rejection handler that yields null for this S3 error code. */
export function ignoreCode(code: string): (error: unknown) => null {
  return (error) => {
    if (error instanceof S3ClientError && error.code === code) return null;
    throw error;
  };
}
