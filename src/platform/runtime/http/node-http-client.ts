import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import type { Agent, buildConnector } from 'undici';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import {
  getUploadAllowanceMs,
  NoResponseError,
  type HttpClient,
  type HttpDownload,
  type HttpClientRequest,
  type HttpClientResponse,
  type HttpUpload,
} from '../../../common/ports/http-client.ts';
import { lookupForSocket } from '../network/name-resolver.ts';
import { USER_AGENT } from '../program/program-version.ts';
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
  /** How long an idle connection stays open, even if the server offers more. */
  readonly keepAliveMs?: number;
}

const MAX_INFORMATIONAL_RESPONSES = 2;
const MAX_WRITE_BYTES = 1024 * 1024;
const CONNECT_TIMEOUT_MS = 10_000;
/** On a link that uploads saturate, each round trip of a handshake can take seconds. */
const UPLOADING_CONNECT_TIMEOUT_MS = 60_000;

/** HttpClient on undici's dispatcher API. Unlike `fetch`, that API does not normalize dot segments in paths. */
export class NodeHttpClient implements HttpClient {
  readonly #options: NodeHttpClientOptions;
  /** Errors that occurred while connecting, before any request was sent. */
  readonly #connectErrors = new WeakSet<Error>();
  /** Requests with an upload allowance that have no response yet. */
  #uploadCount = 0;
  #agent: Promise<Agent> | null = null;

  constructor(options: NodeHttpClientOptions) {
    this.#options = options;
  }

  async send(request: HttpClientRequest): Promise<HttpClientResponse> {
    return await this.#bufferResponse(request.url, await this.download(request));
  }

  async upload({ source, size, ...request }: HttpUpload): Promise<HttpClientResponse> {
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
    try {
      return await this.#bufferResponse(request.url, await this.#request(request, readChunks(), size));
    } catch (error) {
      throw sourceError ?? error;
    }
  }

  download(request: HttpClientRequest): Promise<HttpDownload> {
    return this.#request(request, request.body, request.body?.length ?? 0);
  }

  async #request(
    { method, url, idleTimeoutMs, ...request }: Omit<HttpClientRequest, 'body'>,
    body: Uint8Array | AsyncIterable<Uint8Array> | null,
    size: number | null,
  ): Promise<HttpDownload> {
    const [, origin = '', path = ''] = /^(https?:\/\/[^/?#]+)(.*)$/.exec(url) ?? [];
    if (!URL.canParse(origin)) throw new NoResponseError(`invalid HTTP URL: ${url}`, false);
    const rethrow = (error: Error): never => {
      throw new NoResponseError(`no response from ${origin} (${describeError(error)})`, this.#mayHaveArrived(error), {
        cause: error,
      });
    };
    const agent = await (this.#agent ??= this.#createAgent());
    const length = body !== null && size !== null && { 'content-length': String(size) };
    // Added after signing, so that a proxy may rewrite it.
    const headers = { 'user-agent': USER_AGENT, ...request.headers, ...length };
    const allowanceMs = getUploadAllowanceMs(size);
    const writes = body !== null && (size ?? Infinity) > MAX_WRITE_BYTES ? splitIntoWrites(body) : body;
    const timeouts = { headersTimeout: idleTimeoutMs + allowanceMs, bodyTimeout: idleTimeoutMs };
    // By default, undici closes the connection after a HEAD, and an import sends one for each object.
    const options = { ...timeouts, ...(method === 'HEAD' && { reset: false }), onInfo: createInformationalLimit() };
    if (allowanceMs > 0) this.#uploadCount++;
    // undici accepts async iterables as bodies, although its types omit them.
    const response = await agent
      .request({ origin, path: path || '/', method, headers, body: writes as Readable | null, ...options })
      .catch(rethrow)
      .finally(() => allowanceMs > 0 && this.#uploadCount--);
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
    const { connect, usesGetaddrinfo = false, verifier, keepAliveMs } = this.#options;
    const options = { ...(!usesGetaddrinfo && { lookup: lookupForSocket }), ...connect };
    let hasConnected = false;
    const connectors = new Map<string, buildConnector.connector>();
    const getConnector = ({ protocol, host }: buildConnector.Options, isRetry: boolean): buildConnector.connector => {
      const timeout = hasConnected && this.#uploadCount > 0 ? UPLOADING_CONNECT_TIMEOUT_MS : CONNECT_TIMEOUT_MS;
      const build = (trust: buildConnector.BuildOptions): buildConnector.connector =>
        undici.buildConnector({ timeout, allowH2: false, autoSelectFamily: !isRetry, ...options, ...trust });
      const needsNoRoots = protocol !== 'https:' || 'ca' in options;
      if (!needsNoRoots && verifier?.replacesCertificate(`${protocol}//${host}`))
        return build({ rejectUnauthorized: false });
      return connectors.getOrInsertComputed(`${protocol} ${timeout} ${isRetry}`, () =>
        build(needsNoRoots ? {} : { secureContext: getClientContext() }),
      );
    };
    const openSocket = (target: buildConnector.Options, callback: buildConnector.Callback, isRetry = false): void =>
      getConnector(target, isRetry)(target, (connectError, socket) => {
        const fail = (error: Error): void => {
          this.#connectErrors.add(error);
          callback(error, null);
        };
        // Node.js gives up on each address but the last after 500 ms, and the last is often an unreachable IPv6 one.
        if (getErrnoCode(connectError) === 'ETIMEDOUT' && !isRetry) return openSocket(target, callback, true);
        if (connectError !== null) return fail(connectError);
        hasConnected = true;
        // Preserve TLS alerts, which undici would otherwise replace with "other side closed".
        socket.once('error', (socketError: Error) => socket.destroy(socketError));
        const rejection = verifier?.checkConnection(`${target.protocol}//${target.host}`, socket) ?? null;
        if (rejection === null) return callback(null, socket);
        socket.destroy();
        fail(rejection);
      });
    const keepAlive = keepAliveMs !== undefined && { keepAliveTimeout: keepAliveMs, keepAliveMaxTimeout: keepAliveMs };
    return new undici.Agent({ connect: openSocket, ...keepAlive });
  }

  async #bufferResponse(url: string, { body, ...statusAndHeaders }: HttpDownload): Promise<HttpClientResponse> {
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

/** undici restarts its header timeout at each write, so one large write would limit the duration of the upload. */
async function* splitIntoWrites(body: Uint8Array | AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of Symbol.asyncIterator in body ? body : [body]) {
    for (let start = 0; start < chunk.length; start += MAX_WRITE_BYTES)
      yield chunk.subarray(start, start + MAX_WRITE_BYTES);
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
