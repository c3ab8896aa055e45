/**
 * Network fault injection between local nodes. Each node advertises a TCP proxy in front of its peer port, so every
 * peer connection can be blocked, delayed or reset per direction.
 *
 * Blocked data is delayed, never dropped, as with TCP during a partition: the sender sees backpressure, and later the
 * data and any FIN arrive in order.
 */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export type LinkState =
  | { readonly kind: 'open' }
  /** Blocks this direction until it is reopened. */
  | { readonly kind: 'blocked' }
  /** Delays each chunk. */
  | { readonly kind: 'slow'; readonly delayMs: number }
  /** Resets all connections between the two nodes. */
  | { readonly kind: 'reset' };

const OPEN: LinkState = { kind: 'open' };
/** Node index of an unidentified client. */
const UNKNOWN_NODE = -1;
const POLL_MS = 10;

interface Connection {
  readonly from: number;
  readonly to: number;
  readonly dialer: Socket;
  readonly target: Socket;
}

export class PeerLinks {
  readonly #states = new Map<string, LinkState>();
  readonly #activeConnections = new Set<Connection>();
  readonly #servers: Server[] = [];
  /** The destination port of each node's proxy. */
  readonly #targetPorts: number[] = [];
  readonly #identifyDialer: (address: string) => number | null;
  connectionCount = 0;

  /** @param identifyDialer - Maps a source address to its node, or to null if unknown. */
  constructor(identifyDialer: (address: string) => number | null) {
    this.#identifyDialer = identifyDialer;
  }

  /** Starts a node's proxy and returns its port. Pass 0 for an ephemeral port. */
  async listen(node: number, peerPort: number, port: number): Promise<number> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      this.#accept(socket, node);
    });
    server.listen(port, '127.0.0.1');
    await once(server, 'listening');
    this.#servers[node] = server;
    this.#targetPorts[node] = peerPort;
    return getPort(server);
  }

  /** Points the node's address at another port and resets existing connections to it. */
  retarget(node: number, peerPort: number): void {
    this.#targetPorts[node] = peerPort;
    for (const connection of this.#activeConnections) if (connection.to === node) resetConnection(connection);
  }

  /** Sets the state of the traffic from `from` to `to`, whichever node opened the connection. */
  set(from: number, to: number, state: LinkState): void {
    this.#states.set(`${from}>${to}`, state);
    if (state.kind !== 'reset') return;
    for (const connection of this.#activeConnections)
      if ((connection.from === from && connection.to === to) || (connection.from === to && connection.to === from))
        resetConnection(connection);
  }

  openAll(): void {
    this.#states.clear();
  }

  /** Whether no fault is active. */
  get isIntact(): boolean {
    return [...this.#states.values()].every(({ kind }) => kind === 'open');
  }

  async close(): Promise<void> {
    for (const connection of this.#activeConnections) resetConnection(connection);
    await Promise.all(this.#servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  #getState(from: number, to: number): LinkState {
    return this.#states.get(`${from}>${to}`) ?? OPEN;
  }

  #accept(dialer: Socket, to: number): void {
    const from = this.#identifyDialer(dialer.remoteAddress ?? '') ?? UNKNOWN_NODE;
    this.connectionCount += 1;
    if (this.#getState(from, to).kind === 'reset' || this.#getState(to, from).kind === 'reset') {
      dialer.resetAndDestroy();
      return;
    }
    const target = connect({ port: this.#targetPorts[to] ?? 0, host: '127.0.0.1', allowHalfOpen: true, noDelay: true });
    const connection: Connection = { from, to, dialer, target };
    this.#activeConnections.add(connection);
    for (const socket of [dialer, target]) {
      socket.on('error', () => undefined);
      socket.once('close', () => {
        if (dialer.destroyed && target.destroyed) this.#activeConnections.delete(connection);
      });
    }
    void this.#pump(dialer, target, from, to);
    void this.#pump(target, dialer, to, from);
  }

  /** Forwards one direction until EOF. An error on the source resets the sink once the link is open. */
  async #pump(source: Socket, sink: Socket, from: number, to: number): Promise<void> {
    try {
      for await (const chunk of source.iterator({ destroyOnReturn: false })) {
        if (!(await this.#waitForLink(sink, from, to))) throw new Error('The destination is closed.');
        if (!sink.write(chunk as Buffer)) await Promise.race([once(sink, 'drain'), once(sink, 'close')]);
      }
      await this.#waitForLink(sink, from, to);
      sink.end();
    } catch {
      source.destroy();
      await this.#waitForLink(sink, from, to);
      sink.resetAndDestroy();
    }
  }

  /** Waits until the link can deliver data. Returns false if the sink is closed or the link is reset. */
  async #waitForLink(sink: Socket, from: number, to: number): Promise<boolean> {
    for (;;) {
      const state = this.#getState(from, to);
      if (sink.destroyed || state.kind === 'reset') return false;
      if (state.kind === 'open') return true;
      await sleep(state.kind === 'slow' ? state.delayMs : POLL_MS);
      if (state.kind === 'slow') return !sink.destroyed;
    }
  }
}

function resetConnection({ dialer, target }: Connection): void {
  dialer.resetAndDestroy();
  target.resetAndDestroy();
}

function getPort(server: Server): number {
  const address = server.address();
  return address !== null && typeof address === 'object' ? address.port : 0;
}
