/**
 * Writes checkpoints, one at a time. One is due when the memtables are full or the log has grown, which bounds both
 * memory and the replay after a crash, whatever the number of keys. Writers wait if checkpoints or merges fall behind.
 * While checkpoints fail, waiting could last forever, so changes are rejected once the memtables reach a limit.
 *
 * Source: protocol#checkpoints.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { isOutOfSpace, isTransientDiskError } from '../io/disk-errors.ts';
import { parseSegmentName } from '../log/log-format.ts';
import type { Segment } from '../log/log-segments.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { WriteOrigin } from '../io/store.ts';
import type { StoreState } from '../index/store-state.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import {
  writeCheckpoint,
  type Checkpoint,
  type CheckpointRequest,
  type CheckpointWriterOptions,
} from './checkpoint-writer.ts';

export interface CheckpointerDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  /** Makes the removal of unreferenced body files durable. */
  readonly syncUnlinks: () => Promise<void>;
  readonly space: Pick<SpaceGuard, 'releaseBallast' | 'waitUnlessStalled'>;
  readonly onFailure: (error: unknown) => void;
}

export interface CheckpointerOptions extends CheckpointWriterOptions {
  /** The log directory. */
  readonly directory: string;
  /** See `LogMaintenanceTuning`. */
  readonly checkpointBytes: number;
  /** The size at which the memtables are flushed. It is below `memtableBudgetBytes` on a small volume. */
  readonly memtableBytesMax: number;
  /** The memory for one generation of memtables. */
  readonly memtableBudgetBytes: number;
}

type Collection = Pick<CheckpointRequest, 'obsoleteSegments' | 'measuredPosition'>;

/** Log growth that causes a checkpoint, as a fraction of `checkpointBytes`. */
const GROWTH_FRACTION = 1 / 4;
/** The same for a retry, and for a shutdown. */
const MIN_GROWTH_FRACTION = 1 / 16;
/** Every index file has a twin. */
const COPIES = 2;
/** Limits while checkpoints fail, in memtable budgets. The rest is left to deletes, which may make a checkpoint fit. */
const MAX_BACKLOG = { data: 3, any: 4 };

export class Checkpointer {
  count = 0;
  lastDurationMs = 0;
  readonly #deps: CheckpointerDeps;
  readonly #options: CheckpointerOptions;
  #newest: Checkpoint;
  readonly #queue = new SerialQueue();
  #queuedCount = 0;
  /** After a failure, none is due before the log has reached this position. */
  #retryPosition = 0;
  /** Why the last checkpoint has failed or could not start. */
  #obstacle: 'space' | 'resources' | null = null;
  #isClosed = false;

  constructor(deps: CheckpointerDeps, options: CheckpointerOptions, newest: Checkpoint | null) {
    this.#deps = deps;
    this.#options = options;
    this.#newest = newest ?? { position: 0, bytes: 0, measuredPosition: 0 };
  }

  /** Log bytes that a restart would replay. */
  get growthBytes(): number {
    return this.#deps.log.durablePosition - this.#newest.position;
  }

  get isDue(): boolean {
    if (this.#queuedCount > 0 || this.#deps.log.durablePosition < this.#retryPosition) return false;
    const { checkpointBytes, memtableBytesMax } = this.#options;
    const { unflushedBytes } = this.#deps.state.index.tables;
    return unflushedBytes >= memtableBytesMax || this.growthBytes >= checkpointBytes * GROWTH_FRACTION;
  }

  /** Whether `checkBacklog` rejects changes, or will if the checkpoint in progress fails. */
  get hasBacklog(): boolean {
    return this.#exceedsBudgets(MAX_BACKLOG.data);
  }

  /** Whether a backlog remains, and no checkpoint is in progress. */
  get needsRetry(): boolean {
    return this.#queuedCount === 0 && this.hasBacklog;
  }

  #exceedsBudgets(count: number): boolean {
    return this.#deps.state.index.tables.unflushedBytes >= count * this.#options.memtableBudgetBytes;
  }

