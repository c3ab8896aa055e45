/**
 * The server side of the peer protocol. At the connection limit, the server closes the oldest connection that has not
 * sent HELLO, or failing that the oldest connection from a non-member, or failing that the new connection. An
 * established connection from a cluster member is never evicted.
 */
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import type { ByteNetwork, ByteStream, Listener } from '../../common/ports/byte-network.ts';
import { alignDelay, type Timer } from '../../common/ports/clock.ts';
import type { Log, LogFields } from '../../common/ports/log.ts';
import { encodeDialBack } from '../protocol/hello.ts';
import { buildFault, type ReplyOf } from '../protocol/message.ts';
import type { Dialer } from './dialer.ts';
import type { FailedDials } from './failed-dials.ts';
import type { CloseReason } from './frame-stream.ts';
import type { PeerOptions } from './peer-options.ts';
import { ServerConnection, type ServerConnectionDeps } from './server-connection.ts';

export interface PeerServerDeps extends ServerConnectionDeps {
  readonly network: ByteNetwork;
  readonly dialer: Dialer;
  readonly failedDials?: FailedDials;
  readonly log: Log;
}

export class PeerServer {
  readonly #deps: PeerServerDeps;
  readonly #options: PeerOptions;
  /** Open connections, oldest first. */
  readonly #openConnections = new Set<ServerConnection>();
  /** The open connections, plus closed ones whose stream has not been released yet. */
  readonly #allConnections = new Set<ServerConnection>();
  #dialingCount = 0;
  #listener: Listener | null = null;
  #listeningSince = 0;
  /** Null while there is nothing to check. */
  #timeoutCheckTimer: Timer | null = null;
  #shutdown: { readonly promise: Promise<void>; readonly resolve: () => void } | null = null;
  /** Warnings since the last periodic timeout check. Only the first is logged. */
  #warningCount = 0;

