/**
 * Decides when checkpoints and the rounds of the log cleaner (log-cleaner.ts) run. One round runs at a time, and the
 * checkpoints that bound memory and replay do not wait for it (checkpointer.ts). A round has one of three causes:
 *
 * - Growth: the log has grown by `checkpointBytes`.
 * - Deletes. They barely grow the log, so a *shrink round* starts once they have subsided (compaction-debt.ts). No
 *   timer runs while there are none.
 * - Shortage. A nearly full volume rejects client writes, so its log would never grow by `checkpointBytes`. While
 *   uploads lack space, rounds start after any growth. Uploads and deletes that outpace them must wait.
 *
 * A round that runs out of space or fails to read is aborted and retried later. Any other failed write is fatal.
 *
 * Cost: compaction copies at most one byte per byte reclaimed, or 32 while uploads lack space. Log size is bounded by
 * `live / minLiveFraction + 3 * checkpointBytes`, plus whatever is written during a round, and the segments that pinned
 * records keep (C9).
 *
 * Source: protocol#checkpoints.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Timer } from '../../common/ports/clock.ts';
import { Checkpointer, type CheckpointerDeps, type CheckpointerOptions } from './checkpointer.ts';
import type { Checkpoint } from './checkpoint-writer.ts';
import type { Segment } from '../log/log-segments.ts';
import {
  AbortedError,
  LogCleaner,
  OBSOLETE_ROW_FRACTION,
  ReadFailedError,
  type LogCleanerDeps,
  type LogCleanerOptions,
} from './log-cleaner.ts';
import { trackUsage } from './store-usage.ts';
import { SegmentUsage } from './segment-usage.ts';
import { computeShrinkThreshold, estimateUsableGarbage, haveDeletesSettled } from './compaction-policy.ts';
import { MAX_SPACE_FRACTION } from '../tables/table-directory.ts';
import type { DeletePurpose } from '../space/floors.ts';
import type { SpaceGuard } from '../space/space-guard.ts';

export interface LogMaintenanceTuning extends LogCleanerOptions {
  /** How long deletes must have subsided before a shrink round. */
  readonly settleMs: number;
}

/** A running backup keeps all files, so no round starts until it has ended. */
export interface BackupHold {
  readonly isRunning: boolean;
  /** The size of the deleted files that it keeps. */
  readonly retainedBytes: number;
  /** Set while the files of an ended backup are being deleted. Never rejects. */
  readonly release: Promise<void> | null;
  /** Aborts the backup, if any. */
  giveWay(): void;
  /** Aborts it if uploads need the space of the files that it retains. */
  giveWayIfShort(): void;
}

/** The deleted files that are kept for plain copies. */
export interface RetentionHold {
  readonly keptBytes: number;
  onMove(segment: number, key: ObjectKey): void;
  /** Releases what has expired or exceeds the limits, in the background. */
  review(): void;
  /** Releases all files. Never rejects. */
  giveWay(): Promise<void>;
}

export interface LogMaintenanceDeps extends CheckpointerDeps, Pick<LogCleanerDeps, 'onCorruption'> {
  readonly space: SpaceGuard;
  readonly backup: BackupHold;
  readonly retention: RetentionHold | null;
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
/** Under pressure, the pause between rounds is at least this long, and this many times as long as a pass. */
const RECLAIM_PAUSE_MS = 5_000;
const RECLAIM_PAUSE_FACTOR = 10;
/** The factor instead while the new garbage is below this fraction of what a pass reads. */
const LOW_YIELD = { pauseFactor: 200, fraction: 1 / 256 };
/** The pause ends early once the log and the index have grown by this fraction of the spare space. */
const RECLAIM_GROWTH_FRACTION = 1 / 4;
/** The longest that a change waits for reclamation. It is well below the request timeouts. */
const MAX_CATCH_UP_WAIT_MS = 1_000;
/** A backlog stops the writes that would otherwise cause the next checkpoint. */
const BACKLOG_RETRY_MS = 5_000;

const EXHAUSTED = {
  delete: 'small deletes free too little; delete larger objects or other files',
  copy: 'the volume is full; retry, or delete noncurrent versions first',
};

export class LogMaintenance {
  readonly #deps: LogMaintenanceDeps;
  readonly #options: LogMaintenanceOptions;
  readonly checkpointer: Checkpointer;
  readonly #cleaner: LogCleaner;
  /** Log position at which the next round is due. */
  #nextRoundPosition: number;
  #task: Promise<void> | null = null;
  /** The end of the last round under pressure, or the start of the pressure. `bytes` is `StoreUsage.usedBytes`. */
  #lastReclaim: { readonly bytes: number; readonly at: MonotonicMs } | null = null;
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
  /** The garbage that the last round has kept despite a shortfall. */
  #stuckGarbageBytes = 0;
  /** The count of compacted segments when a merge was last offered the ballast. */
  #compactedAtMerge = 0;

