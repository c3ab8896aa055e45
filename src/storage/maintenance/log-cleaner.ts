/**
 * Runs a *round*, which frees log segments. Each of its *passes* has these steps:
 *
 *   1. Measure segment usage, with one walk of the index.
 *   2. Write a checkpoint, and delete the unreferenced segments.
 *   3. Plan which segments to compact (compaction-policy.ts), and reserve the space for their copies.
 *   4. Copy their live data. The next pass deletes them.
 *
 * A round is throttled to protect client I/O, unless the log is oversized or changes wait for it.
 *
 * Source: protocol#checkpoints; [LFS] "Segment cleaning policies".
 */
import { isAtLeast } from '../../common/domain/drives/space-level.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { Checkpointer, CheckpointerDeps } from './checkpointer.ts';
import { compactSegments, type LogCompactionDeps } from './log-compaction.ts';
import { NO_OP_RECORD } from '../log/log-record.ts';
import type { Segment } from '../log/log-segments.ts';
import { INDEX_ROW_BYTES, measureSegmentUsage, SegmentUsage } from './segment-usage.ts';
import { planPass, selectSegments, type Pass, type PassCost } from './compaction-policy.ts';
import { MAX_SPACE_FRACTION } from '../tables/table-directory.ts';
import type { Grant } from '../space/space-ledger.ts';
import type { SpaceGuard } from '../space/space-guard.ts';

