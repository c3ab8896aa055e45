/**
 * Monitors free space and inodes (see space-level.ts) and maintains the ballast, a file that reserves disk space
 * for emergencies. The process exits if the data directory has disappeared.
 *
 * When the log hits ENOSPC, the ballast shrinks and the write is retried, so that deletes, Paxos promises and
 * membership changes can still be logged. It shrinks in steps, because another program may take whatever is released,
 * and grows again once space is available. If there is no ballast, new changes are rejected and the blocked write is
 * retried until it succeeds, with no restart needed.
 *
 * The ballast is filled with incompressible data, because a sparse file reserves nothing. What the stored keys need is
 * written immediately. It then grows with the stored bytes, after a delay so as not to slow startup. Ballast that is
 * not yet written already counts as used space.
 *
 * Cost: one `statfs` per `sampleMs`, and fewer while an ample volume gets no writes. Preallocating log segments was
 * rejected because it protects only the active segment.
 *
 * Source: protocol#overload; invariant I25 in test/README.md.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import {
  maxSpaceLevel,
  isAtLeast,
  computeByteLevel,
  computeInodeLevel,
  computeReserveBytes,
  getLendableBytes,
  MIN_RESERVE_BYTES,
  acceptsRepairs,
  type SpaceLevel,
  type VolumeResource,
  type VolumeSpace,
} from '../../common/domain/drives/space-level.ts';
import { alignDelay, type Clock, type Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile, DiskSpace } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import {
  toDiskFullError,
  isOutOfSpace,
  isResourceExhausted,
  openIfExists,
  removeIfExists,
  withFile,
} from '../io/disk-errors.ts';
import { CopyBudget } from './copy-budget.ts';
import type { WriteOrigin } from '../io/store.ts';

export interface SpaceGuardDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  /** Whether the data directory is still there. It must not wake the drive. */
  readonly isPresent: () => Promise<boolean>;
  /** Called when the data directory has disappeared. The process must exit. */
  readonly onFailure: (error: unknown) => void;
}

export interface SpaceReclaimer {
  /** Called after each sample, and when the log has taken from the ballast. */
  onSpaceSample(): void;
  /** Returns the free bytes that it needs in order to free any. */
  estimateHeadroomBytes(): number;
  /** Returns the further bytes that a mass deletion takes until merges and compaction catch up. */
  estimateBacklogBytes(): number;
  /** Returns the bytes that deleting every key would write. */
  estimateDeletionBytes(): number;
  /** Returns the size of the stored objects. */
  getStoredBytes(): number;
}

export interface SpaceTuning {
  /** Interval between free space samples. If it is too long, a fast writer can overshoot a threshold. */
  readonly sampleMs: number;
  /** Ballast size, capped by `getMaxBallastBytes`. 0 disables the ballast. */
  readonly ballastBytes: number;
  /** Size of each ballast write, and the delay between writes. */
  readonly ballastChunkBytes: number;
  readonly ballastPauseMs: number;
  /** Delay before the ballast grows beyond what the stored keys need. */
  readonly ballastDelayMs: number;
  /** Retry interval for a log write that is out of space. */
  readonly retryMs: number;
  /** The value of --disk-reserve. By default, the reserve is derived. */
  readonly reserveMib?: number | null;
  /** Whether uploads may use the lendable part of the reserve, for a conversion that deletes MinIO's files. */
  readonly lendsReserve?: boolean;
  /** The number of nodes on this file system. Defaults to 1. */
  readonly directoryCount?: number;
}

export interface SpaceGuardOptions extends SpaceTuning {
  /** The node's data directory. */
  readonly directory: string;
}

export interface SpaceView extends DiskSpace {
  readonly level: SpaceLevel;
  /** Uploads are rejected below this many free bytes. */
  readonly reserveBytes: number;
  /** The resource that determines the level. */
  readonly limitingResource: VolumeResource;
  /** Details of the last out-of-space rejection, or null if there was none in the last 10 minutes. */
  readonly lastRejection: string | null;
  /** Whether the log is blocked on disk space, in which case nothing can be stored. */
  readonly isStalled: boolean;
  /** Bytes reserved so that deletes can be logged. */
  readonly ballastBytes: number;
}

