/**
 * The multipart objects that this node is reading. The collector deletes the parts of a deleted version early only if
 * no member has a lease on them. Source: protocol#objects.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock } from '../../common/ports/clock.ts';

/** How long the data of a deleted version stays without evidence, so that downloads can renew it (upload-data.ts). */
export const GARBAGE_RETENTION_MS = 8 * 60_000;
/** How long a lease lasts while no reader is open: before the first one, and between the ranges of a transfer. */
export const IDLE_LEASE_MS = 15_000;

const MIN_PRUNE_SIZE = 1024;

interface Lease {
  readers: number;
  usedAt: MonotonicMs;
}

export class DownloadLeases {
  readonly #clock: Clock;
  /** By upload ID. */
  readonly #leases = new Map<string, Lease>();
  /** The lookups in flight. A Map would keep their results, with the bodies, alive until a major garbage collection. */
  readonly #lookups = new SlotMap<{ readonly name: string; readonly lookup: Promise<unknown> }>();
  #pruneSize = MIN_PRUNE_SIZE;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Makes `isLeased` wait for a lookup of this key, which may have found a version just before its deletion. */
  trackLookup<T>(name: string, lookup: Promise<T>): Promise<T> {
    const id = this.#lookups.add({ name, lookup });
    const untrack = (): boolean => this.#lookups.delete(id);
    lookup.then(untrack, untrack);
    return lookup;
  }

  /** Starts or extends a lease. @param readers - 1 when a reader opens, and -1 when it ends. */
  renew(uploadId: string, readers = 0): void {
    const count = Math.max(0, (this.#leases.get(uploadId)?.readers ?? 0) + readers);
    this.#leases.set(uploadId, { readers: count, usedAt: this.#clock.monotonicNow() });
    if (this.#leases.size < this.#pruneSize) return;
    for (const [id, lease] of this.#leases) if (!this.#isLive(lease)) this.#leases.delete(id);
    this.#pruneSize = Math.max(MIN_PRUNE_SIZE, 2 * this.#leases.size);
  }

  /** @param name - The key's full name, "bucket/key". */
  async isLeased(name: string, uploadId: string): Promise<boolean> {
    await Promise.allSettled(this.#lookups.values().flatMap((entry) => (entry.name === name ? [entry.lookup] : [])));
    const lease = this.#leases.get(uploadId);
    return lease !== undefined && this.#isLive(lease);
  }

  #isLive({ readers, usedAt }: Lease): boolean {
    return elapsedMs(usedAt, this.#clock.monotonicNow()) < (readers > 0 ? GARBAGE_RETENTION_MS : IDLE_LEASE_MS);
  }
}
