/**
 * Bounds the size of the log through checkpoints, segment removal and compaction. A round starts each time the log has
 * grown by `checkpointBytes`:
 *
 *   1. Measure segment usage, with one pass over the index.
 *   2. Write a checkpoint, and delete the unreferenced segments.
 *   3. Compact the segments whose live fraction is at most `minLiveFraction`.
 *   4. Repeat immediately if another checkpoint would reclaim enough space.
 *
 * One round runs at a time. It is throttled to protect client I/O, unless the log is oversized or changes wait
 * for it. Shutdown aborts it. The checkpoints that bound memory and replay do not wait for a round (checkpointer.ts).
 *
 * Deletes barely grow the log, so a *shrink round* starts once they have subsided (compaction-debt.ts). No timer runs
 * while there are none.
 *
 * A nearly full volume rejects client writes, so its log would never grow by `checkpointBytes`, and deleted inline
 * bodies would stay forever. While uploads lack space, rounds also start after any growth (`onSpaceSample`), and
 * compact denser segments too (compaction-policy.ts). Changes that outpace that must wait (deletion-budget.ts). A round
 * that runs out of space or fails to read is aborted and retried later. Any other failed write is fatal.
 *
 * Cost: the interval between rounds is at least the size of the key table, so passes read no more than the log
 * grows. Compaction copies at most one byte per byte reclaimed, or 32 while uploads
 * lack space. Log size is bounded by `live / minLiveFraction + 3 * checkpointBytes`, plus whatever is written
 * during a round, and the segments that pinned records keep (C9).
 *
 * Source: protocol#checkpoints; [LFS] "Segment cleaning policies".
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Timer } from '../../common/ports/clock.ts';
import { Checkpointer, type CheckpointerDeps, type CheckpointerOptions } from './checkpointer.ts';
import type { Checkpoint } from './checkpoint-writer.ts';
import { compactSegments } from './log-compaction.ts';
import type { Segment } from '../log/log-segments.ts';
import { INDEX_ROW_BYTES, measureSegmentUsage, SegmentUsage } from './segment-usage.ts';
import { computeShrinkThreshold, haveDeletesSettled, selectSegments } from './compaction-policy.ts';
import { MAX_SPACE_FRACTION } from '../tables/table-directory.ts';
import { computeFloorBytes, DeletionBudget, type BudgetSample, type BudgetState } from '../space/deletion-budget.ts';
import type { SpaceGuard } from '../space/space-guard.ts';

export interface LogMaintenanceTuning {
  /** Minimum log growth between rounds. A quarter of it causes a checkpoint, which bounds crash recovery. */
  readonly checkpointBytes: number;
  /** Segments with at most this live fraction (0 to 1) are compacted. A higher value reclaims more but copies more. */
  readonly minLiveFraction: number;
  /** Rate limit for background reads and writes. */
  readonly bytesPerSecond: number;
  /** How long deletes must have subsided before a shrink round. */
  readonly settleMs: number;
}

