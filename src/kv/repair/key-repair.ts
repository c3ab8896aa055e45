/**
 * Repair queue for individual keys that are known to be stale or incomplete on this replica.
 *
 * A key is queued because its body (object data) is missing, because this replica missed a write, or because a read
 * found this replica stale. The repair fetches the key's record from a quorum and then downloads any missing body.
 * Failures are retried with exponential backoff and jitter.
 *
 * The queue is bounded and not persisted. After a restart or overflow, `scanBodies` finds the missing bodies again and
 * anti-entropy finds the missing records.
 *
 * Source: protocol#large-bodies, protocol#hints, protocol#anti-entropy, R10, R12.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import { compareBallots, ZERO_BALLOT } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { LostItems } from '../../common/domain/lost-items.ts';
import {
  getKeyPosition,
  getRingSize,
  type ObjectKey,
  type Position,
  type TokenRange,
} from '../../common/domain/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { HintsReply, HintsRequest } from '../../rpc/protocol/message.ts';
import { majoritySize } from '../register/joint-quorum.ts';
import { objectKey } from '../../common/domain/hasher.ts';
import { findReplicaSets, findReplicasOf, toTarget } from '../../cluster/ring/placement.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { RangeSync, type RangeSyncDeps, type RangeSyncOptions, type SyncOutcome } from './range-sync.ts';
import { getNextRetryDelayMs } from './retry-delay.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export type RepairCause = 'body' | 'write' | 'read';
export const REPAIR_CAUSES: readonly RepairCause[] = ['body', 'write', 'read'];

export interface KeyRepairDeps extends RangeSyncDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly sleeper: Sleeper;
  readonly lostItems: LostItems;
  /** Returns false while the disk is too full to store repaired data. Keys then stay queued. */
  readonly hasSpaceForRepair: () => boolean;
  /** Called after each attempt. Failed attempts are retried. */
  readonly onAttempt: (cause: RepairCause, result: 'ok' | 'failed') => void;
}

export interface KeyRepairOptions extends RangeSyncOptions {
  /** Maximum queued keys, at about 300 bytes each. Overflow is left to anti-entropy. */
  readonly pendingMax: number;
  /** Number of keys repaired concurrently. Higher values finish sooner but compete with client requests. */
  readonly workersMax: number;
  /** Initial retry delay. Doubles up to `delayMaxMs`. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
  /** Keys that `scanBodies` checks per batch, sized to take less than a millisecond. */
  readonly scanEntries: number;
}

interface QueuedKey {
  readonly cause: RepairCause;
  readonly queuedAt: MonotonicMs;
  delayMs: number;
  dueAt: MonotonicMs;
  /** Whether the key was reported again after the current attempt had started. */
  isReportedAgain: boolean;
}

const WHOLE_RING: TokenRange = { from: 0 as Position, to: 0 as Position };
const POLLS_PER_MIN_DELAY = 4;

export class KeyRepair {
  readonly #deps: KeyRepairDeps;
  readonly #options: KeyRepairOptions;
  /** All queued keys, oldest first. */
  readonly #queue = new Map<ObjectKey, QueuedKey>();
  readonly #readyKeys = new Set<ObjectKey>();
  readonly #delayedKeys = new Set<ObjectKey>();
  #activeCount = 0;
  #missingBodyCount = 0;
  #timer: Timer | null = null;
  #overflowedAt: MonotonicMs | null = null;
  #isScanning = false;
  #isStopped = false;

