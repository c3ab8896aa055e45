/**
 * Tracks object bodies that are on disk but that no accepted record references. Either the write has not reached the
 * Paxos accept phase yet, or this node discarded the key and keeps the body in case the key is streamed back.
 *
 * An entry is removed when a record references it, when it is discarded or swept, when its TTL expires (the TTL resets
 * on restart), or when the count limit is exceeded. Eviction is safe because the accept phase can fetch the body from
 * another replica.
 *
 * That does not hold for a shard that a Paxos round has counted, so such a shard is *pinned*: it is exempt from the TTL
 * and from eviction, and cannot be discarded. A shard from an earlier membership may still be one of the last k, so it
 * is *retained*: it is exempt too, but the body sweeper can delete it. Beyond the limit, such a shard loses its entry
 * but keeps its file, which is then protected and swept like any file that the log does not name. An inline shard keeps
 * its entry until it has been moved to a file.
 *
 * A pin can also hold a replaced record, whose body need not be a shard.
 *
 * Source: protocol R6, R7, R14; erasure-coding/writes.md#c3, C8, C9.
 */
import { LRUCache } from 'lru-cache';
import { compareBallots } from '../../common/domain/registers/ballot.ts';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { ShardPin, UnreferencedBody } from '../io/store.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';

export interface BodyLocation {
  /** Offset in the write-ahead log, or BODY_IN_FILE if the body has its own file. */
  readonly at: number;
  /** Bytes stored on this node. */
  readonly size: number;
  readonly shard?: ShardId | undefined;
}

/** `at` is 0 if the pin holds only a record, and `recordBytes` is 0 if it holds only a shard. */
export type PinnedShard = ShardPin & BodyLocation & { readonly recordAt: number; readonly recordBytes: number };

type StagedBody = BodyLocation & { readonly key: ObjectKey | null; readonly stagedAt: MonotonicMs };

export interface StagedBodiesOptions {
  readonly countMax: number;
  /** Read on each use, because a simulation raises the TTL when its faults end. */
  readonly limits: Pick<BodyLimits, 'stagingTtlMs'>;
  /** Test only: violates C3. */
  readonly expiresPins: boolean;
  /** Called when a body expires, is evicted or is dropped. */
  readonly onDrop: (bodyId: BodyId, location: BodyLocation) => void;
  /** Also called when a body expires or is evicted, which no log record states. */
  readonly onEvict: (bodyId: BodyId, location: BodyLocation) => void;
  /** Called instead of retaining a shard beyond the limit. Its file must be kept. */
  readonly onOverflow: (bodyId: BodyId) => void;
  /** Called when an inline shard is retained beyond the limit. See `listExcessShards`. */
  readonly onExcess: () => void;
}

export function isInlineShard(location: Pick<BodyLocation, 'at' | 'shard'> | null): boolean {
  return location?.shard !== undefined && location.at > BODY_IN_FILE;
}

const NO_PINS: readonly PinnedShard[] = [];
/** A write replaces the source of its link at once, so this need only cover the writes in flight. */
const MAX_LINK_SOURCES = 4096;

export class StagedBodies {
  readonly #options: StagedBodiesOptions;
  /** Oldest first. */
  readonly #bodies = new Map<BodyId, StagedBody>();
  /** Oldest first. */
  readonly #retained = new Map<BodyId, StagedBody>();
  /** Oldest first. No body is in more than one map. */
  readonly #pins = new Map<BodyId, PinnedShard>();
  readonly #pinnedKeys = new Map<ObjectKey, { readonly name: string; readonly bodyIds: Set<BodyId> }>();
  #pinnedBytes = 0;
  readonly #linkSources = new LRUCache<BodyId, true>({ maxSize: MAX_LINK_SOURCES, sizeCalculation: () => 1 });
  readonly #sharedPins = new Set<BodyId>();
  #sharedPinBytes = 0;
  readonly #replacedBytes = { inline: 0, file: 0 };

  constructor(options: StagedBodiesOptions) {
    this.#options = options;
  }

  /** Leaves half of the limit to the shards that cannot wait. */
  get hasRoomToRetain(): boolean {
    return this.#retained.size < this.#options.countMax / 2;
  }

