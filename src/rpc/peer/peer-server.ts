/**
 * The server side of the peer protocol. At the connection limit, it closes the oldest connection that has not sent
 * HELLO. If there is none, it closes the oldest connection from a node outside the cluster, or else the new connection.
 * It never evicts an established connection from a cluster member.
 */
import type { ByteNetwork, ByteStream, Listener } from '../../common/ports/byte-network.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { Log, LogFields } from '../../common/ports/log.ts';
import type { CloseReason } from './frame-stream.ts';
import type { PeerOptions } from './peer-options.ts';
import { ServerConnection, type ServerConnectionDeps } from './server-connection.ts';

export interface PeerServerDeps extends ServerConnectionDeps {
  readonly network: ByteNetwork;
  readonly log: Log;
}

export class PeerServer {
  readonly #deps: PeerServerDeps;
  readonly #options: PeerOptions;
  /** Open connections, oldest first. */
  readonly #open = new Set<ServerConnection>();
  /** The open connections, plus closed ones whose stream has not been released yet. */
  readonly #connections = new Set<ServerConnection>();
  #listener: Listener | null = null;
  #sweepTimer: Timer | null = null;
  #stopping: { readonly promise: Promise<void>; readonly resolve: () => void } | null = null;
  /** Warnings in the current sweep interval. Only the first is logged. */
  #warnings = 0;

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
    if (this.#stopping === null) this.#scheduleSweep();
    else await listener.close();
    return listener.port;
  }

  /** Stops listening and closes all connections. Resolves when every stream has been released. */
  async stop(): Promise<void> {
    if (this.#stopping === null) {
      this.#stopping = Promise.withResolvers<void>();
      this.#sweepTimer?.cancel();
      for (const connection of [...this.#connections])
        connection.close({ kind: 'ended', code: null, detail: 'the node is stopping' });
      if (this.#connections.size === 0) this.#stopping.resolve();
    }
    await Promise.all([this.#listener?.close(), this.#stopping.promise]);
  }

  #accept(stream: ByteStream): void {
    const connection = new ServerConnection(this.#deps, this.#options, stream, {
      onClosed: (closedConnection, reason) => {
        this.#open.delete(closedConnection);
        this.#reportClose(closedConnection, reason);
      },
      onReleased: (releasedConnection) => {
        this.#connections.delete(releasedConnection);
        if (this.#connections.size === 0) this.#stopping?.resolve();
      },
    });
    this.#connections.add(connection);
    this.#open.add(connection);
    connection.start();
    if (this.#stopping !== null) {
      connection.close({ kind: 'ended', code: null, detail: 'the node is stopping' });
    } else if (this.#open.size > this.#options.acceptedConnectionsMax) {
      this.#deps.meters.connectionFailures.add('limit', 1);
      this.#selectForEviction(connection).close({ kind: 'ended', code: null, detail: 'too many connections' });
    }
  }

  #selectForEviction(newest: ServerConnection): ServerConnection {
    let nonMember: ServerConnection | null = null;
    for (const connection of this.#open) {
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
    this.#warn({ remote: connection.remote, peer: connection.peer?.name, code: reason.code, detail: reason.detail });
  }

  #warn(fields: LogFields): void {
    if (this.#warnings++ === 0) this.#deps.log.warn('Rejected peer connection', fields);
  }

  #scheduleSweep(): void {
    this.#sweepTimer = this.#deps.clock.after(this.#options.sweepIntervalMs, () => {
      this.#warnings = 0;
      const now = this.#deps.clock.monotonicNow();
      for (const connection of [...this.#connections]) connection.sweep(now);
      this.#scheduleSweep();
    });
  }
}
