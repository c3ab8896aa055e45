/**
 * Implements the ByteNetwork port. A node of the same process is reached through a pipe, one of the same supervisor
 * through a Unix socket, and any other over TCP (peer-sockets.ts). A byte thread takes the TCP connections for bodies.
 */
import type * as net from 'node:net';
import type { NodeAddress } from '../../../common/domain/cluster/node-address.ts';
import type { ByteNetwork, ByteStream, Listener, RejectedConnection } from '../../../common/ports/byte-network.ts';
import type { PipeEndpoint } from '../../../common/ports/pipes.ts';
import { acceptConnections } from './bind-server.ts';
import { ConnectionSlots, getConnectionKey, type ConnectionSlot } from './connection-slots.ts';
import {
  deriveTransportKey,
  type ClusterSecret,
  type TransportKey,
  type TransportKeys,
} from '../secrets/cluster-secret.ts';
import { classifyLookupError, resolvePeer, type LookupResult, type OwnHost } from './name-resolver.ts';
import { NodeStream } from './node-stream.ts';
import { createAuthenticator, dialPeer } from './peer-sockets.ts';
import { SiblingSockets } from './sibling-sockets.ts';
import type { ByteThread, ByteThreads } from '../threads/byte-threads.ts';
import { ProxyStream } from '../threads/peers/proxy-stream.ts';

export interface NodeNetworkOptions {
  /** Null for plain TCP. */
  readonly secret: ClusterSecret | null;
  /** Used in place of `secret`. */
  readonly keys?: TransportKeys;
  readonly ownHost?: OwnHost;
  /** Shared by the nodes of one supervisor, which all advertise `ownHost` (see sibling-sockets.ts). */
  readonly socketDirectory?: string | null | undefined;
  /** Reaches the nodes of the same process. Like the Unix sockets, it requires that they advertise `ownHost`. */
  readonly pipes?: PipeEndpoint | undefined;
  /** Has another process listen, and hand over the connections. Resolves to a function that closes the port. */
  readonly openPort?:
    | ((host: string, port: number, onConnection: (socket: net.Socket) => void) => Promise<() => void>)
    | undefined;
  /** Called after each DNS lookup. */
  readonly onLookup?: (result: LookupResult) => void;
  /** Maximum concurrent incoming TLS handshakes (see connection-slots.ts). Unlimited by default. */
  readonly handshakesMax?: number;
  /** Not used with `keys`, which only the event loop can look up. */
  readonly threads?: ByteThreads;
}

export class NodeNetwork implements ByteNetwork {
  readonly #onLookup: NodeNetworkOptions['onLookup'];
  readonly #ownHost: OwnHost | undefined;
  /** The key for outgoing connections, or null for plain TCP. */
  readonly #activeKey: TransportKey | null;
  readonly #acceptedKeys: Map<string, Buffer>;
  readonly #findKey: TransportKeys['findIncoming'];
  readonly #handshakesMax: number;
  readonly #siblings: SiblingSockets | null;
  readonly #pipes: PipeEndpoint | undefined;
  readonly #openPort: NodeNetworkOptions['openPort'];
  readonly #threads: ByteThreads | undefined;
  /** The pending calls of `expectBulk`. */
  #expectedCount = 0;
  /** One for each listener and socket. Null once the network is closed. */
  #closers: Set<() => void> | null = new Set();
  /** The latest address of `ownHost`. */
  #ownIp: string | undefined;

  constructor(options: NodeNetworkOptions) {
    const { secret, keys, onLookup, socketDirectory = null, handshakesMax = Infinity } = options;
    this.#handshakesMax = handshakesMax;
    this.#onLookup = onLookup;
    this.#ownHost = options.ownHost;
    this.#activeKey = keys?.outgoing ?? (secret === null ? null : deriveTransportKey(secret.active));
    this.#pipes = options.pipes;
    this.#openPort = options.openPort;
    this.#threads = keys === undefined ? options.threads : undefined;
    this.#siblings =
      socketDirectory === null ? null : new SiblingSockets(socketDirectory, this.#keyIdentity, this.#createStream);
    this.#findKey = keys?.findIncoming ?? ((identity) => this.#acceptedKeys.get(identity) ?? null);
    this.#acceptedKeys = new Map(
      secret?.accepted.map((accepted) => {
        const { identity, psk } = deriveTransportKey(accepted);
        return [identity, psk] as const;
      }),
    );
  }

