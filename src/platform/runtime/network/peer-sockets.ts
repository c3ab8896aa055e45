/**
 * Opens and accepts the TCP connections between nodes, on any thread. They use TLS 1.3 with a pre-shared key (PSK)
 * derived from the cluster secret. This provides encryption, forward secrecy (through an ephemeral key exchange) and
 * mutual authentication without certificates.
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
import type { RejectedConnection } from '../../../common/ports/byte-network.ts';
import type { TransportKey, TransportKeys } from '../secrets/cluster-secret.ts';
import { resolvePeer, type OwnHost } from './name-resolver.ts';
import { NodeStream } from './node-stream.ts';

const TLS_OPTIONS = {
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  minVersion: 'TLSv1.3',
  ca: [] as string[],
} as const;
const HANDSHAKE_TIMEOUT_MS = 5000;

export interface DialOptions extends NodeAddress {
  /** Null for plain TCP. */
  readonly key: TransportKey | null;
  readonly timeoutMs: number;
  readonly ownHost: OwnHost | undefined;
}

/** See `ByteNetwork.dial`. */
export function dialPeer(
  { host, port, key, timeoutMs, ownHost }: DialOptions,
  createStream: (socket: net.Socket) => NodeStream,
): Promise<NodeStream> {
  return new Promise((resolve, reject) => {
    let stream: NodeStream | null = null;
    const onread = NodeStream.createReader(() => stream);
    const lookup: net.LookupFunction = (name, _, callback) => {
      resolvePeer(name, ownHost).then(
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
      stream = createStream(socket);
      resolve(stream);
    });
  });
}

/** Returns a function that authenticates an accepted socket, and closes it if that fails. */
export function createAuthenticator(
  findKey: TransportKeys['findIncoming'],
  onAuthenticated: (socket: net.Socket) => void,
  onRejected: ((rejection: RejectedConnection) => void) | undefined,
): (socket: net.Socket) => void {
  const server = tls.createServer({
    ...TLS_OPTIONS,
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    pskCallback: (socket, identity) => findKey(identity, socket.remoteAddress),
  });
  server.on('secureConnection', onAuthenticated);
  server.on('tlsClientError', (error, socket) => {
    if (isHandshakeError(error))
      onRejected?.({
        remote: `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`,
        error: createAuthError(error),
      });
    // Node.js reports a handshake timeout but leaves the socket open.
    socket.destroy();
  });
  return (socket) => void server.emit('connection', socket);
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
