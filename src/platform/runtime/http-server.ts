/**
 * A hardened node:http server for one app. Node's own limits don't fit a store: its request time-out ends a long upload
 * after five minutes, its header time-out is a minute, connections are unlimited. So total time is unlimited, and a
 * watchdog judges progress: who is sending a body or taking an answer has to move bytes in every interval.
 *
 * Invariants: every socket has an end (header time-out, keep-alive time-out, watchdog, or close); bytes that are no
 * request are answered once and cut. With a certificate the same server speaks HTTPS; a connection counts from the end
 * of its handshake, which has a time-out of its own.
 * Source: protocol#overload; [Node http] "server.headersTimeout".
 */
import type * as http from 'node:http';
import * as https from 'node:https';
import type { Socket } from 'node:net';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { clientAt } from '../../common/pacing/fair-shares.ts';
import { bindServer } from './bind-server.ts';
import { ConnectionPlaces, remoteOf, type Place } from './connection-places.ts';
import { DiscardedBodies, HttpConnection, WaitingRequests, type HttpExchange } from './http-connection.ts';
import { nodeHttp } from './node-http.ts';
import { checkTls, type TlsIdentity } from './tls-identity.ts';
import { ProgressWatchdog, type ProgressOptions } from './progress-watchdog.ts';

export interface HttpServerOptions {
  /** Interface to bind; "::" is all, IPv4 too. */
  readonly host: string;
  /** 0: any free one. */
  readonly port: number;
  /** Connections at a time. See connection-places.ts for who gets one when they run out. */
  readonly connectionsMax: number;
  /**
   * Requests that were sent before the answer to the one before them, on all connections; about 5 KiB of memory each.
   */
  readonly waitingRequestsMax?: number;
  /** Requests whose response was sent but whose body is still arriving. Beyond it, the oldest is disconnected. */
  readonly discardedBodiesMax?: number;
  readonly progress: ProgressOptions;
  /** Null: plain HTTP. */
  readonly tls: TlsIdentity | null;
  /**
   * What to answer to bytes that are no request (the parser's code), or to a connection for which there is no place
   * (TOO_MANY_CONNECTIONS).
   */
  readonly errorAnswer: (code: string) => Buffer;
}

export const TOO_MANY_CONNECTIONS = 'ERR_TOO_MANY_CONNECTIONS';

/** Milliseconds that a refused client has to take its answer, and how many such connections there may be. */
const REFUSED_MS = 1_000;
const REFUSED_MAX = 32;
/** Milliseconds for a TLS handshake. */
const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Milliseconds for the head of a request. */
const HEADERS_TIMEOUT_MS = 10_000;
/**
 * Milliseconds an idle connection is kept. A proxy has to be the one that closes, or it now and then sends a request
 * into a connection that is just being closed. Google's load balancers keep theirs for 600 s, Envoy for an hour, AWS's
 * for up to 4000 s. It costs nobody a place: see connection-places.ts.
 */
const KEEP_ALIVE_TIMEOUT_MS = 4_100_000;
/** Milliseconds without traffic after which the operating system looks whether the client's machine is still there. */
const PEER_CHECK_MS = 60_000;
const CONNECTIONS_CHECK_MS = 5_000;
const HEADER_BYTES_MAX = 16 * 1024;
/** Each header costs about 150 bytes of heap, however short it is. */
const HEADERS_MAX = 256;
const WAITING_REQUESTS_MAX = 8192;
const DISCARDED_BODIES_MAX = 1024;

export class HttpServer {
  readonly #server: http.Server;
  readonly #watchdog: NodeJS.Timeout;
  /** Those in a TLS handshake too, which the server itself forgets when it closes. */
  readonly #sockets = new Set<Socket>();
  readonly #connections: ReadonlyMap<Socket, HttpConnection>;
  readonly #state: { isDraining: boolean };
  /** The port really bound. */
  readonly port: number;

