/**
 * Requests that the canary (a synthetic monitoring client) sends to the native /v1 API. Each request goes to a random
 * gateway and is not retried, because a retry would hide the failure being measured.
 *
 * A write's outcome is unknown after a timeout, a broken connection or an ambiguous response. The write is definitely
 * not applied if the connection was refused or the node reports `not-applied`.
 *
 * Responses that do not come from a node, such as a proxy's 404 or 200 page, are never treated as object state.
 */
import { z } from 'zod';
import { listPageSchema } from '../../common/domain/api-types.ts';
import { IdempotencyKeyGenerator } from '../../common/domain/operation-key.ts';
import { parseProblem } from '../../common/domain/problem-document.ts';
import type { Clock } from '../../common/ports/clock.ts';
import {
  NoResponseError,
  type HttpClient,
  type HttpRequest,
  type HttpResponse,
} from '../../common/ports/http-client.ts';
import type { Random } from '../../common/ports/random.ts';

/**
 * `versionId` identifies the S3 object version or delete marker. It is null over /v1. `etag` is the value for If-Match:
 * the ETag over S3, and the quoted version token over /v1.
 */
export type CanaryReadResult =
  | { readonly kind: 'body'; readonly body: Buffer; readonly etag: string; readonly versionId: string | null }
  | { readonly kind: 'absent'; readonly versionId: string | null }
  | { readonly kind: 'unavailable'; readonly reason: string }
  | { readonly kind: 'error'; readonly reason: string };

export type CanaryWriteResult =
  /** `etag` is null for a delete, or if the response has none. */
  | { readonly kind: 'ok'; readonly etag: string | null; readonly versionId: string | null }
  /** The precondition failed, so the write was not applied. */
  | { readonly kind: 'conflict' }
  /** `unavailable` and `error` mean that the write was definitely not applied. */
  | { readonly kind: 'unavailable' | 'unknown' | 'error'; readonly reason: string };

/** A write precondition: If-Match, If-None-Match: *, or none. */
export type CanaryPrecondition =
  { readonly kind: 'etag'; readonly etag: string } | { readonly kind: 'absent' } | { readonly kind: 'none' };

export interface CanaryRequestOptions {
  /** `http://host:port`, without a trailing slash. */
  readonly gateways: readonly string[];
  readonly token: string | null;
  /** Idle timeout. */
  readonly timeoutMs: number;
}

/** Nodes set this header on every response that refers to an object version. */
const VERSION_HEADER = 'x-dht-version';

const keyPageSchema = z.object({ objects: z.array(listPageSchema.shape.objects.element.pick({ name: true })) });

export class V1Requests {
  readonly #http: HttpClient;
  readonly #random: Random;
  readonly #idempotencyKeys: IdempotencyKeyGenerator;
  readonly #options: CanaryRequestOptions;

  constructor(
    deps: { readonly http: HttpClient; readonly random: Random; readonly clock: Clock },
    options: CanaryRequestOptions,
  ) {
    this.#http = deps.http;
    this.#random = deps.random;
    this.#idempotencyKeys = new IdempotencyKeyGenerator(deps);
    this.#options = options;
  }

  async read(name: string): Promise<CanaryReadResult> {
    let response: HttpResponse;
    try {
      response = await this.#send('GET', name, {}, null);
    } catch (error) {
      return { kind: 'unavailable', reason: describeError(error) };
    }
    const { status, headers, body } = response;
    if (status === 200 && headers.has(VERSION_HEADER))
      return { kind: 'body', body, etag: toEntityTag(headers), versionId: null };
    if (parseProblem(body)?.code === 'DHT_ERR_NOT_FOUND') return { kind: 'absent', versionId: null };
    return { kind: status >= 500 ? 'unavailable' : 'error', reason: describeResponse(response) };
  }

  async put(name: string, body: Buffer, digest: string, condition: CanaryPrecondition): Promise<CanaryWriteResult> {
    return await this.#write('PUT', name, { 'content-digest': digest, ...toPreconditionHeaders(condition) }, body);
  }

  async remove(name: string, condition: CanaryPrecondition): Promise<CanaryWriteResult> {
    return await this.#write('DELETE', name, toPreconditionHeaders(condition), null);
  }

  /** Returns the first page of keys with the prefix, or null on failure. */
  async listKeys(prefix: string): Promise<readonly string[] | null> {
    try {
      const { status, body } = await this.#send('GET', '', {}, null, `?prefix=${encodeURIComponent(prefix)}`);
      if (status !== 200) return null;
      const { objects } = keyPageSchema.parse(JSON.parse(body.toString('utf8')));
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
  ): Promise<CanaryWriteResult> {
    const send = (): Promise<HttpResponse> =>
      this.#send(method, name, { ...headers, 'idempotency-key': this.#idempotencyKeys.next() }, body);
    try {
      const response = await send();
      const code = parseProblem(response.body)?.code;
      // Clock skew can make the idempotency key's timestamp too old (DHT_ERR_EARLIER_TRY_UNKNOWN) or too new
      // (DHT_ERR_KEY_TIME_AHEAD). Neither is a storage failure, so resend once.
      if (code === 'DHT_ERR_EARLIER_TRY_UNKNOWN')
        return toWriteResult(method, await this.#send(method, name, headers, body));
      const isTimestampInFuture = code === 'DHT_ERR_KEY_TIME_AHEAD';
      return toWriteResult(
        method,
        isTimestampInFuture && this.#idempotencyKeys.syncClock(response.headers.get('date')) ? await send() : response,
      );
    } catch (error) {
      const isUnsent = error instanceof NoResponseError && !error.mayHaveArrived;
      return { kind: isUnsent ? 'unavailable' : 'unknown', reason: describeError(error) };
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
    const gateway = gateways[this.#random.intBelow(gateways.length)] ?? '';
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

export function toPreconditionHeaders(condition: CanaryPrecondition): Readonly<Record<string, string>> {
  switch (condition.kind) {
    case 'etag':
      return { 'if-match': condition.etag };
    case 'absent':
      return { 'if-none-match': '*' };
    case 'none':
      return {};
  }
}

function toWriteResult(method: 'PUT' | 'DELETE', response: HttpResponse): CanaryWriteResult {
  const { status, headers, body } = response;
  const isApplied =
    method === 'DELETE' ? status === 204 : (status === 200 || status === 201) && headers.has(VERSION_HEADER);
  if (isApplied) return { kind: 'ok', etag: method === 'DELETE' ? null : toEntityTag(headers), versionId: null };
  const problem = parseProblem(body);
  if (problem?.code === 'DHT_ERR_PRECONDITION_FAILED') return { kind: 'conflict' };
  const reason = describeResponse(response);
  if (problem?.outcome === 'not-applied') return { kind: status >= 500 ? 'unavailable' : 'error', reason };
  // A 3xx or 4xx is a definite rejection. With any other status, the write may have been applied.
  return { kind: status >= 300 && status < 500 && problem?.outcome !== 'unknown' ? 'error' : 'unknown', reason };
}

/** Unlike the ETag, the version token also changes when an object is overwritten with the same content. */
function toEntityTag(headers: HttpResponse['headers']): string {
  return `"${headers.get(VERSION_HEADER) ?? ''}"`;
}

function describeResponse({ status, body }: HttpResponse): string {
  return parseProblem(body)?.code ?? `HTTP status ${status}, not from a node`;
}

function describeError(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