  get(bodyId: BodyId, now: MonotonicMs): BodyLocation | null {
    const body = this.#bodies.size === 0 ? undefined : this.#bodies.get(bodyId);
    if (body === undefined) return this.#getExempt(bodyId);
    return this.#isExpired(body.stagedAt, now) ? null : body;
  }

  #getExempt(bodyId: BodyId): BodyLocation | null {
    return (this.#retained.size === 0 ? undefined : this.#retained.get(bodyId)) ?? this.getPin(bodyId);
  }

  /**
   * A pinned body or retained shard that is stored again stays so.
   *
   * @param retainsShard - Has no effect on a full copy.
   */
  add(key: ObjectKey | null, bodyId: BodyId, location: BodyLocation, now: MonotonicMs, retainsShard = false): void {
    const { at, size, shard } = location;
    const pin = this.getPin(bodyId);
    if (pin !== null && (shard !== undefined || pin.shard === undefined))
      return this.pin({ ...pin, at, size, shard, pinnedAt: now });
    const isRetained = shard !== undefined && (retainsShard || this.#retained.has(bodyId));
    this.delete(bodyId);
    const isExcess = isRetained && this.#retained.size >= this.#options.countMax;
    if (isExcess && at === BODY_IN_FILE) return this.#options.onOverflow(bodyId);
    (isRetained ? this.#retained : this.#bodies).set(bodyId, { at, size, shard, key, stagedAt: now });
    if (isExcess) this.#options.onExcess();
    if (this.#bodies.size > this.#options.countMax) this.#evictBatch(now);
  }

  /** Yields retained inline shards for as long as the limit is exceeded. The caller must move each to a file. */
  *listExcessShards(): Generator<UnreferencedBody, void> {
    for (const [bodyId, { key, at }] of this.#retained) {
      if (this.#retained.size <= this.#options.countMax) return;
      if (at !== BODY_IN_FILE) yield { bodyId, key };
    }
  }

  pin(pin: PinnedShard): void {
    const isShared = this.#sharedPins.has(pin.bodyId) || this.#linkSources.delete(pin.bodyId);
    this.delete(pin.bodyId);
    this.#pins.set(pin.bodyId, pin);
    this.#pinnedBytes += pin.size;
    this.#countReplaced(pin, 1);
    if (isShared) this.markShared(pin.bodyId);
    const bodyIds = this.#pinnedKeys.get(pin.key)?.bodyIds ?? new Set();
    this.#pinnedKeys.set(pin.key, { name: pin.name, bodyIds: bodyIds.add(pin.bodyId) });
  }

  /** Returns the key's pins that hold a record, newest first. */
  listPinnedRecords(key: ObjectKey): readonly PinnedShard[] {
    const bodyIds = this.#pins.size === 0 ? undefined : this.#pinnedKeys.get(key)?.bodyIds;
    if (bodyIds === undefined) return NO_PINS;
    const pins = [...bodyIds].flatMap((bodyId) => this.#pins.get(bodyId) ?? []);
    return pins.filter(({ recordBytes }) => recordBytes > 0).sort((a, b) => compareBallots(b.ballot, a.ballot));
  }

  /** Leaves only the key's shards pinned. */
  dropPinnedRecords(key: ObjectKey): void {
    for (const pin of this.listPinnedRecords(key)) {
      if (pin.shard === undefined) this.drop(pin.bodyId);
      else this.#pins.set(pin.bodyId, { ...pin, recordAt: 0, recordBytes: 0 });
    }
  }

  getPin(bodyId: BodyId): PinnedShard | null {
    return this.#pins.size === 0 ? null : (this.#pins.get(bodyId) ?? null);
  }

  getPinnedName(key: ObjectKey): string | null {
    return this.#pinnedKeys.get(key)?.name ?? null;
  }

  listPins(): IteratorObject<PinnedShard> {
    return this.#pins.values();
  }

  getPinTotals(): { readonly pinnedShards: number; readonly pinnedBytes: number } {
    return { pinnedShards: this.#pins.size, pinnedBytes: this.#pinnedBytes };
  }

  /** Records that a link shares the body's bytes, so that releasing its pin frees nothing. Used only for reporting. */
  markShared(bodyId: BodyId): void {
    const pin = this.getPin(bodyId);
    if (pin === null) return void this.#linkSources.set(bodyId, true);
    if (this.#sharedPins.has(bodyId)) return;
    this.#countReplaced(pin, -1);
    this.#sharedPinBytes += pin.size;
    this.#sharedPins.add(bodyId);
  }

  /** What the pins of deleted and overwritten values keep, in the log and in files. */
  get replacedBytes(): { readonly inline: number; readonly file: number } {
    return this.#replacedBytes;
  }

  #countReplaced({ bodyId, wasAccepted, at, size }: PinnedShard, sign: 1 | -1): void {
    if (wasAccepted && !this.#sharedPins.has(bodyId))
      this.#replacedBytes[at === BODY_IN_FILE ? 'file' : 'inline'] += sign * size;
  }

  get unsharedPinBytes(): number {
    return this.#pinnedBytes - this.#sharedPinBytes;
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
    if (!this.#options.expiresPins) return;
    for (const { bodyId, pinnedAt } of this.#pins.values()) if (this.#isExpired(pinnedAt, now)) this.drop(bodyId);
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
    const body = this.peek(bodyId);
    if (body === null) return;
    this.delete(bodyId);
    this.#options.onDrop(bodyId, body);
  }

  #isExpired(stagedAt: MonotonicMs, now: MonotonicMs): boolean {
    return elapsedMs(stagedAt, now) >= this.#options.limits.stagingTtlMs;
  }

  /** Updates the log position without resetting the TTL. */
  move(bodyId: BodyId, at: number): void {
    for (const bodies of [this.#bodies, this.#retained]) {
      const body = bodies.get(bodyId);
      if (body !== undefined) bodies.set(bodyId, { ...body, at });
    }
  }

  /** Returns the location even if the entry has expired, or null if the body is not staged. A change replaces it. */
  peek(bodyId: BodyId): BodyLocation | null {
    return this.#bodies.get(bodyId) ?? this.#getExempt(bodyId);
  }

  /** Returns the unpinned entries. Locations are immutable, so a shallow copy suffices. */
  snapshot(): { readonly ids: readonly BodyId[]; readonly locations: readonly BodyLocation[] } {
    return {
      ids: [...this.#bodies.keys(), ...this.#retained.keys()],
      locations: [...this.#bodies.values(), ...this.#retained.values()],
    };
  }

  /** Returns the unpinned bodies that were staged at least `minAgeMs` ago. */
  listOlderThan(minAgeMs: number, now: MonotonicMs): UnreferencedBody[] {
    const bodies: UnreferencedBody[] = [];
    for (const staged of [this.#bodies, this.#retained]) {
      for (const [bodyId, { key, stagedAt }] of staged) {
        if (elapsedMs(stagedAt, now) < minAgeMs) break;
        bodies.push({ bodyId, key });
      }
    }
    return bodies;
  }

  /** Includes the pinned shards. */
  *entries(): Iterable<readonly [BodyId, BodyLocation]> {
    yield* this.#bodies;
    yield* this.#retained;
    yield* this.#pins;
  }

  /** Yields the staged and the pinned bodies that have their own file. */
  *listFiles(): Generator<BodyId, void> {
    for (const [bodyId, { at }] of this.entries()) if (at === BODY_IN_FILE) yield bodyId;
  }

  /** Includes inline bodies but not pinned shards, and counts every hard link. */
  sumBytes(): number {
    return this.snapshot().locations.reduce((bytes, { size }) => bytes + size, 0);
  }

  /** Deletes the staged and pinned inline bodies whose log positions satisfy `isLost`. */
  deleteLost(isLost: (at: number) => boolean): void {
    for (const [bodyId, { at }] of this.entries()) if (at > BODY_IN_FILE && isLost(at)) this.delete(bodyId);
  }

  delete(bodyId: BodyId): void {
    this.#bodies.delete(bodyId);
    if (this.#retained.size > 0) this.#retained.delete(bodyId);
    const pin = this.getPin(bodyId);
    if (pin === null) return;
    this.#pins.delete(bodyId);
    this.#pinnedBytes -= pin.size;
    this.#countReplaced(pin, -1);
    if (this.#sharedPins.delete(bodyId)) this.#sharedPinBytes -= pin.size;
    const bodyIds = this.#pinnedKeys.get(pin.key)?.bodyIds;
    if (bodyIds?.delete(bodyId) === true && bodyIds.size === 0) this.#pinnedKeys.delete(pin.key);
  }
}