export interface LogMaintenanceDeps extends CheckpointerDeps {
  readonly space: Pick<
    SpaceGuard,
    | 'isUnderPressure'
    | 'shortfallBytes'
    | 'freeBytes'
    | 'ballastBytes'
    | 'availableBytes'
    | 'neededBallastBytes'
    | 'measureFreeBytes'
    | 'makeRoom'
    | 'releaseBallast'
    | 'view'
  >;
  /** `key` identifies the affected object, or is null if there is none or it is unknown. */
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

/** Maintenance statistics. Counters are cumulative since startup. */
export interface MaintenanceStats {
  /** Log bytes that accepted records and their bodies take. */
  readonly liveBytes: number;
  /** Log bytes that a restart would replay. */
  readonly sinceCheckpointBytes: number;
  /** Size of the checkpoint and the index tables, or 0 if there is none. */
  readonly checkpointBytes: number;
  readonly checkpointMs: number;
  readonly checkpoints: number;
  readonly compactedSegments: number;
  readonly copiedBytes: number;
  readonly removedSegments: number;
  readonly indexReads: number;
  readonly indexWrittenBytes: number;
  /** Whether a shrink round is running or pending. */
  readonly isShrinking: boolean;
}

export type LogMaintenanceOptions = LogMaintenanceTuning & CheckpointerOptions;

/** A failed round is repeated once the log has grown by this fraction of the usual interval. */
const RETRY_FRACTION = 1 / 16;
/** Throttling stops when the log is larger than OVERSIZE_FACTOR * (live bytes + 2 * `checkpointBytes`). */
const OVERSIZE_FACTOR = 3;
/** Shorter delays are accumulated instead of scheduling a timer. */
const MIN_DELAY_MS = 5;
/** Under pressure, the pause between rounds is at least this long, and this many times as long as a pass. */
const RECLAIM_PAUSE_MS = 5_000;
const RECLAIM_PAUSE_FACTOR = 10;
/** The factor instead while the new garbage is below this fraction of what a pass reads. */
const LOW_YIELD = { pauseFactor: 200, fraction: 1 / 256 };
/** The pause ends early once the log and the index have grown by this fraction of the free space. */
const RECLAIM_GROWTH_FRACTION = 1 / 4;
/** Compaction frees nothing until the next checkpoint, so its copies may take only this fraction of the free space. */
const MAX_COPY_FRACTION = 1 / 2;
/** Under pressure, the copies and the checkpoint together may take this fraction. The rest is left for deletes. */
const MAX_RECLAIM_FRACTION = 7 / 8;
/** Deleting a version logs several records, and copies an inline body if another version becomes current. */
const DELETION_LOG_FACTOR = 4;
/** Both copies of full memtables take at most about as much as this many segments. */
const FLUSH_SEGMENTS = 2;
/** A delete adds index rows and log records at once. They pile up to about this fraction of the index. */
const BACKLOG_FRACTION = 1 / 2;
/** Deleting a version leaves two tombstones. With their records, they add up to this multiple of its index rows. */
const TOMBSTONE_GROWTH_FACTOR = 3 / 2;
/** The margin of the deletion budget, as a multiple of the space that a checkpoint and a merge need. */
const MARGIN_FACTOR = 3;
/** The longest that a change waits for reclamation. It is well below the request timeouts. */
const MAX_CATCH_UP_WAIT_MS = 1_000;
/** After deletes and under pressure, the index is merged if this fraction of it is obsolete. */
const OBSOLETE_ROW_FRACTION = 1 / 32;
/** A checkpoint frees the compacted segments once the copies are this many times its cost. */
const RECLAIM_COPY_FACTOR = 4;
/** A shrink round ends after this many passes in a row that remove nothing. The active segment needs two. */
const MAX_PASSES_WITHOUT_REMOVAL = 3;

/** A backlog stops the writes that would otherwise cause the next checkpoint. */
const BACKLOG_RETRY_MS = 5_000;

const NO_OP = { kind: 'drop-registers', keys: [] } as const;

/** Aborts a round when the store is closing, or the memtables cannot take its moves. */
class AbortedError extends Error {}
/** Aborts a compaction when other writers have taken the space that it planned with. */
class OutOfHeadroomError extends Error {}
/** Aborts a round that cannot read the index or the log. Unlike a failed write, that leaves nothing undefined. */
class ReadFailedError extends Error {}

export class LogMaintenance {
  readonly #deps: LogMaintenanceDeps;
  readonly #options: LogMaintenanceOptions;
  readonly checkpointer: Checkpointer;
  /** Log position at which the next round is due. */
  #nextRoundPosition: number;
  #task: Promise<void> | null = null;
  /** The end of the last round under pressure, or the start of the pressure. `bytes` is `#usedBytes`. */
  #lastReclaim: { readonly bytes: number; readonly at: MonotonicMs } | null = null;
  /** Null until it is needed under pressure. */
  #currentBudget: DeletionBudget | null = null;
  /** The reclamation that changes are waiting for. */
  #catchUpTask: Promise<void> | null = null;
  readonly #sleeper: Sleeper;
  #shrinkTimer: Timer | null = null;
  #backlogTimer: Timer | null = null;
  /** Whether a shrink round is running or was interrupted. */
  #isShrinkUnfinished = false;
  /** The segments that the last shrink round had to keep for their pins (C9). */
  #pinnedSegments: readonly Segment[] = [];
  #isStopping = false;
  #pendingDelay: { readonly timer?: Timer; readonly stop: () => void } | null = null;
  #accruedDelayMs = 0;
  #usage: SegmentUsage;
  /** Segments that must be kept because they contain an unreadable record. */
  readonly #corruptSegments = new Set<number>();
  /** The log position at which a pass first saw this many lost index blocks. */
  #lastLoss: { readonly lostBlocks: number; readonly position: number } | null = null;
  /** The duration of the last pass and its checkpoint. */
  #collectionMs = 0;
  /** The log's garbage that the last pass has seen and kept. */
  #measuredGarbageBytes = 0;
  /** The space that the compaction in progress has planned with. */
  #plannedCopyBytes = 0;
  #compactedSegments = 0;
  #copiedBytes = 0;
  /** `#copiedBytes` when a merge was last offered the ballast. */
  #copiedBytesAtMerge = 0;
  #removedSegments = 0;

