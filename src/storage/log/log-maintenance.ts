/**
 * Bounds the size of the log through checkpoints, segment removal and compaction. A round starts each time the log has
 * grown by `checkpointBytes`:
 *
 *   1. Write a checkpoint and delete all but the two newest.
 *   2. Delete the unreferenced segments that end before the older of the two.
 *   3. Compact the segments whose live fraction is at most `minLiveFraction`.
 *   4. Repeat immediately if another checkpoint would reclaim enough space.
 *
 * Keeping two checkpoints means that a corrupt one only lengthens startup. One round runs at a time. It is throttled to
 * protect client I/O, unless the log has become oversized. Shutdown aborts the round and writes a final checkpoint if
 * that would clearly speed up the next startup.
 *
 * Deletes barely grow the log, so a *shrink round* starts once they have subsided (shrink-policy.ts). It compacts until
 * the deleted bytes are returned (compaction-debt.ts). No timer runs while there are none to return. Unless most of
 * the log was deleted, the round also waits for writes to pause.
 *
 * A nearly full volume rejects client writes, so its log would never grow by `checkpointBytes`, and deleted inline
 * bodies would stay forever. Under such pressure, rounds also start after any growth (`onSpacePressure`), and compact
 * every segment that yields a gain, a few at a time. A round that runs out of space is aborted and retried later. Any
 * other disk error is fatal.
 *
 * Cost: the checkpoint interval is at least the size of the last checkpoint, so under overwrites, checkpoints account
 * for at most half of all bytes written. Compaction copies at most one byte per byte reclaimed, or 32 after deletes or
 * under pressure. Log size is bounded by `live / minLiveFraction + 3 * checkpointBytes`, plus whatever is written
 * during a round, and the segments that pinned records keep (C9).
 *
 * Source: protocol#checkpoints; [LFS] "Segment cleaning policies".
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { isOutOfSpace, isTransientDiskError } from '../bodies/disk-errors.ts';
import { formatCheckpointName, parseCheckpointName } from '../checkpoint/checkpoint-format.ts';
import { verifyCheckpoint } from '../checkpoint/checkpoint-reader.ts';
import { writeCheckpoint, type Checkpoint } from '../checkpoint/checkpoint-writer.ts';
import { compactSegments } from './log-compaction.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';
import { formatSegmentName } from './log-format.ts';
import type { Segment } from './log-segments.ts';
import { computeLiveFraction, findUnreferencedSegments, SegmentUsage } from './segment-usage.ts';
import {
  computeShrinkThreshold,
  haveDeletesSettled,
  isLogQuiet,
  mustWaitForQuiet,
  selectShrinkSegments,
} from './shrink-policy.ts';
import type { StoreState } from '../store-state.ts';
import type { SpaceGuard } from '../volume/space-guard.ts';

export interface LogMaintenanceTuning {
  /** Minimum log growth between checkpoints. A higher value means fewer writes but longer crash recovery. */
  readonly checkpointBytes: number;
  /** Segments with at most this live fraction (0 to 1) are compacted. A higher value reclaims more but copies more. */
  readonly minLiveFraction: number;
  /** Rate limit for background reads and writes. */
  readonly bytesPerSecond: number;
  /** How long deletes must have subsided before a shrink round. */
  readonly settleMs: number;
}

export interface LogMaintenanceDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  /** Rejects if another process has taken over the data directory. */
  readonly verifyOwnership: () => Promise<void>;
  /** Makes the removal of unreferenced body files durable. */
  readonly syncUnlinks: () => Promise<void>;
  /** Waits for `work`, but rejects with DHT_ERR_DISK_FULL if log writes are blocked on disk space. */
  readonly waitUnlessStalled: (work: Promise<void>) => Promise<void>;
  readonly space: Pick<
    SpaceGuard,
    'isUnderPressure' | 'freeBytes' | 'ballastBytes' | 'measureFreeBytes' | 'releaseBallast' | 'view'
  >;
  readonly onFailure: (error: unknown) => void;
  /** `key` identifies the affected object, or is null if there is none or it is unknown. */
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