  /** Part of the names of pipes and Unix sockets, because nodes with different secrets must meet in a handshake. */
  get #keyIdentity(): string {
    return this.#activeKey?.identity ?? 'plain';
  }

  /** Closes all ports and connections, including those that are still being opened. */
  close(): void {
    const closers = this.#closers ?? [];
    this.#closers = null;
    this.#pipes?.close();
    for (const close of closers) close();
  }

  /** Returns a function that calls `close` instead. */
  #own(close: () => void): () => void {
    if (this.#closers === null) close();
    this.#closers?.add(close);
    return () => void (this.#closers?.delete(close) === true && close());
  }

  readonly #createStream = (socket: net.Socket): NodeStream => {
    const stream = new NodeStream(socket);
    socket.once(
      'close',
      this.#own(() => socket.destroy()),
    );
    return stream;
  };

  /** Accepts new connections only with the active secret from now on. */
  dropSecondSecret(): void {
    for (const identity of this.#acceptedKeys.keys())
      if (identity !== this.#activeKey?.identity) this.#acceptedKeys.delete(identity);
  }

  async lookup(host: string): Promise<string> {
    const onLookup = host === 'localhost' ? undefined : this.#onLookup;
    try {
      const address = await resolvePeer(host, this.#ownHost);
      if (host === this.#ownHost?.name) this.#ownIp = address;
      onLookup?.('ok');
      return address;
    } catch (error) {
      onLookup?.(classifyLookupError(error));
      throw error;
    }
  }

  async dial(address: NodeAddress, timeoutMs: number, isBulk = false): Promise<ByteStream> {
    if (this.#closers === null) throw new Error('the network is closed');
    const local = this.#isOwnHost(address.host)
      ? (this.#pipes?.dial(`${address.port}-${this.#keyIdentity}`) ?? (await this.#siblings?.dial(address.port)))
      : null;
    if (local) return local;
    const options = { host: address.host, port: address.port, key: this.#activeKey, timeoutMs, ownHost: this.#ownHost };
    const thread = isBulk ? this.#threads?.choose('peer') : null;
    return await (thread ? this.#createProxy(thread).dial(options) : dialPeer(options, this.#createStream));
  }

  offloadsBulk(host: string): boolean {
    const isSibling = this.#isOwnHost(host) && (this.#pipes !== undefined || this.#siblings !== null);
    return !isSibling && (this.#threads?.getThreadsMax('peer') ?? 0) > 0;
  }

  expectBulk(): () => void {
    this.#expectedCount++;
    return () => void this.#expectedCount--;
  }

  #isOwnHost(host: string): boolean {
    return host === this.#ownIp || host === this.#ownHost?.name;
  }

  #createProxy(thread: ByteThread): ProxyStream {
    const proxy = new ProxyStream(thread.root);
    proxy.once('close', thread.addUser('peer'));
    proxy.once(
      'close',
      this.#own(() => proxy.isClosed || proxy.destroy()),
    );
    return proxy;
  }

  async listen(
    host: string,
    port: number,
    onStream: (stream: ByteStream) => void,
    onRejected?: (rejection: RejectedConnection) => void,
  ): Promise<Listener> {
    const accept = this.#createAcceptor(onStream, onRejected);
    const { port: boundPort, close: closePort } =
      this.#openPort === undefined
        ? await acceptConnections(host, port, accept)
        : { port, close: await this.#openPort(host, port, accept) };
    const closeSiblingSocket = this.#siblings?.listen(boundPort, onStream);
    const closePipe = this.#pipes?.listen(`${boundPort}-${this.#keyIdentity}`, onStream);
    const close = this.#own(() => {
      closePipe?.();
      closeSiblingSocket?.();
      closePort();
    });
    return {
      port: boundPort,
      close: () =>
        new Promise((resolve) => {
          // Do not wait for the 'close' event, which fires only after all connections end. The port is free
          // immediately.
          close();
          setImmediate(resolve);
        }),
    };
  }

  #createAcceptor(
    onStream: (stream: ByteStream) => void,
    onRejected: ((rejection: RejectedConnection) => void) | undefined,
  ): (socket: net.Socket) => void {
    const slots = new ConnectionSlots(this.#handshakesMax);
    const handshakes = new Map<string, ConnectionSlot>();
    const open = (socket: net.Socket): void => {
      handshakes.get(getConnectionKey(socket))?.release();
      onStream(this.#createStream(socket));
    };
    const authenticate = this.#activeKey && createAuthenticator(this.#findKey, open, onRejected);
    let threadHandshakeCount = 0;
    return (socket) => {
      // Other connections can arrive meanwhile, from anyone. Only as many as are expected get this far.
      const thread = threadHandshakeCount < this.#expectedCount ? this.#threads?.choose('peer') : null;
      if (thread) {
        threadHandshakeCount++;
        return void this.#createProxy(thread)
          .accept(socket, this.#activeKey && this.#acceptedKeys, onRejected)
          .then(onStream, () => undefined)
          .finally(() => threadHandshakeCount--);
      }
      if (authenticate === null) return open(socket.resume());
      const slot = slots.acquire(socket);
      if (slot === null) return void socket.destroy();
      const connectionKey = getConnectionKey(socket);
      handshakes.set(connectionKey, slot);
      socket.on('close', () => handshakes.delete(connectionKey));
      authenticate(socket);
    };
  }
}
