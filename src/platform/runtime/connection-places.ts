/**
 * Shares a port's connection slots fairly among its clients. When a client has used its share or no slot is free, the
 * longest-idle connection is closed to admit the new one, preferring a connection of the same client. A connection is
 * idle before its first request and between requests.
 *
 * A client is identified by its IP address until the connection authenticates. There are never more than `maxSlots`
 * connections. Each request costs a few set operations.
 */
import type { Socket } from 'node:net';
import { clientAt, FairShares } from '../../common/pacing/fair-shares.ts';

export class ConnectionPlaces {
  readonly #shares: FairShares;
  /** Idle connections, longest-idle first. */
  readonly #idle = new Set<Place>();
  readonly #idleByClient = new Map<string, Set<Place>>();
  readonly #onEvict: () => void;

  constructor(maxSlots: number, onEvict: () => void = () => undefined) {
    this.#shares = new FairShares(maxSlots);
    this.#onEvict = onEvict;
  }

  /** Allocates a slot until the socket closes. Returns null if none is available; the caller must close the socket. */
  take(socket: Socket): Place | null {
    const client = clientAt(socket.remoteAddress);
    if (!this.#shares.hasRoomFor(client)) {
      const [longestIdle] = this.#idleByClient.get(client) ?? (this.#shares.mayReplace(client) ? this.#idle : []);
      if (longestIdle === undefined) return null;
      longestIdle.close();
      this.#onEvict();
    }
    const slot = new Place(this, socket, client);
    socket.once('close', () => {
      slot.leave();
    });
    return slot;
  }

  entered(client: string): void {
    this.#shares.take(client);
  }

  left(client: string): void {
    this.#shares.give(client);
  }

  becameIdle(slot: Place): void {
    this.#idle.add(slot);
    let clientSlots = this.#idleByClient.get(slot.client);
    if (clientSlots === undefined) this.#idleByClient.set(slot.client, (clientSlots = new Set()));
    clientSlots.add(slot);
  }

  becameBusy(slot: Place): void {
    this.#idle.delete(slot);
    const clientSlots = this.#idleByClient.get(slot.client);
    clientSlots?.delete(slot);
    if (clientSlots?.size === 0) this.#idleByClient.delete(slot.client);
  }
}

/** The slot held by one connection. Initially idle. */
export class Place {
  readonly #slots: ConnectionPlaces;
  readonly #socket: Socket;
  #client: string;
  #state: 'idle' | 'busy' | 'released' = 'idle';

  constructor(slots: ConnectionPlaces, socket: Socket, client: string) {
    this.#slots = slots;
    this.#socket = socket;
    this.#client = client;
    slots.entered(client);
    slots.becameIdle(this);
  }

  get client(): string {
    return this.#client;
  }

  setBusy(isBusy: boolean): void {
    if (this.#state === 'released' || isBusy === (this.#state === 'busy')) return;
    this.#state = isBusy ? 'busy' : 'idle';
    if (isBusy) this.#slots.becameBusy(this);
    else this.#slots.becameIdle(this);
  }

  /** Counts the connection toward this client's share from now on. */
  belongsTo(client: string): void {
    if (this.#state === 'released' || client === this.#client) return;
    const isIdle = this.#state === 'idle';
    if (isIdle) this.#slots.becameBusy(this);
    this.#slots.left(this.#client);
    this.#client = client;
    this.#slots.entered(client);
    if (isIdle) this.#slots.becameIdle(this);
  }

  close(): void {
    this.leave();
    this.#socket.destroy();
  }

  leave(): void {
    if (this.#state === 'released') return;
    this.#slots.becameBusy(this);
    this.#slots.left(this.#client);
    this.#state = 'released';
  }
}

/** Identifies a connection across its TCP socket and the TLS socket that wraps it. */
export function remoteOf({ remoteAddress = '', remotePort = 0, localAddress = '' }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
