/**
 * Shares a port's connection slots fairly among its clients, by one rule: a connection that gets no slot replaces the
 * longest-waiting connection of the client with the most waiting ones. That client must hold at least as many slots as
 * the new connection's. Addresses are cheap, so each is also charged for the waiting connections of all addresses.
 *
 * A connection is waiting while it holds no request slot that bounds their number: before its first request, between
 * requests, and while a complete response is unread.
 *
 * A connection belongs to its peer's IP address, and then to the client of its latest request. There are never more
 * than `maxSlots` connections.
 *
 * Cost: acquiring a free slot is O(1). Eviction is linear in the number of clients.
 */
import type { Socket } from 'node:net';
import { getClientKey, FairShares, isAddressKey } from '../../../common/pacing/fair-shares.ts';
import type { HttpSocket } from '../../../common/ports/http-exchange.ts';

type SlotHolder = Pick<HttpSocket, 'remoteAddress' | 'once' | 'destroy'>;

export class ConnectionSlots {
  /** Longest-waiting first. No set is empty. */
  readonly #waitingByClient = new Map<string, { readonly isAddress: boolean; readonly slots: Set<ConnectionSlot> }>();
  #waitingAtAddresses = 0;
  readonly #shares: FairShares;

  constructor(maxSlots: number) {
    this.#shares = new FairShares(maxSlots);
  }

  /** Allocates a slot until the socket closes. Returns null if none is available; the caller must close the socket. */
  acquire(socket: SlotHolder): ConnectionSlot | null {
    const client = getClientKey(socket.remoteAddress);
    if (!this.#shares.canAcquire(client)) {
      const victim = this.#findVictim(client);
      if (victim === undefined) return null;
      victim.close();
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

  /** The slot's client must not change while it is waiting. */
  setWaiting(slot: ConnectionSlot, isWaiting: boolean): void {
    const waiting = this.#waitingByClient.get(slot.client) ?? {
      isAddress: isAddressKey(slot.client),
      slots: new Set(),
    };
    if (isWaiting) waiting.slots.add(slot);
    else waiting.slots.delete(slot);
    if (waiting.isAddress) this.#waitingAtAddresses += isWaiting ? 1 : -1;
    if (waiting.slots.size === 0) this.#waitingByClient.delete(slot.client);
    else this.#waitingByClient.set(slot.client, waiting);
  }

  #findVictim(newClient: string): ConnectionSlot | undefined {
    const minSlots = this.#shares.getUsedBy(newClient);
    let victim: ConnectionSlot | undefined;
    let maxCharge = 0;
    for (const [client, { isAddress, slots }] of this.#waitingByClient) {
      const charge = slots.size + (isAddress ? this.#waitingAtAddresses : 0);
      if (charge <= maxCharge || this.#shares.getUsedBy(client) < minSlots) continue;
      [victim] = slots;
      maxCharge = charge;
    }
    return victim;
  }
}

/** The slot held by one connection. Initially waiting. */
export class ConnectionSlot {
  readonly #slots: ConnectionSlots;
  readonly #socket: SlotHolder;
  #client: string;
  #state: 'waiting' | 'busy' | 'released' = 'waiting';

  constructor(slots: ConnectionSlots, socket: SlotHolder, client: string) {
    this.#slots = slots;
    this.#socket = socket;
    this.#client = client;
    slots.onAcquire(client);
    slots.setWaiting(this, true);
  }

  get client(): string {
    return this.#client;
  }

  setBusy(isBusy: boolean): void {
    if (this.#state === 'released' || isBusy === (this.#state === 'busy')) return;
    this.#state = isBusy ? 'busy' : 'waiting';
    this.#slots.setWaiting(this, !isBusy);
  }

  /** Counts the connection toward this client's share from now on. */
  assignTo(client: string): void {
    if (this.#state === 'released' || client === this.#client) return;
    const wasBusy = this.#state === 'busy';
    this.setBusy(true);
    this.#slots.onRelease(this.#client);
    this.#client = client;
    this.#slots.onAcquire(client);
    this.setBusy(wasBusy);
  }

  close(): void {
    this.release();
    this.#socket.destroy();
  }

  release(): void {
    if (this.#state === 'released') return;
    this.setBusy(true);
    this.#slots.onRelease(this.#client);
    this.#state = 'released';
  }
}

/** Returns a key that is the same for a TCP socket and for the TLS socket that wraps it. */
export function getConnectionKey({ remoteAddress = '', remotePort = 0, localAddress = '' }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