export interface LogCleanerDeps
  extends Pick<CheckpointerDeps, 'clock' | 'operatorLog' | 'log' | 'state'>, Pick<LogCompactionDeps, 'onMove'> {
  readonly space: SpaceGuard;
  readonly checkpointer: Checkpointer;
  /** No segment can be freed during a backup. */
  readonly backup: { readonly isRunning: boolean };
  /** Whether changes are waiting for the round. */
  readonly isAwaited: () => boolean;
  /** `key` identifies the affected object, or is null if there is none or it is unknown. */
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

export interface LogCleanerOptions {
  /** Minimum log growth between rounds. A quarter of it causes a checkpoint, which bounds crash recovery. */
  readonly checkpointBytes: number;
  /** Segments with at most this live fraction (0 to 1) are compacted. A higher value reclaims more but copies more. */
  readonly minLiveFraction: number;
  /** Rate limit for background reads and writes. */
  readonly bytesPerSecond: number;
}

/**
 * - `growth`: the log has grown by an interval. The last copies stay until the next round, which saves a pass.
 * - `deletes`: deletes have subsided. The active segment is compacted too.
 * - `shortage`: uploads or deletes lack space.
 */
export type RoundCause = 'growth' | 'deletes' | 'shortage';

type Candidate = PassCost & { readonly segment: Segment };

/** Throttling stops when the log is larger than OVERSIZE_FACTOR * (live bytes + 2 * `checkpointBytes`). */
const OVERSIZE_FACTOR = 3;
/** Shorter delays are accumulated instead of scheduling a timer. */
const MIN_DELAY_MS = 5;
/** Copies free nothing until the next checkpoint, so a pass prefers to take only this fraction of the spare space. */
const COPY_FRACTION = 1 / 2;
/** A checkpoint frees the compacted segments once the copies are this many times its cost. */
const RECLAIM_COPY_FACTOR = 4;
/** A round ends after this many passes in a row that remove nothing. The active segment needs two. */
const MAX_PASSES_WITHOUT_REMOVAL = 3;
/** The index is merged if its obsolete rows exceed this fraction of the live ones. */
export const OBSOLETE_ROW_FRACTION = { afterDeletes: 1 / 2, underPressure: 1 / 32 };

/** Aborts a round when the store is closing, a backup has begun, or the memtables cannot take its moves. */
export class AbortedError extends Error {}
/** Aborts a compaction when other writers have taken the space that it planned with. */
class OutOfHeadroomError extends Error {}
/** Aborts a round that cannot read the index or the log. Unlike a failed write, that leaves nothing undefined. */
export class ReadFailedError extends Error {}

export class LogCleaner {
  /** Cumulative since startup. */
  readonly counters = { compactedSegments: 0, copiedBytes: 0, removedSegments: 0 };
  /** The last measurement, its duration with the checkpoint, and the garbage that it has kept. */
  lastPass: { readonly usage: SegmentUsage; readonly durationMs: number; readonly garbageBytes: number };
  readonly #deps: LogCleanerDeps;
  readonly #options: LogCleanerOptions;
  #isStopping = false;
  #pendingDelay: { readonly timer?: Timer; readonly stop: () => void } | null = null;
  #accruedDelayMs = 0;
  /** Segments that must be kept because they contain an unreadable record. */
  readonly #corruptSegments = new Set<number>();
  /** The log position at which a pass first saw this many lost index blocks. */
  #lastLoss: { readonly lostBlocks: number; readonly position: number } | null = null;
  /** The last copy of the layout that this process has logged. */
  #loggedLayout: { readonly layout: Layout; readonly at: number } | null = null;

  constructor(deps: LogCleanerDeps, options: LogCleanerOptions) {
    this.#deps = deps;
    this.#options = options;
    this.lastPass = { usage: new SegmentUsage(deps.log.segments), durationMs: 0, garbageBytes: 0 };
  }

  /** The bytes that measuring segment usage reads. */
  get collectionBytes(): number {
    return this.#deps.state.index.totals.registers * INDEX_ROW_BYTES;
  }

  /** Log bytes that no accepted record references. */
  get garbageBytes(): number {
    // An inline shard counts once for each of its links.
    return Math.max(0, this.#deps.log.bytes - this.#deps.state.index.totals.logBytes);
  }

  /** The log growth between two rounds. Their walks thus read no more than the log grows. */
  get intervalBytes(): number {
    return Math.max(this.#options.checkpointBytes, this.collectionBytes);
  }

  /**
   * Calls must not overlap.
   *
   * @returns False if the log has failed.
   * @throws AbortedError, ReadFailedError, or the error of a checkpoint.
   */
  async runRound(cause: RoundCause): Promise<boolean> {
    const { log, space } = this.#deps;
    // Later segments are left to the next round, so that this one ends despite concurrent writes.
    const endPosition = cause === 'growth' ? Infinity : log.durablePosition;
    const plan = (releasedBytes: number): Pass<Candidate> =>
      this.#planPass(releasedBytes, endPosition, cause === 'deletes');
    for (let passesWithoutRemoval = 0; ;) {
      const { removedSegments } = this.counters;
      if (!(await this.#collectSegments())) return false;
      passesWithoutRemoval = this.counters.removedSegments > removedSegments ? 0 : passesWithoutRemoval + 1;
      if (passesWithoutRemoval > MAX_PASSES_WITHOUT_REMOVAL) return true;
      await space.makeRoom((bytes) => !this.#isShortUnderPressure || plan(bytes).segments.length > 0);
      const { segments, isLast } = plan(0);
      if (segments.length === 0) return true;
      const freedBytes = await this.#compact(segments);
      if (cause === 'growth' && isLast && freedBytes < this.intervalBytes) return true;
    }
  }

  /** Whether the last measurement shows a segment to compact, if that much ballast were released. */
  canCompact(releasedBytes: number): boolean {
    return this.#planPass(releasedBytes, Infinity, false).segments.length > 0;
  }

  /** Returns the sparse segments that the last pass had to keep for their pins (C9). */
  listPinnedSegments(): readonly Segment[] {
    const goal = { minLiveFraction: this.#options.minLiveFraction, shortfallBytes: 0 };
    const pinned = this.#listCandidates(({ number }) => this.lastPass.usage.isPinned(number));
    return selectSegments(pinned, goal).map(({ segment }) => segment);
  }

  /** Lets the segments with corrupt records be compacted again. */
  forgetCorruptSegments(): void {
    this.#corruptSegments.clear();
  }

  /** Closes the active segment with the next commit. */
  rotate(): void {
    this.#deps.log.requestRotation();
    this.#deps.log.append(NO_OP_RECORD, null, 'none');
  }

  /** Aborts the round in progress, and all later ones. */
  stop(): void {
    this.#isStopping = true;
    this.#pendingDelay?.timer?.cancel();
    this.#pendingDelay?.stop();
  }

  /** Measures segment usage, and deletes the unreferenced segments. Returns false if the log has failed. */
  async #collectSegments(): Promise<boolean> {
    const { log, state, clock, space, checkpointer } = this.#deps;
    const start = clock.monotonicNow();
    await space.waitUnlessStalled(log.commit());
    const garbageBytes = this.garbageBytes;
    const usage = await measureSegmentUsage(state, log.segments, log.durablePosition, (bytes) =>
      this.#throttle(bytes),
    ).catch(throwReadFailure);
    if (usage.lostRowsEnd > 0) usage.lostRowsEnd = this.#findLostRowsEnd();
    const obsoleteSegments = usage.listUnreferenced();
    if (obsoleteSegments.length > 0) this.#keepLayoutInLog(obsoleteSegments);
    if (!(await checkpointer.write({ obsoleteSegments, measuredPosition: usage.position }))) return false;
    if (this.#isShortUnderPressure) state.index.requestMerge(OBSOLETE_ROW_FRACTION.underPressure);
    this.counters.removedSegments += obsoleteSegments.length;
    const durationMs = elapsedMs(start, clock.monotonicNow());
    this.lastPass = { usage, durationMs, garbageBytes: garbageBytes - sumSegmentBytes(obsoleteSegments) };
    return true;
  }

  /**
   * Logs the layout again if its record may be among the segments. A salvage without a checkpoint can reconstruct only
   * that of a single node.
   */
  #keepLayoutInLog(obsolete: readonly Segment[]): void {
    const { log, state, clock } = this.#deps;
    const { layout } = state.node;
    const logged = this.#loggedLayout;
    if (layout === null || layout.members.length === 1) return;
    if (logged?.layout === layout && obsolete.every(({ number }) => number !== log.segments.find(logged.at)?.number))
      return;
    for (const record of state.node.toLayoutRecords()) {
      const location = log.append(record, null, 'none');
      state.apply(record, location, 0, clock.monotonicNow());
      this.#loggedLayout = { layout, at: location.recordAt };
    }
  }

  /** A lost row was durable before its loss was found, so it cannot reference what the log has appended since. */
  #findLostRowsEnd(): number {
    const { log, state } = this.#deps;
    const { lostBlocks } = state.index.tables.stats();
    if (this.#lastLoss?.lostBlocks !== lostBlocks) this.#lastLoss = { lostBlocks, position: log.durablePosition };
    return this.#lastLoss.position;
  }

  #planPass(releasedBytes: number, endPosition: number, includesActive: boolean): Pass<Candidate> {
    const { ledger, level, shortfallBytes } = this.#deps.space;
    const { minLiveFraction, checkpointBytes } = this.#options;
    const { usage } = this.lastPass;
    const candidates = this.#listCandidates(({ number, position, end }) => {
      const holdsOnlyPins = end !== null && usage.liveBytes(number) === 0 && usage.isPinned(number);
      return position < endPosition && !holdsOnlyPins && (includesActive || (end ?? Infinity) <= usage.position);
    });
    const maxBytes = ledger.getSpareBytes('reclaim', releasedBytes);
    // Copies that go beyond the credit of uploads make them fail. Half of it is left to those in flight.
    const spareBytes = isAtLeast(level, 'full')
      ? maxBytes
      : ledger.getSpareBytes('upload') + ledger.getCredit('upload');
    const passBytes = Math.max(checkpointBytes, RECLAIM_COPY_FACTOR * this.collectionBytes);
    return planPass(candidates, {
      minLiveFraction,
      shortfallBytes,
      // The nodes of a volume run short together.
      preferredBytes: Math.min(passBytes, (COPY_FRACTION * spareBytes) / ledger.nodeCount),
      maxBytes,
      overheadBytes: COPY_FRACTION * (maxBytes - ledger.usage.mergeBytes / MAX_SPACE_FRACTION),
    });
  }

  /** Omits the segments that damage keeps from being deleted, because compacting them would gain nothing. */
  #listCandidates(isWanted: (segment: Segment) => boolean): readonly Candidate[] {
    const { usage } = this.lastPass;
    return this.#deps.log.segments
      .all()
      .filter(({ number, position }) => !this.#corruptSegments.has(number) && position >= usage.lostRowsEnd)
      .filter(isWanted)
      .map((segment) => ({
        segment,
        // What was appended after segment usage was measured is not known to be garbage.
        bytes: Math.min(segment.end ?? Infinity, usage.position) - segment.position,
        copyBytes: usage.copyBytes(segment.number),
        requiredBytes: usage.requiredBytes(segment.number),
      }));
  }

  /** Stops early if other writers take its space. Returns the bytes that the next checkpoint will free. */
  async #compact(planned: readonly Candidate[]): Promise<number> {
    const { log, space } = this.#deps;
    const grant = space.ledger.tryReserve(planned.reduce((sum, { requiredBytes }) => sum + requiredBytes, 0));
    if (grant === null) return 0;
    try {
      if (planned.some(({ segment }) => segment.end === null)) {
        this.rotate();
        await log.commit();
      }
      return await this.#copy(
        planned.flatMap(({ segment }) => (segment.end === null ? [] : segment)),
        grant,
      );
    } catch (error) {
      if (error instanceof OutOfHeadroomError) return 0;
      throw error;
    } finally {
      grant.release();
    }
  }

  async #copy(segments: readonly Segment[], grant: Grant): Promise<number> {
    const { log, state, clock, space, checkpointer, onCorruption, onMove } = this.#deps;
    const liveSegments = segments.filter(({ number }) => this.lastPass.usage.liveBytes(number) > 0);
    const startBytes = this.counters.copiedBytes;
    const onCopy = (bytes: number): void => {
      this.counters.copiedBytes += bytes;
      grant.consume(bytes);
    };
    const throttle = async (bytes: number): Promise<void> => {
      await this.#throttle(bytes);
      if (checkpointer.checkBacklog('replica') !== null) throw new AbortedError();
      // Other nodes on this volume plan with the same free space. A log that runs out of it cannot free any.
      if (space.isUnderPressure || space.hasDemand) await space.measure();
      if (!grant.isCovered()) throw new OutOfHeadroomError();
    };
    const isBehind = (): boolean => this.#isOversized();
    const corrupt = await compactSegments(
      { log, state, onCorruption, onCopy, onMove, now: () => clock.monotonicNow(), throttle, isBehind },
      liveSegments,
    ).catch(throwReadFailure);
    this.counters.compactedSegments += liveSegments.length;
    for (const number of corrupt) this.#corruptSegments.add(number);
    const copiedBytes = this.counters.copiedBytes - startBytes;
    return sumSegmentBytes(segments.filter(({ number }) => !corrupt.has(number))) - copiedBytes;
  }

  /** Only this justifies using the ballast, and merges that free little. */
  get #isShortUnderPressure(): boolean {
    return this.#deps.space.isUnderPressure && this.#deps.space.shortfallBytes > 0;
  }

  #isOversized(): boolean {
    const { log, state } = this.#deps;
    return log.bytes > OVERSIZE_FACTOR * (state.index.totals.logBytes + 2 * this.#options.checkpointBytes);
  }

  /** Moves fill the memtables like any other change. Shutdown does not wait for a merge. */
  async #waitForIndex(): Promise<void> {
    const backpressure = this.#deps.checkpointer.getBackpressure();
    if (backpressure === null || this.#isStopping) return;
    await new Promise<void>((resolve) => {
      this.#pendingDelay = { stop: resolve };
      void backpressure.then(resolve);
    });
  }

  async #throttle(bytes: number): Promise<void> {
    await this.#waitForIndex();
    if (this.#isStopping || this.#deps.backup.isRunning) throw new AbortedError();
    this.#accruedDelayMs += (bytes / this.#options.bytesPerSecond) * 1000;
    if (this.#accruedDelayMs < MIN_DELAY_MS) return;
    const delayMs = this.#isOversized() || this.#deps.isAwaited() ? 0 : this.#accruedDelayMs;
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