  constructor(deps: PeerServerDeps, options: PeerOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Starts listening and returns the bound port. Rejects with the system error if the port cannot be bound. */
  async listen(host: string, port: number): Promise<number> {
    const listener = await this.#deps.network.listen(
      host,
      port,
      (stream) => {
        this.#accept(stream);
      },
      ({ remote, error }) => {
        this.#deps.meters.handshakeFailures.add('auth', 1);
        this.#warn({ remote, code: error.code, detail: error.message });
      },
    );
    this.#listener = listener;
    this.#listeningSince = this.#deps.clock.monotonicNow();
    if (this.#shutdown !== null) await listener.close();
    return listener.port;
  }

  /** Stops listening and closes all connections. Resolves when every stream has been released. */
  async stop(): Promise<void> {
    if (this.#shutdown === null) {
      this.#shutdown = Promise.withResolvers<void>();
      this.#timeoutCheckTimer?.cancel();
      for (const connection of [...this.#allConnections])
        connection.close({ kind: 'ended', code: null, detail: 'the node is stopping' });
      this.#finishStopIfAllClosed();
    }
    await Promise.all([this.#listener?.close(), this.#shutdown.promise]);
  }

  /** Call after adopting a layout. A peer that finds the wrong node here sends nothing that would be rejected. */
  rejectForeignPeers(): void {
    for (const connection of [...this.#openConnections]) connection.rejectIfForeign();
  }

  /** Opens a connection to a member, and serves its requests as on an accepted connection. See dial-backs.ts. */
  async dialBack(peer: PeerIdentity, token: string, remainingMs: number): Promise<ReplyOf<'dial-back'>> {
    const { dialer, failedDials, local } = this.#deps;
    const { acceptedConnectionsMax, dialTimeoutMs } = this.#options;
    const address = parseAddress(peer.advertise);
    if (address === null || !local.isMember(peer.nodeId) || local.addressBook?.mayDial(peer.advertise) === false)
      return buildFault('DHT_ERR_PEER_ADDRESS', 'only a member at a trusted address is dialed back');
    if (this.#openConnections.size + this.#dialingCount >= acceptedConnectionsMax)
      return buildFault('DHT_ERR_OVERLOADED', 'too many connections');
    this.#dialingCount++;
    // Another process at a stale address does not know the token, and closes the connection.
    const { stream } = await dialer.dial(address, Math.min(remainingMs, dialTimeoutMs), true);
    this.#dialingCount--;
    if (stream === null) {
      failedDials?.add(peer.advertise, 'body');
      this.#finishStopIfAllClosed();
      return buildFault('DHT_ERR_PEER_ADDRESS', `${peer.advertise} is unreachable`);
    }
    stream.write([encodeDialBack(token)]);
    this.#accept(stream);
    return { kind: 'dial-back-reply' };
  }

  #accept(stream: ByteStream): void {
    const connection = new ServerConnection(this.#deps, this.#options, stream, {
      onReady: ({ peer }) => {
        if (peer !== null) this.#deps.dialer.recordSource(peer.advertise, stream.remote);
      },
      onClosed: (closedConnection, reason) => {
        this.#openConnections.delete(closedConnection);
        this.#reportClose(closedConnection, reason);
      },
      onReleased: (releasedConnection) => {
        this.#allConnections.delete(releasedConnection);
        this.#finishStopIfAllClosed();
      },
    });
    this.#allConnections.add(connection);
    this.#openConnections.add(connection);
    this.#resumeTimeoutChecks();
    connection.start();
    if (this.#shutdown !== null) {
      connection.close({ kind: 'ended', code: null, detail: 'the node is stopping' });
    } else if (this.#openConnections.size > this.#options.acceptedConnectionsMax) {
      this.#deps.meters.connectionFailures.add('limit', 1);
      this.#selectForEviction(connection).close({ kind: 'ended', code: null, detail: 'too many connections' });
    }
  }

  #finishStopIfAllClosed(): void {
    if (this.#allConnections.size + this.#dialingCount === 0) this.#shutdown?.resolve();
  }

  #selectForEviction(newest: ServerConnection): ServerConnection {
    let nonMember: ServerConnection | null = null;
    for (const connection of this.#openConnections) {
      if (connection === newest) continue;
      const { peer } = connection;
      if (peer === null) return connection;
      if (nonMember === null && !this.#deps.local.isMember(peer.nodeId)) nonMember = connection;
    }
    return nonMember ?? newest;
  }

  #reportClose(connection: ServerConnection, reason: CloseReason): void {
    if (reason.kind !== 'protocol' && reason.kind !== 'rejected') return;
    if (reason.kind === 'protocol') {
      const { meters } = this.#deps;
      meters.connectionFailures.add('protocol', 1);
      if (connection.peer === null) meters.handshakeFailures.add('protocol', 1);
    }
    this.#warn({
      remote: connection.remoteAddress,
      peer: connection.peer?.name,
      code: reason.code,
      detail: reason.detail,
    });
  }

  #warn(fields: LogFields): void {
    if (this.#warningCount++ === 0) this.#deps.log.warn('Rejected peer connection', fields);
    this.#resumeTimeoutChecks();
  }

  /** Resumes the periodic checks, if they have paused, at the next multiple of their interval. */
  #resumeTimeoutChecks(): void {
    if (this.#timeoutCheckTimer !== null || this.#shutdown !== null) return;
    const { sweepIntervalMs } = this.#options;
    this.#scheduleTimeoutCheck(
      sweepIntervalMs - ((this.#deps.clock.monotonicNow() - this.#listeningSince) % sweepIntervalMs),
    );
  }

  #scheduleTimeoutCheck(delayMs: number): void {
    this.#timeoutCheckTimer = this.#deps.clock.after(delayMs, () => {
      this.#warningCount = 0;
      const now = this.#deps.clock.monotonicNow();
      for (const connection of [...this.#allConnections]) connection.closeIfTimedOut(now);
      if (this.#allConnections.size === 0) this.#timeoutCheckTimer = null;
      else this.#scheduleTimeoutCheck(alignDelay(this.#deps.clock, this.#options.sweepIntervalMs));
    });
  }
}
