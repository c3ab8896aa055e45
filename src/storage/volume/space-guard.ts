/**
 * Space guard: watches how full the volume is, and keeps a ballast file on it: bytes that are given back when the log
 * meets a full disk, so that promises, deletes and layouts can always be logged, and that are taken again when there is
 * room.
 *
 *   sampled each `sampleMs` --> level of space and inodes (domain/space-level.ts); without a directory the node ends
 *   ENOSPC at the log --> ballast removed, the same write again; none left: the node takes no changes of
 *                         registers and the log tries again until there is space, without a restart (`isStalled`)
 *
 * The ballast is written in full, for a file with holes reserves nothing, with bytes that don't compress, in pieces
 * with pauses between them: the first at once, for the volume may be filled any time, the others some time after the
 * start, so as not to slow down a node that comes up. On a volume where it would bring the level to `full` there is
 * none. Nobody reads it. It counts as used whether it is there or not.
 *
 * Cost: one `statfs` each two seconds. Rejected: allocating each log segment whole, because that protects only the
 * present one.
 * Source: protocol#overload, I25.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import {
  fullest,
  isAtLeast,
  spaceLevel,
  takesCopies,
  type SpaceLevel,
  type VolumeResource,
} from '../../common/domain/space-level.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile, DiskSpace } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { fullDisk, isFull, isShortage, openIfThere, removeIfThere } from '../bodies/body-disk.ts';
import { isOwnDirectory } from './identity-file.ts';
import type { ObjectSource } from '../register-store.ts';

export interface SpaceGuardDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  /** The directory is no longer there: the process must end. */
  readonly onFailure: (error: unknown) => void;
}

export interface SpaceTuning {
  /** Milliseconds between two looks at the volume. Higher: a fast writer may pass a level unseen. */
  readonly sampleMs: number;
  /** Bytes of the ballast; at most a sixty-fourth of the volume. 0: none. */
  readonly ballastBytes: number;
  /** Bytes of it that are written at a time, and milliseconds between two of them. */
  readonly ballastPieceBytes: number;
  readonly ballastPauseMs: number;
  /** Milliseconds after the start, and after it was given up, before all of it is written. */
  readonly ballastDelayMs: number;
  /** Milliseconds between two attempts of a log that has no space. */
  readonly retryMs: number;
}

export interface SpaceGuardOptions extends SpaceTuning {
  /** The node's. */
  readonly directory: string;
}

/** What the node shows of its volume. */
export interface SpaceView extends DiskSpace {
  readonly level: SpaceLevel;
  /** What gave the level. */
  readonly scarce: VolumeResource;
  /** Why something could not be written lately, for want of room; null: nothing was refused. */
  readonly refusal: string | null;
  /** The log waits for space: nothing is stored until there is some. */
  readonly isStalled: boolean;
  /** Bytes set aside so that deletes can be logged. */
  readonly ballastBytes: number;
}

/** Part of the volume that the ballast takes at most. */
const BALLAST_PART = 64;
/** The smallest block that a file system looks for twice. */
const PAGE_BYTES = 4096;
/** Milliseconds for which a write that found no room is shown. */
const REFUSAL_SHOWN_MS = 600_000;

/** What the volume has least of, in words. */
export function scarcityText({
  scarce,
  totalBytes,
  freeBytes,
  totalInodes,
  freeInodes,
}: Omit<SpaceView, 'level'>): string {
  if (scarce === 'inodes') return `${freeInodes} of its ${totalInodes} inodes are free, and each file takes one`;
  return `${totalBytes === 0 ? 0 : Math.floor((100 * freeBytes) / totalBytes)} % of its space is free`;
}

export const BALLAST_NAME = 'ballast';

export function ballastPath(directory: string): string {
  return `${directory}/${BALLAST_NAME}`;
}

export class SpaceGuard {
  readonly #deps: SpaceGuardDeps;
  readonly #options: SpaceGuardOptions;
  #space: DiskSpace = { totalBytes: 0, freeBytes: 0, totalInodes: 0, freeInodes: 0 };
  #levels: Readonly<Record<VolumeResource, SpaceLevel>> = { bytes: 'ample', inodes: 'ample' };
  /** The log has met a full volume since the last sample. */
  #isLogRefused = false;
  #refusal: { readonly detail: string; readonly at: MonotonicMs } | null = null;
  #ballastBytes = 0;
  /** Writes of the log that wait. */
  #stalled = 0;
  readonly #timers = new Set<Timer>();
  #ballasting: Promise<void> | null = null;
  #isClosed = false;
  readonly #onClose: (() => void)[] = [];