  constructor(deps: KeyRepairDeps, options: KeyRepairOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get pendingCount(): number {
    return this.#queue.size;
  }

  /** Queued keys whose body is known to be missing, for example because its download has failed. */
  get missingBodyCount(): number {
    return this.#missingBodyCount;
  }

  /** Age of the oldest queued key in milliseconds, or null if the queue is empty. */
  get oldestAgeMs(): number | null {
    const [oldest] = this.#queue.values();
    return oldest === undefined ? null : elapsedMs(oldest.queuedAt, this.#deps.clock.monotonicNow());
  }

  /** When a key was last turned away because the queue was full, or null if none was. */
  get overflowedAt(): MonotonicMs | null {
    return this.#overflowedAt;
  }

  /** Queues a key whose newest record could not be accepted because its body is missing. */
  addMissingBody(name: string): void {
    const layout = this.#deps.views.current()?.layout;
    if (layout !== undefined) this.#add(objectKey(name, layout.keyBits), 'body', this.#options.delayMinMs);
  }

  /** Queues a key whose body is no longer known to be lost. */
  addRecoverable(key: ObjectKey): void {
    this.#add(key, 'body', 0);
  }

  /** Queues the keys of a hinted handoff until the queue is full. Replies with the number of hints consumed. */
  handleHints({ cause, entries }: HintsRequest): HintsReply {
    let consumedCount = 0;
    for (const { key, accepted } of entries) {
      if (this.#isStale(key, accepted) && !this.#add(key, cause, 0)) break;
      consumedCount++;
    }
    return { kind: 'missed-reply', queued: consumedCount };
  }

  /** Queues every accepted record whose body is missing locally, and not known to be lost. May scan the index. */
  async scanBodies(): Promise<void> {
    const { store, sleeper, lostItems } = this.#deps;
    if (this.#isScanning || !store.mayLackBodies()) return;
    this.#isScanning = true;
    for (let after: ObjectKey | null = null, isLast = false; !isLast && !this.#isStopped;) {
      const page = store.scan(WHOLE_RING, after, this.#options.scanEntries);
      for (const { key, kind, bodyId } of page.entries) {
        if (kind !== 'object' || bodyId === null || this.#isIntact(key, bodyId)) continue;
        if (lostItems.get(key) === null) this.#add(key, 'body', 0);
      }
      after = page.entries.at(-1)?.key ?? after;
      isLast = page.isLast;
      if (!isLast) await sleeper.wait(1);
    }
    this.#isScanning = false;
  }

  /** Retries all queued keys without waiting for their backoff. */
  retryNow(): void {
    for (const entry of this.#queue.values()) entry.delayMs = this.#options.delayMinMs;
    for (const key of this.#delayedKeys) this.#readyKeys.add(key);
    this.#delayedKeys.clear();
    this.#dispatch();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#timer = null;
    for (const keys of [this.#queue, this.#readyKeys, this.#delayedKeys]) keys.clear();
    this.#missingBodyCount = 0;
  }

  /** An intact shard can belong to a lost body. */
  #isIntact(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.store.hasBody(key, bodyId) && !this.#deps.lostBodies.isLost(key, bodyId);
  }

  #isStale(key: ObjectKey, accepted: Ballot): boolean {
    const { views, store } = this.#deps;
    const view = views.current();
    if (view === null || compareBallots(store.getSummary(key)?.accepted ?? ZERO_BALLOT, accepted) >= 0) return false;
    return findReplicasOf(view.layout, key).all.includes(view.self);
  }

  /** Returns false if the queue is full or stopped. */
  #add(key: ObjectKey, cause: RepairCause, delayMs: number): boolean {
    const existing = this.#queue.get(key);
    if (existing !== undefined) {
      existing.isReportedAgain = true;
      return true;
    }
    const now = this.#deps.clock.monotonicNow();
    if (this.#isStopped || this.#queue.size >= this.#options.pendingMax) {
      this.#overflowedAt = now;
      return false;
    }
    const dueAt = plusMs(now, delayMs);
    this.#queue.set(key, { cause, queuedAt: now, delayMs: this.#options.delayMinMs, dueAt, isReportedAgain: false });
    if (cause === 'body') this.#missingBodyCount++;
    if (delayMs === 0) this.#readyKeys.add(key);
    else this.#delayedKeys.add(key);
    this.#dispatch();
    return true;
  }

  #dispatch(): void {
    for (const key of this.#readyKeys) {
      if (this.#activeCount >= this.#options.workersMax) break;
      this.#readyKeys.delete(key);
      this.#activeCount++;
      const entry = this.#queue.get(key);
      if (entry !== undefined) entry.isReportedAgain = false;
      void this.#tryRepair(key).then((outcome) => {
        this.#activeCount--;
        this.#finishAttempt(key, outcome);
        this.#dispatch();
      });
    }
    if (this.#delayedKeys.size === 0 || this.#isStopped) return;
    this.#timer ??= this.#deps.clock.after(this.#options.delayMinMs / POLLS_PER_MIN_DELAY, () => {
      this.#timer = null;
      this.#promoteDueKeys();
      this.#dispatch();
    });
  }

  #promoteDueKeys(): void {
    const now = this.#deps.clock.monotonicNow();
    for (const key of this.#delayedKeys) {
      if ((this.#queue.get(key)?.dueAt ?? 0) > now) continue;
      this.#delayedKeys.delete(key);
      this.#readyKeys.add(key);
    }
  }

  #finishAttempt(key: ObjectKey, outcome: SyncOutcome): void {
    const entry = this.#queue.get(key);
    if (entry === undefined) return;
    this.#deps.onAttempt(entry.cause, outcome === 'done' ? 'ok' : 'failed');
    if (outcome === 'done') {
      this.#queue.delete(key);
      if (entry.cause === 'body') this.#missingBodyCount--;
      // The attempt may have fetched an older record. A copy can wait for anti-entropy, but a shard is too scarce.
      if (entry.isReportedAgain && this.#deps.views.current()?.layout.code !== undefined)
        this.#add(key, entry.cause, 0);
      return;
    }
    const { clock, random } = this.#deps;
    entry.dueAt = plusMs(clock.monotonicNow(), entry.delayMs * (0.5 + random.float() / 2));
    entry.delayMs = getNextRetryDelayMs(entry.delayMs, this.#queue.size, this.#options.delayMaxMs);
    this.#delayedKeys.add(key);
  }

  /** Treats store errors, such as corruption or a full disk, as retryable. Any other exception is a bug. */
  async #tryRepair(key: ObjectKey): Promise<SyncOutcome> {
    try {
      return await this.#repair(key);
    } catch (error) {
      if (error instanceof DhtError) return 'failed';
      throw error;
    }
  }

  async #repair(key: ObjectKey): Promise<SyncOutcome> {
    const view = this.#deps.views.current();
    if (view === null || !this.#deps.hasSpaceForRepair()) return 'failed';
    const { layout, self } = view;
    const position = getKeyPosition(key, layout.keyBits);
    const { old, all } = findReplicaSets(layout, position);
    if (!all.includes(self)) return 'done';
    const sources = old
      .filter((id) => id !== self)
      .sort((a, b) => Number(view.unreachable.has(a)) - Number(view.unreachable.has(b)))
      .map((nodeId) => toTarget(layout, nodeId));
    const requiredReplies = majoritySize(old.length) - (old.includes(self) ? 1 : 0);
    const previousPosition = (position === 0 ? getRingSize(layout.keyBits) - 1 : position - 1) as Position;
    for (const range of splitWrappingRange({ from: previousPosition, to: position }, layout.keyBits)) {
      const outcome = await new RangeSync(this.#deps, this.#options, {
        epoch: layout.epoch,
        isRebalancing: layout.phase === 'moving',
        range,
        onlyKey: key,
        sources,
        requiredReplies,
      }).run();
      if (outcome !== 'done') return outcome;
    }
    return this.#downloadBody(key);
  }

  /** Downloads the locally accepted record's body from any replica, if the body is missing. */
  async #downloadBody(key: ObjectKey): Promise<SyncOutcome> {
    const { store, lostBodies } = this.#deps;
    const summary = store.getSummary(key);
    if (summary?.kind !== 'object' || summary.bodyId === null || this.#isIntact(key, summary.bodyId)) return 'done';
    const loaded = await store.load(key, summary);
    if (loaded?.record.kind !== 'object') return 'failed';
    const task = { key, name: loaded.name, body: loaded.record.body, holders: [], isBackground: true };
    // A lost body leaves the queue, which it would otherwise fill. LostBodyRecheck takes over.
    return (await lostBodies.download(task)) === 'failed' ? 'failed' : 'done';
  }
}