/** The ballast is at most the volume size divided by this. */
const BALLAST_DIVISOR = 64;
/** That would not last for one DeleteObjects on a tiny volume, which gets up to this much. */
const TINY_BALLAST = { divisor: 16, maxBytes: 16 * 2 ** 20 };
/** A release frees this fraction of the ballast, and at least one chunk. */
const RELEASE_FRACTION = 1 / 16;
const MIB = 2 ** 20;
/** On tmpfs, the ballast takes memory, so an empty store has only this much. It grows in steps of the same size. */
const BALLAST_STEP_BYTES = 4 * MIB;
/**
 * The free space that compaction restores under pressure, in multiples of the reserve. It is higher after a rejected
 * write, whose size is unknown.
 */
const FREE_SPACE_GOAL = { usual: 5 / 4, afterRejection: 2 };
/** How many of each the ballast must hold. Compaction needs room for one segment, also once most of it is gone. */
const UNITS_PER_BALLAST = { segment: 8, memtable: 4 };
const MIN_UNIT_BYTES = 256 * 1024;
/** Smallest block size that file systems deduplicate. */
const PAGE_BYTES = 4096;
/** The deletes that relieved the pressure may still be running, and their space should come back too. */
const PRESSURE_LINGER_MS = 60_000;
/** Hysteresis rejects writes only this long, or a brief peak would leave a volume full although its data fits. */
const FULL_HOLD_MS = 20_000;
const REJECTION_REPORT_TTL_MS = 600_000;
/** After this many intervals without a write, an ample volume is sampled only once in as many. */
const IDLE_INTERVALS = 5;

/** Describes how much of the volume's scarcest resource is free. */
export function formatFreeSpace({
  limitingResource,
  freeBytes,
  reserveBytes,
  totalInodes,
  freeInodes,
}: Omit<SpaceView, 'level'>): string {
  if (limitingResource === 'inodes') return `${freeInodes} of ${totalInodes} inodes are free`;
  return `${Math.floor(freeBytes / MIB)} MiB are free, and the reserve is ${Math.ceil(reserveBytes / MIB)} MiB`;
}

/** Returns the largest ballast for a volume with this size and reserve. */
export function getMaxBallastBytes(totalBytes: number, reserveBytes: number): number {
  const minBytes = Math.min(totalBytes / TINY_BALLAST.divisor, TINY_BALLAST.maxBytes);
  return Math.floor(Math.min(Math.max(totalBytes / BALLAST_DIVISOR, minBytes), reserveBytes));
}

export const BALLAST_NAME = 'ballast';

export function getBallastPath(directory: string): string {
  return `${directory}/${BALLAST_NAME}`;
}

export class SpaceGuard {
  readonly #deps: SpaceGuardDeps;
  readonly #options: SpaceGuardOptions;
  #space: DiskSpace = { totalBytes: 0, freeBytes: 0, totalInodes: 0, freeInodes: 0 };
  #levels: Readonly<Record<VolumeResource, SpaceLevel>> = { bytes: 'ample', inodes: 'ample' };
  /** The last sample whose free bytes were below the threshold of the level, as opposed to within its hysteresis. */
  #belowThresholdAt: MonotonicMs | null = null;
  /** Whether the log has hit ENOSPC since the last sample. */
  #isLogOutOfSpace = false;
  #lastRejection: { readonly detail: string; readonly at: MonotonicMs } | null = null;
  #ballastBytes = 0;
  /** Free space that counts as used, because the ballast or the index will need it. */
  #committedBytes = 0;
  readonly #copyBudget = new CopyBudget();
  /** Sample intervals since the last write. */
  #idleIntervals = 0;
  /** The timer of the next sample, if it has the long interval. */
  #idleTimer: Timer | null = null;
  /** Number of blocked log writes. */
  #blockedWrites = 0;
  readonly #stallListeners = new Set<() => void>();
  #reclaimer: SpaceReclaimer | null = null;
  /** The last time at which space was short since the volume was too full for a write, or null without pressure. */
  #pressureAt: MonotonicMs | null = null;
  readonly #timers = new Set<Timer>();
  #ballastWrite: Promise<void> | null = null;
  #ballastRelease: Promise<void> | null = null;
  #ballastTimer: Timer | null = null;
  #isClosed = false;
  readonly #sleepResolvers: (() => void)[] = [];

