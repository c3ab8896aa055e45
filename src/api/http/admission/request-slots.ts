/**
 * Slots for authorized requests, shared fairly between clients. When none is free, the slowest request below a minimum
 * transfer rate is evicted, which defeats Slowloris attacks. Rates are measured only when a slot is needed.
 *
 * Cost: acquiring and releasing are O(1). All requests are scanned at most once per MEASUREMENT_WINDOW_MS.
 */
import { FairShares } from '../../../common/pacing/fair-shares.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { SlotMap } from '../../../common/domain/slot-map.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { getGroupKey, type Client } from './client.ts';

/** Requests below this rate may be evicted. It is far below the speed of any usable link. */
export const SLOW_BYTES_PER_SECOND = 16 * 1024;
/** If a client's requests average less, no shared link explains it. */
const STALLED_BYTES_PER_SECOND = 1024;
/** The minimum period over which a rate is measured. */
const MEASUREMENT_WINDOW_MS = 2_000;

export interface EvictableRequest {
  /** When processing started, or null while the request is queued. */
  readonly startedAt: MonotonicMs | null;
  /** Returns the bytes transferred on the connection in both directions. */
  transferredBytes(): number;
  /** Whether progress depends on the client sending more of the body or reading more of the response. */
  isBlockedOnClient(): boolean;
  /**
   * Whether the response has begun. The kernel can hide a steady reader's progress for over a minute, so only the
   * progress watchdog can tell that such a request has stalled.
   */
  isResponding(): boolean;
  evict(): void;
}

interface Slot {
  id: number;
  readonly request: EvictableRequest;
  readonly client: Client;
  /** The request's progress at the previous scan. */
  lastSample: { readonly at: MonotonicMs; readonly bytes: number; readonly isBlockedOnClient: boolean };
}

export class RequestSlots {
  readonly #clock: Clock;
  readonly #shares: FairShares;
  /** Whether a client may evict only from one that holds more than twice as many slots, or is stalled. */
  readonly #evictsOnlyLargerShares: boolean;
  readonly #slots = new SlotMap<Slot>();
  /** Eviction candidates, slowest last. */
  #evictionCandidates: Slot[] = [];
  /** The keys of the clients below STALLED_BYTES_PER_SECOND at the last scan. */
  #stalledClients = new Set<string>();
  #scannedAt: MonotonicMs | null = null;

  constructor(clock: Clock, capacity: number, { evictsOnlyLargerShares = false } = {}) {
    this.#clock = clock;
    this.#evictsOnlyLargerShares = evictsOnlyLargerShares;
    this.#shares = new FairShares(capacity);
  }

  get usedCount(): number {
    return this.#slots.size;
  }

  setCapacity(capacity: number): void {
    this.#shares.setCapacity(capacity);
  }

  /** Whether the client's share would have room even without this fraction of the capacity. */
  hasRoom(client: Client, reserve: number): boolean {
    return this.#shares.canAcquire(client.key, client.groups, reserve);
  }

  /** Returns a function that releases the slot, or null if none is available to the client. */
  acquire(request: EvictableRequest, client: Client): (() => void) | null {
    if (!this.#shares.canAcquire(client.key, client.groups) && !this.evictSlowest(client)) return null;
    const slot: Slot = { id: 0, request, client, lastSample: sampleProgress(request, this.#clock.monotonicNow()) };
    slot.id = this.#slots.add(slot);
    this.#shares.acquire(client.key, client.groups);
    return () => {
      this.#release(slot);
    };
  }

  #release(slot: Slot): void {
    if (this.#slots.delete(slot.id)) this.#shares.release(slot.client.key, slot.client.groups);
  }

  /** Returns false if no request that the client may evict is slow enough. */
  evictSlowest(claimant: Client): boolean {
    const now = this.#clock.monotonicNow();
    const findCandidate = (): number =>
      this.#evictionCandidates.findLastIndex((slot) => this.#mayEvict(claimant, slot));
    if (findCandidate() < 0 && (this.#scannedAt === null || elapsedMs(this.#scannedAt, now) >= MEASUREMENT_WINDOW_MS))
      this.#scan(now);
    for (let index = findCandidate(); index >= 0; index = findCandidate()) {
      const [slowest] = this.#evictionCandidates.splice(index, 1) as [Slot];
      if (this.#slots.get(slowest.id) === undefined || !slowest.request.isBlockedOnClient()) continue;
      this.#release(slowest);
      slowest.request.evict();
      return true;
    }
    return false;
  }

  #mayEvict(claimant: Client, { client: holder, request }: Slot): boolean {
    // Anonymous clients could otherwise exceed the cap that they share.
    if (claimant.isAnonymous && !holder.isAnonymous) return false;
    const isProtected = this.#evictsOnlyLargerShares && !this.#stalledClients.has(holder.key);
    if (isProtected && !this.#holdsFarMore(holder, claimant)) return false;
    // Any visitor can use up its own share, which must not end the paused transfers of those who are within theirs.
    // Nor may any client end their downloads, which can seem paused although they are not.
    return (
      (claimant.groups.length === 0 && !request.isResponding()) || !this.#shares.canAcquire(holder.key, holder.groups)
    );
  }

  /** Against a client outside their group, visitors count as one. */
  #holdsFarMore(holder: Client, claimant: Client): boolean {
    const isSameGroup = getGroupKey(holder) === getGroupKey(claimant);
    const count = (client: Client): number => this.#shares.getUsedBy(isSameGroup ? client.key : getGroupKey(client));
    return count(holder) > 2 * count(claimant);
  }

  #scan(now: MonotonicMs): void {
    this.#scannedAt = now;
    const candidates: { readonly slot: Slot; readonly rate: number }[] = [];
    /** By client, the sum of what its requests transfer above the rate of a stalled client. */
    const surpluses = new Map<string, number>();
    for (const slot of this.#slots.values()) {
      const { lastSample, request } = slot;
      const ms = Math.min(elapsedMs(lastSample.at, now), elapsedMs(request.startedAt ?? now, now));
      if (ms < MEASUREMENT_WINDOW_MS) continue;
      const sample = sampleProgress(request, now);
      slot.lastSample = sample;
      const rate = ((sample.bytes - lastSample.bytes) * 1000) / ms;
      surpluses.set(slot.client.key, (surpluses.get(slot.client.key) ?? 0) + rate - STALLED_BYTES_PER_SECOND);
      if (lastSample.isBlockedOnClient && sample.isBlockedOnClient && rate < SLOW_BYTES_PER_SECOND)
        candidates.push({ slot, rate });
    }
    this.#stalledClients = new Set([...surpluses].flatMap(([key, surplus]) => (surplus < 0 ? key : [])));
    this.#evictionCandidates = candidates.sort((a, b) => b.rate - a.rate).map(({ slot }) => slot);
  }
}

function sampleProgress(request: EvictableRequest, at: MonotonicMs): Slot['lastSample'] {
  return { at, bytes: request.transferredBytes(), isBlockedOnClient: request.isBlockedOnClient() };
}
