/**
 * A hardened node:http server for one app. Node's defaults do not suit an object store: the request timeout aborts
 * uploads after five minutes, the header timeout is a minute, and connections are unlimited. Here requests have no
 * total timeout; instead, a watchdog disconnects clients that stop transferring data.
 *
 * Every socket is eventually closed by the header timeout, the keep-alive timeout, the watchdog or shutdown. Malformed
 * input gets one error response and a disconnect. With a certificate the server uses HTTPS, and the handshake has its
 * own timeout. Source: protocol#overload; [Node http] "server.headersTimeout".
 */
import type * as http from 'node:http';
import * as https from 'node:https';
import type { Socket } from 'node:net';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { bindServer } from '../network/bind-server.ts';
import { ConnectionSlots, getConnectionKey, type ConnectionSlot } from '../network/connection-slots.ts';
import {
  DiscardedBodies,
  getQueueWeight,
  HttpConnection,
  PipelinedRequests,
  type HttpExchange,
} from './http-connection.ts';
import { SpelledResponse } from './spelled-response.ts';
import { nodeHttp } from './node-http.ts';
import { checkTls, createContextSelector, type ContextSelector, type TlsIdentity } from './tls-identity.ts';
import { ProgressWatchdog, type ProgressOptions } from './progress-watchdog.ts';

export interface HttpServerOptions {
  /** Interface to bind. "::" binds all IPv6 and IPv4 interfaces. */
  readonly host: string;
  /** 0 selects an ephemeral port. */
  readonly port: number;
  /** Maximum concurrent connections. See connection-slots.ts for the eviction policy. */
  readonly connectionsMax: number;
  /** Maximum queued pipelined requests across all connections. Each uses about 5 KiB. */
  readonly pipelinedRequestsMax?: number;
  /** Maximum requests still uploading a body after their response was sent. The oldest is disconnected first. */
  readonly discardedBodiesMax?: number;
  readonly progress: ProgressOptions;
  /** Null for plain HTTP. */
  readonly tls: TlsIdentity | null;
  /** Builds the raw response for a parser error code or TOO_MANY_CONNECTIONS. */
  readonly formatErrorResponse: (code: string) => Buffer;
}

export const TOO_MANY_CONNECTIONS = 'ERR_TOO_MANY_CONNECTIONS';

/** How long a rejected connection stays open so that the client can read the response. */
const REJECTION_LINGER_MS = 1_000;
const MAX_LINGERING_REJECTIONS = 32;
const HANDSHAKE_TIMEOUT_MS = 10_000;
const HEADERS_TIMEOUT_MS = 10_000;
/**
 * Must exceed the idle timeout of any reverse proxy, or the proxy occasionally sends a request on a closing connection.
 * Google load balancers use 600 s, Envoy one hour, and AWS up to 4000 s. Idle connections are evicted when the
 * connection limit is reached (connection-slots.ts).
 */
const KEEP_ALIVE_TIMEOUT_MS = 4_100_000;
/** Idle time before TCP keepalive probes start. */
const TCP_KEEPALIVE_DELAY_MS = 60_000;
const CONNECTIONS_CHECK_MS = 5_000;
export const MAX_HEADER_BYTES = 16 * 1024;
/** Each header costs about 150 bytes of heap, however short it is. */
const MAX_HEADERS = 256;
/** Several layers parse the query before authentication. The longest list in one has 1,000 items. */
const MAX_QUERY_PARAMETERS = 1024;
/** Of the requests that start in one turn of the event loop. A typical request weighs 1, and the largest 5 to 13. */
const MAX_BATCH_WEIGHT = 128;
const MAX_PIPELINED_REQUESTS = 8192;
const MAX_DISCARDED_BODIES = 1024;

interface ServerState {
  isDraining: boolean;
  /** Null without TLS. */
  selectContext: ContextSelector | null;
}

export class HttpServer {
  readonly #server: http.Server;
  /** Runs only while there are connections. */
  #watchdog: NodeJS.Timeout | undefined;
  /** Includes sockets still in the TLS handshake, which Node does not close with the server. */
  readonly #sockets = new Set<Socket>();
  readonly #connections: ReadonlyMap<Socket, HttpConnection>;
  readonly #state: ServerState;
  /** The bound port. */
  readonly port: number;

