/**
 * Catch-up: streams this node's token ranges from other replicas in the background while reads and writes continue.
 *
 * During a rebalance, every member of a range's new replica set merges the data of a majority of the old replica set,
 * even if that member belongs to both sets. The node persists and reports each finished range. The rebalance completes
 * once a majority of every new replica set has reported (L5, L8). A node that has not finished by then streams from a
 * majority of the current replicas instead. An erasure-coded layout requires more (shard-catch-up.ts).
 *
 * Failed ranges are retried after `retryMs`. Writes missed during an outage are repaired by anti-entropy, not here.
 * Source: protocol#anti-entropy, protocol#catch-up, L4, L5, L8, R11.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import {
  clockwiseDistance,
  getKeyPosition,
  getRingSize,
  type ObjectKey,
  type Position,
} from '../../common/domain/cluster/ring-position.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { NodeStateStore } from '../../storage/io/store.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicaSets, getAllReplicaSets, toTarget } from '../../cluster/ring/placement.ts';
import { getRangeShare } from '../../cluster/ring/shares.ts';
import { holdsSystemRecords, takeBatch, type RangeBatch, type RangeTask } from './range-batch.ts';
import { RangeSync, type RangeSyncOptions } from './range-sync.ts';
import { needsShards, ShardCatchUp, type ShardCatchUpDeps } from './shard-catch-up.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export interface CatchUpDeps extends ShardCatchUpDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly state: NodeStateStore;
  /** Called when a range transfer ends, unless a newer layout superseded it. */
  readonly onTransfer: (result: 'ok' | 'failed') => void;
  /** Reports to the layout leader the end tokens of all ranges that this node has finished streaming in this epoch. */
  readonly onCaughtUp: (epoch: Epoch, rangeEnds: readonly Position[]) => void;
  /** While true, the range of the system records stays pending, so that a recovery cannot complete without them. */
  readonly isRestorePending: () => boolean;
}

export interface CatchUpOptions extends RangeSyncOptions {
  /** Number of batches streamed concurrently. Higher values finish sooner but compete with client requests. */
  readonly rangeConcurrency: number;
  /** Delay before failed ranges are retried. */
  readonly retryMs: number;
  /** Maximum number of adjacent ranges that are compared together (range-batch.ts). */
  readonly batchRangesMax: number;
  /** How long a finished range may wait for others to be reported with it. Each report goes to every voter. */
  readonly reportDelayMs: number;
}

/** A catch-up that transfers less than this is too short to measure throughput. */
const MIN_THROUGHPUT_SAMPLE_BYTES = 8 * 2 ** 20;
/** A smaller share of the ring, such as the single position of the system records, says nothing about the rest. */
const MIN_SAMPLE_SHARE = 1e-6;

export interface CatchUpProgress {
  readonly rangesLeft: number;
  /** Remaining body bytes, extrapolated from the share of the ring that is copied. 0 until the first page is. */
  readonly bytesLeft: number;
  /** Remaining time, extrapolated likewise. Null until the first page is copied. */
  readonly estimatedSeconds: number | null;
}

export class CatchUp {
  readonly #deps: CatchUpDeps;
  readonly #options: CatchUpOptions;
  /** Ranges still to stream in the current layout, by end token. */
  #pendingRanges = new Map<Position, RangeTask>();
  #epoch: Epoch = 0;
  #layout: Layout | null = null;
  /** The latest layout in which this node had all its ranges, and the replica set that says which those were. */
  #baseline: { readonly layout: Layout; readonly set: 'old' | 'new' } | null = null;
  /** Set if the layout changed before catch-up finished. Cleared once all of this node's ranges are merged. */
  #isBehind = false;
  /** Incremented to invalidate the run in progress. */
  #currentRunId = 0;
  #retryTimer: Timer | null = null;
  #reportTimer: Timer | null = null;
  #batchRangesMax = 1;
  #startedAt: MonotonicMs | null = null;
  /** The fraction of the ring in each finished range, by its end. A retry may compare such a range again. */
  readonly #finishedShares = new Map<Position, number>();
  /** The same for the copied pages of each unfinished batch, because a range of a large drive takes hours. */
  #partialShares = new Map<RangeBatch, number>();
  #bytesCopied = 0;
  #bytesCopiedAtStart = 0;
  #throughput: number | null = null;
  #progressedAt: MonotonicMs | null = null;
  #isStopped = false;

