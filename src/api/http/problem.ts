/**
 * Errors as they leave: problem details from the one catalogue. A write's problem always says what became of the write,
 * `outcome: "not-applied"` or `"unknown"`. Source: [RFC 9457] "Problem Details for HTTP APIs".
 */
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { ERRORS, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import { announcesBody, expectsContinue } from './body-collector.ts';
import { BROWSER_HEADERS } from './browser-headers.ts';

export const PROBLEM_TYPE = 'application/problem+json';

/** Seconds after which a retry makes sense: longer than a neighbour needs to be found dead, shorter than patience. */
const RETRY_AFTER_SECONDS = 1;

export type WriteFate = 'not-applied' | 'unknown';

export interface Problem {
  readonly code: ErrorCode;
  readonly detail: string;
  readonly requestId: string;
  /** For writes. */
  readonly outcome?: WriteFate;
  /** After a failed condition: what is there now; null for nothing. */
  readonly currentEtag?: string | null;
  /** After a form of which not every file was stored: a receipt or problem each. */
  readonly parts?: readonly unknown[];
  /** Where the protocol has a more telling status than the catalogue. */
  readonly status?: number;
}

export function problemMembers(problem: Problem): Pick<Problem, 'code' | 'detail'> & Record<string, unknown> {
  const { title, retryable } = ERRORS[problem.code];
  const { code, detail, requestId, outcome, currentEtag, parts, status = ERRORS[code].status } = problem;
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
    parts,
  };
}

export function problemBody(problem: Problem): Buffer {
  return Buffer.from(`${JSON.stringify(problemMembers(problem))}\n`);
}

export function problemHeaders(problem: Problem, bodyBytes: number): OutgoingHttpHeaders {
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

/** Whether the connection ends with the problem. */
export function endsConnection(req: IncomingMessage, code: ErrorCode): boolean {
  // A client that waits for "100 Continue" and gets a refusal may send its body or not: only a new connection is clear.
  if (!req.complete && announcesBody(req)) return expectsContinue(req);
  return code === 'DHT_ERR_UNAUTHORIZED';
}

interface RawAnswer {
  readonly status: number;
  readonly reason: string;
  readonly code: ErrorCode;
  readonly detail: string;
}

const RAW_ANSWERS: ReadonlyMap<string, RawAnswer> = new Map([
  [
    'HPE_HEADER_OVERFLOW',
    {
      status: 431,
      reason: 'Request Header Fields Too Large',
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: 'The head of the request is longer than 16 KiB or has more than 256 headers.',
    },
  ],
  [
    'ERR_HTTP_REQUEST_TIMEOUT',
    {
      status: 408,
      reason: 'Request Timeout',
      code: 'DHT_ERR_REQUEST_INVALID',
      detail: 'The head of the request did not come in time.',
    },
  ],
  [
    'ERR_TOO_MANY_CONNECTIONS',
    {
      status: 503,
      reason: 'Service Unavailable',
      code: 'DHT_ERR_OVERLOADED',
      detail: 'Too many connections of this client are in use.',
    },
  ],
]);

/**
 * The whole answer on a socket on which no response object exists: to bytes that are no HTTP request, or none was read.
 */
export function rawProblem(cause: string, requestId: string): Buffer {
  const { status, reason, code, detail } = RAW_ANSWERS.get(cause) ?? {
    status: 400,
    reason: 'Bad Request',
    code: 'DHT_ERR_REQUEST_INVALID',
    detail: `The bytes are no valid HTTP/1.1 request (${cause}).`,
  };
  const problem = { code, detail, requestId, status } as const;
  const body = problemBody(problem);
  const headers = Object.entries({ ...problemHeaders(problem, body.length), connection: 'close' });
  const lines = [`HTTP/1.1 ${status} ${reason}`, ...headers.map(([name, value]) => `${name}: ${String(value)}`)];
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), body]);
}
