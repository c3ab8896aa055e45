/**
 * The canary's /v1 requests. Each is sent once, to a random gateway: a retry would hide the failure being measured.
 * What an answer means for the object is decided here. Whatever might have been applied is unknown: a time-out, a
 * broken connection, an answer that doesn't say. A refused connection and a node's own "not-applied" changed nothing.
 *
 * Only a node's own answer says anything about an object: a proxy's error page is no absence, and its friendly one no
 * body.
 */
import { OperationKeys } from '../../common/domain/operation-key.ts';
import { parseProblem } from '../../common/domain/problem-document.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { NoAnswer, type HttpClient, type HttpRequest, type HttpResponse } from '../../common/ports/http-client.ts';
import type { Random } from '../../common/ports/random.ts';

/** `versionId`: of the S3 object version or delete marker; null over /v1. */
export type ReadAnswer =
  | { readonly kind: 'body'; readonly body: Buffer; readonly etag: string; readonly versionId: string | null }
  | { readonly kind: 'absent'; readonly versionId: string | null }
  | { readonly kind: 'unavailable'; readonly reason: string }
  | { readonly kind: 'error'; readonly reason: string };

export type WriteAnswer =
  /** `etag` null: of a delete, or an answer that doesn't name it. */
  | { readonly kind: 'ok'; readonly etag: string | null; readonly versionId: string | null }
  /** A condition didn't hold: not applied. */
  | { readonly kind: 'conflict' }
  /** unavailable, error: certainly not applied. */
  | { readonly kind: 'unavailable' | 'unknown' | 'error'; readonly reason: string };

/** What has to be there for a write to apply: a version, nothing, or whatever is there. */
export type Condition =
  { readonly kind: 'etag'; readonly etag: string } | { readonly kind: 'absent' } | { readonly kind: 'none' };

export interface RequestOptions {
  /** `http://host:port`, without a final slash. */
  readonly gateways: readonly string[];
  readonly token: string | null;
  /** Milliseconds without a byte. */
  readonly timeoutMs: number;
}

/** On every answer of a node that speaks of a version. */
const VERSION_HEADER = 'x-dht-version';

export class CanaryRequests {
  readonly #http: HttpClient;
  readonly #random: Random;
  readonly #keys: OperationKeys;
  readonly #options: RequestOptions;

  constructor(
    deps: { readonly http: HttpClient; readonly random: Random; readonly clock: Clock },
    options: RequestOptions,
  ) {
    this.#http = deps.http;
    this.#random = deps.random;
    this.#keys = new OperationKeys(deps);
    this.#options = options;
  }

  async read(name: string): Promise<ReadAnswer> {
    let answer: HttpResponse;
    try {
      answer = await this.#send('GET', name, {}, null);
    } catch (error) {
      return { kind: 'unavailable', reason: textOf(error) };
    }
    const { status, headers, body } = answer;
    if (status === 200 && headers.has(VERSION_HEADER))
      return { kind: 'body', body, etag: headers.get('etag') ?? '', versionId: null };
    if (parseProblem(body)?.code === 'DHT_ERR_NOT_FOUND') return { kind: 'absent', versionId: null };
    return { kind: status >= 500 ? 'unavailable' : 'error', reason: reasonOf(answer) };
  }

  async store(name: string, body: Buffer, digest: string, condition: Condition): Promise<WriteAnswer> {
    return await this.#write('PUT', name, { 'content-digest': digest, ...headersOf(condition) }, body);
  }

  async remove(name: string, condition: Condition): Promise<WriteAnswer> {
    return await this.#write('DELETE', name, headersOf(condition), null);
  }

  /** A page of the names that begin with a prefix; null: none came. */
  async names(prefix: string): Promise<readonly string[] | null> {
    try {
      const { status, body } = await this.#send('GET', '', {}, null, `?prefix=${encodeURIComponent(prefix)}`);
      if (status !== 200) return null;
      const { objects } = JSON.parse(body.toString('utf8')) as {
        readonly objects: readonly { readonly name: string }[];
      };
      return objects.map(({ name }) => name);
    } catch {
      return null;
    }
  }

  async #write(
    method: 'PUT' | 'DELETE',
    name: string,
    headers: Readonly<Record<string, string>>,
    body: Buffer | null,
  ): Promise<WriteAnswer> {
    const send = (): Promise<HttpResponse> =>
      this.#send(method, name, { ...headers, 'idempotency-key': this.#keys.next() }, body);
    try {
      const answer = await send();
      const code = parseProblem(answer.body)?.code;
      // Refused for a wrong clock, not for anything that the canary looks for.
      if (code === 'DHT_ERR_EARLIER_TRY_UNKNOWN')
        return writeAnswer(method, await this.#send(method, name, headers, body));
      const isKeyAhead = code === 'DHT_ERR_KEY_TIME_AHEAD';
      return writeAnswer(method, isKeyAhead && this.#keys.follow(answer.headers.get('date')) ? await send() : answer);
    } catch (error) {
      const isUnsent = error instanceof NoAnswer && !error.mayHaveArrived;
      return { kind: isUnsent ? 'unavailable' : 'unknown', reason: textOf(error) };
    }
  }

  #send(
    method: HttpRequest['method'],
    name: string,
    headers: Readonly<Record<string, string>>,
    body: Buffer | null,
    query = '',
  ): Promise<HttpResponse> {
    const { gateways, token, timeoutMs } = this.#options;
    const gateway = gateways[this.#random.below(gateways.length)] ?? '';
    const path = name === '' ? '' : `/${encodeURIComponent(name).replaceAll('%2F', '/')}`;
    const authorization = token === null ? {} : { authorization: `Bearer ${token}` };
    return this.#http.send({
      method,
      url: `${gateway}/v1/objects${path}${query}`,
      headers: { ...authorization, ...headers },
      body,
      idleTimeoutMs: timeoutMs,
    });
  }
}

export function headersOf(condition: Condition): Readonly<Record<string, string>> {
  switch (condition.kind) {
    case 'etag':
      return { 'if-match': condition.etag };
    case 'absent':
      return { 'if-none-match': '*' };
    case 'none':
      return {};
  }
}

function writeAnswer(method: 'PUT' | 'DELETE', answer: HttpResponse): WriteAnswer {
  const { status, headers, body } = answer;
  const isDone =
    method === 'DELETE' ? status === 204 : (status === 200 || status === 201) && headers.has(VERSION_HEADER);
  if (isDone) return { kind: 'ok', etag: headers.get('etag') ?? null, versionId: null };
  const problem = parseProblem(body);
  if (problem?.code === 'DHT_ERR_PRECONDITION_FAILED') return { kind: 'conflict' };
  const reason = reasonOf(answer);
  if (problem?.outcome === 'not-applied') return { kind: status >= 500 ? 'unavailable' : 'error', reason };
  // Who refuses a request itself says so with 3xx or 4xx; anything else may hide what a node did.
  return { kind: status >= 300 && status < 500 && problem?.outcome !== 'unknown' ? 'error' : 'unknown', reason };
}

function reasonOf({ status, body }: HttpResponse): string {
  return parseProblem(body)?.code ?? `HTTP status ${status}, not from a node`;
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