  constructor(deps: CatchUpDeps, options: CatchUpOptions) {
    this.#deps = {
      ...deps,
      onBytes: (bytes) => {
        this.#recordProgress(bytes);
        deps.onBytes(bytes);
      },
      onDownloaded: (bytes) => this.#recordProgress(bytes),
    };
    this.#options = options;
  }

  /** Throughput of the last measurable catch-up in bytes per second, or null if there was none. */
  get throughput(): number | null {
    return this.#throughput;
  }

  /** When a body or a whole range last arrived, or null if none has. */
  get progressedAt(): MonotonicMs | null {
    return this.#progressedAt;
  }

  #recordProgress(bytes: number): void {
    this.#bytesCopied += bytes;
    this.#progressedAt = this.#deps.clock.monotonicNow();
  }

  /** Returns the end tokens of the pending ranges that are new to this node. The others are only compared. */
  findGainedRanges(self: NodeId): ReadonlySet<Position> {
    const baseline = this.#baseline;
    if (baseline === null) return new Set();
    const isGained = (end: Position): boolean => !findReplicaSets(baseline.layout, end)[baseline.set].includes(self);
    return new Set([...this.#pendingRanges.keys()].filter(isGained));
  }

  /** Returns null if no ranges remain. */
  progress(): CatchUpProgress | null {
    if (this.#pendingRanges.size === 0 || this.#startedAt === null || this.#layout === null) return null;
    const runningMs = elapsedMs(this.#startedAt, this.#deps.clock.monotonicNow());
    const rangesLeft = this.#pendingRanges.size;
    const partialShare = this.#partialShares.values().reduce((sum, share) => sum + share, 0);
    const shareDone = this.#finishedShares.values().reduce((sum, share) => sum + share, partialShare);
    if (shareDone < MIN_SAMPLE_SHARE) return { rangesLeft, bytesLeft: 0, estimatedSeconds: null };
    const unfinished = this.#pendingRanges.values().filter(({ sets }) => !this.#finishedShares.has(sets.end));
    const ratio = Math.max(0, sumShares(unfinished, this.#layout) - partialShare) / shareDone;
    const bytesLeft = Math.round((this.#bytesCopied - this.#bytesCopiedAtStart) * ratio);
    return { rangesLeft, bytesLeft, estimatedSeconds: (runningMs * ratio) / 1000 };
  }

  /** Called once a newer layout is durable and in effect. Replans any unfinished work. */
  onLayout(layout: Layout): void {
    if (this.#isStopped || layout.epoch <= this.#epoch) return;
    const wasUnfinished = this.#pendingRanges.size > 0;
    this.#epoch = layout.epoch;
    if (wasUnfinished) this.#isBehind = true;
    else this.#baseline = this.#layout === null ? { layout, set: 'old' } : { layout: this.#layout, set: 'new' };
    this.#layout = layout;
    this.#batchRangesMax = this.#options.batchRangesMax;
    this.#planRanges();
  }

  stop(): void {
    this.#isStopped = true;
    this.#currentRunId += 1;
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
    this.#reportTimer?.cancel();
    this.#pendingRanges.clear();
  }

  #planRanges(): void {
    const view = this.#deps.views.current();
    if (view === null) return;
    const { layout, self } = view;
    const completedRanges =
      layout.epoch === this.#deps.state.layout()?.epoch ? this.#deps.state.caughtUpRanges() : new Set<Position>();
    this.#pendingRanges = new Map();
    this.#partialShares = new Map();
    if (!this.#deps.rules.retainedCatchUp) this.#markRetainedCaughtUp(layout, self);
    for (const range of getAllReplicaSets(layout)) {
      const isRangeMoving =
        range.isMoving && range.new.includes(self) && (this.#deps.rules.retainedCatchUp || !range.old.includes(self));
      const isUnfinished = this.#isBehind && range.old.includes(self);
      if (!(isRangeMoving && !completedRanges.has(range.end)) && !isUnfinished) continue;
      this.#pendingRanges.set(range.end, {
        sets: range,
        isRangeMoving,
        needsShards: isRangeMoving && needsShards(layout, range, self),
      });
    }
    if (this.#pendingRanges.size === 0) this.#isBehind = false;
    this.#startRun(view);
  }

  /**
   * Simulates a bug for tests (protocol rule R11 disabled): a node that is in both replica sets reports completion
   * without streaming anything.
   */
  #markRetainedCaughtUp(layout: Layout, self: NodeId): void {
    const retained = getAllReplicaSets(layout).filter(
      (range) => range.isMoving && range.old.includes(self) && range.new.includes(self),
    );
    const { state } = this.#deps;
    if (retained.length > 0)
      void state.saveCaughtUpRanges(
        layout.epoch,
        new Set([...state.caughtUpRanges(), ...retained.map((range) => range.end)]),
      );
  }

  #startRun(view: ClusterView): void {
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
    this.#currentRunId += 1;
    // Report even if there is nothing to stream, because the rebalance waits for this node's report.
    this.#reportCompletedRanges();
    if (this.#pendingRanges.size === 0) return;
    this.#startedAt ??= this.#deps.clock.monotonicNow();
    const runId = this.#currentRunId;
    this.#syncPendingRanges(view, runId).catch((error: unknown) => {
      // Retry, because a store error such as a full disk may be transient. Fatal store errors terminate the process.
      if (!(error instanceof DhtError)) throw error;
      if (runId !== this.#currentRunId) return;
      this.#deps.onTransfer('failed');
      this.#scheduleRetry();
    });
  }

  #scheduleRetry(): void {
    // One key or source can fail a whole batch, and must not hold up the other ranges for long.
    this.#batchRangesMax = Math.ceil(this.#batchRangesMax / 4);
    this.#retryTimer = this.#deps.clock.after(this.#options.retryMs, () => {
      this.#planRanges();
    });
  }

  async #syncPendingRanges(view: ClusterView, runId: number): Promise<void> {
    // Wait until the new layout is durable and in effect.
    for (let barrier = this.#deps.views.layoutBarrier(); barrier !== null; barrier = this.#deps.views.layoutBarrier())
      await barrier;
    if (runId !== this.#currentRunId) return;
    const queue = [...this.#pendingRanges.values()];
    const limits = { rangesMax: this.#batchRangesMax, keysMax: this.#options.pageEntriesMax };
    const { store } = this.#deps;
    // The generator serializes the workers' calls.
    const batches = (async function* (): AsyncGenerator<RangeBatch, void> {
      while (queue.length > 0) yield await takeBatch(queue, view, store.scanner, limits);
    })();
    const worker = async (): Promise<void> => {
      while (runId === this.#currentRunId) {
        const next = await batches.next();
        if (next.done === true || runId !== this.#currentRunId) return;
        await this.#syncBatch(view, next.value, runId);
      }
    };
    await Promise.all(Array.from({ length: Math.min(this.#options.rangeConcurrency, queue.length) }, worker));
    if (runId !== this.#currentRunId) return;
    if (this.#pendingRanges.size === 0) {
      this.#isBehind = false;
      this.#measureThroughput();
      this.#startedAt = null;
      this.#finishedShares.clear();
      this.#bytesCopiedAtStart = this.#bytesCopied;
      this.#deps.log.info('Catch-up complete', { epoch: this.#epoch, bytesCopied: this.#bytesCopied });
      return;
    }
    this.#deps.log.debug('Catch-up incomplete; retry scheduled', {
      epoch: this.#epoch,
      rangesLeft: this.#pendingRanges.size,
    });
    this.#scheduleRetry();
  }

  #measureThroughput(): void {
    const bytes = this.#bytesCopied - this.#bytesCopiedAtStart;
    const runningMs = this.#startedAt === null ? 0 : elapsedMs(this.#startedAt, this.#deps.clock.monotonicNow());
    if (bytes >= MIN_THROUGHPUT_SAMPLE_BYTES && runningMs > 0) this.#throughput = (bytes / runningMs) * 1000;
  }

  async #syncBatch(view: ClusterView, batch: RangeBatch, runId: number): Promise<void> {
    const { layout, self, unreachable } = view;
    const [{ sets, isRangeMoving, needsShards }] = batch.tasks;
    if (holdsSystemRecords(sets) && this.#deps.isRestorePending()) return;
    const sources = batch.replicas
      .filter((id) => id !== self)
      .sort((a, b) => Number(unreachable.has(a)) - Number(unreachable.has(b)))
      .map((nodeId) => toTarget(layout, nodeId));
    const { callTimeoutMs } = this.#options;
    const { keyBits } = layout;
    const partialShares = this.#partialShares;
    const onPage = (key: ObjectKey): void => {
      const distance = clockwiseDistance(batch.range.from, getKeyPosition(key, keyBits), keyBits);
      if (!this.#finishedShares.has(sets.end)) partialShares.set(batch, distance / getRingSize(keyBits));
    };
    let isComplete = true;
    for (const range of splitWrappingRange(batch.range, keyBits)) {
      const shards = needsShards ? new ShardCatchUp(this.#deps, { layout, callTimeoutMs }) : null;
      const deps = shards === null ? this.#deps : { ...this.#deps, writeBack: shards.writeBack };
      const outcome = await new RangeSync(deps, this.#options, {
        epoch: this.#epoch,
        isRebalancing: layout.phase === 'moving',
        range,
        sources,
        requiredReplies: majoritySize(sets.old.length) - (sets.old.includes(self) ? 1 : 0),
        confirm: shards?.confirm.bind(shards),
        onPage,
      }).run();
      if (runId !== this.#currentRunId) return;
      if (outcome === 'superseded') return;
      if (outcome !== 'done') isComplete = false;
      if (outcome === 'failed') break;
    }
    if (!isComplete) {
      this.#deps.onTransfer('failed');
      return;
    }
    const ends = batch.tasks.map((task) => task.sets.end);
    for (const end of ends) this.#pendingRanges.delete(end);
    partialShares.delete(batch);
    for (const task of batch.tasks) this.#finishedShares.set(task.sets.end, getRangeShare(task.sets, keyBits));
    this.#recordProgress(0);
    if (isRangeMoving) {
      const completedRanges = new Set([...this.#deps.state.caughtUpRanges(), ...ends]);
      await this.#deps.state.saveCaughtUpRanges(this.#epoch, completedRanges);
      if (runId === this.#currentRunId) this.#scheduleReport();
    }
    this.#deps.onTransfer('ok');
  }

  #scheduleReport(): void {
    const { reportDelayMs } = this.#options;
    if (this.#pendingRanges.size === 0 || reportDelayMs === 0) this.#reportCompletedRanges();
    else this.#reportTimer ??= this.#deps.clock.after(reportDelayMs, () => this.#reportCompletedRanges());
  }

  #reportCompletedRanges(): void {
    this.#reportTimer?.cancel();
    this.#reportTimer = null;
    const layout = this.#deps.views.current()?.layout;
    if (layout?.epoch !== this.#epoch || layout.phase !== 'moving') return;
    this.#deps.onCaughtUp(this.#epoch, [...this.#deps.state.caughtUpRanges()]);
  }
}

function sumShares(tasks: Iterable<RangeTask>, { keyBits }: Layout): number {
  return [...tasks].reduce((sum, { sets }) => sum + getRangeShare(sets, keyBits), 0);
}
