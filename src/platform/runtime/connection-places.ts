/**
 * The places that a port has for connections, shared fairly between its clients. When a client has used up its share,
 * or no place is left, the longest idle connection is closed for the new one: first one of the same client, then of
 * any. Idle is a connection on which nothing is being done for the client: one that has sent nothing yet, or waits
 * between two requests.
 *
 * A client is an address, until the connection has shown who is behind it.
 * Invariant: never more than `placesMax` connections. Cost: a few set operations a request.
 */
import type { Socket } from 'node:net';
import { clientAt, FairShares } from '../../common/pacing/fair-shares.ts';

export class ConnectionPlaces {
  readonly #shares: FairShares;
  /** Longest idle first: of everybody, and by client. */
  readonly #idle = new Set<Place>();
  readonly #idleOf = new Map<string, Set<Place>>();
  readonly #onClosedIdle: () => void;

  constructor(placesMax: number, onClosedIdle: () => void = () => undefined) {
    this.#shares = new FairShares(placesMax);
    this.#onClosedIdle = onClosedIdle;
  }

  /** A place until the socket closes; null: there is none for this client, and its connection has to end. */
  take(socket: Socket): Place | null {
    const client = clientAt(socket.remoteAddress);
    if (!this.#shares.hasRoomFor(client)) {
      const [longest] = this.#idleOf.get(client) ?? (this.#shares.mayReplace(client) ? this.#idle : []);
      if (longest === undefined) return null;
      longest.close();
      this.#onClosedIdle();
    }
    const place = new Place(this, socket, client);
    socket.once('close', () => {
      place.leave();
    });
    return place;
  }

  entered(client: string): void {
    this.#shares.take(client);
  }

  left(client: string): void {
    this.#shares.give(client);
  }

  becameIdle(place: Place): void {
    this.#idle.add(place);
    let own = this.#idleOf.get(place.client);
    if (own === undefined) this.#idleOf.set(place.client, (own = new Set()));
    own.add(place);
  }

  becameBusy(place: Place): void {
    this.#idle.delete(place);
    const own = this.#idleOf.get(place.client);
    own?.delete(place);
    if (own?.size === 0) this.#idleOf.delete(place.client);
  }
}

/** One connection's. Begins idle. */
export class Place {
  readonly #places: ConnectionPlaces;
  readonly #socket: Socket;
  #client: string;
  #state: 'idle' | 'busy' | 'left' = 'idle';

  constructor(places: ConnectionPlaces, socket: Socket, client: string) {
    this.#places = places;
    this.#socket = socket;
    this.#client = client;
    places.entered(client);
    places.becameIdle(this);
  }

  get client(): string {
    return this.#client;
  }

  setBusy(isBusy: boolean): void {
    if (this.#state === 'left' || isBusy === (this.#state === 'busy')) return;
    this.#state = isBusy ? 'busy' : 'idle';
    if (isBusy) this.#places.becameBusy(this);
    else this.#places.becameIdle(this);
  }

  /** The connection has shown that it is this client's: from now on it counts towards the client's share. */
  belongsTo(client: string): void {
    if (this.#state === 'left' || client === this.#client) return;
    const isIdle = this.#state === 'idle';
    if (isIdle) this.#places.becameBusy(this);
    this.#places.left(this.#client);
    this.#client = client;
    this.#places.entered(client);
    if (isIdle) this.#places.becameIdle(this);
  }

  close(): void {
    this.leave();
    this.#socket.destroy();
  }

  leave(): void {
    if (this.#state === 'left') return;
    this.#places.becameBusy(this);
    this.#places.left(this.#client);
    this.#state = 'left';
  }
}

/** Names a connection: behind a TLS handshake another object stands for the same one. */
export function remoteOf({ remoteAddress = '', remotePort = 0, localAddress = '' }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