/** Maintenance statistics. Counters are cumulative since startup. */
export interface MaintenanceStats {
  /** Referenced log bytes, measured at startup and at each checkpoint. */
  readonly liveBytes: number;
  /** Log bytes that a restart would replay. */
  readonly sinceCheckpointBytes: number;
  /** Size of the newest checkpoint, or 0 if there is none. */
  readonly checkpointBytes: number;
  readonly checkpointMs: number;
  readonly checkpoints: number;
  readonly compactedSegments: number;
  readonly copiedBytes: number;
  readonly removedSegments: number;
  /** Whether a shrink round is running or pending. */
  readonly isShrinking: boolean;
}

export interface LogMaintenanceOptions extends LogMaintenanceTuning {
  /** The log directory. */
  readonly directory: string;
  readonly nodeId: string;
  readonly keyBits: number;
  readonly salt: Buffer;
}

/** A retry or a shutdown checkpoint requires the log to have grown by at least 1/16 of `checkpointBytes`. */
const MIN_GROWTH_DIVISOR = 16;
/** Replaying a log byte costs at least this many times as much as writing a checkpoint byte. */
const REPLAY_COST_FACTOR = 4;
/** Throttling stops when the log is larger than OVERSIZE_FACTOR * (live bytes + 2 * `checkpointBytes`). */
const OVERSIZE_FACTOR = 3;
/** Shorter delays are accumulated instead of scheduling a timer. */
const MIN_DELAY_MS = 5;
/** Under pressure, the pause between rounds is at least this long, and this many times as long as a checkpoint. */
const RECLAIM_PAUSE_MS = 5_000;
const RECLAIM_PAUSE_FACTOR = 10;
/** The pause ends early once the log has grown by this fraction of the free space. */
const RECLAIM_GROWTH_FRACTION = 1 / 4;
/** Compaction frees nothing until the next checkpoint, so its copies may take only this fraction of the free space. */
const MAX_COPY_FRACTION = 1 / 2;
/** Under pressure, the copies and the checkpoint together may take this fraction. The rest is left for deletes. */
const MAX_RECLAIM_FRACTION = 7 / 8;
/** An upper estimate of a register's size in a checkpoint, without its name. */
const CHECKPOINT_ENTRY_BYTES = 110;
/** Deleting a version logs several records, and copies an inline body if another version becomes current. */
const DELETION_LOG_FACTOR = 4;
/** Two checkpoints are kept while a third is written. */
const MAX_CHECKPOINT_FILES = 3;
/** Under pressure, segments with at most this live fraction are compacted. */
const RECLAIM_LIVE_FRACTION = 0.97;
/** A checkpoint frees the compacted segments once the copies are this many times its own size. */
const RECLAIM_COPY_FACTOR = 4;
/** A shrink round ends after this many passes in a row that remove nothing. The active segment needs two. */
const MAX_PASSES_WITHOUT_REMOVAL = 3;

const NO_OP = { kind: 'drop-registers', keys: [] } as const;

/** Aborts a round when the store is closing. */
class AbortedError extends Error {}
/** Aborts a compaction when other writers have taken the space that it planned with. */
class OutOfHeadroomError extends Error {}

export class LogMaintenance {
  readonly #deps: LogMaintenanceDeps;
  readonly #options: LogMaintenanceOptions;
  #newestCheckpoint: Checkpoint | null;
  /** Assumed to equal the size of the newest one after a restart. */
  #olderCheckpointBytes: number;
  /** Log position at which the next checkpoint is due. */
  #nextCheckpointPosition: number;
  #task: Promise<void> | null = null;
  /** The end of the last round under pressure, or the start of the pressure. */
  #lastReclaim: { readonly position: number; readonly at: MonotonicMs } | null = null;
  #shrinkTimer: Timer | null = null;
  /** Whether a shrink round is running or was interrupted. */
  #isShrinkUnfinished = false;
  /** The segments that the last shrink round had to keep for their pins (C9). */
  #pinnedSegments: readonly Segment[] = [];
  #isStopping = false;
  #isUnthrottled = false;
  #pendingDelay: { readonly timer: Timer; readonly stop: () => void } | null = null;
  #accruedDelayMs = 0;
  #usage: SegmentUsage;
  /** Segments that must be kept because they contain an unreadable record. */
  readonly #corruptSegments = new Set<number>();
  #checkpoints = 0;
  #checkpointMs = 0;
  #compactedSegments = 0;
  #copiedBytes = 0;
  #removedSegments = 0;

