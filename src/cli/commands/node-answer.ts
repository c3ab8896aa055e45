/** What a node's answer means for a command: a value, or a failure with its exit code. */
import { parseProblem, type ProblemDocument } from '../../common/domain/problem-document.ts';
import type { HttpResponse } from '../../common/ports/http-client.ts';
import { CommandFailure, EXIT, type ExitCode } from './exit-code.ts';

/** An answer that is no success. */
export class Refusal extends CommandFailure {
  /** Null: who answered is no node. */
  readonly problem: ProblemDocument | null;
  readonly response: HttpResponse;

  constructor(
    exitCode: ExitCode,
    message: string,
    isRetryable: boolean,
    problem: ProblemDocument | null,
    response: HttpResponse,
  ) {
    super(exitCode, message, problem?.code ?? null, isRetryable);
    this.problem = problem;
    this.response = response;
  }
}

/** `server`: who was asked. `mayHaveApplied`: a write has left as a whole. */
export function refusalOf(response: HttpResponse, server: string, mayHaveApplied: boolean): Refusal {
  const problem = parseProblem(response.body);
  if (problem === null) return s3Refusal(response) ?? strangerRefusal(response, server, mayHaveApplied);
  const { code, title, detail, requestId, retryable } = problem;
  const what = [title, detail].filter((part) => part !== '').join(': ') || `HTTP status ${response.status}`;
  return new Refusal(
    exitCodeOf(response.status, problem),
    `${what} (${code}, request ${requestId || '?'})`,
    retryable,
    problem,
    response,
  );
}

function exitCodeOf(status: number, { code, outcome }: ProblemDocument): ExitCode {
  if (outcome === 'unknown') return EXIT.UNKNOWN;
  if (code === 'DHT_ERR_NOT_FOUND') return EXIT.ABSENT;
  if (status === 409 || status === 412) return EXIT.CONFLICT;
  if (status === 503) return EXIT.UNAVAILABLE;
  return EXIT.ERROR;
}

/** What a request for a bucket is answered with. Null: it isn't that. */
function s3Refusal(response: HttpResponse): Refusal | null {
  const [, code, message = ''] =
    /<Error\b[^>]*><Code>(\w+)<\/Code><Message>([^<]*)/.exec(response.body.toString('utf8')) ?? [];
  if (code === undefined) return null;
  const { status } = response;
  const exitCode = status === 404 ? EXIT.ABSENT : status === 409 ? EXIT.CONFLICT : EXIT.ERROR;
  return new Refusal(
    status === 503 ? EXIT.UNAVAILABLE : exitCode,
    `${message} (${code})`,
    status === 503,
    null,
    response,
  );
}

/** A proxy or another web server: it knows what it refused itself, but not what became of what it handed on. */
function strangerRefusal(response: HttpResponse, server: string, mayHaveApplied: boolean): Refusal {
  const { status } = response;
  const message = `${server} answered with HTTP status ${status}, but not as a dht node: check the URL, or the proxy`;
  if (status >= 500 && mayHaveApplied)
    return new Refusal(EXIT.UNKNOWN, `${message}; the write may or may not have been applied`, true, null, response);
  const isGatewayTrouble = status >= 502 && status <= 504;
  return new Refusal(isGatewayTrouble ? EXIT.UNAVAILABLE : EXIT.ERROR, message, isGatewayTrouble, null, response);
}

/** The value of a success. `isIntact` looks for what the command can't do without. */
export function valueOf<T>({ body }: HttpResponse, server: string, isIntact: (value: Partial<T>) => boolean): T {
  let value: unknown = null;
  try {
    value = JSON.parse(body.toString('utf8'));
  } catch {
    // Told below.
  }
  if (typeof value === 'object' && value !== null && isIntact(value)) return value as T;
  throw new CommandFailure(EXIT.ERROR, `${server} did not answer as a dht node: check the URL`);
}
