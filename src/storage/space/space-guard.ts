/**
 * Samples the free space and inodes for the ledger (space-ledger.ts), derives the volume's level (space-level.ts), and
 * decides when the ballast grows and shrinks. The process exits if the data directory has disappeared.
 *
 * The level decides what the store does now. Its *net* level counts reclaimable space as free, and is what peers and
 * operators see: a write that only the former rejects has to wait, but fits.
 *
 * When the log hits ENOSPC, the ballast shrinks and the write is retried. If there is no ballast, new changes are
 * rejected and the blocked write is retried until it succeeds, with no restart needed.
 *
 * The ballast that the stored keys need is written immediately. It then grows with the stored bytes, after a delay so
 * as not to slow startup. Ballast that is not yet written already counts as used space.
 *
 * Cost: one `statfs` per `sampleMs`, and fewer while an ample volume gets no writes.
 *
 * Source: protocol#overload; invariant I25 in test/README.md.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import {
  maxSpaceLevel,
  minSpaceLevel,
  isAtLeast,
  computeByteLevel,
  computeInodeLevel,
  computeReserveBytes,
  getLendableBytes,
  MIN_RESERVE_BYTES,
  RECLAIMING_DETAIL,
  acceptsRepairs,
  type SpaceLevel,
  type VolumeResource,
  type VolumeSpace,
} from '../../common/domain/drives/space-level.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { alignDelay, type Clock, type Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskSpace } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { toDiskFullError, isOutOfSpace, isResourceExhausted } from '../io/disk-errors.ts';
import type { WriteOrigin } from '../io/store.ts';
import { Ballast, BALLAST_DIVISOR, getMaxBallastBytes } from './ballast.ts';
import { FILE_STEP_BYTES, SpaceLedger, type SpaceSample, type StoreUsage } from './space-ledger.ts';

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

export interface SpaceTuning {
  /** Interval between free space samples. If it is too long, a fast writer can overshoot a threshold. */
  readonly sampleMs: number;
  /** Ballast size, capped by `getMaxBallastBytes`. 0 disables the ballast. */
  readonly ballastBytes: number;
  /** Size of each ballast write, and the delay between writes. */
  readonly ballastChunkBytes: number;
  readonly ballastPauseMs: number;
  /** Delay after a start before the ballast grows beyond what the stored keys need. */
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
  /** The free bytes and the level if everything were freed that can be freed now. */
  readonly netFreeBytes: number;
  readonly netLevel: SpaceLevel;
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

const MIB = 2 ** 20;
/** On tmpfs, the ballast takes memory, so an empty store has only this much. It grows in steps of the same size. */
const BALLAST_STEP_BYTES = 4 * MIB;
/** Deleting large objects needs little of the log, but more than the first chunk. */
const URGENT_BALLAST_BYTES = 16 * MIB;
/** Deleting a key rewrites its rows in flushes and merges, while another program takes part of each release. */
const BALLAST_PER_INDEX_BYTE = 16;
/**
 * In multiples of the reserve: the free space below which uploads wait for compaction, and what that restores. It
 * restores more after a rejected write, whose size is unknown.
 */
const FREE_SPACE_GOAL = { trigger: 9 / 8, usual: 5 / 4, afterRejection: 2 };
const DEMAND_TTL_MS = 10_000;
/** How many of each the ballast must hold. Compaction needs room for one segment, also once most of it is gone. */
const UNITS_PER_BALLAST = { segment: 8, memtable: 4 };
const MIN_UNIT_BYTES = 256 * 1024;
/** The deletes that relieved the pressure may still be running, and their space should come back too. */
const PRESSURE_LINGER_MS = 60_000;
/** Hysteresis rejects writes only this long, or a brief peak would leave a volume full although its data fits. */
const FULL_HOLD_MS = 20_000;
const REJECTION_REPORT_TTL_MS = 600_000;
/** After this many intervals without a write, an ample volume is sampled only once in as many. */
const IDLE_INTERVALS = 5;
/** How long, and for how many written bytes, uploads rely on one sample. Others may use the volume too. */
const FILE_SAMPLE = { maxAgeMs: 1000, maxBytes: FILE_STEP_BYTES };
/** Inodes that body files leave for log segments, checkpoints and the files that a start creates. */
const RESERVE_INODES = 16;