  /** Returns DHT_ERR_DISK_FULL or DHT_ERR_OVERLOADED if the memtables are full, or else null. */
  checkBacklog(origin: WriteOrigin): DhtError | null {
    if (this.#obstacle === null) return null;
    if (!this.#exceedsBudgets(origin === 'frees-space' ? MAX_BACKLOG.any : MAX_BACKLOG.data)) return null;
    return this.#obstacle === 'space'
      ? new DhtError('DHT_ERR_DISK_FULL', 'the volume has no space for the index')
      : new DhtError('DHT_ERR_OVERLOADED', 'the index cannot be flushed');
  }

  /** Records that a due checkpoint does not fit on the volume. */
  postpone(): void {
    this.#obstacle = 'space';
  }

  get #isMemtableFull(): boolean {
    return this.#deps.state.index.tables.memtableBytes >= this.#options.memtableBytesMax;
  }

  /** Returns the disk space that a checkpoint would need now. */
  estimateBytes(): number {
    return this.#deps.state.index.tables.estimateFlushBytes() + COPIES * this.#newest.bytes;
  }

  /** Returns what a writer must wait for after its change, or null. Never rejects. */
  getBackpressure(): Promise<void> | null {
    if (this.#queuedCount > 0 && this.#isMemtableFull) return this.#queue.drain();
    return this.#deps.state.index.tables.whenCaughtUp();
  }

  /** Writes a checkpoint in the background. One that has not started yet serves any number of requests. */
  request(): void {
    if (!this.#isClosed && this.#queuedCount <= 1) void this.write().catch((error: unknown) => this.handleError(error));
  }

  /** Writes a checkpoint, and then deletes the obsolete segments. Resolves to false if the log has failed. */
  write(collection?: Collection): Promise<boolean> {
    this.#queuedCount++;
    return this.#queue.run(async () => {
      try {
        return await this.#writeNow(collection);
      } catch (error) {
        this.#obstacle = isOutOfSpace(error) ? 'space' : 'resources';
        throw error;
      } finally {
        this.#queuedCount--;
      }
    });
  }

  /** Deletes the segments that the loaded checkpoint has given up. Another one may not fit on a full volume. */
  deleteLeftovers(): void {
    if (this.#newest.position === 0) return;
    const run = async (): Promise<void> => {
      if ((await this.#listLeftovers()).length === 0) return;
      await this.#deps.state.index.tables.whenDurable();
      await this.#deleteSegments([]);
    };
    void this.#queue.run(() => run().catch((error: unknown) => this.handleError(error)));
  }

  /** A failed write is fatal, unless space or descriptors ran out. Damage to the index only keeps the segments. */
  async handleError(error: unknown): Promise<void> {
    const { log, operatorLog, space, onFailure } = this.#deps;
    const { checkpointBytes, memtableBytesMax } = this.#options;
    if (log.failure !== null) return;
    const isDamage = error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED';
    if (!isDamage && !isTransientDiskError(error)) return onFailure(error);
    this.#retryPosition = log.durablePosition + Math.min(memtableBytesMax, checkpointBytes * MIN_GROWTH_FRACTION);
    operatorLog.warn('Failed to write a checkpoint; the log keeps growing until a retry succeeds', {
      detail: String(error),
    });
    if (isOutOfSpace(error)) await space.releaseBallast();
  }

  /** Writes a final checkpoint if that clearly speeds up the next start. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#queue.drain();
    if (this.growthBytes >= this.#options.checkpointBytes * MIN_GROWTH_FRACTION)
      await this.write().catch((error: unknown) => this.handleError(error));
  }

  async #writeNow(
    collection: Collection = { obsoleteSegments: [], measuredPosition: this.#newest.measuredPosition },
  ): Promise<boolean> {
    const { log, clock, state } = this.#deps;
    // Replay starts in the last segment that a checkpoint lists, so there must be one.
    if (log.durablePosition === 0) return log.failure === null;
    const start = clock.monotonicNow();
    const deps = { clock, state, segments: log.segments, waitForLog: () => this.#waitForLog() };
    const checkpoint = await new Promise<Checkpoint | null>((resolve) => {
      log.runAtBatchBoundary((at) =>
        resolve(
          at && writeCheckpoint(deps, this.#options, { ...collection, position: at.position, sequence: at.sequence }),
        ),
      );
    });
    if (checkpoint === null) return false;
    this.#newest = checkpoint;
    this.#obstacle = null;
    this.count++;
    this.lastDurationMs = elapsedMs(start, clock.monotonicNow());
    if (collection.obsoleteSegments.length > 0 || this.count === 1)
      await this.#deleteSegments(collection.obsoleteSegments);
    return true;
  }

  /** A blocked log may need the very space that this checkpoint occupies, so it gives up instead of waiting. */
  async #waitForLog(): Promise<void> {
    const { log, syncUnlinks, space } = this.#deps;
    await space.waitUnlessStalled(log.commit());
    // Only log replay tells a deleted body from an orphan, which is kept for a day. The checkpoint ends that replay.
    await space.waitUnlessStalled(syncUnlinks());
  }

  /** Also deletes the files that an earlier process left out of its checkpoint. */
  async #deleteSegments(obsolete: readonly Segment[]): Promise<void> {
    const { disk, log } = this.#deps;
    const { directory } = this.#options;
    for (const { number } of obsolete) await log.segments.remove(number);
    for (const name of await this.#listLeftovers()) await disk.remove(`${directory}/${name}`);
    await disk.syncDirectory(directory);
  }

  async #listLeftovers(): Promise<string[]> {
    const { disk, log } = this.#deps;
    const kept = new Set(log.segments.all().map(({ number }) => number));
    const lastNumber = log.segments.last()?.number ?? 0;
    return (await disk.list(this.#options.directory)).filter((name) => {
      const number = parseSegmentName(name);
      return number !== null && number < lastNumber && !kept.has(number);
    });
  }
}
