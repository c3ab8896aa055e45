/**
 * Shares a port's connection slots fairly among its clients. When a client has used its share or no slot is free, the
 * connection that has been idle longest is closed to admit the new one. It must be the client's own, unless the client
 * holds fewer than the average. A connection is idle before its first request and between requests.
 *
 * A connection is flushing while a complete response waits for the client to read it. Its request holds no slot any
 * more, so nothing else bounds their number. If they outnumber the idle ones, the oldest of them is closed instead.
 *
 * A connection belongs to its peer's IP address, and then to the client of its latest request. There are never more
 * than `maxSlots` connections.
 */
import type { Socket } from 'node:net';
import { getClientKey, FairShares } from '../../common/pacing/fair-shares.ts';

/** A set of connections, oldest first, that is also indexed by client. A member's client must not change. */
class SlotQueue {
  readonly #all = new Set<ConnectionSlot>();
  readonly #byClient = new Map<string, Set<ConnectionSlot>>();

  /** @param client - Null for all clients. */
  list(client: string | null): ReadonlySet<ConnectionSlot> {
    return client === null ? this.#all : (this.#byClient.get(client) ?? new Set());
  }

  add(slot: ConnectionSlot): void {
    this.#all.add(slot);
    this.#byClient.set(slot.client, (this.#byClient.get(slot.client) ?? new Set<ConnectionSlot>()).add(slot));
  }

  delete(slot: ConnectionSlot): void {
    if (!this.#all.delete(slot)) return;
    const clientSlots = this.#byClient.get(slot.client);
    clientSlots?.delete(slot);
    if (clientSlots?.size === 0) this.#byClient.delete(slot.client);
  }
}

export class ConnectionSlots {
  readonly idle = new SlotQueue();
  readonly flushing = new SlotQueue();
  readonly #shares: FairShares;
  readonly #onEvict: () => void;

  constructor(maxSlots: number, onEvict: () => void = () => undefined) {
    this.#shares = new FairShares(maxSlots);
    this.#onEvict = onEvict;
  }

  /** Allocates a slot until the socket closes. Returns null if none is available; the caller must close the socket. */
  acquire(socket: Socket): ConnectionSlot | null {
    const client = getClientKey(socket.remoteAddress);
    if (!this.#shares.canAcquire(client)) {
      // Otherwise the connections that a small client opens at once would evict each other before their first request.
      const owner = this.#shares.canEvict(client) ? null : client;
      const [idle, flushing] = [this.idle.list(owner), this.flushing.list(owner)];
      const [oldest] = flushing.size > idle.size ? flushing : idle;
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
    slots.idle.add(this);
  }

  get client(): string {
    return this.#client;
  }

  setBusy(isBusy: boolean): void {
    this.#slots.flushing.delete(this);
    if (this.#state === 'released' || isBusy === (this.#state === 'busy')) return;
    this.#state = isBusy ? 'busy' : 'idle';
    if (isBusy) this.#slots.idle.delete(this);
    else this.#slots.idle.add(this);
  }

  /** Lasts until the next call of `setBusy`. */
  markFlushing(): void {
    if (this.#state === 'busy') this.#slots.flushing.add(this);
  }

  /** Counts the connection toward this client's share from now on. */
  assignTo(client: string): void {
    if (this.#state === 'released' || client === this.#client) return;
    const queue = [this.#slots.idle, this.#slots.flushing].find((it) => it.list(null).has(this));
    queue?.delete(this);
    this.#slots.onRelease(this.#client);
    this.#client = client;
    this.#slots.onAcquire(client);
    queue?.add(this);
  }

  close(): void {
    this.release();
    this.#socket.destroy();
  }

  release(): void {
    if (this.#state === 'released') return;
    this.#slots.idle.delete(this);
    this.#slots.flushing.delete(this);
    this.#slots.onRelease(this.#client);
    this.#state = 'released';
  }
}

/** Returns a key that is the same for a TCP socket and for the TLS socket that wraps it. */
export function getConnectionKey({ remoteAddress = '', remotePort = 0, localAddress = '' }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
