/** The source or the destination of an import. Adds streamed bodies and several URLs to the S3 client. */
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import type { Clock } from '../../common/ports/clock.ts';
import {
  NoResponseError,
  type HttpClient,
  type HttpDownload,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../../common/ports/http-client.ts';
import { S3Client, type Message, type S3Credential } from '../../common/s3-client/s3-client.ts';
import { OPERATOR_KEY_ID } from '../../common/domain/identity/identity-names.ts';
import { UNSIGNED_PAYLOAD, type AccessKey } from '../../common/s3-client/signing.ts';

export interface EndpointDeps {
  readonly http: HttpClient;
  readonly clock: Clock;
}

/** Replicas sync a large body to disk before the node responds. */
const IDLE_TIMEOUT_MS = 120_000;
const UNHEALTHY_MS = 10_000;

/** Every method throws S3ClientError. */
export class Endpoint extends S3Client {
  /** Names the access key, which can come from any of several flags and variables. */
  readonly denialPrefix: string;
  readonly #deps: EndpointDeps;
  readonly #urls: readonly string[];
  /** When each URL last failed to respond, on the monotonic clock. */
  readonly #failedAt = new Map<string, number>();
  #turn = 0;

  constructor(deps: EndpointDeps, name: string, urls: readonly string[], credential: S3Credential) {
    const pickEndpoint = (): string => this.#pickUrl();
    const denialPrefix = `${name}: ${describeKey(credential?.key)}: `;
    const options = { idleTimeoutMs: IDLE_TIMEOUT_MS, leavesRetriesToCaller: true, errorPrefix: `${name}: ` };
    super(deps, { ...options, pickEndpoint, credential, denialPrefix });
    this.denialPrefix = denialPrefix;
    this.#deps = deps;
    this.#urls = urls;
  }

  async upload(message: Message, source: BodySource, size: number): Promise<HttpClientResponse> {
    const request = this.prepareRequest('PUT', { ...message, headers: { ...UNSIGNED_PAYLOAD, ...message.headers } });
    const response = await this.#deps.http.upload({ ...request, source, size }).catch(this.rethrowNoResponse(request));
    return this.checkResponse(response);
  }

  /** The caller must read or cancel the body, which is never decompressed. */
  async download(message: Message): Promise<HttpDownload> {
    const request = this.prepareRequest('GET', message);
    const rethrow = this.rethrowNoResponse(request);
    const { body, ...head } = await this.#deps.http.download(request).catch(rethrow);
    if (head.status >= 300) {
      const chunk = await body.next().catch(() => null);
      body.cancel();
      this.checkResponse({ ...head, body: chunk ?? Buffer.alloc(0) });
    }
    return { ...head, body: { next: () => body.next().catch(rethrow), cancel: () => body.cancel() } };
  }

  protected override rethrowNoResponse(request: HttpClientRequest): (error: unknown) => never {
    const url = this.#urls.find((candidate) => request.url.startsWith(`${candidate}/`)) ?? '';
    return (error) => {
      if (error instanceof NoResponseError) this.#failedAt.set(url, this.#deps.clock.monotonicNow());
      return super.rethrowNoResponse(request)(error);
    };
  }

  /** Takes turns among the URLs that have not failed recently. */
  #pickUrl(): string {
    const now = this.#deps.clock.monotonicNow();
    const healthy = this.#urls.filter((url) => now - (this.#failedAt.get(url) ?? -Infinity) > UNHEALTHY_MS);
    const urls = healthy.length > 0 ? healthy : this.#urls;
    return urls[this.#turn++ % urls.length] ?? '';
  }
}

/** The result has no secret. */
export function describeKey(key: AccessKey | undefined): string {
  if (key === undefined) return 'no access key';
  return key.id === OPERATOR_KEY_ID ? 'operator token' : `access key ${key.id}`;
}
