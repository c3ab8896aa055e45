/** The HTTP client interface of the CLI and bucket replication. Streams apply backpressure. */
import type { BodyReader, BodySource } from '../domain/registers/object-operation.ts';

export interface HttpClientRequest {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';
  /** The path is sent verbatim, without normalization. */
  readonly url: string;
  /** Names must be lowercase. The client adds `user-agent` if it is missing. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | null;
  /** The request fails if the server neither accepts nor sends data for this long. See `getUploadAllowanceMs`. */
  readonly idleTimeoutMs: number;
}

/** A request with a streamed body. */
export interface HttpUpload extends Omit<HttpClientRequest, 'body'> {
  readonly source: BodySource;
  /** Content length in bytes, or null for chunked transfer encoding. */
  readonly size: number | null;
}

interface HttpResponseHead {
  readonly status: number;
  /** Header names are lowercase. */
  readonly headers: ReadonlyMap<string, string>;
}

export interface HttpClientResponse extends HttpResponseHead {
  readonly body: Buffer;
}

export interface HttpDownload extends HttpResponseHead {
  /** `next` throws NoResponseError if the connection fails before the body is complete. */
  readonly body: BodyReader;
}

const MIN_UPLOAD_BYTES_PER_SECOND = 8 * 1024;
const MAX_UPLOAD_ALLOWANCE_SECONDS = 600;

/**
 * Returns the time that is added to `idleTimeoutMs` until the response starts. The kernel and proxies buffer megabytes
 * of a request body, and while those drain, a slow link looks like a server that hangs.
 *
 * @param size - The length of the request body, or null if it is unknown.
 */
export function getUploadAllowanceMs(size: number | null): number {
  return 1000 * Math.min(Math.floor((size ?? Infinity) / MIN_UPLOAD_BYTES_PER_SECOND), MAX_UPLOAD_ALLOWANCE_SECONDS);
}

/** No complete response was received. The message is suitable for users. */
export class NoResponseError extends Error {
  /** False only if the server cannot have received any part of the request. */
  readonly mayHaveArrived: boolean;

  constructor(message: string, mayHaveArrived: boolean, options?: { readonly cause: unknown }) {
    super(message, options);
    this.mayHaveArrived = mayHaveArrived;
  }
}

/** All methods throw NoResponseError on network errors and timeouts. Requests are never retried. */
export interface HttpClient {
  /** Buffers the response. Throws if it exceeds the client's size limit. */
  send(request: HttpClientRequest): Promise<HttpClientResponse>;
  /** Like `send`, but stops sending if the server responds early. Errors from the source are rethrown unchanged. */
  upload(request: HttpUpload): Promise<HttpClientResponse>;
  /** Resolves when the headers arrive. The caller must read or cancel the body. */
  download(request: HttpClientRequest): Promise<HttpDownload>;
}
