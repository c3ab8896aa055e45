/** The HttpClient port on node:http and node:https: not fetch, which rewrites paths with dot segments. */
import type * as http from 'node:http';
import * as https from 'node:https';
import type { BodyReader } from '../../common/domain/object-operation.ts';
import {
  NoAnswer,
  type HttpClient,
  type HttpDownload,
  type HttpRequest,
  type HttpResponse,
  type HttpUpload,
} from '../../common/ports/http-client.ts';
import { nodeHttp } from './node-http.ts';

export interface NodeHttpClientOptions {
  /** Of an answer that is collected. */
  readonly bytesMax: number;
  /** Bytes of a body from which on the node is asked first whether it takes it. */
  readonly expectBytesMin: number;
  /** Milliseconds until the body is sent without an answer to that: not every server knows the question. */
  readonly expectTimeoutMs: number;
}

type Fail = (error: Error) => void;

export class NodeHttpClient implements HttpClient {
  readonly #options: NodeHttpClientOptions;

  constructor(options: NodeHttpClientOptions) {
    this.#options = options;
  }

  send(request: HttpRequest): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const { body } = request;
      const sent = open(
        request,
        body === null ? {} : { 'content-length': String(body.length) },
        reject,
        (response, fail) => {
          this.#collect(response, resolve, fail);
        },
      );
      sent?.end(body ?? undefined);
    });
  }

  upload(upload: HttpUpload): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const { size } = upload;
      const isAskedFirst = size === null || size >= this.#options.expectBytesMin;
      const length = size === null ? { 'transfer-encoding': 'chunked' } : { 'content-length': String(size) };
      const extra = { ...length, ...(isAskedFirst && { expect: '100-continue' }) };
      let isAnswered = false;
      const sent = open(upload, extra, reject, (response, fail) => {
        isAnswered = true;
        this.#collect(
          response,
          (answer) => {
            resolve(answer);
            // What was not sent yet never will be, so this connection is of no more use.
            if (!sent?.writableFinished) sent?.destroy();
          },
          fail,
        );
      });
      if (sent === null) return;
      const begin = (): void =>
        void pump(upload, sent, () => isAnswered).catch((error: unknown) => {
          reject(error as Error);
          sent.destroy();
        });
      if (isAskedFirst) whenContinued(sent, this.#options.expectTimeoutMs, begin);
      else begin();
    });
  }

  download(request: HttpRequest): Promise<HttpDownload> {
    return new Promise((resolve, reject) => {
      open(request, {}, reject, (response) => {
        resolve({
          status: response.statusCode ?? 0,
          headers: headersOf(response),
          body: readerOf(response, new URL(request.url).origin),
        });
      })?.end();
    });
  }

  #collect(response: http.IncomingMessage, resolve: (response: HttpResponse) => void, fail: Fail): void {
    const chunks: Buffer[] = [];
    let byteCount = 0;
    response.on('data', (chunk: Buffer) => {
      byteCount += chunk.length;
      if (byteCount <= this.#options.bytesMax) {
        chunks.push(chunk);
        return;
      }
      fail(new Error(`the answer is longer than ${this.#options.bytesMax} bytes`));
      response.destroy();
    });
    response.on('error', fail);
    response.on('end', () => {
      if (!response.complete) return fail(new Error('the answer broke off'));
      resolve({ status: response.statusCode ?? 0, headers: headersOf(response), body: Buffer.concat(chunks) });
    });
  }
}

