/** A SigV4 client that neither hashes nor buffers object data, because it shares its cores with the servers. */
import { Readable } from 'node:stream';
import { Agent } from 'undici';
import type { ChunkSigningContext } from '../../../src/common/domain/bodies/digests.ts';
import { buildSignedHeaders, type SigningKey } from '../../support/sign-request.ts';
import { getSigningContext } from '../../support/signed-chunks.ts';

export const BUCKET = 'bench';
const TIMEOUT_MS = 60_000;

/** A successful response had the wrong content. */
export class WrongBodyError extends Error {}

export interface S3Request {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  /** Defaults to `BUCKET`. */
  readonly bucket?: string;
  /** The empty key addresses the bucket. */
  readonly key: string;
  /** In canonical form. */
  readonly query?: string;
  /** The body is hashed only if these lack `x-amz-content-sha256`. */
  readonly headers?: Readonly<Record<string, string>>;
  /** A function signs the chunks of the body. */
  readonly body?: Buffer | Buffer[] | ((context: ChunkSigningContext) => Buffer[]);
  /** Sends the request to dht's /v1 API, with a bearer token. */
  readonly isV1?: boolean;
  /** The response body is compared with these bytes as it arrives, instead of being returned. */
  readonly expected?: Buffer;
}

export interface S3Response {
  readonly etag: string;
  /** "null" if the response names no version. */
  readonly versionId: string;
  /** The `x-amz-server-side-encryption` header, if present. */
  readonly encryption?: string | undefined;
  /** NaN if the response has none. */
  readonly contentLength: number;
  readonly text: string;
}

export class S3Client {
  readonly #agent: Agent;
  readonly #scheme: 'http' | 'https';
  readonly #endpoints: readonly string[];
  readonly #key: SigningKey;
  #requestCount = 0;

  /**
   * @param endpoints - `host:port`. Requests are distributed round-robin.
   * @param certificate - Selects HTTPS, and is the only trusted certificate. In PEM format.
   */
  constructor(endpoints: readonly string[], key: SigningKey, certificate?: string) {
    this.#agent = new Agent({ headersTimeout: TIMEOUT_MS, bodyTimeout: TIMEOUT_MS, connect: { ca: certificate } });
    this.#scheme = certificate === undefined ? 'http' : 'https';
    this.#endpoints = endpoints;
    this.#key = key;
  }

  get isTls(): boolean {
    return this.#scheme === 'https';
  }

  get requestCount(): number {
    return this.#requestCount;
  }

  /**
   * Sends one request, without retries.
   *
   * @throws WrongBodyError if the body differs from `expected`, and Error on a network error or a status above 299.
   */
  send(request: S3Request): Promise<S3Response> {
    const { expected } = request;
    return new Promise((resolve, reject) => {
      let status = 0;
      let etag = '';
      let versionId = '';
      let encryption: string | undefined;
      let contentLength = NaN;
      let text = '';
      let offset = 0;
      let isEqual = true;
      this.#agent.dispatch(this.#sign(request), {
        // undici selects the handler interface by the presence of this method.
        onRequestStart: () => undefined,
        onResponseStart: (_, statusCode, headers) => {
          status = statusCode;
          etag = String(headers['etag']);
          versionId = String(headers['x-amz-version-id'] ?? 'null');
          encryption = headers['x-amz-server-side-encryption']?.toString();
          contentLength = Number(headers['content-length']);
        },
        onResponseData: (_, chunk) => {
          if (expected === undefined || status > 299) text += chunk.toString();
          else isEqual &&= chunk.equals(expected.subarray(offset, offset + chunk.length));
          offset += chunk.length;
        },
        onResponseEnd: () => {
          // CompleteMultipartUpload and DeleteObjects can report an error with status 200.
          if (status > 299 || text.includes('<Error>')) reject(new Error(`Status ${status}: ${text.slice(0, 300)}`));
          else if (expected === undefined || (isEqual && offset === expected.length))
            resolve({ etag, versionId, encryption, contentLength, text });
          else reject(new WrongBodyError(`GET ${request.key} returned the wrong content`));
        },
        onResponseError: (_, error) => {
          reject(error);
        },
      });
    });
  }

  close(): Promise<void> {
    return this.#agent.destroy();
  }

  #sign({ method, bucket = BUCKET, key, query = '', headers = {}, body, isV1 }: S3Request): Agent.DispatchOptions {
    const host = this.#endpoints[this.#requestCount++ % this.#endpoints.length] ?? '';
    const path = (isV1 === true ? '/v1/objects' : '') + (key === '' ? `/${bucket}` : `/${bucket}/${key}`);
    const needsHash = Buffer.isBuffer(body) && headers['x-amz-content-sha256'] === undefined;
    const allHeaders =
      isV1 === true
        ? { ...headers, authorization: `Bearer ${this.#key.id}:${this.#key.secret}` }
        : buildSignedHeaders(this.#key, { method, host, path, query, headers, body: needsHash ? body : '' });
    const content = typeof body === 'function' ? body(getSigningContext(this.#key.secret, allHeaders)) : body;
    return {
      origin: `${this.#scheme}://${host}`,
      method,
      path: query === '' ? path : `${path}?${query}`,
      // By default, undici closes the connection after a HEAD.
      reset: false,
      headers: allHeaders,
      body: Array.isArray(content) ? Readable.from(content) : (content ?? null),
    };
  }
}