/** Describes how much of the volume's scarcest resource is free. */
export function formatFreeSpace({
  limitingResource,
  netFreeBytes,
  reserveBytes,
  totalInodes,
  freeInodes,
}: SpaceView): string {
  if (limitingResource === 'inodes') return `${freeInodes} of ${totalInodes} inodes are free`;
  return `${Math.floor(netFreeBytes / MIB)} MiB are free, and the reserve is ${Math.ceil(reserveBytes / MIB)} MiB`;
}

/** Limits the size of log segments and memtables, so that the ballast suffices for a flush and some compaction. */
export function fitSizeToVolume(
  unit: keyof typeof UNITS_PER_BALLAST,
  maxBytes: number,
  totalBytes: number,
  reserveBytes = computeReserveBytes(totalBytes),
): number {
  const ballastBytes = Math.min(totalBytes / BALLAST_DIVISOR, reserveBytes);
  const fittingBytes = Math.max(MIN_UNIT_BYTES, Math.floor(ballastBytes / UNITS_PER_BALLAST[unit]));
  return totalBytes === 0 ? maxBytes : Math.min(maxBytes, fittingBytes);
}

function admits(level: SpaceLevel, source: WriteOrigin): boolean {
  return source === 'client' ? !isAtLeast(level, 'full') : acceptsRepairs(level);
}

export class SpaceGuard {
  readonly ledger: SpaceLedger;
  readonly #deps: SpaceGuardDeps;
  readonly #options: SpaceGuardOptions;
  #space: DiskSpace = { totalBytes: 0, freeBytes: 0, totalInodes: 0, freeInodes: 0 };
  #levels: Readonly<Record<VolumeResource, SpaceLevel>> = { bytes: 'ample', inodes: 'ample' };
  /** As of the last sample. */
  #sampledNetLevel: SpaceLevel = 'ample';
  /** The last sample whose free bytes were below the threshold of the level, as opposed to within its hysteresis. */
  #belowThresholdAt: MonotonicMs | null = null;
  /** Whether the log has hit ENOSPC since the last sample. */
  #isLogOutOfSpace = false;
  #lastRejection: { readonly detail: string; readonly at: MonotonicMs } | null = null;
  readonly #ballast: Ballast;
  /** When a body file last caused a sample. */
  #fileCheckedAt: MonotonicMs | null = null;
  /** Sample intervals since the last write. */
  #idleIntervals = 0;
  /** The timer of the next sample, if it has the long interval. */
  #idleTimer: Timer | null = null;
  /** Number of blocked log writes. */
  #blockedWrites = 0;
  readonly #stallListeners = new Set<() => void>();
  #onSample: (() => void) | null = null;
  /** The last time at which space was short since the volume was too full for a write, or null without pressure. */
  #pressureAt: MonotonicMs | null = null;
  /** The free space that waiting uploads have last asked for. */
  #demand: { readonly bytes: number; readonly at: MonotonicMs } | null = null;
  readonly #timers = new Set<Timer>();
  #isStarting = true;
  /** Stopped when the store closes. */
  readonly #sleeper: Sleeper;

  /** Takes the first sample and starts monitoring. Disk errors propagate. */
  static async open(deps: SpaceGuardDeps, options: SpaceGuardOptions): Promise<SpaceGuard> {
    const sleeper = new Sleeper(deps.clock);
    const ballast = await Ballast.open({ ...deps, sleeper }, options.directory, options.ballastChunkBytes);
    const guard = new SpaceGuard(deps, options, ballast, sleeper);
    await guard.#sample();
    guard.#scheduleSample();
    guard.#startBallastWrite(options.ballastChunkBytes);
    guard.#schedule(options.ballastDelayMs, () => (guard.#isStarting = false));
    return guard;
  }

