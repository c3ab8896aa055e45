/**
 * Tracks object bodies that are on disk but that no accepted record references. Either the write has not reached the
 * Paxos accept phase yet, or this node discarded the key and keeps the body in case the key is streamed back.
 *
 * An entry is removed when a record references it, when it is discarded or swept, when its TTL expires (the TTL resets
 * on restart), or when the count limit is exceeded. Eviction is safe because the accept phase can fetch the body from
 * another replica.
 *
 * Source: protocol R6, R7, R14.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { UnreferencedBody } from '../register-store.ts';

export interface BodyLocation {
  /** Offset in the write-ahead log, or BODY_IN_FILE if the body has its own file. */
  readonly at: number;
  readonly size: number;
}

export interface StagedBodiesOptions {
  readonly countMax: number;
  readonly timeToLiveMs: number;
  /** Called when a body expires, is evicted or is dropped. */
  readonly onDrop: (bodyId: BodyId, location: BodyLocation) => void;
  /** Also called when a body expires or is evicted, which no log record states. */
  readonly onEvict: (bodyId: BodyId, location: BodyLocation) => void;
}

export class StagedBodies {
  readonly #options: StagedBodiesOptions;
  /** Oldest first. */
  readonly #bodies = new Map<
    BodyId,
    BodyLocation & { readonly key: ObjectKey | null; readonly stagedAt: MonotonicMs }
  >();

  constructor(options: StagedBodiesOptions) {
    this.#options = options;
  }

  get(bodyId: BodyId, now: MonotonicMs): BodyLocation | null {
    const body = this.#bodies.size === 0 ? undefined : this.#bodies.get(bodyId);
    return body !== undefined && !this.#isExpired(body.stagedAt, now) ? body : null;
  }

  add(key: ObjectKey | null, bodyId: BodyId, location: BodyLocation, now: MonotonicMs): void {
    this.#bodies.delete(bodyId);
    this.#bodies.set(bodyId, { at: location.at, size: location.size, key, stagedAt: now });
    if (this.#bodies.size > this.#options.countMax) this.#evictBatch(now);
  }

  /**
   * Evicts expired entries, then the oldest until a sixteenth of the capacity is free. Evicts in batches because
   * iterating a Map from the front is slow after many deletions.
   */
  #evictBatch(now: MonotonicMs): void {
    const targetSize = this.#options.countMax - Math.floor(this.#options.countMax / 16);
    this.#dropWhile((stagedAt) => this.#bodies.size > targetSize || this.#isExpired(stagedAt, now));
  }

  dropExpired(now: MonotonicMs): void {
    this.#dropWhile((stagedAt) => this.#isExpired(stagedAt, now));
  }

  #dropWhile(shouldDrop: (stagedAt: MonotonicMs) => boolean): void {
    for (const [oldest, body] of this.#bodies) {
      if (!shouldDrop(body.stagedAt)) return;
      this.#options.onEvict(oldest, body);
      this.drop(oldest);
    }
  }

  /** Removes the entry and reports it to `onDrop`, unlike `delete`. */
  drop(bodyId: BodyId): void {
    const body = this.#bodies.get(bodyId);
    if (body === undefined) return;
    this.#bodies.delete(bodyId);
    this.#options.onDrop(bodyId, body);
  }

  #isExpired(stagedAt: MonotonicMs, now: MonotonicMs): boolean {
    return elapsedMs(stagedAt, now) >= this.#options.timeToLiveMs;
  }

  /** Updates the log position without resetting the TTL. */
  move(bodyId: BodyId, at: number): void {
    const body = this.#bodies.get(bodyId);
    if (body !== undefined) this.#bodies.set(bodyId, { ...body, at });
  }

  /** Returns the location even if the entry has expired, or null if the body is not staged. */
  peek(bodyId: BodyId): BodyLocation | null {
    return this.#bodies.get(bodyId) ?? null;
  }

  /** Returns all entries, oldest first. Locations are immutable, so a shallow copy suffices. */
  snapshot(): { readonly ids: readonly BodyId[]; readonly locations: readonly BodyLocation[] } {
    return { ids: [...this.#bodies.keys()], locations: [...this.#bodies.values()] };
  }

  /** Returns the bodies that were staged at least `minAgeMs` ago. */
  listOlderThan(minAgeMs: number, now: MonotonicMs): UnreferencedBody[] {
    const bodies: UnreferencedBody[] = [];
    for (const [bodyId, { key, stagedAt }] of this.#bodies) {
      if (elapsedMs(stagedAt, now) < minAgeMs) break;
      bodies.push({ bodyId, key });
    }
    return bodies;
  }

  entries(): Iterable<readonly [BodyId, BodyLocation]> {
    return this.#bodies;
  }

  delete(bodyId: BodyId): void {
    this.#bodies.delete(bodyId);
  }
}
