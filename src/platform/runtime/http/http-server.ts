/**
 * An HTTP port for one app. It accepts the connections and shares their limit fairly, and then has http-protocol.ts
 * serve each one: on a byte thread if there are any, and otherwise on the event loop. The app always runs on the loop.
 */
import type { Socket } from 'node:net';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { HttpListener, HttpRequest, HttpResponse, HttpSocket } from '../../../common/ports/http-exchange.ts';
import { acceptConnections, type OpenPort } from '../network/bind-server.ts';
import { ConnectionSlots, type ConnectionSlot } from '../network/connection-slots.ts';
import type { ByteThread, ByteThreads } from '../threads/byte-threads.ts';
import type { ServerCommand } from '../threads/http/messages.ts';
import { ProxySocket } from '../threads/http/proxy-socket.ts';
import type { Link } from '../threads/links.ts';
import { HttpProtocol, type ErrorResponseFormatter, type HttpProtocolOptions } from './http-protocol.ts';
import { batchRequests } from './request-batches.ts';
import { checkTls, type TlsIdentity } from './tls-identity.ts';

/** The limits hold for all threads together. The event loop has its own of those in `HttpProtocolOptions`. */
export interface HttpServerOptions
  extends Pick<HttpProtocolOptions, 'progress' | 'tls'>, Partial<Omit<HttpProtocolOptions, 'progress' | 'tls'>> {
  /** Interface to bind. "::" binds all IPv6 and IPv4 interfaces. */
  readonly host: string;
  /** 0 selects an ephemeral port. */
  readonly port: number;
  /** Maximum concurrent connections. See connection-slots.ts for the eviction policy. */
  readonly connectionsMax: number;
  /** A thread has its own. */
  readonly formatErrorResponse: ErrorResponseFormatter;
  readonly threads?: ByteThreads | undefined;
}

export const TOO_MANY_CONNECTIONS = 'ERR_TOO_MANY_CONNECTIONS';

/** How long a rejected connection stays open so that the client can read the response. */
const REJECTION_LINGER_MS = 1_000;
const MAX_LINGERING_REJECTIONS = 32;
/**
 * While this many connections wait for the threads to adopt them, the event loop serves further ones itself. That slows
 * down its accepting, so a flood can neither queue ahead of other clients nor pile up evicted sockets.
 */
const MAX_UNADOPTED_CONNECTIONS = 128;
const MAX_PIPELINED_REQUESTS = 8192;
const MAX_DISCARDED_BODIES = 1024;

interface Exchange {
  readonly req: HttpRequest;
  readonly res: HttpResponse;
}

export class HttpServer {
  readonly #app: HttpListener;
  #options: HttpServerOptions;
  readonly #protocol: HttpProtocol;
  readonly #threadLinks = new WeakMap<ByteThread, Link<ServerCommand>>();
  readonly #slots: ConnectionSlots;
  /** By the socket of the requests. */
  readonly #slotsBySocket = new WeakMap<HttpSocket, ConnectionSlot>();
  readonly #sockets = new Set<HttpSocket>();
  readonly #lingering = new Set<Socket>();
  #openPort: OpenPort | null = null;
  #unadoptedCount = 0;
  #isClosed = false;
  #isDraining = false;

  private constructor(app: HttpListener, options: HttpServerOptions) {
    this.#app = app;
    this.#options = options;
    this.#protocol = new HttpProtocol(this.#shareLimits(1), options.formatErrorResponse);
    this.#slots = new ConnectionSlots(options.connectionsMax);
  }

  /**
   * Binds the port and starts serving.
   *
   * @throws A system error if the port cannot be bound, or DhtError DHT_ERR_SETTING_INVALID for an invalid certificate.
   */
  static async start(app: HttpListener, options: HttpServerOptions): Promise<HttpServer> {
    if (options.tls !== null) checkTls(options.tls);
    const server = new HttpServer(app, options);
    try {
      server.#openPort = await acceptConnections(options.host, options.port, (socket) => server.adopt(socket));
    } catch (error) {
      await server.close(0);
      throw error;
    }
    return server;
  }

  /** The bound port. */
  get port(): number {
    return this.#openPort?.port ?? 0;
  }

  /** Counts a connection toward the quota of the client of its current request, instead of its peer's IP address. */
  assignTo(socket: HttpSocket, client: string): void {
    this.#slotsBySocket.get(socket)?.assignTo(client);
  }