  /** Takes the first sample and starts monitoring. Disk errors propagate. */
  static async open(deps: SpaceGuardDeps, options: SpaceGuardOptions): Promise<SpaceGuard> {
    const guard = new SpaceGuard(deps, options);
    const existing = await openIfExists(deps.disk, guard.#path, 'read');
    if (existing !== null) {
      guard.#ballastBytes = await existing.size();
      await existing.close();
    }
    await guard.#sample();
    guard.#scheduleSample();
    guard.#startBallastWrite(options.ballastChunkBytes);
    return guard;
  }

  private constructor(deps: SpaceGuardDeps, options: SpaceGuardOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get level(): SpaceLevel {
    return this.#isLogOutOfSpace ? 'read-only' : maxSpaceLevel([this.#levels.bytes, this.#levels.inodes]);
  }

  get isStalled(): boolean {
    return this.#blockedWrites > 0;
  }

  /** Free bytes as of the last measurement. */
  get freeBytes(): number {
    return this.#space.totalBytes === 0 ? Infinity : this.#space.freeBytes;
  }

  /** True from when the volume is too full for a write until it has had ample space for a while. */
  get isUnderPressure(): boolean {
    return this.#pressureAt !== null;
  }

  /** The bytes that compaction should free for uploads, however much it must copy. */
  get shortfallBytes(): number {
    if (!this.isUnderPressure) return 0;
    const factor = this.#findRejection(PRESSURE_LINGER_MS) === null ? 'usual' : 'afterRejection';
    const goalBytes = FREE_SPACE_GOAL[factor] * Math.max(this.#reserveBytes, MIN_RESERVE_BYTES) + this.#committedBytes;
    return Math.max(0, goalBytes - this.freeBytes);
  }

  get ballastBytes(): number {
    return this.#ballastBytes;
  }

  /** The part of the full ballast that deleting the stored keys could need. */
  get neededBallastBytes(): number {
    return Math.min(this.#getBallastTarget(), this.#reclaimer?.estimateDeletionBytes() ?? 0);
  }

  /** The ballast, and this node's share of the free bytes. */
  get availableBytes(): number {
    return this.freeBytes / (this.#options.directoryCount ?? 1) + this.#ballastBytes;
  }

  /** Whether only the space that deletes and compaction need is left, as of the last sample. */
  get isReserveExhausted(): boolean {
    return this.#copyBudget.isExhausted;
  }

  /** Returns the bytes that are free now, or as of the last sample if the volume does not tell. */
  async measureFreeBytes(): Promise<number> {
    this.#space = await this.#deps.disk.getSpace(this.#options.directory).catch(() => this.#space);
    return this.freeBytes;
  }

  /** Releases as much ballast as some work needs, or none if all of it would not suffice. Returns the free bytes. */
  async makeRoom(isEnough: (freeBytes: number) => boolean): Promise<number> {
    for (;;) {
      const freeBytes = await this.measureFreeBytes();
      if (this.#isClosed || isEnough(freeBytes) || !isEnough(freeBytes + this.#ballastBytes)) return freeBytes;
      await this.releaseBallast();
    }
  }

  /** Limits the size of log segments and memtables, so that the ballast suffices for a flush and some compaction. */
  fitSize(unit: keyof typeof UNITS_PER_BALLAST, maxBytes: number): number {
    const { totalBytes } = this.#space;
    const ballastBytes = Math.min(totalBytes / BALLAST_DIVISOR, this.#reserveBytes);
    const fittingBytes = Math.max(MIN_UNIT_BYTES, Math.floor(ballastBytes / UNITS_PER_BALLAST[unit]));
    return totalBytes === 0 ? maxBytes : Math.min(maxBytes, fittingBytes);
  }

  setReclaimer(reclaimer: SpaceReclaimer): void {
    this.#reclaimer = reclaimer;
  }

  view(): SpaceView {
    const { bytes, inodes } = this.#levels;
    return {
      ...this.#space,
      level: this.level,
      reserveBytes: Math.ceil(this.#reserveBytes + this.#committedBytes),
      limitingResource: isAtLeast(bytes, inodes) ? 'bytes' : 'inodes',
      lastRejection: this.#findRejection(REJECTION_REPORT_TTL_MS),
      isStalled: this.isStalled,
      ballastBytes: this.#ballastBytes,
    };
  }

  /** Returns DHT_ERR_DISK_FULL if the volume is too full for writes from `source`, or else null. */
  checkCapacity(source: WriteOrigin): DhtError | null {
    this.#onWrite();
    if (source === 'frees-space') return null;
    const isAllowed = source === 'client' ? !isAtLeast(this.level, 'full') : acceptsRepairs(this.level);
    return isAllowed
      ? null
      : new DhtError('DHT_ERR_DISK_FULL', `the volume is nearly full: ${formatFreeSpace(this.view())}`);
  }

  /** Admits an inline body that a deletion copies. Returns DHT_ERR_DISK_FULL if it exceeds the `CopyBudget`. */
  admitCopy(bytes: number): DhtError | null {
    if (this.#copyBudget.tryTake(bytes)) return null;
    return new DhtError('DHT_ERR_DISK_FULL', 'the volume is full; retry, or delete noncurrent versions first');
  }

  /** Returns the free bytes that a body file must leave. One large upload could otherwise use up the reserve. */
  getMinFreeBytes(source: WriteOrigin): number {
    if (source === 'frees-space') return MIN_RESERVE_BYTES;
    const reserveBytes = this.#reserveBytes;
    return Math.max(MIN_RESERVE_BYTES, reserveBytes - getLendableBytes(reserveBytes) + this.#committedBytes);
  }

  recordRejection(detail: string): void {
    this.#pressureAt = this.#deps.clock.monotonicNow();
    const isRepeat = this.#lastRejection?.detail === detail;
    this.#lastRejection = { detail, at: this.#deps.clock.monotonicNow() };
    if (!isRepeat)
      this.#deps.log.warn('Write rejected: out of disk space', { detail, directory: this.#options.directory });
  }

  /**
   * Retries a log write while disk space or file descriptors are exhausted. Rejects on any other error, or when the
   * store closes.
   */
  async retryUntilSpace(write: () => Promise<void>): Promise<void> {
    let isWaiting = false;
    let hasLoggedExhaustion = false;
    try {
      for (;;) {
        try {
          await write();
          return;
        } catch (error) {
          if (isResourceExhausted(error) && !this.#isClosed) {
            if (!hasLoggedExhaustion)
              this.#deps.log.error('Log writes are blocked: out of file descriptors or memory', {
                detail: String(error),
              });
            hasLoggedExhaustion = true;
            await this.#sleep(this.#options.retryMs);
            continue;
          }
          if (!isOutOfSpace(error) || (this.#isClosed && this.#ballastBytes === 0)) throw error;
          this.recordRejection(toDiskFullError(error).message);
        }
        this.#isLogOutOfSpace = true;
        if (await this.releaseBallast()) {
          // Deletes could use up the ballast before the next sample.
          await this.measureFreeBytes();
          this.#reclaimer?.onSpaceSample();
          continue;
        }
        if (!isWaiting) {
          isWaiting = true;
          this.#blockedWrites++;
          for (const onStall of this.#stallListeners) onStall();
          this.#deps.log.error('Volume is full; log writes are blocked until space is freed', {
            directory: this.#options.directory,
          });
        }
        await this.#sleep(this.#options.retryMs);
      }
    } finally {
      if (isWaiting) {
        this.#blockedWrites--;
        this.#deps.log.info('Log writes resumed');
      }
    }
  }

  /** Waits for `work`, but rejects with DHT_ERR_DISK_FULL as soon as log writes are blocked on disk space. */
  async waitUnlessStalled(work: Promise<void>): Promise<void> {
    const { promise: whenStalled, reject } = Promise.withResolvers<never>();
    const onStall = (): void => reject(new DhtError('DHT_ERR_DISK_FULL', 'the volume has no space for the log'));
    if (this.isStalled) onStall();
    this.#stallListeners.add(onStall);
    await Promise.race([whenStalled, work]).finally(() => this.#stallListeners.delete(onStall));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    for (const wake of this.#sleepResolvers.splice(0)) wake();
    await this.#ballastWrite;
  }

  /** Returns the details of the last rejection, or null if it is older. */
  #findRejection(maxAgeMs: number): string | null {
    const rejection = this.#lastRejection;
    return rejection !== null && elapsedMs(rejection.at, this.#deps.clock.monotonicNow()) < maxAgeMs
      ? rejection.detail
      : null;
  }

  get #path(): string {
    return getBallastPath(this.#options.directory);
  }

  get #reserveBytes(): number {
    const bytes = computeReserveBytes(this.#space.totalBytes, this.#options.reserveMib);
    return this.#options.lendsReserve === true ? bytes - getLendableBytes(bytes) : bytes;
  }

  /** Frees a part of the ballast. Concurrent calls share one step. Returns false if none was left. */
  async releaseBallast(): Promise<boolean> {
    if (this.#ballastBytes === 0) return false;
    await (this.#ballastRelease ??= this.#releaseBallastStep().finally(() => (this.#ballastRelease = null)));
    return true;
  }

  async #releaseBallastStep(): Promise<void> {
    const { disk, log } = this.#deps;
    await this.#ballastWrite;
    log.warn('Volume is full; releasing the space reserved for deletes', { bytes: this.#ballastBytes });
    const stepBytes = Math.max(this.#options.ballastChunkBytes, Math.ceil(this.#ballastBytes * RELEASE_FRACTION));
    this.#ballastBytes = await shrinkFile(disk, this.#path, this.#ballastBytes - stepBytes).catch((error: unknown) => {
      log.warn('Failed to remove the ballast file', { error: String(error) });
      return 0;
    });
  }

  #scheduleSample(): void {
    const isIdle = this.#idleIntervals++ > IDLE_INTERVALS && this.level === 'ample' && !this.isUnderPressure;
    const delayMs = alignDelay(this.#deps.clock, this.#options.sampleMs * (isIdle ? IDLE_INTERVALS : 1));
    const timer = this.#schedule(delayMs, () => {
      this.#idleTimer = null;
      void this.#sample()
        .catch((error: unknown) => {
          this.#deps.log.warn('Failed to read the free space of the volume', { error: String(error) });
        })
        .finally(() => {
          this.#scheduleSample();
        });
    });
    if (isIdle) this.#idleTimer = timer;
  }

  #onWrite(): void {
    this.#idleIntervals = 0;
    if (this.#idleTimer === null) return;
    this.#idleTimer.cancel();
    this.#timers.delete(this.#idleTimer);
    this.#idleTimer = null;
    this.#scheduleSample();
  }

  async #sample(): Promise<void> {
    const { disk, log, isPresent, onFailure } = this.#deps;
    const { directory } = this.#options;
    if (!(await isPresent())) {
      // Further writes would go to unreachable files.
      onFailure(new Error('the data directory was deleted or its volume was unmounted'));
      return;
    }
    const space = await disk.getSpace(directory);
    this.#space = space;
    const previousLevel = this.level;
    const missingBallastBytes = Math.max(0, this.#getBallastTarget() - this.#ballastBytes);
    const reserveBytes = this.#reserveBytes;
    const backlogBytes = (this.#options.directoryCount ?? 1) * (this.#reclaimer?.estimateBacklogBytes() ?? 0);
    // With many objects, the index outgrows its half of the reserve.
    this.#committedBytes =
      missingBallastBytes + Math.max(0, this.#estimateHeadroomBytes() + backlogBytes - reserveBytes / 2);
    const freeBytes = Math.max(0, space.freeBytes - this.#committedBytes);
    this.#levels = {
      bytes: this.#computeByteLevel({ totalBytes: space.totalBytes, freeBytes, reserveBytes }),
      inodes: computeInodeLevel(space.totalInodes, space.freeInodes, this.#levels.inodes),
    };
    this.#isLogOutOfSpace = this.isStalled;
    const { level } = this;
    this.#updatePressure(level);
    this.#reclaimer?.onSpaceSample();
    const neededBytes = this.neededBallastBytes;
    this.#updateCopyBudget(neededBytes / 2);
    this.#startBallastWrite(Math.floor(neededBytes / MIB) * MIB, 0);
    if (this.#ballastBytes < this.#getWantedBallastBytes()) this.#scheduleBallastWrite();
    if (level === previousLevel) return;
    const fields = { volumeLevel: level, ...space };
    if (isAtLeast(level, 'full')) log.error(`The volume is nearly full: ${formatFreeSpace(this.view())}`, fields);
    else if (level === 'low') log.warn(`The volume is low on space: ${formatFreeSpace(this.view())}`, fields);
    else log.info('The volume has enough free space again', fields);
  }

  #updateCopyBudget(floorBytes: number): void {
    const availableBytes = this.availableBytes - this.#estimateHeadroomBytes() / (this.#options.directoryCount ?? 1);
    this.#copyBudget.recordSample({ availableBytes, floorBytes, isUnderPressure: this.isUnderPressure });
  }

  /** The nodes on one file system hold about as many keys each, and come under pressure together. */
  #estimateHeadroomBytes(): number {
    return (this.#options.directoryCount ?? 1) * Math.max(0, this.#reclaimer?.estimateHeadroomBytes() ?? 0);
  }

  #computeByteLevel(bytes: VolumeSpace): SpaceLevel {
    const now = this.#deps.clock.monotonicNow();
    const held = computeByteLevel(bytes, this.#levels.bytes);
    const actual = computeByteLevel(bytes);
    if (held === actual) this.#belowThresholdAt = now;
    return isAtLeast(held, 'full') && elapsedMs(this.#belowThresholdAt ?? now, now) >= FULL_HOLD_MS ? actual : held;
  }

  #updatePressure(level: SpaceLevel): void {
    const now = this.#deps.clock.monotonicNow();
    if (isAtLeast(level, this.isUnderPressure ? 'low' : 'full')) this.#pressureAt = now;
    else if (elapsedMs(this.#pressureAt ?? now, now) >= PRESSURE_LINGER_MS) this.#pressureAt = null;
  }

  #getBallastTarget(): number {
    return Math.min(this.#options.ballastBytes, getMaxBallastBytes(this.#space.totalBytes, this.#reserveBytes));
  }

  #getWantedBallastBytes(): number {
    const bytes = Math.max(this.neededBallastBytes, this.#reclaimer?.getStoredBytes() ?? 0, 1);
    return Math.min(this.#getBallastTarget(), Math.ceil(bytes / BALLAST_STEP_BYTES) * BALLAST_STEP_BYTES);
  }

  /** A shared volume may stay full permanently, and needs the ballast most then. Compaction must keep its room. */
  #getBallastRoom(): number {
    if (this.#isLogOutOfSpace || this.isStalled || this.#ballastRelease !== null) return 0;
    if (!isAtLeast(this.level, 'full')) return Infinity;
    const spareBytes = this.freeBytes - this.#getBallastTarget() / 2 - this.#estimateHeadroomBytes();
    return Math.floor(spareBytes / (this.#options.directoryCount ?? 1));
  }

  #scheduleBallastWrite(): void {
    this.#ballastTimer ??= this.#schedule(this.#options.ballastDelayMs, () => {
      this.#ballastTimer = null;
      this.#startBallastWrite();
    });
  }

  #startBallastWrite(maxBytes = Infinity, pauseMs = this.#options.ballastPauseMs): void {
    const targetBytes = Math.min(maxBytes, this.#getWantedBallastBytes(), this.#ballastBytes + this.#getBallastRoom());
    if (this.#isClosed || this.#ballastWrite !== null || this.#ballastBytes >= targetBytes) return;
    this.#ballastWrite = this.#writeBallast(targetBytes, pauseMs)
      .catch((error: unknown) => {
        if (!isOutOfSpace(error)) this.#deps.log.warn('Failed to write the ballast file', { error: String(error) });
      })
      .finally(() => {
        this.#ballastWrite = null;
      });
  }

  /** Extends the ballast file to `targetBytes`, resuming from its current size. */
  async #writeBallast(targetBytes: number, pauseMs: number): Promise<void> {
    const { disk } = this.#deps;
    const { ballastChunkBytes } = this.#options;
    const file: DiskFile = (await openIfExists(disk, this.#path, 'update')) ?? (await disk.open(this.#path, 'create'));
    const random = Buffer.from(
      this.#deps.random.hex(Math.min(ballastChunkBytes, targetBytes - this.#ballastBytes)),
      'hex',
    );
    try {
      while (this.#ballastBytes < targetBytes && !this.#isClosed && this.#getBallastRoom() > 0) {
        const chunk = random.subarray(0, targetBytes - this.#ballastBytes);
        // Reuse the random data to save CPU, but stamp each page with its offset to defeat deduplication.
        for (let offset = 0; offset + PAGE_BYTES <= chunk.length; offset += PAGE_BYTES)
          chunk.writeDoubleLE(this.#ballastBytes + offset, offset);
        await file.write(this.#ballastBytes, [chunk]);
        this.#ballastBytes += chunk.length;
        await this.#sleep(pauseMs);
      }
      await file.sync();
    } finally {
      await file.close();
    }
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isClosed) {
        resolve();
        return;
      }
      this.#sleepResolvers.push(resolve);
      this.#schedule(delayMs, () => {
        this.#sleepResolvers.splice(this.#sleepResolvers.indexOf(resolve), 1);
        resolve();
      });
    });
  }

  #schedule(delayMs: number, run: () => void): Timer | null {
    if (this.#isClosed) return null;
    const timer: Timer = this.#deps.clock.after(delayMs, () => {
      this.#timers.delete(timer);
      run();
    });
    this.#timers.add(timer);
    return timer;
  }
}

/** For startup, before there is a guard. Retries an operation that is out of space until the ballast is used up. */
export async function retryWithBallast<T>(
  deps: { readonly disk: Disk; readonly log: Pick<Log, 'warn'> },
  directory: string,
  operation: () => Promise<T>,
): Promise<T> {
  const path = getBallastPath(directory);
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      const bytes = isOutOfSpace(error) ? await withFile(deps.disk, path, (file) => file.size()) : null;
      if (bytes === null) throw error;
      await shrinkFile(deps.disk, path, bytes - Math.max(MIB, Math.ceil(bytes * RELEASE_FRACTION)));
      deps.log.warn('Volume is full; released the space reserved for deletes in order to start', { directory });
    }
  }
}

/** Returns the new size. Removes the file if it cannot be truncated, as on a full copy-on-write file system. */
async function shrinkFile(disk: Disk, path: string, bytes: number): Promise<number> {
  const truncate = async (): Promise<boolean> => {
    const file = await disk.open(path, 'update');
    try {
      await file.truncate(bytes);
      // A journaling file system reuses the blocks only after a commit.
      await file.sync();
      return true;
    } finally {
      await file.close();
    }
  };
  if (bytes > 0 && (await truncate().catch(() => false))) return bytes;
  await removeIfExists(disk, path);
  return 0;
}