  private constructor(deps: SpaceGuardDeps, options: SpaceGuardOptions, ballast: Ballast, sleeper: Sleeper) {
    this.#deps = deps;
    this.#options = options;
    this.#ballast = ballast;
    this.#sleeper = sleeper;
    this.ledger = new SpaceLedger(options.directoryCount ?? 1, this.#buildSample(0));
  }

  get level(): SpaceLevel {
    return this.#isLogOutOfSpace ? 'read-only' : maxSpaceLevel([this.#levels.bytes, this.#levels.inodes]);
  }

  /** Follows deletes and compaction at once, without waiting for a sample. */
  get netLevel(): SpaceLevel {
    const { level, ledger } = this;
    if (level === 'ample' || this.isStalled || (this.#isLogOutOfSpace && ledger.reclaimableBytes === 0)) return level;
    const { totalBytes, freeBytes } = this.#space;
    const netBytes = Math.max(0, freeBytes + ledger.reclaimableBytes - ledger.committedBytes);
    const volume = { totalBytes, freeBytes: netBytes, reserveBytes: this.#reserveBytes };
    const bytes = computeByteLevel(volume, this.#sampledNetLevel);
    return minSpaceLevel([level, maxSpaceLevel([bytes, this.#levels.inodes])]);
  }

  get isStalled(): boolean {
    return this.#blockedWrites > 0;
  }

  /** True from when the volume is too full for a write until it has had ample space for a while. */
  get isUnderPressure(): boolean {
    return this.#pressureAt !== null;
  }

  /** The bytes that compaction should free for uploads, however much it must copy. */
  get shortfallBytes(): number {
    return Math.max(0, Math.max(this.#pressureGoalBytes, this.#demandGoalBytes) - this.#freeBytes);
  }

  /** Whether uploads have recently asked for room. */
  get hasDemand(): boolean {
    return this.#demandGoalBytes > 0;
  }

  get #pressureGoalBytes(): number {
    if (!this.isUnderPressure) return 0;
    const factor = this.#findRejection(PRESSURE_LINGER_MS) === null ? 'usual' : 'afterRejection';
    return FREE_SPACE_GOAL[factor] * Math.max(this.#reserveBytes, MIN_RESERVE_BYTES) + this.ledger.committedBytes;
  }

  get #demandGoalBytes(): number {
    const demand = this.#demand;
    return demand !== null && elapsedMs(demand.at, this.#deps.clock.monotonicNow()) < DEMAND_TTL_MS ? demand.bytes : 0;
  }

  /** Returns whether uploads of this kind are about to be rejected. If so, that becomes a shortfall. */
  requestRoom(where: RecordBody['where']): boolean {
    const { ledger } = this;
    const fileFloorBytes = where === 'file' ? ledger.getFloor('transfer') + FILE_SAMPLE.maxBytes : 0;
    const floorBytes = Math.max(ledger.getFloor('upload'), fileFloorBytes);
    // The other nodes of the volume receive about as much.
    const othersBytes = (ledger.nodeCount - 1) * ledger.unsampledBytes;
    const freeBytes = ledger.getFloor('upload') + ledger.getSpareBytes('upload') - othersBytes;
    if (freeBytes >= FREE_SPACE_GOAL.trigger * floorBytes) return false;
    this.#demand = { bytes: FREE_SPACE_GOAL.usual * floorBytes, at: this.#deps.clock.monotonicNow() };
    return true;
  }

  get ballastBytes(): number {
    return this.#ballast.bytes;
  }

  /** Whether only the space that deletes and compaction need is left, as of the last sample. */
  get isReserveExhausted(): boolean {
    return this.ledger.isReserveExhausted;
  }

  /** Whether a delete could create a body file if all ballast were released, as of the last sample. */
  get fitsFileWithoutBallast(): boolean {
    return this.ledger.getSpareBytes('file-copy', this.ballastBytes) >= 0 && !this.#lacksInodes;
  }

  get #lacksInodes(): boolean {
    return this.#space.totalInodes > 0 && this.#space.freeInodes < RESERVE_INODES;
  }

  /** Updates the ledger. If the volume does not tell its space, the last sample stays. */
  async measure(): Promise<void> {
    await this.#measure().catch(() => undefined);
  }

  /**
   * Releases as much ballast as some work needs, or none if all of it would not suffice.
   *
   * @param fits - Whether the work would fit if that many bytes were released.
   * @returns Whether it fits now.
   */
  async makeRoom(fits: (releasedBytes: number) => boolean): Promise<boolean> {
    for (;;) {
      await this.measure();
      if (fits(0)) return true;
      if (this.#sleeper.isStopped || !fits(this.ballastBytes)) return false;
      await this.releaseBallast();
    }
  }

  /** Returns the bytes that temporary files may take now. */
  async measureScanBytes(): Promise<number> {
    if (!acceptsRepairs(this.level) || isAtLeast(this.#levels.inodes, 'full')) return 0;
    await this.measure();
    return this.ledger.getSpareBytes('scan');
  }

  /**
   * Returns null if there is room for a body file to grow by `bytes`, or else what is missing.
   *
   * @param isUpload - Saves the `statfs` if a recent sample leaves room.
   */
  async describeShortfall(origin: WriteOrigin, bytes: number, isUpload = false): Promise<string | null> {
    const purpose = origin === 'frees-space' ? 'file-copy' : 'transfer';
    const now = this.#deps.clock.monotonicNow();
    const isCurrent =
      isUpload &&
      this.#fileCheckedAt !== null &&
      elapsedMs(this.#fileCheckedAt, now) < FILE_SAMPLE.maxAgeMs &&
      this.ledger.unsampledBytes + bytes < FILE_SAMPLE.maxBytes &&
      this.#levels.inodes === 'ample';
    const fits = (): boolean =>
      this.ledger.getSpareBytes(purpose) + (purpose === 'transfer' ? this.ledger.getCredit(purpose) : 0) >= bytes;
    if (!isCurrent || !fits()) {
      await this.measure();
      this.#fileCheckedAt = now;
    }
    const { freeBytes, totalInodes, freeInodes } = this.#space;
    if (this.#lacksInodes)
      return `the remaining ${freeInodes} of ${totalInodes} inodes on the volume are reserved for deletes`;
    if (fits()) return null;
    if (purpose === 'transfer' && this.ledger.getSpareBytes(purpose, this.ledger.reclaimableBytes) >= bytes)
      return RECLAIMING_DETAIL;
    return `the remaining ${Math.floor(freeBytes / MIB)} MiB on the volume are reserved for deletes`;
  }

  fitSize(unit: keyof typeof UNITS_PER_BALLAST, maxBytes: number): number {
    return fitSizeToVolume(unit, maxBytes, this.#space.totalBytes, this.#reserveBytes);
  }

  /** @param onSample - Called after each periodic sample, and when the log has taken from the ballast. */
  connect(usage: StoreUsage, onSample: () => void): void {
    this.ledger.connect(usage);
    this.#onSample = onSample;
  }

  view(): SpaceView {
    const { bytes, inodes } = this.#levels;
    return {
      ...this.#space,
      level: this.level,
      netFreeBytes: Math.min(this.#space.totalBytes, this.#space.freeBytes + this.ledger.reclaimableBytes),
      netLevel: this.netLevel,
      reserveBytes: Math.ceil(this.ledger.getFloor('upload')),
      limitingResource: isAtLeast(bytes, inodes) ? 'bytes' : 'inodes',
      lastRejection: this.#findRejection(REJECTION_REPORT_TTL_MS),
      isStalled: this.isStalled,
      ballastBytes: this.ballastBytes,
    };
  }

  /** Returns DHT_ERR_DISK_FULL if the volume is too full for writes from `source`, or else null. */
  checkCapacity(source: WriteOrigin): DhtError | null {
    this.#onWrite();
    if (source === 'frees-space' || admits(this.level, source)) return null;
    if (admits(this.netLevel, 'client')) return new DhtError('DHT_ERR_DISK_FULL', RECLAIMING_DETAIL);
    return new DhtError('DHT_ERR_DISK_FULL', `the volume is nearly full: ${formatFreeSpace(this.view())}`);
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
          if (isResourceExhausted(error) && !this.#sleeper.isStopped) {
            if (!hasLoggedExhaustion)
              this.#deps.log.error('Log writes are blocked: out of file descriptors or memory', {
                detail: String(error),
              });
            hasLoggedExhaustion = true;
            await this.#sleeper.wait(this.#options.retryMs);
            continue;
          }
          if (!isOutOfSpace(error) || (this.#sleeper.isStopped && this.ballastBytes === 0)) throw error;
          this.recordRejection(toDiskFullError(error).message);
        }
        this.#isLogOutOfSpace = true;
        if (await this.releaseBallast()) {
          // Deletes could use up the ballast before the next sample.
          await this.measure();
          this.#onSample?.();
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
        await this.#sleeper.wait(this.#options.retryMs);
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
    this.#sleeper.stop();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    await this.#ballast.whenIdle();
  }

  /** Returns the details of the last rejection, or null if it is older. */
  #findRejection(maxAgeMs: number): string | null {
    const rejection = this.#lastRejection;
    return rejection !== null && elapsedMs(rejection.at, this.#deps.clock.monotonicNow()) < maxAgeMs
      ? rejection.detail
      : null;
  }

  get #freeBytes(): number {
    return this.#space.totalBytes === 0 ? Infinity : this.#space.freeBytes;
  }

  get #reserveBytes(): number {
    const bytes = computeReserveBytes(this.#space.totalBytes, this.#options.reserveMib);
    return this.#options.lendsReserve === true ? bytes - getLendableBytes(bytes) : bytes;
  }

  /** See `Ballast.release`. For a write that has failed with ENOSPC, and that helps to free space. */
  releaseBallast(): Promise<boolean> {
    return this.#ballast.release();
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
    const { isPresent, onFailure } = this.#deps;
    if (!(await isPresent())) {
      // Further writes would go to unreachable files.
      onFailure(new Error('the data directory was deleted or its volume was unmounted'));
      return;
    }
    await this.#measure();
    const space = this.#space;
    const reserveBytes = this.#reserveBytes;
    const freeBytes = Math.max(0, space.freeBytes - this.ledger.committedBytes);
    const volume = { totalBytes: space.totalBytes, freeBytes, reserveBytes };
    const actual = computeByteLevel(volume);
    const credited = this.#computeByteLevel({ ...volume, freeBytes: freeBytes + this.ledger.getCredit('upload') });
    this.#levels = {
      bytes: maxSpaceLevel([credited, actual === 'full' ? 'low' : actual]),
      inodes: computeInodeLevel(space.totalInodes, space.freeInodes, this.#levels.inodes),
    };
    this.#isLogOutOfSpace = this.isStalled;
    this.#updatePressure(maxSpaceLevel([this.level, actual]));
    this.#onSample?.();
    const { neededBallastBytes, usage } = this.ledger;
    const urgentBytes = Math.max(neededBallastBytes, Math.min(usage.storedBytes, URGENT_BALLAST_BYTES));
    this.#startBallastWrite(Math.floor(urgentBytes / MIB) * MIB, 0);
    if (!this.#isStarting) this.#startBallastWrite();
    this.#logNetLevel();
  }

  #logNetLevel(): void {
    const { log } = this.#deps;
    const level = this.netLevel;
    if (level === this.#sampledNetLevel) return;
    this.#sampledNetLevel = level;
    const fields = { volumeLevel: level, ...this.#space };
    if (isAtLeast(level, 'full')) log.error(`The volume is nearly full: ${formatFreeSpace(this.view())}`, fields);
    else if (level === 'low') log.warn(`The volume is low on space: ${formatFreeSpace(this.view())}`, fields);
    else log.info('The volume has enough free space again', fields);
  }

  async #measure(): Promise<void> {
    const writeMark = this.ledger.markWrites();
    this.#space = await this.#deps.disk.getSpace(this.#options.directory);
    this.ledger.recordSample(this.#buildSample(writeMark));
  }

  #buildSample(writeMark: number): SpaceSample {
    return {
      freeBytes: this.#freeBytes,
      reserveBytes: this.#reserveBytes,
      ballastBytes: this.ballastBytes,
      ballastTargetBytes: this.#getBallastTarget(),
      writeMark,
      isUnderPressure: this.isUnderPressure,
    };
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
    const { deletionBytes, indexBytes, storedBytes } = this.ledger.usage;
    const bytes = Math.max(deletionBytes + BALLAST_PER_INDEX_BYTE * indexBytes, storedBytes, 1);
    return Math.min(this.#getBallastTarget(), Math.ceil(bytes / BALLAST_STEP_BYTES) * BALLAST_STEP_BYTES);
  }

  /** A shared volume may stay full permanently, and needs the ballast most then. Compaction must keep its room. */
  #getBallastRoom(): number {
    if (this.#isLogOutOfSpace || this.isStalled) return 0;
    if (!isAtLeast(this.level, 'full')) return Infinity;
    const shareBytes = (this.#freeBytes - this.#getBallastTarget() / 2) / this.ledger.nodeCount;
    return Math.floor(shareBytes - this.ledger.usage.headroomBytes);
  }

  #startBallastWrite(maxBytes = Infinity, pauseMs = this.#options.ballastPauseMs): void {
    const targetBytes = Math.min(maxBytes, this.#getWantedBallastBytes(), this.ballastBytes + this.#getBallastRoom());
    this.#ballast.grow(targetBytes, pauseMs, () => this.#getBallastRoom() > 0);
  }

  #schedule(delayMs: number, run: () => void): Timer | null {
    if (this.#sleeper.isStopped) return null;
    const timer: Timer = this.#deps.clock.after(delayMs, () => {
      this.#timers.delete(timer);
      run();
    });
    this.#timers.add(timer);
    return timer;
  }
}