  constructor(deps: LogMaintenanceDeps, options: LogMaintenanceOptions, checkpoint: Checkpoint | null) {
    this.#deps = deps;
    this.#options = options;
    this.checkpointer = new Checkpointer(deps, options, checkpoint);
    const isAwaited = (): boolean => this.#catchUpTask !== null || deps.space.hasDemand;
    const onMove = (segment: number, key: ObjectKey): void => deps.retention?.onMove(segment, key);
    this.#cleaner = new LogCleaner({ ...deps, checkpointer: this.checkpointer, isAwaited, onMove }, options);
    this.#sleeper = new Sleeper(deps.clock);
    const usage = trackUsage(deps.log, deps.state.index, this.checkpointer, this);
    deps.space.connect(usage, () => this.#onSpaceSample());
    this.#nextRoundPosition = (checkpoint?.measuredPosition ?? 0) + this.#cleaner.intervalBytes;
    deps.state.debt.recentBytes = deps.state.debt.bytes;
    // The last process may have ended between a shrink round and its merge.
    if (checkpoint !== null && checkpoint.measuredPosition === checkpoint.position)
      deps.state.index.requestMerge(OBSOLETE_ROW_FRACTION.afterDeletes);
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
      ...this.#cleaner.counters,
      indexReads: reads,
      indexWrittenBytes: writtenBytes,
      isShrinking: this.#shrinkTimer !== null,
    };
  }

  /** Log bytes that no accepted record references, and the kept files. It is the most that could be freed now. */
  get garbageBytes(): number {
    return this.isHeldByBackup ? 0 : this.#cleaner.garbageBytes + (this.#deps.retention?.keptBytes ?? 0);
  }

  /** See `StoreUsage`. A shortage also releases the pins of replaced values (shard-sweeper.ts). */
  get reclaimableBytes(): number {
    const { state, backup, retention } = this.#deps;
    const { inline, file } = state.staged.replacedBytes;
    const keptBytes = (retention?.keptBytes ?? 0) + (backup.isRunning ? 0 : backup.retainedBytes);
    return this.#compactableBytes + inline + file + keptBytes;
  }

  get isHeldByBackup(): boolean {
    return this.#deps.backup.isRunning;
  }

  /** What a round would free for uploads now. Less than a segment does not justify one, and each needs a checkpoint. */
  get #compactableBytes(): number {
    const { log, space } = this.#deps;
    const garbageBytes = this.#unpinnedGarbageBytes - this.#stuckGarbageBytes;
    const bytes = estimateUsableGarbage(garbageBytes, log.bytes, space.ledger.usage.indexBytes);
    return bytes < log.segmentBytes || !this.#canCheckpoint(space.ballastBytes) ? 0 : bytes;
  }

  get #unpinnedGarbageBytes(): number {
    return Math.max(0, this.#cleaner.garbageBytes - this.#deps.state.staged.replacedBytes.inline);
  }

