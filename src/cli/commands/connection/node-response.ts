/** Converts HTTP responses to validated values or to errors with an exit code. */
import type * as z from 'zod';
import { parseProblem, type ProblemDocument } from './problem-document.ts';
import type { HttpClientResponse } from '../../../common/ports/http-client.ts';
import { EXIT, type ExitCode } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';

const CREDENTIALS_HINT =
  'Check DHT_TOKEN or MINIO_ROOT_PASSWORD. If no key works, status and recovery also accept ' +
  '--cluster-secret-file; see docs/reference/authentication.md.';
const ANONYMOUS_HINT =
  'No credentials were sent. Export DHT_TOKEN=ACCESS_KEY:SECRET_KEY. MINIO_ROOT_USER and MINIO_ROOT_PASSWORD also ' +
  'work, but only for a "dht server" that the command finds without a URL.';
const OPERATOR_HINT =
  'The operator token was rejected: it needs the secret of this cluster, and dht 0.7.0 or later. To use an ' +
  'access key instead, export DHT_TOKEN=ACCESS_KEY:SECRET_KEY and pass no cluster secret.';
const CLOCK_HINT = 'Check the clocks of this host and the server, which must agree within 15 minutes.';
const BUCKET_HINT = '"dht ls" lists the buckets, and "dht bucket add NAME" creates one.';

export type Signer = 'anonymous' | 'user' | 'operator';

export class HttpStatusError extends CommandFailure {
  /** The parsed application/problem+json body, or null if the body has another format. */
  readonly problem: ProblemDocument | null;
  readonly response: HttpClientResponse;

  constructor(
    exitCode: ExitCode,
    message: string,
    isRetryable: boolean,
    problem: ProblemDocument | null,
    response: HttpClientResponse,
  ) {
    super(exitCode, message, problem?.code ?? null, isRetryable);
    this.problem = problem;
    this.response = response;
  }

  get status(): number {
    return this.response.status;
  }
}

/** A successful response whose body is not what the operation declares. */
export class UnexpectedResponseError extends CommandFailure {
  constructor(origin: string) {
    super(EXIT.ERROR, `unexpected response from ${origin}; check the URL and the node's version`);
  }
}

/** @param mayHaveApplied - Whether the request was a write and was sent completely. */
export function toStatusError(
  response: HttpClientResponse,
  origin: string,
  mayHaveApplied: boolean,
  signer: Signer = 'user',
): HttpStatusError {
  const problem = parseProblem(response.body);
  if (problem === null) return parseS3Error(response, signer) ?? toProxyError(response, origin, mayHaveApplied);
  const { code, title, detail, requestId, retryable } = problem;
  // A detail that S3 clients also get, or that was withheld, can already start with the title.
  const parts = detail.startsWith(title) ? [detail] : [title, detail];
  const summary = parts.filter((part) => part !== '').join(': ') || `HTTP status ${response.status}`;
  const hint = findHint(code, detail, signer);
  const message = `${appendHint(summary, hint)} (${code}, request ${requestId || '?'})`;
  return new HttpStatusError(toExitCode(response.status, problem), message, retryable, problem, response);
}

/** Returns the next step for a /v1 or S3 error code, if there is one. */
function findHint(code: string, detail: string, signer: Signer): string | null {
  if (code === 'NoSuchBucket' || detail.startsWith('NoSuchBucket')) return BUCKET_HINT;
  // /v1 has no code for RequestTimeTooSkewed.
  if (detail.startsWith("The difference between the request's time")) return CLOCK_HINT;
  if (signer === 'anonymous' && (code === 'DHT_ERR_UNAUTHORIZED' || code === 'AccessDenied')) return ANONYMOUS_HINT;
  if (code !== 'DHT_ERR_UNAUTHORIZED') return null;
  return signer === 'operator' ? OPERATOR_HINT : CREDENTIALS_HINT;
}

function appendHint(message: string, hint: string | null): string {
  return hint === null ? message : `${message.replace(/\.$/, '')}. ${hint}`;
}

function toExitCode(status: number, { code, outcome }: ProblemDocument): ExitCode {
  if (outcome === 'unknown') return EXIT.UNKNOWN;
  if (code === 'DHT_ERR_NOT_FOUND') return EXIT.ABSENT;
  if (status === 409 || status === 412) return EXIT.CONFLICT;
  if (status === 503) return EXIT.UNAVAILABLE;
  return EXIT.ERROR;
}

/** Bucket and session commands use the S3 and STS APIs, whose errors are XML. Returns null for any other body. */
function parseS3Error(response: HttpClientResponse, signer: Signer): HttpStatusError | null {
  const [, code, message = ''] =
    /<Error\b[^>]*>(?:<Type>\w+<\/Type>)?<Code>(\w+)<\/Code><Message>([^<]*)/.exec(response.body.toString('utf8')) ??
    [];
  if (code === undefined) return null;
  const { status } = response;
  const exitCode = { 404: EXIT.ABSENT, 409: EXIT.CONFLICT, 503: EXIT.UNAVAILABLE }[status] ?? EXIT.ERROR;
  return new HttpStatusError(
    exitCode,
    `${appendHint(message, findHint(code, message, signer))} (${code})`,
    status === 503,
    null,
    response,
  );
}

/** Handles a response from a proxy or an unrelated server. After a 5xx, a forwarded write may have been applied. */
function toProxyError(response: HttpClientResponse, origin: string, mayHaveApplied: boolean): HttpStatusError {
  const { status } = response;
  const message = `HTTP status ${status} from ${origin} did not come from a dht node; check the URL and any proxy`;
  if (status >= 500 && mayHaveApplied)
    return new HttpStatusError(
      EXIT.UNKNOWN,
      `${message}; the write may or may not have been applied`,
      true,
      null,
      response,
    );
  const isTransient = status >= 502 && status <= 504;
  return new HttpStatusError(isTransient ? EXIT.UNAVAILABLE : EXIT.ERROR, message, isTransient, null, response);
}

/**
 * Validates a JSON response. The result keeps fields that are not in `schema`, so that `--json` prints them too.
 *
 * @throws UnexpectedResponseError if the body is not JSON or does not match the schema.
 */
export function parseJsonResponse<T>(schema: z.ZodType<T>, { body }: HttpClientResponse, origin: string): T {
  try {
    const value: unknown = JSON.parse(body.toString('utf8'));
    schema.parse(value);
    return value as T;
  } catch {
    throw new UnexpectedResponseError(origin);
  }
}
