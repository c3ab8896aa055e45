/**
 * A hardened node:http server for the connections that one thread has adopted. Node's defaults do not suit an object
 * store: the request timeout aborts uploads after five minutes, and the header timeout is a minute. Here requests have
 * no total timeout; instead, a watchdog disconnects clients that stop transferring data.
 *
 * Every socket is eventually closed by the header timeout, the keep-alive timeout, the watchdog or shutdown. Malformed
 * input gets one error response and a disconnect. With a certificate the server uses HTTPS, and the handshake has its
 * own timeout. Source: protocol#overload; [Node http] "server.headersTimeout".
 */
import type * as http from 'node:http';
import * as https from 'node:https';
import type { Socket } from 'node:net';
import { getConnectionKey } from '../network/connection-slots.ts';
import { DiscardedBodies, HttpConnection, PipelinedRequests, type HttpExchange } from './http-connection.ts';
import { nodeHttp } from './node-http.ts';
import { ProgressWatchdog, type ProgressOptions } from './progress-watchdog.ts';
import { batchRequests } from './request-batches.ts';
import { SpelledResponse } from './spelled-response.ts';
import { createContextSelector, type ContextSelector, type TlsIdentity } from './tls-identity.ts';

export interface HttpProtocolOptions {
  /** Maximum queued pipelined requests across all connections. Each uses about 5 KiB. */
  readonly pipelinedRequestsMax: number;
  /** Maximum requests still uploading a body after their response was sent. The oldest is disconnected first. */
  readonly discardedBodiesMax: number;
  readonly progress: ProgressOptions;
  /** Null for plain HTTP. */
  readonly tls: TlsIdentity | null;
}

/** Builds the raw response for a parser error code or TOO_MANY_CONNECTIONS. */
export type ErrorResponseFormatter = (code: string) => Buffer;

export interface ConnectionOwner {
  /** Gets the socket that the requests will have. With TLS, that follows the handshake. */
  onOpen(socket: Socket): void;
  /** See `ConnectionSlot`. */
  setBusy(isBusy: boolean): void;
  serve(exchange: HttpExchange): void;
}

const HANDSHAKE_TIMEOUT_MS = 10_000;
const HEADERS_TIMEOUT_MS = 10_000;
/**
 * Must exceed the idle timeout of any reverse proxy, or the proxy occasionally sends a request on a closing connection.
 * Google load balancers use 600 s, Envoy one hour, and AWS up to 4000 s. Idle connections are evicted when the
 * connection limit is reached (connection-slots.ts).
 */
const KEEP_ALIVE_TIMEOUT_MS = 4_100_000;
const CONNECTIONS_CHECK_MS = 5_000;
export const MAX_HEADER_BYTES = 16 * 1024;
/** Each header costs about 150 bytes of heap, however short it is. */
const MAX_HEADERS = 256;
/** Several layers parse the query before authentication. The longest list in one has 1,000 items. */
const MAX_QUERY_PARAMETERS = 1024;

export class HttpProtocol {
  readonly #server: http.Server;
  readonly #progress: ProgressOptions;
  readonly #watchdog: ProgressWatchdog;
  /** Runs only while there are connections. */
  #watchdogTimer: NodeJS.Timeout | undefined;
  /** By connection key. Includes the sockets that are still in the TLS handshake. */
  readonly #owners = new Map<string, ConnectionOwner>();
  readonly #connections = new Map<Socket, HttpConnection>();
  readonly #pipelined: PipelinedRequests;
  readonly #discarded: DiscardedBodies;
  readonly #unmetExpectations = new WeakSet<http.IncomingMessage>();
  #selectContext: ContextSelector | null;