  /** Starts a round or a checkpoint if one is due. Called after each durable batch. */
  onBatchDurable(): void {
    this.#scheduleShrink();
    if (this.#deps.log.durablePosition >= this.#nextRoundPosition)
      this.#startRound(() => this.#cleaner.runRound('growth'));
    if (this.checkpointer.isDue) this.#startCheckpoint();
    this.#scheduleBacklogRetry();
  }

  /**
   * Returns null if there is room for a change. Otherwise returns DHT_ERR_OVERLOADED and starts to reclaim space,
   * or DHT_ERR_DISK_FULL if that has not helped.
   *
   * @param copyBytes - The size of an `inline-copy`.
   */
  admitDelete(purpose: DeletePurpose, copyBytes = 0): DhtError | null {
    const allowance = this.#deps.space.ledger.getDeleteAllowance(purpose, copyBytes);
    if (allowance === 'exhausted')
      return new DhtError('DHT_ERR_DISK_FULL', EXHAUSTED[copyBytes > 0 ? 'copy' : 'delete']);
    if (allowance !== 'spent') return null;
    void this.#startCatchUp();
    return new DhtError('DHT_ERR_OVERLOADED', 'the volume is full, and deletes are waiting for compaction');
  }

  /** Returns what a writer must wait for after its change, or null. Never rejects. */
  getBackpressure(): Promise<void> | null {
    const { isUnderPressure, ledger } = this.#deps.space;
    const allowance = isUnderPressure ? ledger.getDeleteAllowance('priority-delete') : 'ample';
    if (allowance !== 'low' && allowance !== 'spent') return this.checkpointer.getBackpressure();
    const catchUp = this.#sleeper.withTimeout(this.#startCatchUp(), MAX_CATCH_UP_WAIT_MS);
    return catchUp.then(() => this.checkpointer.getBackpressure() ?? undefined);
  }

  /**
   * Returns what an upload or repair must wait for after a write, or null. Near the reserve, it thus keeps the pace of
   * compaction instead of being rejected, as long as there is garbage to free. Never rejects.
   */
  paceUpload(where: RecordBody['where']): Promise<unknown> | null {
    const { space, backup, retention } = this.#deps;
    if (retention !== null && retention.keptBytes > 0 && space.requestRoom(where))
      return this.#sleeper.withTimeout(retention.giveWay(), MAX_CATCH_UP_WAIT_MS);
    backup.giveWayIfShort();
    if (backup.release !== null && space.requestRoom(where))
      return this.#sleeper.withTimeout(backup.release, MAX_CATCH_UP_WAIT_MS);
    if (this.#compactableBytes === 0 || !space.requestRoom(where)) return null;
    backup.giveWay();
    this.#startReclaim();
    return this.#task && this.#sleeper.withTimeout(this.#task, MAX_CATCH_UP_WAIT_MS);
  }

  #startCatchUp(): Promise<void> {
    return (this.#catchUpTask ??= this.#catchUp().finally(() => (this.#catchUpTask = null)));
  }

  /** Frees what compaction and merges can free, and then renews the step of deletes. Never rejects. */
  async #catchUp(): Promise<void> {
    const { space, state, backup } = this.#deps;
    backup.giveWay();
    await this.#task;
    if (this.#canCheckpoint(space.ballastBytes)) this.#startReclaim();
    await this.#task;
    await state.index.tables.whenIdle();
    await this.#makeRoomForMerge();
    await state.index.tables.whenIdle();
    await space.measure();
    space.ledger.renewStep();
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
    if (this.#canCheckpoint(0)) return this.checkpointer.request();
    this.checkpointer.postpone();
    void this.#deps.space
      .makeRoom((bytes) => this.#canCheckpoint(bytes))
      .then((fits) => fits && this.checkpointer.request());
  }

  /** @param releasedBytes - Assumes that this much ballast has been released. */
  #canCheckpoint(releasedBytes: number): boolean {
    const { ledger } = this.#deps.space;
    return ledger.getSpareBytes('checkpoint', releasedBytes) > ledger.usage.checkpointBytes;
  }

  /** Starts a round if the volume is under pressure, and the round may free space. */
  #onSpaceSample(): void {
    const { clock, space, backup, retention } = this.#deps;
    retention?.review();
    if (!space.isUnderPressure) return;
    if (space.shortfallBytes > 0 && this.#compactableBytes > 0) backup.giveWay();
    // Once per compaction, because another program may take whatever is released.
    if (this.#cleaner.counters.compactedSegments !== this.#compactedAtMerge) void this.#makeRoomForMerge();
    if (this.#task === null && space.shortfallBytes > 0 && this.#isReclaimDue()) this.#startReclaim();
    this.#lastReclaim ??= { bytes: space.ledger.usage.usedBytes, at: clock.monotonicNow() };
  }

  async #makeRoomForMerge(): Promise<void> {
    const { space, state } = this.#deps;
    const { ledger } = space;
    if (!state.index.tables.lacksMergeSpace) return;
    this.#compactedAtMerge = this.#cleaner.counters.compactedSegments;
    await space.makeRoom(
      (bytes) => MAX_SPACE_FRACTION * ledger.getSpareBytes('reclaim', bytes) >= ledger.usage.mergeBytes,
    );
    state.index.requestMerge(OBSOLETE_ROW_FRACTION.underPressure);
  }

  /** Requests a checkpoint as soon as possible, so that recovery will not need to replay the current log. */
  requestCheckpoint(): void {
    // Repair requests one after it has replaced corrupt records, whose segments can then be compacted.
    this.#cleaner.forgetCorruptSegments();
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
    this.#cleaner.stop();
    await this.#task;
    await this.checkpointer.close();
  }

  #startRound(run: () => Promise<unknown>): void {
    const { log, backup } = this.#deps;
    if (this.#task !== null || this.#isStopping || log.failure !== null || backup.isRunning) return;
    this.#task = this.#runAndHandleErrors(run).finally(() => {
      this.#task = null;
    });
  }

  async #runAndHandleErrors(run: () => Promise<unknown>): Promise<void> {
    const cleaner = this.#cleaner;
    const { lastPass } = cleaner;
    const error = await run().then(
      () => null,
      (reason: unknown) => reason,
    );
    if (cleaner.lastPass !== lastPass)
      this.#nextRoundPosition = cleaner.lastPass.usage.position + cleaner.intervalBytes;
    if (error === null || error instanceof AbortedError) return;
    this.#nextRoundPosition = this.#deps.log.durablePosition + cleaner.intervalBytes * RETRY_FRACTION;
    if (!(error instanceof ReadFailedError)) await this.checkpointer.handleError(error);
    else if (this.#deps.log.failure === null)
      this.#deps.operatorLog.warn('Failed to compact the log; it keeps growing until a retry succeeds', {
        detail: String(error.cause),
      });
  }