  constructor(
    deps: LogMaintenanceDeps,
    options: LogMaintenanceOptions,
    initial: { readonly checkpoint: Checkpoint | null; readonly usage: SegmentUsage },
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#newestCheckpoint = initial.checkpoint;
    this.#olderCheckpointBytes = this.#checkpointBytes;
    this.#usage = initial.usage;
    this.#nextCheckpointPosition = this.#computeDuePosition(initial.checkpoint);
    const { debt } = deps.state;
    debt.recentBytes = this.#planShrink(deps.log.durablePosition).length > 0 ? debt.bytes : 0;
    this.#scheduleShrink();
  }

  report(): MaintenanceStats {
    return {
      liveBytes: this.#usage.total,
      sinceCheckpointBytes: this.#deps.log.durablePosition - (this.#newestCheckpoint?.position ?? 0),
      checkpointBytes: this.#newestCheckpoint?.bytes ?? 0,
      checkpointMs: this.#checkpointMs,
      checkpoints: this.#checkpoints,
      compactedSegments: this.#compactedSegments,
      copiedBytes: this.#copiedBytes,
      removedSegments: this.#removedSegments,
      isShrinking: this.#shrinkTimer !== null,
    };
  }

  /** Returns the free bytes that checkpoints of the current state need before compaction can free anything. */
  estimateHeadroomBytes(): number {
    const { index, names } = this.#deps.state;
    const stateBytes = index.registers * CHECKPOINT_ENTRY_BYTES + names.bytes;
    return MAX_CHECKPOINT_FILES * stateBytes - this.#checkpointBytes - this.#olderCheckpointBytes;
  }

  estimateDeletionBytes(): number {
    return DELETION_LOG_FACTOR * this.#deps.log.bytes;
  }

  /** Starts a round if a checkpoint is due. Called after each durable batch. */
  onBatchDurable(): void {
    this.#scheduleShrink();
    if (this.#deps.log.durablePosition >= this.#nextCheckpointPosition) this.#startRound(() => this.#runRound());
  }

  /** Starts a round if it may free space. Called periodically while the volume is short of space. */
  onSpacePressure(): void {
    const { log, clock } = this.#deps;
    if (this.#task !== null || this.#isStopping || log.failure !== null) return;
    const isDue = this.#isReclaimDue();
    this.#lastReclaim ??= { position: log.durablePosition, at: clock.monotonicNow() };
    if (!isDue) return;
    this.#task = this.#runAndHandleErrors(() => this.#reclaimSpace()).finally(() => {
      this.#task = null;
      this.#lastReclaim = { position: log.durablePosition, at: clock.monotonicNow() };
    });
  }

