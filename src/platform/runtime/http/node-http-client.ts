import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import type { Agent, buildConnector } from 'undici';
import {
  NoResponseError,
  type HttpClient,
  type HttpDownload,
  type HttpRequest,
  type HttpResponse,
  type HttpUpload,
} from '../../../common/ports/http-client.ts';
import { lookupForSocket } from '../network/name-resolver.ts';
import { getClientContext } from './trust-store.ts';

export interface ConnectionVerifier {
  /** Returns an error to close a new connection before any request is sent on it. */
  readonly checkConnection: (origin: string, peer: Pick<Socket, 'remoteAddress' | 'remotePort'>) => Error | null;
  /** Whether `checkConnection` authenticates the next connection to this origin, whatever its TLS certificate. */
  readonly replacesCertificate: (origin: string) => boolean;
}

export interface NodeHttpClientOptions {
  /** Size limit for buffered response bodies. */
  readonly bytesMax: number;
  /** Socket and TLS options for new connections. */
  readonly connect?: buildConnector.BuildOptions;
  /** Leaves all lookups to getaddrinfo, which follows a workstation's VPN settings. A server must not set this. */
  readonly usesGetaddrinfo?: boolean;
  readonly verifier?: ConnectionVerifier;
}

const MAX_INFORMATIONAL_RESPONSES = 2;

/** HttpClient on undici's dispatcher API. Unlike `fetch`, that API does not normalize dot segments in paths. */
export class NodeHttpClient implements HttpClient {
  readonly #options: NodeHttpClientOptions;
  /** Errors that occurred while connecting, before any request was sent. */
  readonly #connectErrors = new WeakSet<Error>();
  #agent: Promise<Agent> | null = null;

  constructor(options: NodeHttpClientOptions) {
    this.#options = options;
  }

  async send(request: HttpRequest): Promise<HttpResponse> {
    return await this.#bufferResponse(request.url, await this.download(request));
  }

  async upload({ source, size, ...request }: HttpUpload): Promise<HttpResponse> {
    // undici sends the headers with the first chunk. Read that chunk before connecting, so that a slow source cannot
    // cause a header timeout.
    const firstChunk = await source.next();
    let sourceError: unknown = null;
    async function* readChunks(): AsyncGenerator<Uint8Array> {
      let sentBytes = 0;
      try {
        for (let chunk = firstChunk; chunk !== null; chunk = await source.next()) {
          sentBytes += chunk.length;
          if (size !== null && sentBytes > size) break;
          yield chunk;
        }
        if (size !== null && sentBytes !== size) throw new Error(`body length does not match Content-Length ${size}`);
      } catch (error) {
        sourceError = error;
        throw error;
      }
    }
    const headers = size === null ? request.headers : { ...request.headers, 'content-length': String(size) };
    try {
      return await this.#bufferResponse(request.url, await this.#request({ ...request, headers }, readChunks()));
    } catch (error) {
      throw sourceError ?? error;
    }
  }

  download(request: HttpRequest): Promise<HttpDownload> {
    return this.#request(request, request.body);
  }