  constructor(deps: LogMaintenanceDeps, options: LogMaintenanceOptions, checkpoint: Checkpoint | null) {
    this.#deps = deps;
    this.#options = options;
    this.checkpointer = new Checkpointer(deps, options, checkpoint);
    this.#sleeper = new Sleeper(deps.clock);
    this.#usage = new SegmentUsage(deps.log.segments);
    this.#nextRoundPosition = (checkpoint?.measuredPosition ?? 0) + this.#intervalBytes;
    deps.state.debt.recentBytes = deps.state.debt.bytes;
    // The last process may have ended between a shrink round and its merge.
    if (checkpoint !== null && checkpoint.measuredPosition === checkpoint.position)
      deps.state.index.requestMerge(OBSOLETE_ROW_FRACTION);
    this.#scheduleShrink();
  }

  report(): MaintenanceStats {
    const { totals, tables } = this.#deps.state.index;
    const { reads, writtenBytes } = tables.stats();
    return {
      liveBytes: totals.logBytes,
      sinceCheckpointBytes: this.checkpointer.growthBytes,
      checkpointBytes: tables.diskBytes,
      checkpointMs: this.checkpointer.lastDurationMs,
      checkpoints: this.checkpointer.count,
      compactedSegments: this.#compactedSegments,
      copiedBytes: this.#copiedBytes,
      removedSegments: this.#removedSegments,
      indexReads: reads,
      indexWrittenBytes: writtenBytes,
      isShrinking: this.#shrinkTimer !== null,
    };
  }

  /** The free bytes that merges must leave, because only a checkpoint frees what compaction has copied. */
  get claimedBytes(): number {
    return this.#plannedCopyBytes + this.#checkpointBytes;
  }

  /** Returns the free bytes that the index needs before compaction can free anything. */
  estimateHeadroomBytes(): number {
    // The deletes that make something reclaimable enlarge the checkpoint.
    return this.#checkpointBytes + Math.min(this.#indexBytes, FLUSH_SEGMENTS * this.#deps.log.segmentBytes);
  }

