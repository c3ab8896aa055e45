/** Sends path-style S3 requests to the source or to dht. Nothing is retried here. */
import { hash } from 'node:crypto';
import type { BodySource } from '../../../common/domain/object-operation.ts';
import {
  NoResponseError,
  type HttpDownload,
  type HttpRequest,
  type HttpResponse,
} from '../../../common/ports/http-client.ts';
import { encodeComponent, signWithAccessKey, type AccessKey } from '../../../common/s3-client/signing.ts';
import { getChildText, parseXml, type XmlElement } from '../../../common/s3-client/xml-response.ts';
import type { CommandDeps } from '../command-context.ts';

export type Fields = Readonly<Record<string, string>>;

export interface Message {
  /** "BUCKET" or "BUCKET/KEY", not encoded. */
  readonly path: string;
  readonly query?: Fields;
  readonly headers?: Fields;
  readonly body?: Buffer;
}

type Credential = { readonly key: AccessKey; readonly region: string } | { readonly token: string | null };

/** Replicas sync a large body to disk before the node responds. */
const IDLE_TIMEOUT_MS = 120_000;
const MAX_ERROR_LENGTH = 300;
const UNHEALTHY_MS = 10_000;
/** S3 can report an error after it has sent the status 200. */
const ERROR_DOCUMENT = /^\s*(?:<\?xml[^>]*>\s*)?<Error[\s>]/;

/** Something cannot be carried over. The message contains no secret. */
export class ImportError extends Error {
  /** The HTTP status, if a server rejected a request. */
  readonly status: number | null;
  /** The S3 error code, "NoResponse", or "". */
  readonly code: string;
  readonly isDeleteMarker: boolean;

  constructor(message: string, status: number | null = null, code = '', isDeleteMarker = false) {
    super(message);
    this.isDeleteMarker = isDeleteMarker;
    this.status = status;
    this.code = code;
  }

  get isTransient(): boolean {
    return ['NoResponse', 'RequestTimeout'].includes(this.code) || [429, 500, 502, 503, 504].includes(this.status ?? 0);
  }
}

export function isResponse(error: unknown, ...statuses: readonly number[]): error is ImportError {
  return error instanceof ImportError && statuses.includes(error.status ?? 0);
}

/** Returns a rejection handler that yields null for these statuses. */
export function ignoreStatus(...statuses: readonly number[]): (error: unknown) => null {
  return (error) => {
    if (isResponse(error, ...statuses)) return null;
    throw error;
  };
}

/** Every method throws ImportError. */
export class Endpoint {
  readonly #deps: Pick<CommandDeps, 'http' | 'clock'>;
  readonly #name: string;
  readonly #urls: readonly string[];
  readonly #credential: Credential;
  /** When each URL last failed to respond, on the monotonic clock. */
  readonly #failedAt = new Map<string, number>();
  #turn = 0;

  constructor(
    deps: Pick<CommandDeps, 'http' | 'clock'>,
    name: string,
    urls: readonly string[],
    credential: Credential,
  ) {
    this.#deps = deps;
    this.#name = name;
    this.#urls = urls;
    this.#credential = credential;
  }

  async send(method: HttpRequest['method'], message: Message): Promise<HttpResponse> {
    const request = this.#prepare(method, message);
    return this.#check(await this.#deps.http.send(request).catch(this.#rethrow(request)));
  }

  async sendForXml(rootName: string, method: HttpRequest['method'], message: Message): Promise<XmlElement> {
    const root = parseXml((await this.send(method, message)).body);
    if (root?.name !== rootName) throw new ImportError(`${this.#name}: the response is not a ${rootName} document`);
    return root;
  }

  async upload(message: Message, source: BodySource, size: number): Promise<HttpResponse> {
    const request = this.#prepare('PUT', message);
    return this.#check(await this.#deps.http.upload({ ...request, source, size }).catch(this.#rethrow(request)));
  }

  /** The caller must read or cancel the body, which is never decompressed. */
  async download(message: Message): Promise<HttpDownload> {
    const request = this.#prepare('GET', message);
    const rethrow = this.#rethrow(request);
    const { body, ...head } = await this.#deps.http.download(request).catch(rethrow);
    if (head.status >= 300) {
      const chunk = await body.next().catch(() => null);
      body.cancel();
      this.#check({ ...head, body: chunk ?? Buffer.alloc(0) });
    }
    return { ...head, body: { next: () => body.next().catch(rethrow), cancel: () => body.cancel() } };
  }

  #prepare(method: HttpRequest['method'], { path, query = {}, headers = {}, body }: Message): HttpRequest {
    const search = Object.entries(query).map(([name, value]) => `${name}=${encodeComponent(value)}`);
    const target = path.split('/').map(encodeComponent).join('/') + (search.length > 0 ? `?${search.join('&')}` : '');
    const url = `${this.#pickUrl()}/${target}`;
    const digest = body === undefined ? {} : { 'content-md5': hash('md5', body, 'base64') };
    const request = { method, url, headers: { ...headers, ...digest }, body: body ?? null };
    const credential = this.#credential;
    const signed =
      'key' in credential
        ? signWithAccessKey(request, credential.key, credential.region, this.#deps.clock.wallNow()).headers
        : credential.token !== null && { authorization: `Bearer ${credential.token}` };
    return { ...request, headers: { ...request.headers, ...signed }, idleTimeoutMs: IDLE_TIMEOUT_MS };
  }

  /** Takes turns among the URLs that have not failed recently. */
  #pickUrl(): string {
    const now = this.#deps.clock.monotonicNow();
    const healthy = this.#urls.filter((url) => now - (this.#failedAt.get(url) ?? -Infinity) > UNHEALTHY_MS);
    const urls = healthy.length > 0 ? healthy : this.#urls;
    return urls[this.#turn++ % urls.length] ?? '';
  }

  #rethrow(request: HttpRequest): (error: unknown) => never {
    return (error) => {
      if (!(error instanceof NoResponseError)) throw error;
      const url = this.#urls.find((candidate) => request.url.startsWith(`${candidate}/`)) ?? '';
      this.#failedAt.set(url, this.#deps.clock.monotonicNow());
      throw new ImportError(`${this.#name}: ${error.message}`, null, 'NoResponse');
    };
  }

  #check(response: HttpResponse): HttpResponse {
    const { status, body } = response;
    if (status < 300 && !ERROR_DOCUMENT.test(body.toString('latin1', 0, MAX_ERROR_LENGTH))) return response;
    const root = parseXml(body);
    const code = root?.name === 'Error' ? getChildText(root, 'Code') : '';
    const detail = root === null || code === '' ? `status ${status}` : `${getChildText(root, 'Message')} (${code})`;
    const isDeleteMarker = response.headers.get('x-amz-delete-marker') === 'true';
    throw new ImportError(`${this.#name}: ${detail.slice(0, MAX_ERROR_LENGTH)}`, status, code, isDeleteMarker);
  }
}
