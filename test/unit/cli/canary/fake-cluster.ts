/**
 * A fake linearizable object store in virtual time. It injects faults that a correct cluster may exhibit: rejections,
 * timeouts and delayed writes. Tests inject consistency bugs through the hooks.
 */
import {
  NoResponseError,
  type HttpClient,
  type HttpRequest,
  type HttpResponse,
} from '../../../../src/common/ports/http-client.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import type { SimClock } from '../../../simulation/harness/sim-clock.ts';
import { chance } from '../../../simulation/harness/sim-random.ts';

export interface FakeStoredObject {
  readonly body: Buffer;
  /** The quoted version token. */
  readonly etag: string;
}

export class FakeCanaryCluster implements HttpClient {
  readonly objects = new Map<string, FakeStoredObject>();
  readonly requests: HttpRequest[] = [];
  /** Probability that a request is rejected or times out. */
  faultRate = 0;
  /** Hook called before each write. If it returns false, the write is acknowledged but dropped. */
  shouldPersist: (name: string, request: HttpRequest) => boolean = () => true;
  /** Hook that replaces the result of a read. */
  interceptRead: (name: string, stored: FakeStoredObject | null) => FakeStoredObject | null = (_name, stored) => stored;
  readonly #clock: SimClock;
  readonly #random: Random;
  #writeCount = 0;

  constructor(clock: SimClock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  async send(request: HttpRequest): Promise<HttpResponse> {
    this.requests.push(request);
    await this.#clock.sleep(1 + this.#random.intBelow(40));
    if (!chance(this.#random, this.faultRate)) return this.#handle(request);
    const isLate = chance(this.#random, 0.5);
    switch (this.#random.intBelow(4)) {
      case 0:
        throw new NoResponseError('no response from http://x (connect ECONNREFUSED)', false);
      case 1:
        return buildErrorResponse(503, { code: 'DHT_ERR_NO_QUORUM', outcome: 'not-applied' });
      case 2:
        await this.#clock.sleep(request.idleTimeoutMs);
        throw new NoResponseError('no response from http://x (Headers Timeout Error)', true);
      default:
        // Apply the request, either immediately or long after the client has timed out.
        this.#clock.after(isLate ? this.#random.intBelow(120_000) : 0, () => void this.#handle(request));
        await this.#clock.sleep(request.idleTimeoutMs);
        throw new NoResponseError('no response from http://x (Headers Timeout Error)', true);
    }
  }

  upload(): Promise<HttpResponse> {
    return Promise.reject(new Error('not used'));
  }

  download(): Promise<never> {
    return Promise.reject(new Error('not used'));
  }

  #handle(request: HttpRequest): HttpResponse {
    const { method, headers } = request;
    const target = new URL(request.url);
    const name = decodeURIComponent(target.pathname.slice('/v1/objects/'.length));
    if (name === '')
      return buildResponse(
        200,
        {},
        Buffer.from(
          JSON.stringify({
            objects: [...this.objects.keys()]
              .filter((key) => key.startsWith(target.searchParams.get('prefix') ?? ''))
              .slice(0, 10)
              .map((key) => ({ name: key })),
            commonPrefixes: [],
          }),
        ),
      );
    const stored = this.objects.get(name) ?? null;
    if (method === 'GET') {
      const returnedObject = this.interceptRead(name, stored);
      return returnedObject === null
        ? buildErrorResponse(404, { code: 'DHT_ERR_NOT_FOUND' })
        : buildResponse(200, buildVersionHeaders(returnedObject.etag), returnedObject.body);
    }
    const isPreconditionMet =
      (headers['if-match'] === undefined || headers['if-match'] === stored?.etag) &&
      (headers['if-none-match'] === undefined || stored === null);
    if (!isPreconditionMet)
      return buildErrorResponse(412, { code: 'DHT_ERR_PRECONDITION_FAILED', outcome: 'not-applied' });
    const etag = `"${(this.#writeCount += 1)}"`;
    if (this.shouldPersist(name, request)) {
      if (method === 'DELETE') this.objects.delete(name);
      else this.objects.set(name, { body: Buffer.from(request.body ?? []), etag });
    }
    return buildResponse(
      method === 'DELETE' ? 204 : 200,
      method === 'DELETE' ? {} : buildVersionHeaders(etag),
      Buffer.alloc(0),
    );
  }
}

function buildResponse(status: number, headers: Readonly<Record<string, string>>, body: Buffer): HttpResponse {
  return { status, headers: new Map(Object.entries(headers)), body };
}

function buildErrorResponse(status: number, value: unknown): HttpResponse {
  return buildResponse(status, {}, Buffer.from(JSON.stringify(value)));
}

/** Every object has the same ETag, which never matches, so that a client must use the version token. */
function buildVersionHeaders(quotedToken: string): Record<string, string> {
  return { etag: '"content"', 'x-dht-version': quotedToken.replaceAll('"', '') };
}