  private constructor(
    server: http.Server,
    port: number,
    connections: ReadonlyMap<Socket, HttpConnection>,
    progress: ProgressOptions,
    state: { isDraining: boolean },
  ) {
    this.#server = server;
    this.#connections = connections;
    this.#state = state;
    this.port = port;
    const watchdog = new ProgressWatchdog(progress);
    this.#watchdog = setInterval(() => watchdog.look(connections.values()), progress.intervalMs);
    server.on('connection', (socket: Socket) => {
      this.#sockets.add(socket);
      socket.on('close', () => this.#sockets.delete(socket));
    });
  }

  /**
   * Binds and serves; rejects with the platform's error when the port is taken, DHT_ERR_SETTING_INVALID for a
   * certificate that can't be used.
   */
  static async start(app: http.RequestListener, options: HttpServerOptions): Promise<HttpServer> {
    const state = { isDraining: false };
    const connections = new Map<Socket, HttpConnection>();
    const waiting = new WaitingRequests(options.waitingRequestsMax ?? WAITING_REQUESTS_MAX);
    const discarded = new DiscardedBodies(options.discardedBodiesMax ?? DISCARDED_BODIES_MAX);
    const unmetExpectations = new WeakSet<http.IncomingMessage>();
    const serve = inBatches((req, res) => {
      // Node would send these two itself, bypassing the limit on pipelined requests.
      if (req.httpVersion === '1.1' && req.headers.host === undefined)
        return void res.writeHead(400, { connection: 'close' }).end();
      if (unmetExpectations.has(req)) return void res.writeHead(417, { connection: 'close' }).end();
      if (req.rawHeaders.length > 2 * HEADERS_MAX) return void res.writeHead(431, { connection: 'close' }).end();
      if (!req.complete) res.once('close', () => discarded.add(req));
      // While the server closes, each connection ends with its next answer.
      if (!server.listening || state.isDraining) res.shouldKeepAlive = false;
      app(req, res);
    });
    const places = new Map<string, Place>();
    const connectionPlaces = new ConnectionPlaces(options.connectionsMax);
    const refuse = refuser(options);
    const listener: http.RequestListener = (req, res) => connections.get(req.socket)?.take({ req, res });
    const server = createServer(options.tls, listener);
    // The app asks for the body itself, once it has decided to take it.
    server.on('checkContinue', listener);
    server.on('checkExpectation', (req, res) => {
      unmetExpectations.add(req);
      listener(req, res);
    });
    server.on('connection', (socket: Socket) => {
      const place = connectionPlaces.take(socket);
      if (place === null) return refuse(socket);
      const remote = remoteOf(socket);
      places.set(remote, place);
      socket.on('close', () => places.delete(remote));
    });
    server.on(options.tls === null ? 'connection' : 'secureConnection', (socket: Socket) => {
      const place = places.get(remoteOf(socket));
      // The client has gone in the handshake, and its address with it.
      if (place === undefined) return void socket.destroy();
      // A client may end its side after its last request, and still take the answer. In the handshake it has gone.
      socket.allowHalfOpen = true;
      connections.set(socket, new HttpConnection(socket, place, serve, waiting));
      socket.on('close', () => {
        connections.delete(socket);
        discarded.delete(socket);
      });
    });
    server.on('clientError', (error: NodeJS.ErrnoException, stream) => {
      const socket = stream as Socket;
      const { code = 'unknown' } = error;
      const connection = connections.get(socket);
      // Who failed in the handshake understands no answer.
      if (connection === undefined || code === 'ECONNRESET') socket.destroy();
      // The head of the next request is late because this one is still being served.
      else if (code !== 'ERR_HTTP_REQUEST_TIMEOUT' || connection.exchange === null)
        connection.endWith(options.errorAnswer(code));
    });
    const port = await bindServer(server, options.host, options.port);
    // An accept that fails costs that connection, not the process.
    server.on('error', () => undefined);
    return new HttpServer(server, port, connections, options.progress, state);
  }

  /** Who counts as one client: an address, or the user whose token the connection has shown. */
  clientOf(socket: Socket): string {
    return this.#connections.get(socket)?.place.client ?? '';
  }

  /** The connection has shown the user's token: from now on it counts towards the user's share, not the address's. */
  belongsTo(socket: Socket, user: string): void {
    this.#connections.get(socket)?.place.belongsTo(`user ${user}`);
  }

  /** Counts a trusted proxy's connection towards the share of the client whose request it now carries. */
  assignToAddress(socket: Socket, address: string | null): void {
    this.#connections.get(socket)?.place.belongsTo(clientAt(address ?? undefined));
  }

  /**
   * New connections get this certificate. Throws DHT_ERR_SETTING_INVALID for one that can't be used; then the one
   * before stays.
   */
  renewTls(tls: TlsIdentity): void {
    if (!(this.#server instanceof https.Server))
      throw new DhtError('DHT_ERR_SETTING_INVALID', 'a server that began without a certificate takes none');
    checkTls(tls);
    this.#server.setSecureContext(tls);
  }

  /**
   * Goes on serving, but ends each connection with its next answer, so that clients come back somewhere else. Idle ones
   * stay: a request may be on its way.
   */
  drain(): void {
    this.#state.isDraining = true;
  }

  /** Takes no new connections, ends each old one with its next answer, and cuts what is left after `graceMs`. */
  close(graceMs: number): Promise<void> {
    clearInterval(this.#watchdog);
    return new Promise((resolve) => {
      const cut = setTimeout(() => this.#sockets.forEach((socket) => socket.destroy()), graceMs);
      this.#server.close(() => {
        clearTimeout(cut);
        resolve();
      });
      this.#server.closeIdleConnections();
    });
  }
}

/**
 * Serves the requests of one turn of the event loop together, at its end. They then take each step one right after the
 * other, while its code is in the processor's cache; and a small body has arrived whole by then.
 */
function inBatches(serve: http.RequestListener): http.RequestListener {
  let batch: HttpExchange[] = [];
  const serveBatch = (): void => {
    const exchanges = batch;
    batch = [];
    for (const { req, res } of exchanges) if (!req.socket.destroyed) serve(req, res);
  };
  return (req, res) => {
    if (batch.push({ req, res }) === 1) setImmediate(serveBatch);
  };
}

function createServer(tls: TlsIdentity | null, listener: http.RequestListener): http.Server {
  const options: http.ServerOptions = {
    requestTimeout: 0,
    headersTimeout: HEADERS_TIMEOUT_MS,
    keepAliveTimeout: KEEP_ALIVE_TIMEOUT_MS,
    connectionsCheckingInterval: CONNECTIONS_CHECK_MS,
    maxHeaderSize: HEADER_BYTES_MAX,
    insecureHTTPParser: false,
    requireHostHeader: false,
    // A request without a body is no stream then: see api/http/body-collector.ts.
    optimizeEmptyRequests: true,
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: PEER_CHECK_MS,
  };
  if (tls !== null) checkTls(tls);
  const server =
    tls === null
      ? nodeHttp.createServer(options, listener)
      : https.createServer({ ...options, ...tls, handshakeTimeout: HANDSHAKE_TIMEOUT_MS }, listener);
  // A client may end its side after its last request, as `nc -N` does, and still take the answer.
  // Some Node versions silently drop headers beyond this limit. Keeping one too many lets `serve` reject the request.
  return Object.assign(server, { httpAllowHalfOpen: true, maxHeadersCount: HEADERS_MAX + 1 });
}

/** Tells a client that there is no place for its connection, and ends it. */
function refuser({ tls, errorAnswer }: HttpServerOptions): (socket: Socket) => void {
  let refused = 0;
  return (socket) => {
    // Before a TLS handshake nothing can be said.
    if (tls !== null || refused >= REFUSED_MAX) {
      socket.destroy();
      return;
    }
    refused++;
    // Closed at once, bytes that are still on their way would make the client's system drop the answer.
    const timer = setTimeout(() => socket.destroy(), REFUSED_MS);
    socket.on('close', () => {
      clearTimeout(timer);
      refused--;
    });
    socket.end(errorAnswer(TOO_MANY_CONNECTIONS));
  };
}
