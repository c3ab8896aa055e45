/**
 * Implements the ByteNetwork port with TLS 1.3 and a pre-shared key (PSK) derived from the cluster secret. This
 * provides encryption, forward secrecy (through an ephemeral key exchange) and mutual authentication without
 * certificates.
 *
 * Only the two SHA-256 cipher suites support such a PSK. A server could ignore the PSK and present a certificate, so no
 * CA is trusted and any peer that presents a certificate is rejected. Without a secret, the transport is plain TCP.
 *
 * Source: protocol#encryption; [RFC8446] "Pre-Shared Key Extension".
 */
import * as net from 'node:net';
import * as tls from 'node:tls';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { NodeAddress } from '../../../common/domain/cluster/node-address.ts';
import type { ByteNetwork, ByteStream, Listener, RejectedConnection } from '../../../common/ports/byte-network.ts';
import type { PipeEndpoint } from '../../../common/ports/pipes.ts';
import { bindServer } from './bind-server.ts';
import { ConnectionSlots, getConnectionKey, type ConnectionSlot } from './connection-slots.ts';
import {
  deriveTransportKey,
  type ClusterSecret,
  type TransportKey,
  type TransportKeys,
} from '../secrets/cluster-secret.ts';
import { classifyLookupError, resolvePeer, type LookupResult, type OwnHost } from './name-resolver.ts';
import { NodeStream } from './node-stream.ts';
import { SiblingSockets } from './sibling-sockets.ts';

const TLS_OPTIONS = {
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  minVersion: 'TLSv1.3',
  ca: [] as string[],
} as const;
const HANDSHAKE_TIMEOUT_MS = 5000;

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
    ((host: string, port: number, onConnection: (socket: net.Socket) => void) => Promise<() => void>) | undefined;
  /** Called after each DNS lookup. */
  readonly onLookup?: (result: LookupResult) => void;
  /** Maximum concurrent incoming TLS handshakes (see connection-slots.ts). Unlimited by default. */
  readonly handshakesMax?: number;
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

  async dial(address: NodeAddress, timeoutMs: number): Promise<ByteStream> {
    const isOwnHost = address.host === this.#ownIp || address.host === this.#ownHost?.name;
    if (this.#closers === null) throw new Error('the network is closed');
    const stream = isOwnHost
      ? (this.#pipes?.dial(`${address.port}-${this.#keyIdentity}`) ?? (await this.#siblings?.dial(address.port)))
      : null;
    return stream ?? (await this.#dialTcp(address, timeoutMs));
  }

  #dialTcp({ host, port }: NodeAddress, timeoutMs: number): Promise<ByteStream> {
    const key = this.#activeKey;
    return new Promise((resolve, reject) => {
      let stream: NodeStream | null = null;
      const onread = NodeStream.createReader(() => stream);
      const lookup: net.LookupFunction = (name, _, callback) => {
        resolvePeer(name, this.#ownHost).then(
          (address) => callback(null, address, net.isIP(address)),
          (error: Error) => callback(error, ''),
        );
      };
      const options = { host, port, lookup, autoSelectFamily: false, onread };
      const socket =
        key === null
          ? net.connect(options)
          : tls.connect({ ...TLS_OPTIONS, ...options, pskCallback: () => key, checkServerIdentity: () => undefined });
      const timer = setTimeout(
        () => {
          socket.destroy(Object.assign(new Error(`connection to ${host}:${port} timed out`), { code: 'ETIMEDOUT' }));
        },
        Math.max(0, timeoutMs),
      );
      const onError = (error: Error): void => {
        clearTimeout(timer);
        reject(isHandshakeError(error) ? createAuthError(error) : error);
      };
      socket.once('error', onError);
      socket.once(key === null ? 'connect' : 'secureConnect', () => {
        clearTimeout(timer);
        if (socket instanceof tls.TLSSocket && !isPskAuthenticated(socket)) {
          socket.destroy();
          reject(
            new DhtError(
              'DHT_ERR_PEER_UNAUTHENTICATED',
              'the peer presented a certificate instead of the pre-shared key',
            ),
          );
          return;
        }
        socket.off('error', onError);
        stream = this.#createStream(socket);
        resolve(stream);
      });
    });
  }

  async listen(
    host: string,
    port: number,
    onStream: (stream: ByteStream) => void,
    onRejected?: (rejection: RejectedConnection) => void,
  ): Promise<Listener> {
    const server = this.#activeKey === null ? net.createServer() : this.#createTlsServer(onRejected);
    server.on(this.#activeKey === null ? 'connection' : 'secureConnection', (socket: net.Socket) => {
      onStream(this.#createStream(socket));
    });
    const closePort = await this.#openPort?.(host, port, (socket) => server.emit('connection', socket));
    const boundPort = closePort === undefined ? await bindServer(server, host, port) : port;
    // A failed accept, such as EMFILE, must not crash the node.
    server.on('error', () => {});
    const closeSiblingSocket = this.#siblings?.listen(boundPort, onStream);
    const closePipe = this.#pipes?.listen(`${boundPort}-${this.#keyIdentity}`, onStream);
    const close = this.#own(() => {
      closePipe?.();
      closeSiblingSocket?.();
      closePort?.();
      server.close();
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

  #createTlsServer(onRejected: ((rejection: RejectedConnection) => void) | undefined): tls.Server {
    const server = tls.createServer({
      ...TLS_OPTIONS,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      pskCallback: (socket, identity) => this.#findKey(identity, socket.remoteAddress),
    });
    const slots = new ConnectionSlots(this.#handshakesMax);
    const handshakes = new Map<string, ConnectionSlot>();
    server.on('connection', (socket: net.Socket) => {
      const slot = slots.acquire(socket);
      if (slot === null) {
        socket.destroy();
        return;
      }
      const connectionKey = getConnectionKey(socket);
      handshakes.set(connectionKey, slot);
      socket.on('close', () => handshakes.delete(connectionKey));
    });
    server.on('secureConnection', (socket) => handshakes.get(getConnectionKey(socket))?.release());
    server.on('tlsClientError', (error, socket) => {
      if (isHandshakeError(error))
        onRejected?.({
          remote: `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`,
          error: createAuthError(error),
        });
      // Node.js reports a handshake timeout but leaves the socket open.
      socket.destroy();
    });
    return server;
  }
}

/** Whether the handshake used the PSK. Node.js reports a PSK handshake as a resumed session without certificates. */
function isPskAuthenticated(socket: tls.TLSSocket): boolean {
  return socket.authorized && socket.isSessionReused() && Object.keys(socket.getPeerCertificate()).length === 0;
}

function isHandshakeError(error: Error): boolean {
  return 'code' in error && typeof error.code === 'string' && /^ERR_SSL_|CERT|VERIFY/.test(error.code);
}

function createAuthError(error: Error): DhtError {
  return new DhtError('DHT_ERR_PEER_UNAUTHENTICATED', 'the cluster secrets differ, or one side has none', {
    cause: error,
  });
}