  estimateBacklogBytes(): number {
    const { tables, totals } = this.#deps.state.index;
    const deletableFraction = 1 - totals.tombstones / Math.max(1, totals.registers);
    // With long names and tiny bodies, the tombstones take more space than the objects did.
    const growthBytes = TOMBSTONE_GROWTH_FACTOR * this.#indexBytes - totals.logBytes;
    const bytes = Math.max(BACKLOG_FRACTION * this.#indexBytes, growthBytes);
    return deletableFraction * bytes + tables.estimateMergeBytes();
  }

  estimateDeletionBytes(): number {
    return DELETION_LOG_FACTOR * this.#deps.log.bytes;
  }

  getStoredBytes(): number {
    return this.#deps.state.index.totals.bodyBytes;
  }

  /** Starts a round or a checkpoint if one is due. Called after each durable batch. */
  onBatchDurable(): void {
    this.#scheduleShrink();
    if (this.#deps.log.durablePosition >= this.#nextRoundPosition) this.#startRound(() => this.#runRound());
    if (this.checkpointer.isDue) this.#startCheckpoint();
    this.#scheduleBacklogRetry();
  }

  /**
   * Returns null if there is room for a change. Otherwise returns DHT_ERR_OVERLOADED and starts to reclaim space,
   * or DHT_ERR_DISK_FULL if that has not helped.
   */
  checkDeletionBudget(hasPriority: boolean): DhtError | null {
    const state = this.#getBudgetState(hasPriority);
    if (state === 'exhausted')
      return new DhtError('DHT_ERR_DISK_FULL', 'small deletes free too little; delete larger objects or other files');
    if (state !== 'spent') return null;
    void this.#startCatchUp();
    return new DhtError('DHT_ERR_OVERLOADED', 'the volume is full, and deletes are waiting for compaction');
  }

  /** Returns what a writer must wait for after its change, or null. Never rejects. */
  getBackpressure(): Promise<void> | null {
    const state = this.#getBudgetState(true);
    if (state !== 'low' && state !== 'spent') return this.checkpointer.getBackpressure();
    const catchUp = this.#sleeper.withTimeout(this.#startCatchUp(), MAX_CATCH_UP_WAIT_MS);
    return catchUp.then(() => this.checkpointer.getBackpressure() ?? undefined);
  }

  #startCatchUp(): Promise<void> {
    return (this.#catchUpTask ??= this.#catchUp().finally(() => (this.#catchUpTask = null)));
  }

  /** Frees what compaction and merges can free, and then renews the budget. Never rejects. */
  async #catchUp(): Promise<void> {
    const { space, state } = this.#deps;
    await this.#task;
    if (this.#canCheckpoint(space.freeBytes + space.ballastBytes)) this.#startReclaim();
    await this.#task;
    await state.index.tables.whenIdle();
    await this.#makeRoomForMerge();
    await state.index.tables.whenIdle();
    await space.measureFreeBytes();
    this.#budget.renew(this.#budgetSample);
  }

  #scheduleBacklogRetry(): void {
    if (this.#backlogTimer !== null || this.#isStopping || !this.checkpointer.hasBacklog) return;
    this.#backlogTimer = this.#deps.clock.after(BACKLOG_RETRY_MS, () => {
      this.#backlogTimer = null;
      if (this.#deps.log.failure !== null) return;
      if (this.checkpointer.needsRetry) this.#startCheckpoint();
      this.#scheduleBacklogRetry();
    });
  }

  /** Uses the ballast if necessary, because larger memtables would never fit, and then nothing could be freed. */
  #startCheckpoint(): void {
    if (this.#canCheckpoint(this.#deps.space.freeBytes)) return this.checkpointer.request();
    this.checkpointer.postpone();
    void this.#deps.space
      .makeRoom((bytes) => this.#canCheckpoint(bytes))
      .then((bytes) => this.#canCheckpoint(bytes) && this.checkpointer.request());
  }

  /** Starts a round if the volume is under pressure, and the round may free space. */
  onSpaceSample(): void {
    const { clock, space } = this.#deps;
    if (!space.isUnderPressure) {
      this.#currentBudget = null;
      return;
    }
    this.#budget.recordSample(this.#budgetSample);
    // Once per compaction, because another program may take whatever is released.
    if (this.#copiedBytes !== this.#copiedBytesAtMerge) void this.#makeRoomForMerge();
    if (this.#task === null && space.shortfallBytes > 0 && this.#isReclaimDue()) this.#startReclaim();
    this.#lastReclaim ??= { bytes: this.#usedBytes, at: clock.monotonicNow() };
  }

  async #makeRoomForMerge(): Promise<void> {
    const { space, state } = this.#deps;
    if (!state.index.tables.lacksMergeSpace) return;
    this.#copiedBytesAtMerge = this.#copiedBytes;
    await space.makeRoom((freeBytes) => freeBytes >= this.#mergeRoomBytes);
    state.index.requestMerge(OBSOLETE_ROW_FRACTION);
  }

  #startReclaim(): void {
    const { log, clock } = this.#deps;
    if (this.#task !== null || this.#isStopping || log.failure !== null) return;
    this.#task = this.#runAndHandleErrors(() => this.#reclaimSpace()).finally(() => {
      this.#task = null;
      this.#lastReclaim = { bytes: this.#usedBytes, at: clock.monotonicNow() };
    });
  }

  /** Requests a checkpoint as soon as possible, so that recovery will not need to replay the current log. */
  requestCheckpoint(): void {
    // Repair requests one after it has replaced corrupt records, whose segments can then be compacted.
    this.#corruptSegments.clear();
    this.checkpointer.request();
  }

  /**
   * Verifies and repairs the index files. Requests a checkpoint if the log has grown since the last one, because that
   * part of the log is otherwise unverified until the next replay.
   *
   * @returns False if a file was corrupt.
   */
  async verify(delay: () => Promise<void>): Promise<boolean> {
    const isIntact = await this.#deps.state.index.tables.verify(delay);
    if (!isIntact || this.checkpointer.growthBytes > 0) this.requestCheckpoint();
    return isIntact;
  }

  /** Aborts the current round, then writes a final checkpoint if it is worthwhile. */
  async close(): Promise<void> {
    this.#isStopping = true;
    this.#shrinkTimer?.cancel();
    this.#backlogTimer?.cancel();
    this.#sleeper.stop();
    this.#pendingDelay?.timer?.cancel();
    this.#pendingDelay?.stop();
    await this.#task;
    await this.checkpointer.close();
  }

  #startRound(run: () => Promise<void>): void {
    if (this.#task !== null || this.#isStopping) return;
    this.#task = this.#runAndHandleErrors(run).finally(() => {
      this.#task = null;
    });
  }

  async #runAndHandleErrors(work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (error instanceof AbortedError) return;
      this.#nextRoundPosition = this.#deps.log.durablePosition + this.#intervalBytes * RETRY_FRACTION;
      if (!(error instanceof ReadFailedError)) await this.checkpointer.handleError(error);
      else if (this.#deps.log.failure === null)
        this.#deps.operatorLog.warn('Failed to compact the log; it keeps growing until a retry succeeds', {
          detail: String(error.cause),
        });
    }
  }

  /** Alternates checkpoints and compaction while enough space can be reclaimed. */
  async #runRound(): Promise<void> {
    // Each pass needs a new checkpoint to refresh segment usage, or it would select the same segments again.
    while (await this.#collectSegments()) {
      const budgetBytes = this.#deps.space.freeBytes * MAX_COPY_FRACTION;
      const segments = this.#fitSegments(this.#selectClosedSegments(0), budgetBytes);
      const reclaimedBytes = await this.#compact(segments, (bytes) => this.#throttle(bytes));
      if (reclaimedBytes < this.#intervalBytes) return;
    }
  }

  get #checkpointBytes(): number {
    return this.checkpointer.estimateBytes();
  }

  /** The bytes that measuring segment usage reads. */
  get #collectionBytes(): number {
    return this.#deps.state.index.totals.registers * INDEX_ROW_BYTES;
  }

  /** On disk, after the next checkpoint. */
  get #indexBytes(): number {
    const { tables } = this.#deps.state.index;
    return tables.diskBytes + tables.estimateFlushBytes();
  }

  /** The free bytes that a full merge needs in order to start. */
  get #mergeRoomBytes(): number {
    return this.#deps.state.index.tables.estimateMergeBytes() / MAX_SPACE_FRACTION + this.#checkpointBytes;
  }

  get #usedBytes(): number {
    return this.#deps.log.bytes + this.#indexBytes;
  }

  get #budget(): DeletionBudget {
    return (this.#currentBudget ??= new DeletionBudget(this.#budgetSample));
  }

  #getBudgetState(hasPriority: boolean): BudgetState {
    return this.#deps.space.isUnderPressure ? this.#budget.getState(this.#usedBytes, hasPriority) : 'ample';
  }

  get #budgetSample(): BudgetSample {
    const { space, state } = this.#deps;
    const marginBytes = MARGIN_FACTOR * (this.estimateHeadroomBytes() + state.index.tables.estimateMergeBytes());
    const floorBytes = computeFloorBytes(space.neededBallastBytes);
    return { usedBytes: this.#usedBytes, availableBytes: space.availableBytes, marginBytes, floorBytes };
  }

  /** Log bytes that no accepted record references. */
  get garbageBytes(): number {
    return this.#deps.log.bytes - this.#deps.state.index.totals.logBytes;
  }

  get #intervalBytes(): number {
    return Math.max(this.#options.checkpointBytes, this.#collectionBytes);
  }

  /** The most that one pass copies before a checkpoint frees the compacted segments. */
  get #passBytes(): number {
    return Math.max(this.#options.checkpointBytes, RECLAIM_COPY_FACTOR * this.#collectionBytes);
  }

  get #shrinkThreshold(): number {
    return computeShrinkThreshold(this.#deps.log.segmentBytes, this.#collectionBytes);
  }

  #scheduleShrink(): void {
    const { clock, log, space, state } = this.#deps;
    if (this.#shrinkTimer !== null || this.#isStopping || log.failure !== null) return;
    const startBytes = state.debt.recentBytes;
    if (startBytes < this.#shrinkThreshold && !this.#isShrinkUnfinished && this.#pinnedSegments.length === 0) return;
    this.#shrinkTimer = clock.after(this.#options.settleMs, () => {
      this.#shrinkTimer = null;
      if (space.shortfallBytes === 0 && this.#isShrinkDue(startBytes)) this.#startRound(() => this.#shrink());
      this.#scheduleShrink();
    });
  }

  #isShrinkDue(startBytes: number): boolean {
    const { log, state } = this.#deps;
    const { recentBytes } = state.debt;
    if (recentBytes >= this.#shrinkThreshold) return haveDeletesSettled(startBytes, recentBytes);
    if (this.#isShrinkUnfinished || this.#pinnedSegments.length === 0) return this.#isShrinkUnfinished;
    const pins = new SegmentUsage(log.segments);
    for (const pin of state.staged.listPins()) pins.addPin(pin);
    const released = this.#pinnedSegments.filter(({ number }) => !pins.isPinned(number));
    // Pins end one by one, and each round costs a checkpoint.
    return (
      released.length === this.#pinnedSegments.length || released.length * log.segmentBytes >= this.#collectionBytes
    );
  }

  /** Alternates checkpoints and compaction until no sparse segment is left. */
  async #shrink(): Promise<void> {
    const { log, space, state } = this.#deps;
    this.#isShrinkUnfinished = true;
    state.debt.recentBytes = 0;
    // Later segments are left to the next round, so that this one ends despite concurrent writes.
    const endPosition = log.durablePosition;
    let passesWithoutRemoval = 0;
    for (;;) {
      const removedSegments = this.#removedSegments;
      if (space.shortfallBytes > 0 || !(await this.#collectSegments())) return;
      passesWithoutRemoval = this.#removedSegments > removedSegments ? 0 : passesWithoutRemoval + 1;
      const segments = this.#selectSegments(({ position }) => position < endPosition, 0);
      this.#pinnedSegments = segments.filter(({ number }) => this.#usage.isPinned(number));
      if (passesWithoutRemoval > MAX_PASSES_WITHOUT_REMOVAL || !(await this.#runShrinkPass(segments))) break;
    }
    this.#isShrinkUnfinished = false;
    state.index.requestMerge(OBSOLETE_ROW_FRACTION);
    if (this.#pinnedSegments.length > 0) return;
    // Otherwise the next start would repeat the round.
    state.debt.bytes = state.debt.recentBytes;
    await this.checkpointer.write();
  }

  /** Compacts the leading segments. Returns false if another checkpoint would free nothing. */
  async #runShrinkPass(planned: readonly Segment[]): Promise<boolean> {
    const { log, space } = this.#deps;
    const freeBytes = await space.measureFreeBytes();
    // Copies that reach into the reserve make uploads fail.
    const budgetBytes = Math.max(0, freeBytes - space.view().reserveBytes) * MAX_COPY_FRACTION;
    const segments = this.#fitPass(
      planned.filter((segment) => !this.#holdsOnlyPins(segment)),
      freeBytes,
      budgetBytes,
    );
    if (segments.some(({ end }) => end === null)) {
      log.requestRotation();
      log.append(NO_OP, null, 'none');
      await log.commit();
    }
    await this.#compactWithinHeadroom(
      segments.filter(({ end }) => end !== null),
      freeBytes,
    );
    return segments.length > 0;
  }

  #holdsOnlyPins({ number, end }: Segment): boolean {
    return end !== null && this.#usage.liveBytes(number) === 0 && this.#usage.isPinned(number);
  }

  /** A checkpoint must not take the space that deletes need. */
  #canCheckpoint(freeBytes: number): boolean {
    return freeBytes * MAX_RECLAIM_FRACTION > this.#checkpointBytes;
  }

  /** Only a store that is about to need the ballast anyway justifies releasing it for a checkpoint. */
  #hasOutgrownPause(): boolean {
    const { freeBytes, ballastBytes } = this.#deps.space;
    const growthBytes = this.#usedBytes - (this.#lastReclaim?.bytes ?? Infinity);
    return growthBytes > freeBytes * RECLAIM_GROWTH_FRACTION && this.#canCheckpoint(freeBytes + ballastBytes);
  }

  #isReclaimDue(): boolean {
    const { log, clock, space } = this.#deps;
    if (this.#lastReclaim === null) return this.#canCheckpoint(space.freeBytes);
    if (this.#hasOutgrownPause()) return true;
    const canCompact = this.#planReclaim(space.freeBytes + space.ballastBytes).length > 0;
    const hasGarbage = this.garbageBytes - this.#measuredGarbageBytes >= LOW_YIELD.fraction * this.#collectionBytes;
    const pauseFactor = canCompact || hasGarbage ? RECLAIM_PAUSE_FACTOR : LOW_YIELD.pauseFactor;
    const pauseMs = Math.max(RECLAIM_PAUSE_MS, pauseFactor * this.#collectionMs);
    if (elapsedMs(this.#lastReclaim.at, clock.monotonicNow()) < pauseMs || !this.#canCheckpoint(space.freeBytes))
      return false;
    return canCompact || log.durablePosition > this.#usage.position;
  }

  /** Alternates checkpoints and compaction for as long as the log shrinks and uploads lack space. */
  async #reclaimSpace(): Promise<void> {
    const { log, space } = this.#deps;
    await space.makeRoom((bytes) => this.#canCheckpoint(bytes));
    // On a small volume, the garbage in the active segment alone could use up the free space.
    const activeBytes = log.durablePosition - (log.segments.last()?.position ?? 0);
    if (activeBytes > space.freeBytes * RECLAIM_GROWTH_FRACTION) {
      log.requestRotation();
      log.append(NO_OP, null, 'none');
    }
    let previousBytes = Infinity;
    while ((await this.#collectSegments()) && log.bytes < previousBytes && space.shortfallBytes > 0) {
      previousBytes = log.bytes;
      if (!(await this.#compactUnderPressure())) return;
    }
  }

  /** Returns false if there was nothing to gain. */
  async #compactUnderPressure(): Promise<boolean> {
    const freeBytes = await this.#deps.space.makeRoom((bytes) => this.#planReclaim(bytes).length > 0);
    const segments = this.#planReclaim(freeBytes);
    await this.#compactWithinHeadroom(segments, freeBytes);
    return segments.length > 0;
  }

  /** Stops early if other writers take the free space that the plan was based on. */
  async #compactWithinHeadroom(segments: readonly Segment[], freeBytes: number): Promise<void> {
    const { space } = this.#deps;
    const copyBytes = segments.reduce((sum, { number }) => sum + this.#usage.requiredBytes(number), 0);
    // Other nodes on this volume plan with the same free space. A log that runs out of it cannot free any.
    const minFreeBytes = (freeBytes - copyBytes + this.#checkpointBytes) / 2;
    const throttle = async (bytes: number): Promise<void> => {
      await this.#throttle(bytes);
      const leftBytes = await space.measureFreeBytes();
      if (leftBytes < minFreeBytes || !this.#canCheckpoint(leftBytes)) throw new OutOfHeadroomError();
    };
    this.#plannedCopyBytes = copyBytes;
    try {
      await this.#compact(segments, throttle);
    } catch (error) {
      if (!(error instanceof OutOfHeadroomError)) throw error;
    } finally {
      this.#plannedCopyBytes = 0;
    }
  }

  /** Returns the segments that one pass under pressure should compact. */
  #planReclaim(freeBytes: number): readonly Segment[] {
    // Only a merge frees the index rows that moves replace. Until then, a segment can cost more than it frees.
    let spareBytes = (freeBytes - this.#mergeRoomBytes) * MAX_COPY_FRACTION;
    const segments = this.#selectClosedSegments(this.#deps.space.shortfallBytes).filter((segment) => {
      const lostBytes = this.#usage.requiredBytes(segment.number) - sumSegmentBytes([segment]);
      return lostBytes <= 0 || (spareBytes -= lostBytes) >= 0;
    });
    return this.#fitPass(segments, freeBytes, freeBytes * MAX_COPY_FRACTION);
  }

  /** Returns the leading segments whose copies fit in one pass and the budget, or else one that fits on the volume. */
  #fitPass(segments: readonly Segment[], freeBytes: number, budgetBytes: number): readonly Segment[] {
    const maxBytes = freeBytes * MAX_RECLAIM_FRACTION - this.#checkpointBytes;
    const fitting = this.#fitSegments(segments, Math.min(this.#passBytes, maxBytes, budgetBytes));
    if (fitting.length > 0) return fitting;
    // Earlier releases wrote large segments on any volume.
    return segments.filter(({ number }) => this.#usage.requiredBytes(number) <= maxBytes).slice(0, 1);
  }

  /** Measures segment usage, and deletes the unreferenced segments. Returns false if the log has failed. */
  async #collectSegments(): Promise<boolean> {
    const { log, state, clock, space, waitUnlessStalled } = this.#deps;
    const start = clock.monotonicNow();
    await waitUnlessStalled(log.commit());
    const garbageBytes = this.garbageBytes;
    const usage = await measureSegmentUsage(state, log.segments, log.durablePosition, (bytes) =>
      this.#throttle(bytes),
    ).catch(throwReadFailure);
    if (usage.lostRowsEnd > 0) usage.lostRowsEnd = this.#findLostRowsEnd();
    const obsoleteSegments = usage.listUnreferenced();
    if (!(await this.checkpointer.write({ obsoleteSegments, measuredPosition: usage.position }))) return false;
    this.#usage = usage;
    this.#measuredGarbageBytes = garbageBytes - sumSegmentBytes(obsoleteSegments);
    if (space.shortfallBytes > 0) state.index.requestMerge(OBSOLETE_ROW_FRACTION);
    this.#removedSegments += obsoleteSegments.length;
    this.#nextRoundPosition = usage.position + this.#intervalBytes;
    this.#collectionMs = elapsedMs(start, clock.monotonicNow());
    return true;
  }

  /** A lost row was durable before its loss was found, so it cannot reference what the log has appended since. */
  #findLostRowsEnd(): number {
    const { log, state } = this.#deps;
    const { lostBlocks } = state.index.tables.stats();
    if (this.#lastLoss?.lostBlocks !== lostBlocks) this.#lastLoss = { lostBlocks, position: log.durablePosition };
    return this.#lastLoss.position;
  }

  /** Whether damage keeps the segment from being deleted, so that compacting it would gain nothing. */
  #isKeptByDamage({ number, position }: Segment): boolean {
    return this.#corruptSegments.has(number) || position < this.#usage.lostRowsEnd;
  }

  /** Compacts the segments and returns the bytes that the next checkpoint will reclaim. */
  async #compact(segments: readonly Segment[], throttle: (bytes: number) => Promise<void>): Promise<number> {
    const { log, state, clock, onCorruption } = this.#deps;
    const liveSegments = segments.filter(({ number }) => this.#usage.liveBytes(number) > 0);
    const pace = async (bytes: number): Promise<void> => {
      await throttle(bytes);
      if (this.checkpointer.checkBacklog('replica') !== null) throw new AbortedError();
    };
    const isBehind = (): boolean => this.#isOversized();
    const { copiedBytes, corruptSegments: corrupt } = await compactSegments(
      { log, state, onCorruption, now: () => clock.monotonicNow(), throttle: pace, isBehind },
      liveSegments,
    ).catch(throwReadFailure);
    this.#copiedBytes += copiedBytes;
    this.#compactedSegments += liveSegments.length;
    for (const number of corrupt) this.#corruptSegments.add(number);
    return sumSegmentBytes(segments.filter(({ number }) => !corrupt.has(number))) - copiedBytes;
  }

  /** Returns the segments that the policy selects among the candidates, sparsest first. */
  #selectSegments(isCandidate: (segment: Segment) => boolean, shortfallBytes: number): readonly Segment[] {
    const usage = this.#usage;
    const costs = this.#deps.log.segments
      .all()
      .filter((segment) => isCandidate(segment) && !this.#isKeptByDamage(segment))
      .map((segment) => ({
        segment,
        // What was appended after segment usage was measured is not known to be garbage.
        bytes: Math.min(segment.end ?? Infinity, usage.position) - segment.position,
        copyBytes: usage.copyBytes(segment.number),
      }));
    const { minLiveFraction } = this.#options;
    return selectSegments(costs, { minLiveFraction, shortfallBytes }).map(({ segment }) => segment);
  }

  #selectClosedSegments(shortfallBytes: number): readonly Segment[] {
    const isCandidate = (segment: Segment): boolean =>
      segment.end !== null && segment.end <= this.#usage.position && !this.#holdsOnlyPins(segment);
    return this.#selectSegments(isCandidate, shortfallBytes);
  }

  /** Returns the leading segments whose copies fit in the budget. */
  #fitSegments(segments: readonly Segment[], budgetBytes: number): readonly Segment[] {
    let remainingBytes = budgetBytes;
    return segments.filter(({ number }) => (remainingBytes -= this.#usage.requiredBytes(number)) >= 0);
  }

  #isOversized(): boolean {
    const { log, state } = this.#deps;
    return log.bytes > OVERSIZE_FACTOR * (state.index.totals.logBytes + 2 * this.#options.checkpointBytes);
  }

  /** Moves fill the memtables like any other change. Shutdown does not wait for a merge. */
  async #waitForIndex(): Promise<void> {
    const backpressure = this.checkpointer.getBackpressure();
    if (backpressure === null || this.#isStopping) return;
    await new Promise<void>((resolve) => {
      this.#pendingDelay = { stop: resolve };
      void backpressure.then(resolve);
    });
  }

  async #throttle(bytes: number): Promise<void> {
    await this.#waitForIndex();
    if (this.#isStopping) throw new AbortedError();
    this.#accruedDelayMs += (bytes / this.#options.bytesPerSecond) * 1000;
    if (this.#accruedDelayMs < MIN_DELAY_MS) return;
    const delayMs = this.#isOversized() || this.#catchUpTask !== null ? 0 : this.#accruedDelayMs;
    this.#accruedDelayMs = 0;
    await new Promise<void>((resolve, reject) => {
      const timer = this.#deps.clock.after(delayMs, resolve);
      this.#pendingDelay = {
        timer,
        stop: () => {
          reject(new AbortedError());
        },
      };
    });
    this.#pendingDelay = null;
  }
}

/** For a step that writes only to the log, which reports its own failure. An error without a code is not the disk's. */
function throwReadFailure(error: unknown): never {
  throw getErrnoCode(error) === undefined ? error : new ReadFailedError('read failed', { cause: error });
}

function sumSegmentBytes(closedSegments: readonly Segment[]): number {
  return closedSegments.reduce((sum, { position, end }) => sum + (end ?? position) - position, 0);
}