  private constructor(
    server: http.Server,
    port: number,
    connections: ReadonlyMap<Socket, HttpConnection>,
    progress: ProgressOptions,
    state: ServerState,
  ) {
    this.#server = server;
    this.#connections = connections;
    this.#state = state;
    this.port = port;
    const watchdog = new ProgressWatchdog(progress);
    server.on('connection', (socket: Socket) => {
      if (this.#sockets.size === 0)
        this.#watchdog = setInterval(() => watchdog.check(connections.values()), progress.intervalMs);
      this.#sockets.add(socket);
      socket.on('close', () => {
        this.#sockets.delete(socket);
        if (this.#sockets.size === 0) clearInterval(this.#watchdog);
      });
    });
  }

  /**
   * Binds the port and starts serving.
   *
   * @throws A system error if the port cannot be bound, or DhtError DHT_ERR_SETTING_INVALID for an invalid certificate.
   */
  static async start(app: http.RequestListener, options: HttpServerOptions): Promise<HttpServer> {
    if (options.tls !== null) checkTls(options.tls);
    const state = { isDraining: false, selectContext: options.tls && createContextSelector(options.tls) };
    const connections = new Map<Socket, HttpConnection>();
    const pipelined = new PipelinedRequests(options.pipelinedRequestsMax ?? MAX_PIPELINED_REQUESTS);
    const discarded = new DiscardedBodies(options.discardedBodiesMax ?? MAX_DISCARDED_BODIES);
    const unmetExpectations = new WeakSet<http.IncomingMessage>();
    const serve = batchRequests((req, res) => {
      // Node would send the 400 and 417 itself, bypassing the limit on pipelined requests.
      if (req.httpVersion === '1.1' && req.headers.host === undefined)
        return void res.writeHead(400, { connection: 'close' }).end();
      if (unmetExpectations.has(req)) return void res.writeHead(417, { connection: 'close' }).end();
      if (req.rawHeaders.length > 2 * MAX_HEADERS) return void res.writeHead(431, { connection: 'close' }).end();
      if (hasTooManyParameters(req)) return void res.writeHead(414, { connection: 'close' }).end();
      if (!req.complete) res.once('close', () => discarded.add(req));
      // During shutdown, close each connection after its next response.
      if (!server.listening || state.isDraining) res.shouldKeepAlive = false;
      app(req, res);
    });
    const slotsByConnection = new Map<string, ConnectionSlot>();
    const slots = new ConnectionSlots(options.connectionsMax);
    const rejectConnection = createRejecter(options);
    const listener: http.RequestListener = (req, res) => connections.get(req.socket)?.enqueue({ req, res });
    const server = createServer(options.tls, state, listener);
    // The app sends "100 Continue" itself, after it has admitted the request.
    server.on('checkContinue', listener);
    server.on('checkExpectation', (req, res) => {
      unmetExpectations.add(req);
      listener(req, res);
    });
    server.on('connection', (socket: Socket) => {
      // A reset connection has no address, but its requests are still readable and would evade address conditions.
      if (socket.remoteAddress === undefined) return void socket.destroy();
      const slot = slots.acquire(socket);
      if (slot === null) return rejectConnection(socket);
      const connectionKey = getConnectionKey(socket);
      slotsByConnection.set(connectionKey, slot);
      socket.on('close', () => slotsByConnection.delete(connectionKey));
    });
    server.on(options.tls === null ? 'connection' : 'secureConnection', (socket: Socket) => {
      const slot = slotsByConnection.get(getConnectionKey(socket));
      // The client disconnected during the handshake, so its address is no longer available.
      if (slot === undefined) return void socket.destroy();
      // Allow half-close only now. During the TLS handshake, a FIN means that the client has disconnected.
      socket.allowHalfOpen = true;
      connections.set(socket, new HttpConnection(socket, slot, serve, pipelined));
      socket.on('close', () => {
        connections.delete(socket);
        discarded.delete(socket);
      });
    });
    server.on('clientError', (error: NodeJS.ErrnoException, stream) => {
      const socket = stream as Socket;
      const { code = 'unknown' } = error;
      const connection = connections.get(socket);
      // A client that failed the TLS handshake cannot read an HTTP response.
      if (connection === undefined || code === 'ECONNRESET') socket.destroy();
      // Ignore a header timeout for the next request while the current one is still being served.
      else if (code !== 'ERR_HTTP_REQUEST_TIMEOUT' || connection.exchange === null)
        connection.endWith(options.formatErrorResponse(code));
    });
    const port = await bindServer(server, options.host, options.port);
    // A failed accept must not crash the process.
    server.on('error', () => undefined);
    return new HttpServer(server, port, connections, options.progress, state);
  }

  /** Counts a connection toward the quota of the client of its current request, instead of its peer's IP address. */
  assignTo(socket: Socket, client: string): void {
    this.#connections.get(socket)?.slot.assignTo(client);
  }

  /**
   * Uses the given certificate for new connections.
   *
   * @throws DhtError DHT_ERR_SETTING_INVALID if the certificate is invalid. The previous certificate stays in use.
   */
  renewTls(tls: TlsIdentity): void {
    if (!(this.#server instanceof https.Server))
      throw new DhtError('DHT_ERR_SETTING_INVALID', 'cannot set a certificate on a server that started without TLS');
    checkTls(tls);
    this.#state.selectContext = createContextSelector(tls);
    this.#server.setSecureContext(tls);
  }

  /**
   * Keeps serving, but closes each connection after its next response so that clients reconnect to another node. Idle
   * connections stay open, because a request may be in transit.
   */
  drain(isDraining = true): void {
    this.#state.isDraining = isDraining;
  }

  /** Serves a connection that another listener has accepted. */
  adopt(socket: Socket): void {
    if (!this.#server.listening) return void socket.destroy();
    this.#server.emit('connection', socket);
    // A connection that this process has accepted itself is paused. TLS reads from the handle instead.
    if (!(this.#server instanceof https.Server) && socket.readableFlowing === false) socket.resume();
  }

  /** Stops listening and closes each connection after its next response. Destroys any still open after `graceMs`. */
  close(graceMs: number): Promise<void> {
    clearInterval(this.#watchdog);
    return new Promise((resolve) => {
      const graceTimer = setTimeout(() => this.#sockets.forEach((socket) => socket.destroy()), graceMs);
      this.#server.close(() => {
        // Node.js does not wait for adopted connections.
        const closing = [...this.#sockets].map(
          (socket) =>
            new Promise((done) => {
              socket.once('close', done);
            }),
        );
        void Promise.all(closing).then(() => {
          clearTimeout(graceTimer);
          resolve();
        });
      });
      this.#server.closeIdleConnections();
    });
  }
}

function hasTooManyParameters({ url = '' }: http.IncomingMessage): boolean {
  if (url.length < MAX_QUERY_PARAMETERS || !url.includes('?')) return false;
  return url.slice(url.indexOf('?')).split('&', MAX_QUERY_PARAMETERS + 1).length > MAX_QUERY_PARAMETERS;
}

/**
 * Defers requests to the end of the event-loop tick and serves them as a batch. This improves CPU cache locality and
 * lets small bodies arrive completely first. What exceeds MAX_BATCH_WEIGHT waits for the next tick.
 */
function batchRequests(serve: http.RequestListener): http.RequestListener {
  const batch: HttpExchange[] = [];
  const serveBatch = (): void => {
    let weight = 0;
    const end = batch.findIndex((exchange) => (weight += getQueueWeight(exchange)) > MAX_BATCH_WEIGHT);
    const exchanges = batch.splice(0, end < 0 ? batch.length : Math.max(end, 1));
    if (batch.length > 0) setImmediate(serveBatch);
    for (const { req, res } of exchanges) if (!req.socket.destroyed) serve(req, res);
  };
  return (req, res) => {
    if (batch.push({ req, res }) === 1) setImmediate(serveBatch);
  };
}

function createServer(tls: TlsIdentity | null, state: ServerState, listener: http.RequestListener): http.Server {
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
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: TCP_KEEPALIVE_DELAY_MS,
  };
  const tlsOptions: https.ServerOptions = {
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    ...(tls?.named && { SNICallback: (name, done) => done(null, state.selectContext?.(name)) }),
  };
  const server =
    tls === null
      ? nodeHttp.createServer(options, listener)
      : https.createServer({ ...options, ...tls, ...tlsOptions }, listener);
  // httpAllowHalfOpen lets a client half-close after its last request, as `nc -N` does, and still read the response.
  // Some Node versions silently drop headers beyond maxHeadersCount. Keeping one extra lets `serve` reject the request.
  return Object.assign(server, { httpAllowHalfOpen: true, maxHeadersCount: MAX_HEADERS + 1 });
}

/** Returns a function that sends a "too many connections" response and closes the socket. */
function createRejecter({ tls, formatErrorResponse }: HttpServerOptions): (socket: Socket) => void {
  let lingeringCount = 0;
  return (socket) => {
    // No HTTP response is possible before the TLS handshake.
    if (tls !== null || lingeringCount >= MAX_LINGERING_REJECTIONS) {
      socket.destroy();
      return;
    }
    lingeringCount++;
    // Closing immediately with unread input would send a TCP reset, and the client would lose the response.
    const timer = setTimeout(() => socket.destroy(), REJECTION_LINGER_MS);
    socket.on('close', () => {
      clearTimeout(timer);
      lingeringCount--;
    });
    socket.end(formatErrorResponse(TOO_MANY_CONNECTIONS));
  };
}