/** The request with its head; null: it can't be sent. `reject` gets what can be shown. */
function open(
  { method, url, headers, idleTimeoutMs }: Omit<HttpRequest, 'body'>,
  extra: Record<string, string>,
  reject: Fail,
  onResponse: (response: http.IncomingMessage, fail: Fail) => void,
): http.ClientRequest | null {
  const [, origin = '', path = ''] = /^(https?:\/\/[^/?#]+)(.*)$/.exec(url) ?? [];
  const server = URL.parse(origin);
  if (server === null) {
    reject(new NoAnswer(`${url} is no http URL`, false));
    return null;
  }
  const isSecure = server.protocol === 'https:';
  let isConnected = false;
  const fail: Fail = (error) => {
    reject(noAnswer(origin, error, isConnected && !isCertificateRefusal(error)));
  };
  try {
    const request = (isSecure ? https : nodeHttp).request(
      {
        method,
        hostname: server.hostname.replace(/^\[|\]$/g, ''),
        port: server.port === '' ? undefined : server.port,
        path: path === '' ? '/' : path,
        headers: { ...headers, ...extra },
        timeout: idleTimeoutMs,
      },
      (response) => {
        onResponse(response, fail);
      },
    );
    request.on('socket', (socket) => {
      if (request.reusedSocket) isConnected = true;
      else
        socket.once(isSecure ? 'secureConnect' : 'connect', () => {
          isConnected = true;
        });
    });
    request.on('timeout', () => request.destroy(new Error(`nothing came for ${idleTimeoutMs / 1000} s`)));
    request.on('error', fail);
    return request;
  } catch (error) {
    // A header or a path with characters that can't be sent.
    fail(error as Error);
    return null;
  }
}

/** A server that wants a certificate says so after the handshake, and has read no request by then. */
function isCertificateRefusal({ code }: NodeJS.ErrnoException): boolean {
  return /^ERR_SSL_.*CERTIFICATE/.test(code ?? '');
}

/** Sends the source's bytes, no faster than they are taken; rejects with what the source rejects with. */
async function pump(
  { source, size }: HttpUpload,
  request: http.ClientRequest,
  isAnswered: () => boolean,
): Promise<void> {
  let sentBytes = 0;
  for (;;) {
    const piece = await source.next();
    if (request.destroyed || isAnswered()) return;
    if (piece === null) break;
    sentBytes += piece.length;
    if (size !== null && sentBytes > size) break;
    if (!request.write(piece))
      await new Promise<void>((resolve) => {
        whenRoom(request, resolve);
      });
  }
  if (size !== null && sentBytes !== size)
    throw new Error(`the body has another length than the ${size} bytes announced`);
  request.end();
}

function whenRoom(request: http.ClientRequest, fn: () => void): void {
  const go = (): void => {
    for (const event of ['drain', 'close', 'response']) request.off(event, go);
    fn();
  };
  for (const event of ['drain', 'close', 'response']) request.on(event, go);
}

/** Runs `fn` once, when the server wants the body or has said nothing for a while; not when it answers otherwise. */
function whenContinued(request: http.ClientRequest, timeoutMs: number, fn: () => void): void {
  const go = (): void => {
    clearTimeout(timer);
    // The server may still ask after that: two that read one source would mix its pieces.
    request.off('continue', go);
    fn();
  };
  const timer = setTimeout(go, timeoutMs);
  request.on('continue', go);
  for (const event of ['response', 'close'])
    request.on(event, () => {
      clearTimeout(timer);
    });
  request.flushHeaders();
}

function readerOf(response: http.IncomingMessage, server: string): BodyReader {
  const pieces = response[Symbol.asyncIterator]();
  return {
    next: async () => {
      try {
        const { value, done } = (await pieces.next()) as IteratorResult<Buffer, undefined>;
        return done === true ? null : value;
      } catch (error) {
        throw noAnswer(server, error as Error);
      }
    },
    cancel: () => {
      response.destroy();
    },
  };
}

function headersOf(response: http.IncomingMessage): ReadonlyMap<string, string> {
  return new Map(Object.entries(response.headers).map(([name, value]) => [name, String(value)]));
}

function noAnswer(server: string, error: Error, mayHaveArrived = true): NoAnswer {
  return new NoAnswer(`no answer from ${server} (${reasonOf(error)})`, mayHaveArrived, { cause: error });
}

function reasonOf(error: Error): string {
  if (error instanceof AggregateError)
    return error.errors.map((one: unknown) => (one instanceof Error ? one.message : String(one))).join(', ');
  return error.message;
}