  /** Rejects with errors of the disk. */
  static async open(deps: SpaceGuardDeps, options: SpaceGuardOptions): Promise<SpaceGuard> {
    const guard = new SpaceGuard(deps, options);
    const present = await openIfThere(deps.disk, guard.#path, 'read');
    if (present !== null) {
      guard.#ballastBytes = await present.size();
      await present.close();
    }
    await guard.#sample();
    guard.#sampleLater();
    guard.#beginBallast(options.ballastPieceBytes);
    guard.#after(options.ballastDelayMs, () => {
      guard.#beginBallast();
    });
    return guard;
  }

  private constructor(deps: SpaceGuardDeps, options: SpaceGuardOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get level(): SpaceLevel {
    return this.#isLogRefused ? 'read-only' : fullest([this.#levels.bytes, this.#levels.inodes]);
  }

  /** The log waits for space. */
  get isStalled(): boolean {
    return this.#stalled > 0;
  }

  view(): SpaceView {
    const { bytes, inodes } = this.#levels;
    const refusal = this.#refusal;
    const isShown = refusal !== null && elapsedMs(refusal.at, this.#deps.clock.monotonicNow()) < REFUSAL_SHOWN_MS;
    return {
      ...this.#space,
      level: this.level,
      scarce: isAtLeast(bytes, inodes) ? 'bytes' : 'inodes',
      refusal: isShown ? refusal.detail : null,
      isStalled: this.isStalled,
      ballastBytes: this.#ballastBytes,
    };
  }

  /** Why no body from there is taken; null: it is. */
  noRoom(source: ObjectSource): DhtError | null {
    const isTaken = source === 'client' ? !isAtLeast(this.level, 'full') : takesCopies(this.level);
    return isTaken
      ? null
      : new DhtError('DHT_ERR_DISK_FULL', `the volume is nearly full: ${scarcityText(this.view())}`);
  }

  /** Something could not be written for want of room. */
  refused(detail: string): void {
    const isKnown = this.#refusal?.detail === detail;
    this.#refusal = { detail, at: this.#deps.clock.monotonicNow() };
    if (!isKnown) this.#deps.log.warn('There is no room for a write', { detail, directory: this.#options.directory });
  }

  /**
   * Runs a write of the log until the volume has room for it and the process a file descriptor. Rejects with what else
   * goes wrong, or when the store closes.
   */
  async untilRoom(write: () => Promise<void>): Promise<void> {
    let isWaiting = false;
    let isShort = false;
    try {
      for (;;) {
        try {
          await write();
          return;
        } catch (error) {
          if (isShortage(error) && !this.#isClosed) {
            if (!isShort)
              this.#deps.log.error('The log waits: nothing is stored until the process can open files again', {
                detail: String(error),
              });
            isShort = true;
            await this.#pause(this.#options.retryMs);
            continue;
          }
          if (!isFull(error) || (this.#isClosed && this.#ballastBytes === 0)) throw error;
          this.refused(fullDisk(error).message);
        }
        this.#isLogRefused = true;
        if (this.#ballastBytes > 0) {
          this.#deps.log.warn('the volume is full: the space kept for deletes is used now', {
            bytes: this.#ballastBytes,
          });
          await this.#dropBallast();
          continue;
        }
        if (!isWaiting) {
          isWaiting = true;
          this.#stalled++;
          this.#deps.log.error(
            'the volume is full and the log waits for space: nothing is stored until there is some',
            { directory: this.#options.directory },
          );
        }
        await this.#pause(this.#options.retryMs);
      }
    } finally {
      if (isWaiting) {
        this.#stalled--;
        this.#deps.log.info('the log goes on');
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    for (const end of this.#onClose.splice(0)) end();
    await this.#ballasting;
  }

  get #path(): string {
    return ballastPath(this.#options.directory);
  }

  async #dropBallast(): Promise<void> {
    await this.#ballasting;
    this.#ballastBytes = 0;
    await removeIfThere(this.#deps.disk, this.#path).catch((error: unknown) => {
      this.#deps.log.warn('the ballast file could not be removed', { error: String(error) });
    });
    this.#after(this.#options.ballastDelayMs, () => {
      this.#beginBallast();
    });
  }

  #sampleLater(): void {
    this.#after(this.#options.sampleMs, () => {
      void this.#sample()
        .catch((error: unknown) => {
          this.#deps.log.warn('the free space of the volume cannot be read', { error: String(error) });
        })
        .finally(() => {
          this.#sampleLater();
        });
    });
  }

  async #sample(): Promise<void> {
    const { disk, log, onFailure } = this.#deps;
    const { directory } = this.#options;
    if (!(await isOwnDirectory(disk, directory))) {
      // What is written now goes to files that nobody will find.
      onFailure(new Error('its files are gone: they were deleted, or the volume is no longer mounted'));
      return;
    }
    const space = await disk.space(directory);
    this.#space = space;
    const before = this.level;
    const owedBytes = Math.max(0, this.#ballastWanted() - this.#ballastBytes);
    this.#levels = {
      bytes: spaceLevel(
        'bytes',
        { total: space.totalBytes, free: Math.max(0, space.freeBytes - owedBytes) },
        this.#levels.bytes,
      ),
      inodes: spaceLevel('inodes', { total: space.totalInodes, free: space.freeInodes }, this.#levels.inodes),
    };
    this.#isLogRefused = this.isStalled;
    const { level } = this;
    if (level === before) return;
    const fields = { volumeLevel: level, ...space };
    if (isAtLeast(level, 'full')) log.error(`The volume is nearly full: ${scarcityText(this.view())}`, fields);
    else if (level === 'low') log.warn(`The volume gets full: ${scarcityText(this.view())}`, fields);
    else log.info('The volume has room again', fields);
  }

  #ballastWanted(): number {
    return Math.min(this.#options.ballastBytes, Math.floor(this.#space.totalBytes / BALLAST_PART));
  }

  #beginBallast(bytesMax = Infinity): void {
    const wanted = Math.min(bytesMax, this.#ballastWanted());
    if (this.#isClosed || this.#ballasting !== null || this.#ballastBytes >= wanted) return;
    if (isAtLeast(this.level, 'full') || this.isStalled) {
      this.#after(this.#options.ballastDelayMs, () => {
        this.#beginBallast();
      });
      return;
    }
    this.#ballasting = this.#writeBallast(wanted)
      .catch((error: unknown) => {
        if (!isFull(error)) this.#deps.log.warn('the ballast file could not be written', { error: String(error) });
        this.#after(this.#options.ballastDelayMs, () => {
          this.#beginBallast();
        });
      })
      .finally(() => {
        this.#ballasting = null;
      });
  }

  /** Goes on where an earlier attempt ended. */
  async #writeBallast(wanted: number): Promise<void> {
    const { disk } = this.#deps;
    const { ballastPieceBytes, ballastPauseMs } = this.#options;
    const file: DiskFile = (await openIfThere(disk, this.#path, 'update')) ?? (await disk.open(this.#path, 'create'));
    const random = Buffer.from(this.#deps.random.hex(Math.min(ballastPieceBytes, wanted - this.#ballastBytes)), 'hex');
    try {
      while (this.#ballastBytes < wanted && !this.#isClosed && !isAtLeast(this.level, 'full')) {
        const piece = random.subarray(0, wanted - this.#ballastBytes);
        // The same random bytes each time cost no processor time; with its position each page is unlike all others.
        for (let at = 0; at + PAGE_BYTES <= piece.length; at += PAGE_BYTES)
          piece.writeDoubleLE(this.#ballastBytes + at, at);
        await file.write(this.#ballastBytes, [piece]);
        this.#ballastBytes += piece.length;
        await this.#pause(ballastPauseMs);
      }
      await file.sync();
    } finally {
      await file.close();
    }
  }

  #pause(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isClosed) {
        resolve();
        return;
      }
      this.#onClose.push(resolve);
      this.#after(delayMs, () => {
        this.#onClose.splice(this.#onClose.indexOf(resolve), 1);
        resolve();
      });
    });
  }

  #after(delayMs: number, run: () => void): void {
    if (this.#isClosed) return;
    const timer: Timer = this.#deps.clock.after(delayMs, () => {
      this.#timers.delete(timer);
      run();
    });
    this.#timers.add(timer);
  }
}
