/**
 * Builds the index tables of a log that has none: one of release 0.5.0, one that salvage has rewritten, or one that is
 * younger than its first checkpoint. Full memtables are flushed without a manifest, so an interrupted build leaves
 * only garbage, and the next start begins again.
 *
 * Source: protocol#index.
 */
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../common/domain/instant.ts';
import { yieldIfDue } from '../common/pacing/time-slice.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import { isOutOfSpace } from './bodies/disk-errors.ts';
import { writeCheckpoint, type CheckpointWriterOptions } from './checkpoint/checkpoint-writer.ts';
import { listRecordKeys, type LogRecord } from './log/log-record.ts';
import type { LogSegments } from './log/log-segments.ts';
import type { AppendResult, LogBoundary } from './log/write-ahead-log.ts';
import type { StoreState } from './store-state.ts';

export interface IndexBuilderDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  /** Called before a build first writes. */
  readonly onIndexBuild?: (() => void) | undefined;
}

export interface IndexBuilderOptions {
  /** The log directory. */
  readonly directory: string;
  /** Infinity keeps everything in memory. */
  readonly memtableBytesMax: number;
  /** Whether the store may not be used before `commit`. Otherwise, a full volume only leaves rows in memory. */
  readonly needsCommit: boolean;
}

const PROGRESS_INTERVAL_MS = 5_000;
const STEPS_PER_CLOCK_CHECK = 32;
/** Leaves room for merges, and for the keys in the log after the checkpoint. */
const SPACE_FACTOR = 1.5;
const MIB = 2 ** 20;

export class IndexBuilder {
  readonly #deps: IndexBuilderDeps;
  readonly #options: IndexBuilderOptions;
  readonly #state: StoreState;
  #hasRuns = false;
  #freeBytes = Infinity;
  #neededBytes = 0;
  #steps = 0;
  #reportedAt: MonotonicMs;
  #failure: { readonly error: unknown } | null = null;

  /** @param state - Must have new tables. */
  constructor(deps: IndexBuilderDeps, options: IndexBuilderOptions, state: StoreState) {
    this.#deps = deps;
    this.#options = options;
    this.#state = state;
    this.#reportedAt = deps.clock.monotonicNow();
  }

  get needsCommit(): boolean {
    return this.#options.needsCommit;
  }

  /** Flushes, reports progress and yields when due. `fraction` is the finished share of the work, if it is known. */
  pace(fraction?: number): Promise<void> | null {
    const { clock, log } = this.#deps;
    const { tables, totals } = this.#state.index;
    if (tables.memtableBytes >= this.#options.memtableBytesMax) return this.#flush(fraction ?? 1);
    if (++this.#steps % STEPS_PER_CLOCK_CHECK !== 0) return null;
    if (elapsedMs(this.#reportedAt, clock.monotonicNow()) >= PROGRESS_INTERVAL_MS) {
      this.#reportedAt = clock.monotonicNow();
      const progress = fraction === undefined ? {} : { percent: Math.floor(100 * fraction) };
      log.info('Building the index', { directory: this.#options.directory, keys: totals.registers, ...progress });
    }
    return yieldIfDue(clock);
  }

  /** Applies a replayed record. Unlike `StoreState.replay`, it does not rely on base entries. */
  async apply(record: LogRecord, at: AppendResult, bodyBytes: number): Promise<void> {
    const state = this.#state;
    const apply = (): void => state.apply(record, at, bodyBytes, this.#deps.clock.monotonicNow());
    if (this.#hasRuns) await state.index.hold(listRecordKeys(record), apply);
    else state.index.runOnMemtables(apply);
    // Release 0.5.0 staged the discarded bodies at once, and its later records rely on that.
    if (record.kind === 'adopt-layout') await state.dropDiscarded((drop) => this.apply(drop, at, 0));
    const pause = this.pace();
    if (pause !== null) await pause;
  }

  /** Writes the first checkpoint. The log must be durable up to its end. */
  async commit(
    segments: LogSegments,
    { position, sequence }: LogBoundary,
    options: CheckpointWriterOptions,
  ): Promise<void> {
    await this.#prepareWrite(1);
    const deps = { clock: this.#deps.clock, state: this.#state, segments, waitForLog: () => Promise.resolve() };
    await writeCheckpoint(deps, options, { position, sequence, obsoleteSegments: [], measuredPosition: 0 });
  }

  /** Deletes what has been written. It must not have been committed. */
  async abort(): Promise<void> {
    if (this.#hasRuns) await this.#state.index.tables.destroy().catch(() => undefined);
  }

  /** Aborts the build and rethrows its error, with the required space if the volume is full. */
  async fail(error: unknown): Promise<never> {
    const { directory } = this.#options;
    await this.abort();
    if (!isOutOfSpace(error) || this.#neededBytes === 0) throw error;
    const { freeBytes } = await this.#deps.disk.getSpace(directory);
    const neededMib = Math.ceil(Math.max(this.#neededBytes, SPACE_FACTOR * freeBytes) / MIB);
    throw new DhtError(
      'DHT_ERR_DISK_FULL',
      `building the index of ${directory} needs about ${neededMib} MiB of free space, but the volume has ` +
        `${Math.floor(freeBytes / MIB)} MiB. The data is unchanged, and the release that wrote it can still start`,
      { cause: error },
    );
  }

  async #flush(fraction: number): Promise<void> {
    const { tables } = this.#state.index;
    await this.#prepareWrite(fraction);
    tables.freeze();
    try {
      // Failing early keeps a shared volume from filling up.
      if (this.#neededBytes / SPACE_FACTOR > tables.diskBytes + this.#freeBytes)
        throw new DhtError('DHT_ERR_DISK_FULL', 'the index does not fit on the volume');
      await tables.flush(null);
    } catch (error) {
      if (this.needsCommit || !isOutOfSpace(error)) throw error;
    }
    await tables.whenCaughtUp();
  }

  async #prepareWrite(fraction: number): Promise<void> {
    const { disk, log } = this.#deps;
    const { tables } = this.#state.index;
    if (this.#failure !== null) throw this.#failure.error;
    const { totalBytes, freeBytes } = await disk.getSpace(this.#options.directory);
    this.#freeBytes = totalBytes === 0 ? Infinity : freeBytes;
    this.#neededBytes = (SPACE_FACTOR * (tables.diskBytes + tables.estimateFlushBytes())) / (fraction || 1);
    if (this.#hasRuns) return;
    this.#hasRuns = true;
    this.#deps.onIndexBuild?.();
    tables.start({
      verifyOwnership: () => Promise.resolve(),
      getFreeBytes: () => this.#freeBytes,
      onFailure: (error) => (this.#failure ??= { error }),
      onDamage: (detail) => log.error('A new index file is corrupt', { detail }),
    });
  }
}