  get #shrinkThreshold(): number {
    return computeShrinkThreshold(this.#deps.log.segmentBytes, this.#cleaner.collectionBytes);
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
      released.length === this.#pinnedSegments.length ||
      released.length * log.segmentBytes >= this.#cleaner.collectionBytes
    );
  }

  async #shrink(): Promise<void> {
    const { state } = this.#deps;
    this.#isShrinkUnfinished = true;
    state.debt.recentBytes = 0;
    if (!(await this.#cleaner.runRound('deletes'))) return;
    this.#pinnedSegments = this.#cleaner.listPinnedSegments();
    this.#isShrinkUnfinished = false;
    state.index.requestMerge(OBSOLETE_ROW_FRACTION.afterDeletes);
    if (this.#pinnedSegments.length > 0) return;
    // Otherwise the next start would repeat the round.
    state.debt.bytes = state.debt.recentBytes;
    await this.checkpointer.write();
  }

  #isReclaimDue(): boolean {
    const { log, clock, space } = this.#deps;
    if (this.#lastReclaim === null) return this.#canCheckpoint(0);
    const growthBytes = space.ledger.usage.usedBytes - this.#lastReclaim.bytes;
    // Only a store that is about to need the ballast anyway justifies releasing it for a checkpoint.
    if (this.#isLargePartOfSpareSpace(growthBytes) && this.#canCheckpoint(space.ballastBytes)) return true;
    const { lastPass, garbageBytes, collectionBytes } = this.#cleaner;
    const canCompact = this.#cleaner.canCompact(space.ballastBytes);
    const hasGarbage = garbageBytes - lastPass.garbageBytes >= LOW_YIELD.fraction * collectionBytes;
    const pauseFactor = canCompact || hasGarbage ? RECLAIM_PAUSE_FACTOR : LOW_YIELD.pauseFactor;
    const pauseMs = Math.max(RECLAIM_PAUSE_MS, pauseFactor * lastPass.durationMs);
    if (elapsedMs(this.#lastReclaim.at, clock.monotonicNow()) < pauseMs || !this.#canCheckpoint(0)) return false;
    return canCompact || log.durablePosition > lastPass.usage.position;
  }

  #isLargePartOfSpareSpace(bytes: number): boolean {
    return bytes > RECLAIM_GROWTH_FRACTION * Math.max(0, this.#deps.space.ledger.getSpareBytes('checkpoint'));
  }

  #startReclaim(): void {
    const { log, clock, space } = this.#deps;
    const { removedSegments } = this.#cleaner.counters;
    const reclaim = async (): Promise<void> => {
      await space.makeRoom((bytes) => this.#canCheckpoint(bytes));
      // On a small volume, the garbage in the active segment alone could use up the free space.
      if (this.#isLargePartOfSpareSpace(log.durablePosition - (log.segments.last()?.position ?? 0)))
        this.#cleaner.rotate();
      await this.#cleaner.runRound('shortage');
    };
    const recordEnd = (): void => {
      this.#lastReclaim = { bytes: space.ledger.usage.usedBytes, at: clock.monotonicNow() };
      const isStuck = space.shortfallBytes > 0 && this.#cleaner.counters.removedSegments === removedSegments;
      this.#stuckGarbageBytes = isStuck ? this.#unpinnedGarbageBytes : 0;
    };
    this.#startRound(() => reclaim().finally(recordEnd));
  }
}