  /** Requests a checkpoint as soon as possible, so that recovery will not need to replay the current log. */
  requestCheckpoint(): void {
    // Repair requests one after it has replaced corrupt records, whose segments can then be compacted.
    this.#corruptSegments.clear();
    // A checkpoint in progress may predate the request.
    if (this.#task !== null)
      void this.#task.then(() => {
        this.requestCheckpoint();
      });
    this.#nextCheckpointPosition = 0;
    this.onBatchDurable();
  }

  /**
   * Verifies the checkpoint files. Requests a new checkpoint if one is corrupt, or if the log has grown since the
   * newest one, because that part of the log is otherwise unverified until the next replay.
   *
   * @returns False if a checkpoint was corrupt.
   */
  async verify(delay: () => Promise<void>): Promise<boolean> {
    const { disk, log, operatorLog } = this.#deps;
    const { directory } = this.#options;
    const newest = this.#newestCheckpoint;
    let intactCheckpoint: Checkpoint | null = null;
    let isIntact = true;
    const positions = (await disk.list(directory)).map(parseCheckpointName).filter((position) => position !== null);
    for (const position of positions.sort((a, b) => a - b)) {
      const file = `${directory}/${formatCheckpointName(position)}`;
      const read = await verifyCheckpoint({ disk, delay }, file, this.#options);
      if (read?.kind === 'valid') intactCheckpoint = read;
      if (read?.kind !== 'corrupt') continue;
      isIntact = false;
      const { offset, detail } = read;
      operatorLog.error('Corrupt checkpoint detected; writing a new one', { file, offset, detail });
      // Retain the segments that the intact checkpoint needs until there are two valid checkpoints again.
      if (position === newest?.position && newest === this.#newestCheckpoint) this.#newestCheckpoint = intactCheckpoint;
    }
    if (!isIntact || log.durablePosition > (newest?.position ?? 0)) this.requestCheckpoint();
    return isIntact;
  }

  /** Aborts the current round, then writes a final checkpoint if it is worthwhile. */
  async close(): Promise<void> {
    this.#isStopping = true;
    this.#shrinkTimer?.cancel();
    this.#pendingDelay?.timer.cancel();
    this.#pendingDelay?.stop();
    await this.#task;
    if (this.#deps.log.failure !== null || !this.#shouldCheckpointOnClose()) return;
    this.#isUnthrottled = true;
    await this.#runAndHandleErrors(() => this.#checkpoint());
  }

  #startRound(run: () => Promise<void>): void {
    if (this.#task !== null || this.#isStopping) return;
    this.#task = this.#runAndHandleErrors(run).finally(() => {
      this.#task = null;
    });
  }

  async #runAndHandleErrors(work: () => Promise<unknown>): Promise<void> {
    const { log, operatorLog, onFailure } = this.#deps;
    try {
      await work();
    } catch (error) {
      if (error instanceof AbortedError || log.failure !== null) return;
      if (!isTransientDiskError(error)) {
        onFailure(error);
        return;
      }
      // The state may have outgrown the last checkpoint, by whose size the round has planned.
      if (isOutOfSpace(error)) await this.#deps.space.releaseBallast();
      operatorLog.warn('Failed to write a checkpoint; the log keeps growing until a retry succeeds', {
        detail: String(error),
      });
      this.#nextCheckpointPosition = log.durablePosition + this.#options.checkpointBytes / MIN_GROWTH_DIVISOR;
    }
  }

  /** Alternates checkpoints and compaction while enough space can be reclaimed. */
  async #runRound(): Promise<void> {
    // Each pass needs a new checkpoint to refresh segment usage, or it would select the same segments again.
    while (await this.#checkpoint()) {
      const budgetBytes = this.#deps.space.freeBytes * MAX_COPY_FRACTION;
      const segments = this.#fitSegments(this.#listSparseSegments(this.#options.minLiveFraction), budgetBytes);
      const reclaimedBytes = await this.#compact(segments, (bytes) => this.#throttle(bytes));
      if (reclaimedBytes < Math.max(this.#options.checkpointBytes, this.#checkpointBytes)) return;
    }
  }

  get #checkpointBytes(): number {
    return this.#newestCheckpoint?.bytes ?? 0;
  }

  /** The most that one pass copies before a checkpoint frees the compacted segments. */
  get #passBytes(): number {
    return Math.max(this.#options.checkpointBytes, RECLAIM_COPY_FACTOR * this.#checkpointBytes);
  }

  get #shrinkThreshold(): number {
    return computeShrinkThreshold(this.#deps.log.segmentBytes, this.#checkpointBytes);
  }

  #scheduleShrink(quietIntervals = 0): void {
    const { clock, log, space, state } = this.#deps;
    if (this.#shrinkTimer !== null || this.#isStopping || log.failure !== null) return;
    const startBytes = state.debt.recentBytes;
    if (startBytes < this.#shrinkThreshold && !this.#isShrinkUnfinished && this.#pinnedSegments.length === 0) return;
    const { writtenBytes } = state.debt;
    this.#shrinkTimer = clock.after(this.#options.settleMs, () => {
      this.#shrinkTimer = null;
      const intervals = isLogQuiet(state.debt.writtenBytes - writtenBytes, startBytes) ? quietIntervals + 1 : 0;
      if (!space.isUnderPressure && this.#isShrinkDue(startBytes, intervals)) this.#startRound(() => this.#shrink());
      this.#scheduleShrink(intervals);
    });
  }

  #isShrinkDue(startBytes: number, quietIntervals: number): boolean {
    const { log, state } = this.#deps;
    const { recentBytes } = state.debt;
    if (recentBytes >= this.#shrinkThreshold)
      return haveDeletesSettled(startBytes, recentBytes) && !mustWaitForQuiet(recentBytes, log.bytes, quietIntervals);
    if (this.#isShrinkUnfinished || this.#pinnedSegments.length === 0) return this.#isShrinkUnfinished;
    const pins = new SegmentUsage(log.segments);
    for (const pin of state.listPins()) pins.addPin(pin);
    const released = this.#pinnedSegments.filter(({ number }) => !pins.isPinned(number));
    // Pins end one by one, and each round costs a checkpoint.
    return (
      released.length === this.#pinnedSegments.length || released.length * log.segmentBytes >= this.#checkpointBytes
    );
  }

  /** Alternates checkpoints and compaction until the deleted bytes are returned. */
  async #shrink(): Promise<void> {
    const { log, space, state } = this.#deps;
    this.#isShrinkUnfinished = true;
    state.debt.recentBytes = 0;
    // Later segments are left to the next round, so that this one ends despite concurrent writes.
    const endPosition = log.durablePosition;
    let passesWithoutRemoval = 0;
    for (;;) {
      const removedSegments = this.#removedSegments;
      if (space.isUnderPressure || !(await this.#checkpoint())) return;
      passesWithoutRemoval = this.#removedSegments > removedSegments ? 0 : passesWithoutRemoval + 1;
      const segments = this.#planShrink(endPosition);
      this.#pinnedSegments = segments.filter(({ number }) => this.#usage.isPinned(number));
      if (passesWithoutRemoval > MAX_PASSES_WITHOUT_REMOVAL || !(await this.#runShrinkPass(segments))) break;
    }
    // The older checkpoint still has the purged keys.
    if (this.#olderCheckpointBytes - this.#checkpointBytes >= this.#shrinkThreshold) await this.#checkpoint();
    this.#isShrinkUnfinished = false;
  }

  /** Returns the segments to give up, among those that start before the position. May include the active one. */
  #planShrink(endPosition: number): readonly Segment[] {
    const { log, state } = this.#deps;
    // What was appended after segment usage was measured is not known to be garbage.
    const measuredPosition = Math.max(endPosition, this.#newestCheckpoint?.position ?? 0);
    const costs = log.segments
      .all()
      .filter(({ number, position }) => position < endPosition && !this.#corruptSegments.has(number))
      .map((segment) => ({
        segment,
        bytes: Math.min(segment.end ?? Infinity, measuredPosition) - segment.position,
        copyBytes: this.#usage.copyBytes(segment.number),
      }));
    return selectShrinkSegments(costs, state.debt.bytes).map(({ segment }) => segment);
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

  #isReclaimDue(): boolean {
    const { log, clock, space } = this.#deps;
    if (this.#lastReclaim === null) return this.#canCheckpoint(space.freeBytes);
    // Only a log that is about to need the ballast anyway justifies releasing it for a checkpoint.
    if (log.durablePosition - this.#lastReclaim.position > space.freeBytes * RECLAIM_GROWTH_FRACTION)
      return this.#canCheckpoint(space.freeBytes + space.ballastBytes);
    const pauseMs = Math.max(RECLAIM_PAUSE_MS, RECLAIM_PAUSE_FACTOR * this.#checkpointMs);
    if (elapsedMs(this.#lastReclaim.at, clock.monotonicNow()) < pauseMs || !this.#canCheckpoint(space.freeBytes))
      return false;
    const hasGrown = log.durablePosition > (this.#newestCheckpoint?.position ?? 0);
    return hasGrown || this.#planReclaim(space.freeBytes + space.ballastBytes).length > 0;
  }

  /** Alternates checkpoints and compaction for as long as the log shrinks and the pressure lasts. */
  async #reclaimSpace(): Promise<void> {
    const { log, space } = this.#deps;
    if (!this.#canCheckpoint(space.freeBytes)) await this.#releaseBallastUntil((bytes) => this.#canCheckpoint(bytes));
    // On a small volume, the garbage in the active segment alone could use up the free space.
    const activeBytes = log.durablePosition - (log.segments.last()?.position ?? 0);
    if (activeBytes > space.freeBytes * RECLAIM_GROWTH_FRACTION) {
      log.requestRotation();
      log.append(NO_OP, null, 'none');
    }
    let previousBytes = Infinity;
    while ((await this.#checkpoint()) && log.bytes < previousBytes && space.isUnderPressure) {
      previousBytes = log.bytes;
      if (!(await this.#compactUnderPressure())) return;
    }
  }

  /** Returns false if there was nothing to gain. */
  async #compactUnderPressure(): Promise<boolean> {
    const { space } = this.#deps;
    let freeBytes = await space.measureFreeBytes();
    const canCompact = (bytes: number): boolean => this.#planReclaim(bytes).length > 0;
    if (!canCompact(freeBytes) && canCompact(freeBytes + space.ballastBytes))
      freeBytes = await this.#releaseBallastUntil(canCompact);
    const segments = this.#planReclaim(freeBytes);
    await this.#compactWithinHeadroom(segments, freeBytes);
    return segments.length > 0;
  }

  /** Stops early if other writers take the free space that the plan was based on. */
  async #compactWithinHeadroom(segments: readonly Segment[], freeBytes: number): Promise<void> {
    const { space } = this.#deps;
    const copyBytes = segments.reduce((sum, { number }) => sum + this.#usage.copyBytes(number), 0);
    // Other nodes on this volume plan with the same free space. A log that runs out of it cannot free any.
    const minFreeBytes = (freeBytes - copyBytes + this.#checkpointBytes) / 2;
    const throttle = async (bytes: number): Promise<void> => {
      await this.#throttle(bytes);
      if ((await space.measureFreeBytes()) < minFreeBytes) throw new OutOfHeadroomError();
    };
    await this.#compact(segments, throttle).catch((error: unknown) => {
      if (!(error instanceof OutOfHeadroomError)) throw error;
    });
  }

  /** Returns the bytes that are free afterward. */
  async #releaseBallastUntil(isEnough: (freeBytes: number) => boolean): Promise<number> {
    const { space } = this.#deps;
    for (;;) {
      const freeBytes = await space.measureFreeBytes();
      if (isEnough(freeBytes) || !(await space.releaseBallast())) return freeBytes;
    }
  }

  /** Returns the segments that one pass under pressure should compact. */
  #planReclaim(freeBytes: number): readonly Segment[] {
    return this.#fitPass(this.#listSparseSegments(RECLAIM_LIVE_FRACTION), freeBytes, freeBytes * MAX_COPY_FRACTION);
  }

  /** Returns the leading segments whose copies fit in one pass and the budget, or else one that fits on the volume. */
  #fitPass(segments: readonly Segment[], freeBytes: number, budgetBytes: number): readonly Segment[] {
    const maxBytes = freeBytes * MAX_RECLAIM_FRACTION - this.#checkpointBytes;
    const fitting = this.#fitSegments(segments, Math.min(this.#passBytes, maxBytes, budgetBytes));
    if (fitting.length > 0) return fitting;
    // Earlier releases wrote large segments on any volume.
    return segments.filter(({ number }) => this.#usage.copyBytes(number) <= maxBytes).slice(0, 1);
  }

  /** Returns false if the log has failed. */
  async #checkpoint(): Promise<boolean> {
    const { disk, log, state, clock, verifyOwnership, syncUnlinks, waitUnlessStalled } = this.#deps;
    await verifyOwnership();
    // Checkpoints are named by log position, so advance an idle log with a no-op record.
    if (log.durablePosition === (this.#newestCheckpoint?.position ?? 0)) log.append(NO_OP, null, 'none');
    const start = clock.monotonicNow();
    const result = await writeCheckpoint(
      { disk, log, state, syncUnlinks, waitUnlessStalled, throttle: (bytes) => this.#throttle(bytes) },
      this.#options,
    );
    if (result === null) return false;
    this.#checkpoints++;
    this.#checkpointMs = elapsedMs(start, clock.monotonicNow());
    await this.#adoptCheckpoint(result.checkpoint, result.usage);
    return true;
  }

  /** Compacts the segments and returns the bytes that the next checkpoint will reclaim. */
  async #compact(segments: readonly Segment[], throttle: (bytes: number) => Promise<void>): Promise<number> {
    const { log, state, clock, onCorruption } = this.#deps;
    const liveSegments = segments.filter(({ number }) => this.#usage.liveBytes(number) > 0);
    const { copiedBytes, corruptSegments: corrupt } = await compactSegments(
      { log, state, onCorruption, now: () => clock.monotonicNow(), throttle, isBehind: () => this.#isOversized() },
      liveSegments,
    );
    this.#copiedBytes += copiedBytes;
    this.#compactedSegments += liveSegments.length;
    for (const number of corrupt) this.#corruptSegments.add(number);
    let reclaimedBytes = -copiedBytes;
    for (const { number, position, end } of segments)
      if (!corrupt.has(number)) reclaimedBytes += (end ?? position) - position;
    return reclaimedBytes;
  }

  /** Returns the segments with at most this live fraction, sparsest first. */
  #listSparseSegments(maxLiveFraction: number): readonly Segment[] {
    const { log } = this.#deps;
    const usage = this.#usage;
    const checkpointPosition = this.#newestCheckpoint?.position ?? 0;
    return log.segments
      .all()
      .filter(({ number, end }) => end !== null && end <= checkpointPosition && !this.#corruptSegments.has(number))
      .filter((segment) => !this.#holdsOnlyPins(segment))
      .map((segment) => ({ segment, liveFraction: computeLiveFraction(segment, usage) }))
      .filter(({ liveFraction }) => liveFraction <= maxLiveFraction)
      .sort((a, b) => a.liveFraction - b.liveFraction)
      .map(({ segment }) => segment);
  }

  /** Returns the leading segments whose copies fit in the budget. */
  #fitSegments(segments: readonly Segment[], budgetBytes: number): readonly Segment[] {
    let remainingBytes = budgetBytes;
    return segments.filter(({ number }) => (remainingBytes -= this.#usage.copyBytes(number)) >= 0);
  }

  /** Adopts a durable checkpoint and deletes the checkpoints and segments that are now obsolete. */
  async #adoptCheckpoint(checkpoint: Checkpoint, usage: SegmentUsage): Promise<void> {
    const { disk, log, state } = this.#deps;
    const { directory } = this.#options;
    const previousCheckpoint = this.#newestCheckpoint;
    this.#olderCheckpointBytes = this.#checkpointBytes;
    this.#newestCheckpoint = checkpoint;
    this.#usage = usage;
    this.#nextCheckpointPosition = this.#computeDuePosition(checkpoint);
    for (const name of await disk.list(directory)) {
      const position = parseCheckpointName(name);
      if (position !== null && position !== checkpoint.position && position !== previousCheckpoint?.position)
        await disk.remove(`${directory}/${name}`);
    }
    for (const { number, position, end } of previousCheckpoint === null
      ? []
      : findUnreferencedSegments(log.segments, usage, previousCheckpoint.position)) {
      await log.segments.remove(number);
      await disk.remove(`${directory}/${formatSegmentName(number)}`);
      state.debt.onSegmentRemoved((end ?? position) - position);
      this.#removedSegments++;
    }
    await disk.syncDirectory(directory);
  }

  #computeDuePosition(checkpoint: Checkpoint | null): number {
    return (checkpoint?.position ?? 0) + Math.max(this.#options.checkpointBytes, checkpoint?.bytes ?? 0);
  }

  /** Returns whether a final checkpoint would save clearly more replay time than it takes to write. */
  #shouldCheckpointOnClose(): boolean {
    const { log, state } = this.#deps;
    const growthBytes = log.durablePosition - (this.#newestCheckpoint?.position ?? 0);
    const stateBytes = state.index.allocatedBytes + state.names.bytes;
    return (
      growthBytes >= this.#options.checkpointBytes / MIN_GROWTH_DIVISOR &&
      growthBytes * REPLAY_COST_FACTOR >= stateBytes
    );
  }

  #isOversized(): boolean {
    return this.#deps.log.bytes > OVERSIZE_FACTOR * (this.#usage.total + 2 * this.#options.checkpointBytes);
  }

  async #throttle(bytes: number): Promise<void> {
    if (this.#isUnthrottled) return;
    if (this.#isStopping) throw new AbortedError();
    this.#accruedDelayMs += (bytes / this.#options.bytesPerSecond) * 1000;
    if (this.#accruedDelayMs < MIN_DELAY_MS) return;
    const delayMs = this.#isOversized() ? 0 : this.#accruedDelayMs;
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
