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
import { ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { compareBallots, ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import type { BodyId, Epoch } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { LostItems } from '../../common/domain/status/lost-items.ts';
import {
  getKeyPosition,
  getRingSize,
  type ObjectKey,
  type Position,
} from '../../common/domain/cluster/ring-position.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Standby } from '../../common/ports/standby.ts';
import type { HintsReply, HintsRequest } from '../../rpc/protocol/message.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { findReplicaSets, findReplicasOf, toTarget } from '../../cluster/ring/placement.ts';
import { RetryQueue, type RetryQueueOptions } from '../../common/pacing/retry-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { RangeSync, type RangeSyncDeps, type RangeSyncOptions, type SyncOutcome } from './range-sync.ts';
import { getScanPauseMs } from './scan-pacing.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export type RepairCause = 'body' | 'write' | 'read';
export const REPAIR_CAUSES: readonly RepairCause[] = ['body', 'write', 'read'];

export interface KeyRepairDeps extends RangeSyncDeps {
  readonly random: Random;
  readonly scope: TaskScope;
  readonly lostItems: LostItems;
  readonly standby?: Standby | undefined;
  /** Returns false while the disk is too full to store repaired data. Keys then stay queued. */
  readonly hasSpaceForRepair: () => boolean;
  /** Called after each attempt. Failed attempts are retried. */
  readonly onAttempt: (cause: RepairCause, result: 'ok' | 'failed') => void;
}

/** A queued key takes about 300 bytes, and twice that while it backs off. Overflow is left to anti-entropy. */
export interface KeyRepairOptions extends RangeSyncOptions, RetryQueueOptions {
  /** Keys that `scanBodies` checks per batch. */
  readonly scanEntries: number;
}

/** Limits a scan to 20,000 keys per second. */
const SCAN_DELAY_MS_PER_KEY = 0.05;

export class KeyRepair {
  readonly #deps: KeyRepairDeps;
  readonly #options: KeyRepairOptions;
  readonly #queue: RetryQueue<ObjectKey, RepairCause>;
  readonly #bodiless = new Set<ObjectKey>();
  #overflowedAt: MonotonicMs | null = null;
  #isScanning = false;
  /** In monotonic milliseconds. */
  #nextScanAt = -Infinity;
  /** The epoch of the last scan, if it has found nothing to repair. */
  #intactEpoch: Epoch | undefined;

  constructor(deps: KeyRepairDeps, options: KeyRepairOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#queue = new RetryQueue(
      {
        scope: deps.scope,
        jitter: deps.random,
        attempt: (key) =>
          deps.store.registers.hold(key, async () => {
            const isDone = (await this.#repair(key)) === 'done';
            if (isDone || !this.#lacksBody(key)) this.#bodiless.delete(key);
            else this.#bodiless.add(key);
            return isDone;
          }),
        onAttempt: (isDone, cause) => deps.onAttempt(cause, isDone ? 'ok' : 'failed'),
      },
      options,
    );
  }

  get queue(): Pick<RetryQueue<ObjectKey, RepairCause>, 'size' | 'oldestAgeMs' | 'count' | 'getCause' | 'keys'> {
    return this.#queue;
  }

  /** The queued keys whose accepted record lacks its body. For the other keys, this replica has only missed a write. */
  get bodiless(): ReadonlySet<ObjectKey> {
    return this.#bodiless;
  }

  /** When a key was last turned away because the queue was full, or null if none was. */
  get overflowedAt(): MonotonicMs | null {
    return this.#overflowedAt;
  }

  /** Returns false if the queue is full or stopped. */
  add(key: ObjectKey, cause: RepairCause, delayMs?: number): boolean {
    const isQueued = this.#queue.add(key, cause, delayMs);
    if (!isQueued) this.#nextScanAt = this.#overflowedAt = this.#deps.scope.clock.monotonicNow();
    else if (cause === 'body') this.#trackIfBodiless(key).catch(ignoreDhtError);
    return isQueued;
  }

  #trackIfBodiless(key: ObjectKey): Promise<void> {
    return this.#deps.store.registers.hold(key, () => {
      if (this.#queue.has(key) && this.#lacksBody(key)) this.#bodiless.add(key);
    });
  }

  /** Queues the keys of a hinted handoff until the queue is full. Replies with the number of hints consumed. */
  async handleHints({ cause, entries }: HintsRequest): Promise<HintsReply> {
    const isStale = await Promise.all(entries.map(({ key, accepted }) => this.#isStale(key, accepted)));
    let consumedCount = 0;
    for (const { key } of entries) {
      if (isStale[consumedCount] === true && !this.add(key, cause, 0)) break;
      consumedCount++;
    }
    return { kind: 'missed-reply', queued: consumedCount };
  }

  /** Queues every accepted record whose body is missing locally, and not known to be lost. May scan the index. */
  async scanBodies(): Promise<void> {
    const { store, scope, views } = this.#deps;
    // A running scan may have passed the keys that this call is about.
    this.#nextScanAt = -Infinity;
    if (this.#isScanning || !store.bodyRepair.mayLackBodies()) return;
    this.#isScanning = true;
    this.#nextScanAt = scope.clock.monotonicNow() + getScanPauseMs(store.totals().registers);
    const epoch = views.current()?.layout.epoch;
    const foundCount = await this.#scanIndex().catch(ignoreDhtError);
    this.#intactEpoch = foundCount === 0 ? epoch : undefined;
    this.#isScanning = false;
  }

  /** For periodic calls. A large store is scanned rarely, unless the queue has overflowed. */
  async scanBodiesIfDue(): Promise<void> {
    const { store, scope, views } = this.#deps;
    if (this.#isScanning || scope.clock.monotonicNow() < this.#nextScanAt) return;
    if (store.bodyRepair.mayLackBodies(this.#intactEpoch === views.current()?.layout.epoch)) await this.scanBodies();
  }

  /** Returns the number of keys that need a repair. Stops when the queue is full. */
  async #scanIndex(): Promise<number> {
    const { store, scope, standby } = this.#deps;
    const { scanEntries } = this.#options;
    let foundCount = 0;
    for (let after: ObjectKey | null = null; !scope.isStopped;) {
      const page = await store.bodyRepair.scanSuspectBodies(after, scanEntries);
      const found = await this.#findBodiless(page.keys);
      foundCount += found.length;
      if (!found.every((key) => this.add(key, 'body', 0)) || page.next === null) break;
      after = page.next;
      await scope.wait(Math.ceil(scanEntries * SCAN_DELAY_MS_PER_KEY));
      // Only known damage is worth keeping the drive awake.
      if (standby?.isActive() === true && !store.bodyRepair.mayLackBodies(true)) await standby.waitUntilAwake();
    }
    return foundCount;
  }

  #findBodiless(keys: readonly ObjectKey[]): Promise<ObjectKey[]> {
    const { store, lostItems } = this.#deps;
    return store.registers.hold(keys, () => keys.filter((key) => this.#lacksBody(key) && lostItems.get(key) === null));
  }

  /** Retries all queued keys without waiting for their backoff. */
  retryNow(): void {
    for (const key of this.#queue.keys()) this.#queue.wake(key);
  }

  #lacksBody(key: ObjectKey): boolean {
    const summary = this.#deps.store.registers.getSummary(key);
    return summary?.kind === 'object' && summary.bodyId !== null && !this.#isIntact(key, summary.bodyId);
  }

  /** An intact shard can belong to a lost body. */
  #isIntact(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#deps.store.bodies.hasBody(key, bodyId) && !this.#deps.lostBodies.isLost(key, bodyId);
  }

  /** A key whose entry is unreadable counts as stale, so that the queue retries it. */
  async #isStale(key: ObjectKey, accepted: Ballot): Promise<boolean> {
    const { views, store } = this.#deps;
    const summary = await store.registers.readSummary(key).catch(ignoreDhtError);
    const view = views.current();
    if (view === null || compareBallots(summary?.accepted ?? ZERO_BALLOT, accepted) >= 0) return false;
    return findReplicasOf(view.layout, key).all.includes(view.self);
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
    const summary = store.registers.getSummary(key);
    if (summary?.kind !== 'object' || summary.bodyId === null || this.#isIntact(key, summary.bodyId)) return 'done';
    const loaded = await store.registers.load(key, summary);
    if (loaded?.record.kind !== 'object') return 'failed';
    const task = { key, name: loaded.name, body: loaded.record.body, holders: [], isBackground: true };
    // A lost body leaves the queue, which it would otherwise fill. LostBodyRecheck takes over.
    return (await lostBodies.download(task)) === 'failed' ? 'failed' : 'done';
  }
}