  /** The certificates must have passed `checkTls`. */
  constructor({ tls, progress, ...limits }: HttpProtocolOptions, formatErrorResponse: ErrorResponseFormatter) {
    this.#progress = progress;
    this.#watchdog = new ProgressWatchdog(progress);
    this.#pipelined = new PipelinedRequests(limits.pipelinedRequestsMax);
    this.#discarded = new DiscardedBodies(limits.discardedBodiesMax);
    this.#selectContext = tls && createContextSelector(tls);
    const listener: http.RequestListener = (req, res) => this.#connections.get(req.socket)?.enqueue({ req, res });
    const server = (this.#server = createServer(tls, (name) => this.#selectContext?.(name), listener));
    // The app sends "100 Continue" itself, after it has admitted the request.
    server.on('checkContinue', listener);
    server.on('checkExpectation', (req, res) => {
      this.#unmetExpectations.add(req);
      listener(req, res);
    });
    server.on(tls === null ? 'connection' : 'secureConnection', (socket: Socket) => this.#open(socket));
    server.on('clientError', (error: NodeJS.ErrnoException, stream) => {
      const socket = stream as Socket;
      const { code = 'unknown' } = error;
      const connection = this.#connections.get(socket);
      // A client that failed the TLS handshake cannot read an HTTP response.
      if (connection === undefined || code === 'ECONNRESET') socket.destroy();
      // Ignore a header timeout for the next request while the current one is still being served.
      else if (code !== 'ERR_HTTP_REQUEST_TIMEOUT' || connection.exchange === null)
        connection.endWith(formatErrorResponse(code));
    });
    // Node.js tracks the header timeout and the idle connections only after this event.
    server.emit('listening');
  }

  /** Serves a connection from which nothing has been read. */
  adopt(socket: Socket, owner: ConnectionOwner): void {
    // A reset connection has no address, and so no key.
    if (socket.remoteAddress === undefined) return void socket.destroy();
    const key = getConnectionKey(socket);
    if (this.#owners.size === 0)
      this.#watchdogTimer = setInterval(
        () => this.#watchdog.check(this.#connections.values()),
        this.#progress.intervalMs,
      );
    this.#owners.set(key, owner);
    socket.on('close', () => {
      if (this.#owners.get(key) === owner) this.#owners.delete(key);
      if (this.#owners.size === 0) clearInterval(this.#watchdogTimer);
    });
    this.#server.emit('connection', socket);
    // An accepted connection is paused. TLS reads from the handle instead.
    if (this.#selectContext === null && socket.readableFlowing === false) socket.resume();
  }

  /** Uses the given certificates, which must have passed `checkTls`, for new connections. */
  renewTls(tls: TlsIdentity): void {
    this.#selectContext = createContextSelector(tls);
    if (this.#server instanceof https.Server) this.#server.setSecureContext(tls);
  }

  /** Closes the idle connections, and stops the timeouts. The owners must close the other connections. */
  close(): void {
    clearInterval(this.#watchdogTimer);
    this.#server.close();
  }

  #open(socket: Socket): void {
    const owner = this.#owners.get(getConnectionKey(socket));
    // The client disconnected during the handshake, so its address is no longer available.
    if (owner === undefined) return void socket.destroy();
    // Allow half-close only now. During the TLS handshake, a FIN means that the client has disconnected.
    socket.allowHalfOpen = true;
    const serve = (exchange: HttpExchange): void => this.#serveLater({ ...exchange, owner });
    this.#connections.set(socket, new HttpConnection(socket, owner, serve, this.#pipelined));
    socket.on('close', () => {
      this.#connections.delete(socket);
      this.#discarded.delete(socket);
    });
    owner.onOpen(socket);
  }

  readonly #serveLater = batchRequests((exchange: HttpExchange & { readonly owner: ConnectionOwner }) => {
    const { req, res, owner } = exchange;
    const status = this.#findRejection(req);
    if (status !== null) return void res.writeHead(status, { connection: 'close' }).end();
    if (!req.complete) res.once('close', () => this.#discarded.add(req));
    owner.serve(exchange);
  });

  /** Returns the status for a request that must not be served, or null. */
  #findRejection(req: http.IncomingMessage): number | null {
    // Node would send the 400 and 417 itself, bypassing the limit on pipelined requests.
    if (req.httpVersion === '1.1' && req.headers.host === undefined) return 400;
    if (this.#unmetExpectations.has(req)) return 417;
    if (req.rawHeaders.length > 2 * MAX_HEADERS) return 431;
    return hasTooManyParameters(req) ? 414 : null;
  }
}

function hasTooManyParameters({ url = '' }: http.IncomingMessage): boolean {
  if (url.length < MAX_QUERY_PARAMETERS || !url.includes('?')) return false;
  return url.slice(url.indexOf('?')).split('&', MAX_QUERY_PARAMETERS + 1).length > MAX_QUERY_PARAMETERS;
}

function createServer(
  tls: TlsIdentity | null,
  selectContext: ContextSelector,
  listener: http.RequestListener,
): http.Server {
  const options: http.ServerOptions = {
    ServerResponse: SpelledResponse as typeof http.ServerResponse,
    requestTimeout: 0,
    headersTimeout: HEADERS_TIMEOUT_MS,
    keepAliveTimeout: KEEP_ALIVE_TIMEOUT_MS,
    connectionsCheckingInterval: CONNECTIONS_CHECK_MS,
    maxHeaderSize: MAX_HEADER_BYTES,
    insecureHTTPParser: false,
    requireHostHeader: false,
    // Avoids stream overhead for requests without a body; see api/http/bodies/body-collector.ts.
    optimizeEmptyRequests: true,
  };
  const tlsOptions: https.ServerOptions = {
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    ...(tls?.named && { SNICallback: (name, done) => done(null, selectContext(name)) }),
  };
  const server =
    tls === null
      ? nodeHttp.createServer(options, listener)
      : https.createServer({ ...options, ...tls, ...tlsOptions }, listener);
  // httpAllowHalfOpen lets a client half-close after its last request, as `nc -N` does, and still read the response.
  // Some Node versions silently drop headers beyond maxHeadersCount. Keeping one extra lets us reject the request.
  return Object.assign(server, { httpAllowHalfOpen: true, maxHeadersCount: MAX_HEADERS + 1 });
}