  async #request(
    { method, url, headers, idleTimeoutMs }: Omit<HttpRequest, 'body'>,
    body: Uint8Array | AsyncIterable<Uint8Array> | null,
  ): Promise<HttpDownload> {
    const [, origin = '', path = ''] = /^(https?:\/\/[^/?#]+)(.*)$/.exec(url) ?? [];
    if (!URL.canParse(origin)) throw new NoResponseError(`invalid HTTP URL: ${url}`, false);
    const rethrow = (error: Error): never => {
      throw new NoResponseError(`no response from ${origin} (${describeError(error)})`, this.#mayHaveArrived(error), {
        cause: error,
      });
    };
    const agent = await (this.#agent ??= this.#createAgent());
    const timeouts = { headersTimeout: idleTimeoutMs, bodyTimeout: idleTimeoutMs };
    // By default, undici closes the connection after a HEAD, and an import sends one for each object.
    const options = { ...timeouts, ...(method === 'HEAD' && { reset: false }), onInfo: createInformationalLimit() };
    // undici accepts async iterables as bodies, although its types omit them.
    const response = await agent
      .request({ origin, path: path || '/', method, headers, body: body as Readable | null, ...options })
      .catch(rethrow);
    const chunks: AsyncIterator<Buffer, undefined> = response.body[Symbol.asyncIterator]();
    // Errors surface in `next`. Without a listener, an error on an unread body would crash the process.
    response.body.on('error', () => undefined);
    return {
      status: response.statusCode,
      headers: new Map(Object.entries(response.headers).map(([name, value]) => [name, String(value)])),
      body: {
        next: () => chunks.next().then(({ value }) => value ?? null, rethrow),
        cancel: () => void response.body.destroy(),
      },
    };
  }

  /** Imports undici on first use, so that `dht node` loads it only for bucket replication. */
  async #createAgent(): Promise<Agent> {
    const undici = await import('undici');
    const { connect, usesGetaddrinfo = false, verifier } = this.#options;
    const options = { ...(!usesGetaddrinfo && { lookup: lookupForSocket }), ...connect };
    const baseConnector = undici.buildConnector(options);
    let trustingConnector: buildConnector.connector | undefined;
    const getConnector = ({ protocol, host }: buildConnector.Options): buildConnector.connector => {
      if (protocol !== 'https:' || 'ca' in options) return baseConnector;
      if (verifier?.replacesCertificate(`${protocol}//${host}`))
        return undici.buildConnector({ ...options, rejectUnauthorized: false });
      return (trustingConnector ??= undici.buildConnector({ ...options, secureContext: getClientContext() }));
    };
    return new undici.Agent({
      connect: (target, callback) =>
        getConnector(target)(target, (connectError, socket) => {
          const fail = (error: Error): void => {
            this.#connectErrors.add(error);
            callback(error, null);
          };
          if (connectError !== null) return fail(connectError);
          // Preserve TLS alerts, which undici would otherwise replace with "other side closed".
          socket.once('error', (socketError: Error) => socket.destroy(socketError));
          const rejection = verifier?.checkConnection(`${target.protocol}//${target.host}`, socket) ?? null;
          if (rejection === null) return callback(null, socket);
          socket.destroy();
          fail(rejection);
        }),
    });
  }

  async #bufferResponse(url: string, { body, ...statusAndHeaders }: HttpDownload): Promise<HttpResponse> {
    const { bytesMax } = this.#options;
    const chunks: Buffer[] = [];
    let size = 0;
    for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) {
      size += chunk.length;
      if (size > bytesMax) {
        body.cancel();
        throw new NoResponseError(`response from ${new URL(url).origin} exceeds ${bytesMax} bytes`, true);
      }
      chunks.push(chunk);
    }
    return { ...statusAndHeaders, body: Buffer.concat(chunks) };
  }

  #mayHaveArrived(error: NodeJS.ErrnoException): boolean {
    // In TLS 1.3 a server rejects a missing client certificate after the handshake, but before it reads the request.
    return !this.#connectErrors.has(error) && !/^UND_ERR_INVALID_ARG$|^ERR_SSL_.*CERTIFICATE/.test(error.code ?? '');
  }
}

/** Each 1xx response restarts undici's header timeout, so a server could otherwise keep a request open forever. */
function createInformationalLimit(): () => void {
  let count = 0;
  return () => {
    if (++count > MAX_INFORMATIONAL_RESPONSES) throw new Error('too many informational responses');
  };
}

function describeError(error: Error): string {
  // A host with several addresses fails with an AggregateError that has no message of its own.
  if ('errors' in error && Array.isArray(error.errors)) return (error.errors as Error[]).map(describeError).join(', ');
  if (/wrong version number|packet length too long/.test(error.message))
    return 'the port does not use TLS; try http://';
  return error.message;
}
