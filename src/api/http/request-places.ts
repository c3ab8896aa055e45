/**
 * Places for requests in work, shared fairly between clients. When there is none, a request whose client is slow gives
 * way, the slowest first: so clients that send or take a few bytes a second hold nobody up. Who is slow is looked up
 * only then.
 *
 * Cost: a request takes and gives back in constant time; a look at all of them at most every MEASURE_MS.
 */
import { FairShares } from '../../common/pacing/fair-shares.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock } from '../../common/ports/clock.ts';

/** Bytes a second below which a client may lose its place: no link of use is so slow. */
const SLOW_BYTES_PER_SECOND = 16 * 1024;
/** Milliseconds over which it is measured at least. */
const MEASURE_MS = 2_000;

export interface PlacedRequest {
  /** When the node began to work on it; null: it hasn't yet. */
  readonly begunAt: MonotonicMs | null;
  /** Bytes that its client has sent and taken on this connection. */
  movedBytes(): number;
  /** Whether the next step is the client's: it has to send more of its body, or to take more of the answer. */
  isClientAwaited(): boolean;
  /** Ends its connection. */
  cut(): void;
}

interface Taken {
  /** Among all that are taken. */
  number: number;
  readonly request: PlacedRequest;
  readonly client: string;
  /** How far its client was when it was last looked at. */
  before: { readonly at: MonotonicMs; readonly bytes: number; readonly isAwaited: boolean };
}

export class RequestPlaces {
  readonly #clock: Clock;
  readonly #shares: FairShares;
  readonly #taken = new SlotMap<Taken>();
  /** The slowest is the last. */
  #slow: Taken[] = [];
  #lookedAt: MonotonicMs | null = null;

  constructor(clock: Clock, placesMax: number) {
    this.#clock = clock;
    this.#shares = new FairShares(placesMax);
  }

  get takenCount(): number {
    return this.#taken.size;
  }

  /** What gives the place back; null: there is none for this client. */
  take(request: PlacedRequest, client: string): (() => void) | null {
    if (!this.#shares.hasRoomFor(client) && !this.#cutSlowest()) return null;
    const taken: Taken = { number: 0, request, client, before: stateOf(request, this.#clock.monotonicNow()) };
    taken.number = this.#taken.add(taken);
    this.#shares.take(client);
    return () => {
      this.#leave(taken);
    };
  }

  #leave(taken: Taken): void {
    if (this.#taken.delete(taken.number)) this.#shares.give(taken.client);
  }

  #cutSlowest(): boolean {
    const now = this.#clock.monotonicNow();
    if (this.#slow.length === 0 && (this.#lookedAt === null || elapsedMs(this.#lookedAt, now) >= MEASURE_MS))
      this.#look(now);
    for (let slowest = this.#slow.pop(); slowest !== undefined; slowest = this.#slow.pop()) {
      if (this.#taken.get(slowest.number) === undefined || !slowest.request.isClientAwaited()) continue;
      this.#leave(slowest);
      slowest.request.cut();
      return true;
    }
    return false;
  }

  #look(now: MonotonicMs): void {
    this.#lookedAt = now;
    const slow: { readonly taken: Taken; readonly rate: number }[] = [];
    for (const taken of this.#taken.values()) {
      const { before, request } = taken;
      const ms = Math.min(elapsedMs(before.at, now), elapsedMs(request.begunAt ?? now, now));
      if (ms < MEASURE_MS) continue;
      const state = stateOf(request, now);
      taken.before = state;
      const rate = ((state.bytes - before.bytes) * 1000) / ms;
      if (before.isAwaited && state.isAwaited && rate < SLOW_BYTES_PER_SECOND) slow.push({ taken, rate });
    }
    this.#slow = slow.sort((a, b) => b.rate - a.rate).map(({ taken }) => taken);
  }
}

function stateOf(request: PlacedRequest, at: MonotonicMs): Taken['before'] {
  return { at, bytes: request.movedBytes(), isAwaited: request.isClientAwaited() };
}
