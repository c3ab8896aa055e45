/**
 * The path-style S3 client of bucket replication and `dht import`. Unlike an SDK, it never retries a write of an
 * object, which could replace a newer one.
 *
 * @see S3 API Reference
 */
import { hash } from 'node:crypto';
import {
  NoResponseError,
  type HttpClient,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../ports/http-client.ts';
import { BRIEF_RETRY, retryTransient, type RetryDeps, type RetryPolicy } from './retry.ts';
import { ignoreCode, NO_RESPONSE, parseErrorResponse, S3ClientError } from './s3-error.ts';
import { encodeComponent, signWithAccessKey, type AccessKey, type SignableRequest } from './signing.ts';
import { getChildText, parseXmlResponse, type ResponseElement } from './xml-response.ts';

export const SSE_HEADER = 'x-amz-server-side-encryption';

export type Fields = Readonly<Record<string, string>>;

export interface Message {
  /** "BUCKET/KEY", "BUCKET" or "", not encoded. Relative to the client's bucket, if it has one. */
  readonly path: string;
  readonly query?: Fields;
  /** Names must be lowercase. */
  readonly headers?: Fields;
  readonly body?: Buffer;
}

/** Null sends anonymous requests. */
export type S3Credential = { readonly key: AccessKey; readonly region: string } | null;

export interface S3ClientDeps extends RetryDeps {
  readonly http: Pick<HttpClient, 'send'>;
}

export interface S3ClientOptions {
  /** Returns the origin for the next request, such as `https://s3.example.com`. */
  readonly pickEndpoint: () => string;
  readonly credential: S3Credential;
  readonly bucket?: string;
  readonly idleTimeoutMs: number;
  /** For requests with a body. Defaults to `idleTimeoutMs`. */
  readonly writeIdleTimeoutMs?: number;
  /** Set if the caller repeats whole steps. Otherwise reads, and the creation and abort of uploads, are retried. */
  readonly leavesRetriesToCaller?: boolean;
  readonly errorPrefix?: string;
  /** Replaces `errorPrefix` for the statuses 401 and 403. */
  readonly denialPrefix?: string;
}

/** S3 can report an error after it has sent the status 200. */
const ERROR_DOCUMENT = /^\s*(?:<\?xml[^>]*>\s*)?<Error[\s>]/;
const ERROR_DOCUMENT_SCAN_BYTES = 300;
/** A request that has timed out is not repeated, because a client may be waiting for the result. */
const REQUEST_RETRY: RetryPolicy = { ...BRIEF_RETRY, deadlineMs: 15_000 };

/** Every method throws S3ClientError. */
export class S3Client {
  readonly #deps: S3ClientDeps;
  readonly #options: S3ClientOptions;
  /** The server's time minus ours, once it has rejected a request as RequestTimeTooSkewed. */
  #clockOffsetMs = 0;

  constructor(deps: S3ClientDeps, options: S3ClientOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Repeats a step after transient errors. A step that writes an object must first check that it still should. */
  retry<T>(step: (isRetry: boolean) => Promise<T>, policy = REQUEST_RETRY): Promise<T> {
    return this.#options.leavesRetriesToCaller === true ? step(false) : retryTransient(this.#deps, policy, step);
  }

  /** Sends any request whose response is not object data. */
  send(method: HttpClientRequest['method'], message: Message): Promise<HttpClientResponse> {
    return this.#retryIfRead(method, async () => this.checkResponse(await this.#transmit(method, message)));
  }

  /** Returns the root element of the response, which must be named `rootName`. */
  sendForXml(rootName: string, method: HttpClientRequest['method'], message: Message): Promise<ResponseElement> {
    return this.#retryIfRead(method, async () => {
      const response = await this.#transmit(method, message);
      const root = response.status < 300 ? parseXmlResponse(response.body) : null;
      if (root?.name !== rootName) throw this.#toError(response);
      return root;
    });
  }

  /** Buffers the data, which may look like an error document. */
  getObject(message: Message): Promise<HttpClientResponse> {
    return this.retry(async () => {
      const response = await this.#transmit('GET', message);
      if (response.status >= 300 || !response.headers.has('etag')) throw this.#toError(response);
      return response;
    }, BRIEF_RETRY);
  }

  /** Returns the response headers, which include an ETag. */
  putObject(path: string, headers: Fields, body: Buffer): Promise<HttpClientResponse['headers']> {
    return this.#putData({ path, headers, body });
  }

  /** Deletes the object, or one version permanently. */
  async deleteObject(path: string, versionId?: string): Promise<void> {
    const response = await this.send('DELETE', { path, query: versionId === undefined ? {} : { versionId } });
    // Some servers return an empty 200 instead of 204, but a body is a proxy's page.
    if (response.status !== 204 && response.body.length > 0) throw this.#toError(response);
  }

  /** Starts a multipart upload and returns its ID. */
  async createUpload(path: string, headers: Fields): Promise<string> {
    const message = { path, query: { uploads: '' }, headers };
    const root = await this.retry(() => this.sendForXml('InitiateMultipartUploadResult', 'POST', message));
    return getChildText(root, 'UploadId');
  }

  /** Returns the response headers, which include an ETag. */
  uploadPart(path: string, uploadId: string, partNumber: number, body: Buffer): Promise<HttpClientResponse['headers']> {
    return this.#putData({ path, query: { uploadId, partNumber: String(partNumber) }, body });
  }

  /** @param etags - Those of parts 1, 2 and so on. */
  async completeUpload(path: string, uploadId: string, etags: readonly string[]): Promise<void> {
    await this.sendForXml('CompleteMultipartUploadResult', 'POST', {
      path,
      query: { uploadId },
      headers: { 'content-type': 'application/xml' },
      body: formatCompletion(etags.map((etag) => ({ ETag: etag }))),
    });
  }

  async abortUpload(path: string, uploadId: string): Promise<void> {
    await this.retry(() => this.send('DELETE', { path, query: { uploadId } })).catch(ignoreCode('NoSuchUpload'));
  }

  protected prepareRequest(method: HttpClientRequest['method'], message: Message): HttpClientRequest {
    const { pickEndpoint, bucket = '', idleTimeoutMs, writeIdleTimeoutMs = idleTimeoutMs } = this.#options;
    const { query = {}, headers = {}, body = null } = message;
    const path = [bucket, message.path].filter((part) => part !== '').join('/');
    const search = Object.entries(query).map(([name, value]) => `${name}=${encodeComponent(value)}`);
    const target = path.split('/').map(encodeComponent).join('/') + (search.length > 0 ? `?${search.join('&')}` : '');
    // Buckets with Object Lock require Content-MD5, and so do most bucket settings.
    const bodyHeaders = body && {
      'content-type': 'application/octet-stream',
      'content-md5': hash('md5', body, 'base64'),
    };
    const request = { method, url: `${pickEndpoint()}/${target}`, headers: { ...bodyHeaders, ...headers }, body };
    return { ...this.#authenticate(request), idleTimeoutMs: body === null ? idleTimeoutMs : writeIdleTimeoutMs };
  }

  protected checkResponse(response: HttpClientResponse): HttpClientResponse {
    const start = response.body.toString('latin1', 0, ERROR_DOCUMENT_SCAN_BYTES);
    if (response.status >= 300 || ERROR_DOCUMENT.test(start)) throw this.#toError(response);
    return response;
  }

  /** Returns a rejection handler for the HTTP client's methods. */
  protected rethrowNoResponse(_request: HttpClientRequest): (error: unknown) => never {
    return (error) => {
      if (!(error instanceof NoResponseError)) throw error;
      const message = `${this.#options.errorPrefix ?? ''}${error.message}`;
      throw new S3ClientError(message, { code: NO_RESPONSE });
    };
  }

  #retryIfRead<T>(method: HttpClientRequest['method'], step: () => Promise<T>): Promise<T> {
    return method === 'GET' || method === 'HEAD' ? this.retry(step) : step();
  }

  #transmit(method: HttpClientRequest['method'], message: Message): Promise<HttpClientResponse> {
    const request = this.prepareRequest(method, message);
    return this.#deps.http.send(request).catch(this.rethrowNoResponse(request));
  }

  #authenticate(request: SignableRequest): SignableRequest {
    const { credential } = this.#options;
    if (credential === null) return request;
    const nowMs = this.#deps.clock.wallNow() + this.#clockOffsetMs;
    return signWithAccessKey(request, credential.key, credential.region, nowMs);
  }

  async #putData(message: Message): Promise<HttpClientResponse['headers']> {
    const response = await this.send('PUT', message);
    // A proxy's page must not pass for a stored object.
    if (!response.headers.has('etag')) throw this.#toError(response);
    return response.headers;
  }

  #toError(response: HttpClientResponse): S3ClientError {
    const { errorPrefix, denialPrefix = errorPrefix } = this.#options;
    const error = parseErrorResponse(response, [401, 403].includes(response.status) ? denialPrefix : errorPrefix);
    const serverMs = Date.parse(response.headers.get('date') ?? '');
    if (error.code === 'RequestTimeTooSkewed' && !Number.isNaN(serverMs))
      this.#clockOffsetMs = serverMs - this.#deps.clock.wallNow();
    return error;
  }
}

/** Returns the body of CompleteMultipartUpload. @param parts - The elements of each part, such as ETag, by name. */
export function formatCompletion(parts: readonly Fields[]): Buffer {
  const elements = parts.map((part, index) => {
    const fields = Object.entries({ PartNumber: index + 1, ...part });
    return `<Part>${fields.map(([name, value]) => `<${name}>${value}</${name}>`).join('')}</Part>`;
  });
  return Buffer.from(`<CompleteMultipartUpload>${elements.join('')}</CompleteMultipartUpload>`);
}