  /**
   * Uses the given certificate for new connections.
   *
   * @throws DhtError DHT_ERR_SETTING_INVALID if the certificate is invalid. The previous certificate stays in use.
   */
  renewTls(tls: TlsIdentity): void {
    if (this.#options.tls === null)
      throw new DhtError('DHT_ERR_SETTING_INVALID', 'cannot set a certificate on a server that started without TLS');
    checkTls(tls);
    this.#options = { ...this.#options, tls };
    this.#protocol.renewTls(tls);
    this.#sendToThreads({ kind: 'renew-tls', tls });
  }

  /**
   * Keeps serving, but closes each connection after its next response so that clients reconnect to another node. Idle
   * connections stay open, because a request may be in transit.
   */
  drain(isDraining = true): void {
    this.#isDraining = isDraining;
  }

  /** Serves a connection from which nothing has been read. Call it in the turn in which that has arrived. */
  adopt(socket: Socket): void {
    const { remoteAddress } = socket;
    const { threads, tls } = this.#options;
    // A reset connection has no address, but its requests are still readable and would evade address conditions.
    if (this.#isClosed || remoteAddress === undefined) return void socket.destroy();
    const thread = this.#unadoptedCount < MAX_UNADOPTED_CONNECTIONS ? (threads?.choose('client') ?? null) : null;
    if (thread === null) return this.#serveOnLoop(socket);
    const proxy = new ProxySocket(remoteAddress, tls !== null);
    const slot = this.#acquireSlot(proxy);
    if (slot === null) return this.#reject(socket);
    this.#slotsBySocket.set(proxy, slot);
    this.#unadoptedCount++;
    proxy.once('adopted', () => this.#unadoptedCount--);
    proxy.once('close', thread.addUser('client'));
    proxy.open(this.#getLink(thread), socket, slot, (req, res) => this.#serveLater({ req, res }));
  }

  /** Stops listening and closes each connection after its next response. Destroys any still open after `graceMs`. */
  async close(graceMs: number): Promise<void> {
    this.#isClosed = true;
    this.#openPort?.close();
    this.#protocol.close();
    this.#sendToThreads({ kind: 'close' });
    const sockets = [...this.#sockets, ...this.#lingering];
    const graceTimer = setTimeout(() => sockets.forEach((socket) => socket.destroy()), graceMs);
    await Promise.all(
      sockets.map(
        (socket) =>
          new Promise<void>((resolve) => {
            socket.once('close', resolve);
          }),
      ),
    );
    clearTimeout(graceTimer);
  }

  #acquireSlot(socket: HttpSocket): ConnectionSlot | null {
    const slot = this.#slots.acquire(socket);
    if (slot === null) return null;
    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
    return slot;
  }

  #serveOnLoop(socket: Socket): void {
    const slot = this.#acquireSlot(socket);
    if (slot === null) return this.#reject(socket);
    this.#protocol.adopt(socket, {
      onOpen: (opened) => this.#slotsBySocket.set(opened, slot),
      setBusy: (isBusy) => slot.setBusy(isBusy),
      serve: this.#serve,
    });
  }

  readonly #serve = ({ req, res }: Exchange): void => {
    if (this.#isClosed || this.#isDraining) res.shouldKeepAlive = false;
    this.#app(req, res);
  };

  /** The batches of several threads can arrive in one turn. */
  readonly #serveLater = batchRequests(this.#serve);

  #getLink(thread: ByteThread): Link<ServerCommand> {
    return this.#threadLinks.getOrInsertComputed(thread, () => {
      const link = thread.root.links.create<ServerCommand, never>(() => undefined);
      // The thread sends nothing on it.
      link.close();
      const options = this.#shareLimits(this.#options.threads?.getThreadsMax('client') ?? 1);
      thread.root.send({ kind: 'server', linkId: link.id, options });
      return link;
    });
  }

  #sendToThreads(command: ServerCommand): void {
    for (const thread of this.#options.threads?.running ?? []) this.#threadLinks.get(thread)?.send(command);
  }

  #shareLimits(threadCount: number): HttpProtocolOptions {
    const { progress, tls, pipelinedRequestsMax, discardedBodiesMax } = this.#options;
    return {
      progress,
      tls,
      pipelinedRequestsMax: Math.ceil((pipelinedRequestsMax ?? MAX_PIPELINED_REQUESTS) / threadCount),
      discardedBodiesMax: Math.ceil((discardedBodiesMax ?? MAX_DISCARDED_BODIES) / threadCount),
    };
  }

  /** Sends a "too many connections" response, and closes the socket. */
  #reject(socket: Socket): void {
    // No HTTP response is possible before the TLS handshake.
    if (this.#options.tls !== null || this.#lingering.size >= MAX_LINGERING_REJECTIONS) return void socket.destroy();
    this.#lingering.add(socket);
    // Closing immediately with unread input would send a TCP reset, and the client would lose the response.
    const timer = setTimeout(() => socket.destroy(), REJECTION_LINGER_MS);
    socket.on('error', () => undefined);
    socket.on('close', () => {
      clearTimeout(timer);
      this.#lingering.delete(socket);
    });
    socket.resume().end(this.#options.formatErrorResponse(TOO_MANY_CONNECTIONS));
  }
}
