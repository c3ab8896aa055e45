/**
 * Shares a port's connection slots fairly among its clients. When a client has used its share or no slot is free, the
 * connection that has been idle longest is closed to admit the new one. The same client's connections are closed first.
 * A connection is idle before its first request and between requests.
 *
 * A connection is flushing while a complete response waits for the client to read it. Its request holds no slot any
 * more, so nothing else bounds their number. If they outnumber the idle ones, a full port closes the oldest of them.
 *
 * A connection belongs to its peer's IP address, and then to the client of its latest request. There are never more
 * than `maxSlots` connections.
 */
import type { Socket } from 'node:net';
import { getClientKey, FairShares } from '../../common/pacing/fair-shares.ts';

export class ConnectionSlots {
  readonly #shares: FairShares;
  /** Idle connections, longest-idle first. */
  readonly #idle = new Set<ConnectionSlot>();
  readonly #idleByClient = new Map<string, Set<ConnectionSlot>>();
  /** Oldest first. */
  readonly #flushing = new Set<ConnectionSlot>();
  readonly #onEvict: () => void;

  constructor(maxSlots: number, onEvict: () => void = () => undefined) {
    this.#shares = new FairShares(maxSlots);
    this.#onEvict = onEvict;
  }

  /** Allocates a slot until the socket closes. Returns null if none is available; the caller must close the socket. */
  acquire(socket: Socket): ConnectionSlot | null {
    const client = getClientKey(socket.remoteAddress);
    if (!this.#shares.canAcquire(client)) {
      const evictable = this.#flushing.size > this.#idle.size ? this.#flushing : this.#idle;
      const [oldest] = this.#idleByClient.get(client) ?? (this.#shares.canEvict(client) ? evictable : []);
      if (oldest === undefined) return null;
      oldest.close();
      this.#onEvict();
    }
    const slot = new ConnectionSlot(this, socket, client);
    socket.once('close', () => {
      slot.release();
    });
    return slot;
  }

  onAcquire(client: string): void {
    this.#shares.acquire(client);
  }

  onRelease(client: string): void {
    this.#shares.release(client);
  }

  markIdle(slot: ConnectionSlot): void {
    this.#idle.add(slot);
    let clientSlots = this.#idleByClient.get(slot.client);
    if (clientSlots === undefined) this.#idleByClient.set(slot.client, (clientSlots = new Set()));
    clientSlots.add(slot);
  }

  setFlushing(slot: ConnectionSlot, isFlushing: boolean): void {
    if (isFlushing) this.#flushing.add(slot);
    else this.#flushing.delete(slot);
  }

  unmarkIdle(slot: ConnectionSlot): void {
    this.#idle.delete(slot);
    const clientSlots = this.#idleByClient.get(slot.client);
    clientSlots?.delete(slot);
    if (clientSlots?.size === 0) this.#idleByClient.delete(slot.client);
  }
}

/** The slot held by one connection. Initially idle. */
export class ConnectionSlot {
  readonly #slots: ConnectionSlots;
  readonly #socket: Socket;
  #client: string;
  #state: 'idle' | 'busy' | 'released' = 'idle';

  constructor(slots: ConnectionSlots, socket: Socket, client: string) {
    this.#slots = slots;
    this.#socket = socket;
    this.#client = client;
    slots.onAcquire(client);
    slots.markIdle(this);
  }

  get client(): string {
    return this.#client;
  }

  setBusy(isBusy: boolean): void {
    this.#slots.setFlushing(this, false);
    if (this.#state === 'released' || isBusy === (this.#state === 'busy')) return;
    this.#state = isBusy ? 'busy' : 'idle';
    if (isBusy) this.#slots.unmarkIdle(this);
    else this.#slots.markIdle(this);
  }

  /** Lasts until the next call of `setBusy`. */
  markFlushing(): void {
    if (this.#state === 'busy') this.#slots.setFlushing(this, true);
  }

  /** Counts the connection toward this client's share from now on. */
  assignTo(client: string): void {
    if (this.#state === 'released' || client === this.#client) return;
    const isIdle = this.#state === 'idle';
    if (isIdle) this.#slots.unmarkIdle(this);
    this.#slots.onRelease(this.#client);
    this.#client = client;
    this.#slots.onAcquire(client);
    if (isIdle) this.#slots.markIdle(this);
  }

  close(): void {
    this.release();
    this.#socket.destroy();
  }

  release(): void {
    if (this.#state === 'released') return;
    this.#slots.unmarkIdle(this);
    this.#slots.setFlushing(this, false);
    this.#slots.onRelease(this.#client);
    this.#state = 'released';
  }
}

/** Returns a key that is the same for a TCP socket and for the TLS socket that wraps it. */
export function getConnectionKey({ remoteAddress = '', remotePort = 0, localAddress = '' }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
