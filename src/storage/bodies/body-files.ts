/**
 * The large bodies of a node: one file each, written by a BodyFileWriter, read through BodyHandles.
 *
 * Which bodies are held is the log's business (StoreState). A file that the state no longer names is unlinked once that
 * is durable (rule R7). Until that is done nobody may write the same body again (`busy`), so that a new file is never
 * taken for the old one.
 *
 * Files that nothing ever named (a crash before the log's record, a transfer broken off) stay for the staging time from
 * this start on, as something to go on with, or until the disk is too full: none of them counts as held.
 * Source: protocol#body-files, R6, R7.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { BodyLimits } from '../../common/domain/body-limits.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { bodyError, isFull, removeIfThere } from './body-disk.ts';
import { bodyPath, stagedPath, sumsPath } from './body-format.ts';
import { BodyHandles, type BodyRead } from './body-handles.ts';
import { quarantineBody } from './body-quarantine.ts';
import { BodyFileWriter } from './body-writer.ts';
import type { BodyCheck, BodyWriter } from '../register-store.ts';

export interface BodyFilesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  /** A sync failed: the process must end. */
  readonly onFailure: (error: unknown) => void;
  /** A body found no room. */
  readonly onRefused: (detail: string) => void;
  /** Staged bodies whose time is over are dropped now; those that have files are returned. */
  readonly dropExpired: () => readonly BodyId[];
}

export interface BodyFilesOptions {
  /** The node's. */
  readonly directory: string;
  readonly bodies: BodyLimits;
}

/** Bodies written at once, two handles each; beyond that writers come again later. */
const WRITERS_MAX = 512;
/**
 * Bytes of the disk that bodies leave free, so that deletes and promises can still be logged: one segment of the log.
 */
const RESERVE_BYTES = 64 * 1024 * 1024;
/** Inodes that they leave free: for segments of the log, checkpoints, and what a start makes. */
const RESERVE_INODES = 16;

export class BodyFiles {
  readonly #deps: BodyFilesDeps;
  readonly #options: BodyFilesOptions;
  readonly #writers = new Map<BodyId, BodyFileWriter | null>();
  readonly #unlinking = new Set<BodyId>();
  /**
   * Bodies that lost their name while a writer had them, until that is durable: a crash before may bring the name back.
   */
  readonly #losingName = new Map<BodyId, Promise<void>>();
  /** Whoever writes such a body waits: a good file must not be moved in the place of the corrupt one. */
  readonly #movingAside = new Map<BodyId, Promise<void>>();
  readonly #handles: BodyHandles;
  /** Staged files without a writer and body files without a name, since when. */
  readonly #orphans = new Map<BodyId, MonotonicMs>();
  readonly #background = new Set<Promise<unknown>>();
  #sweepTimer: Timer;
  #isClosed = false;

  constructor(deps: BodyFilesDeps, options: BodyFilesOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#handles = new BodyHandles(deps, { directory: options.directory, lingerMs: options.bodies.lingerMs });
    this.#sweepTimer = this.#sweepLater();
  }

  /**
   * `onPlaced`: logs that the body is held. `isHeld`: whether the state names it now. Rejects with DHT_ERR_DISK_FULL.
   */
  async openWriter(
    bodyId: BodyId,
    check: BodyCheck,
    onPlaced: (size: number, sha256: string) => Promise<void>,
    isHeld: () => boolean,
  ): Promise<BodyWriter | 'busy'> {
    await this.#movingAside.get(bodyId);
    if (this.#isClosed) throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    if (this.#writers.has(bodyId) || this.#unlinking.has(bodyId) || this.#writers.size >= WRITERS_MAX) return 'busy';
    this.#writers.set(bodyId, null);
    const opening = this.#openWriter(bodyId, check, onPlaced, isHeld);
    this.#inBackground(opening);
    return opening;
  }

  async #openWriter(
    bodyId: BodyId,
    check: BodyCheck,
    onPlaced: (size: number, sha256: string) => Promise<void>,
    isHeld: () => boolean,
  ): Promise<BodyWriter> {
    let writer: BodyFileWriter | null = null;
    // Beside the staged file there may be one in its place that nothing names, which goes with it.
    let wasOrphan = false;
    try {
      await this.#ensureRoom(0);
      const { directory, bodies } = this.#options;
      writer = await BodyFileWriter.open(
        {
          disk: this.#deps.disk,
          onFailure: this.#deps.onFailure,
          ensureRoom: (bytes) => this.#ensureRoom(bytes),
          onFull: this.#deps.onRefused,
          onPlaced: async (size, sha256) => {
            this.#orphans.delete(bodyId);
            this.#losingName.delete(bodyId);
            this.#handles.forget(bodyId);
            await onPlaced(size, sha256);
          },
          onReleased: (left) => {
            this.#writers.delete(bodyId);
            if (isHeld()) {
              if (left === 'keep') this.removeStaged([bodyId]);
            } else if (left === 'keep' || wasOrphan) {
              this.addOrphan(bodyId);
            }
          },
        },
        { directory, bodyId, chunkBytes: bodies.chunkBytes, check },
      );
      this.#writers.set(bodyId, writer);
      wasOrphan = this.#orphans.delete(bodyId);
      if (!this.#isClosed) return writer;
      await writer.abort('keep');
      throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    } catch (error) {
      const failure = bodyError(error);
      if (isFull(failure)) this.#deps.onRefused(failure.message);
      throw failure;
    } finally {
      if (writer === null) this.#writers.delete(bodyId);
    }
  }

  /** Whether the body is still read though nothing names it any more. */
  isLingering(bodyId: BodyId): boolean {
    return this.#handles.isLingering(bodyId);
  }

  /** Bytes [offset, offset + length). Rejects with errors of the disk. */
  read(bodyId: BodyId, offset: number, length: number): Promise<BodyRead> {
    return this.#handles.read(bodyId, offset, length);
  }

  /** The state no longer names these bodies; `durable`: and won't after a restart. */
  unlink(bodyIds: readonly BodyId[], durable: Promise<void>): void {
    for (const bodyId of bodyIds) {
      if (this.#unlinking.has(bodyId)) continue;
      if (this.#writers.has(bodyId)) {
        this.#orphanOnce(bodyId, durable);
        continue;
      }
      this.#unlinking.add(bodyId);
      this.#handles.linger(bodyId);
      this.#inBackground(
        durable
          .then(() => this.#unlink(bodyId))
          .catch(() => undefined)
          .finally(() => {
            this.#unlinking.delete(bodyId);
          }),
      );
    }
  }

  /** The body's writer may still place it under a new name: then it is no orphan. */
  #orphanOnce(bodyId: BodyId, durable: Promise<void>): void {
    this.#losingName.set(bodyId, durable);
    this.#inBackground(
      durable.then(() => {
        if (this.#losingName.get(bodyId) !== durable) return;
        this.#losingName.delete(bodyId);
        this.addOrphan(bodyId);
      }),
    );
  }

  /** Moves a corrupt file aside, for examination: a new one takes its place. A bounded number is kept. */
  quarantine(bodyId: BodyId): void {
    if (this.#unlinking.has(bodyId) || this.#movingAside.has(bodyId)) return;
    // Nothing names it: the writer replaces it, or it goes as an orphan.
    if (this.#writers.has(bodyId)) return void this.addOrphan(bodyId);
    this.#handles.forget(bodyId);
    const moved = quarantineBody(this.#deps.disk, this.#options.directory, bodyId)
      .catch((error: unknown) => {
        this.#deps.log.warn('a corrupt body file could not be moved aside', { bodyId, error: String(error) });
        this.addOrphan(bodyId);
      })
      .finally(() => {
        this.#movingAside.delete(bodyId);
      });
    this.#movingAside.set(bodyId, moved);
    this.#inBackground(moved);
  }

  /** A file that nothing names. */
  addOrphan(bodyId: BodyId): void {
    if (!this.#orphans.has(bodyId)) this.#orphans.set(bodyId, this.#deps.clock.monotonicNow());
  }

  /** Removes the staged files of bodies that are held, which stay. */
  removeStaged(bodyIds: readonly BodyId[]): void {
    const { directory } = this.#options;
    for (const bodyId of bodyIds) {
      this.#unlinking.add(bodyId);
      const remove = async (): Promise<void> => {
        for (const path of [stagedPath(directory, bodyId), sumsPath(directory, bodyId)])
          await removeIfThere(this.#deps.disk, path);
      };
      this.#inBackground(
        remove().finally(() => {
          this.#unlinking.delete(bodyId);
        }),
      );
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#sweepTimer.cancel();
    for (const writer of [...this.#writers.values()]) await writer?.abort('keep');
    while (this.#background.size > 0) await Promise.all(this.#background);
    await this.#handles.close();
  }

  // -------------------------------------------------------------------------------------------------- files that go

  async #unlink(bodyId: BodyId): Promise<void> {
    try {
      await removeIfThere(this.#deps.disk, bodyPath(this.#options.directory, bodyId));
    } catch (error) {
      this.#deps.log.warn('a body file could not be removed', { bodyId, error: String(error) });
      this.addOrphan(bodyId);
    }
  }

  /** Once in a staging time what has outlived it goes. */
  #sweepLater(): Timer {
    const { stagingTtlMs } = this.#options.bodies;
    return this.#deps.clock.after(stagingTtlMs, () => {
      this.#sweepTimer = this.#sweepLater();
      this.unlink(this.#deps.dropExpired(), Promise.resolve());
      this.#inBackground(this.#removeOrphans(stagingTtlMs));
    });
  }

  /** Removes orphans of at least that age. */
  async #removeOrphans(ageMsMin: number): Promise<void> {
    const { disk, clock, log } = this.#deps;
    const { directory } = this.#options;
    for (const [bodyId, since] of [...this.#orphans]) {
      if (elapsedMs(since, clock.monotonicNow()) < ageMsMin || this.#isInUse(bodyId)) continue;
      this.#orphans.delete(bodyId);
      this.#unlinking.add(bodyId);
      try {
        for (const path of [stagedPath(directory, bodyId), sumsPath(directory, bodyId), bodyPath(directory, bodyId)])
          await removeIfThere(disk, path);
      } catch (error) {
        log.warn('a body file could not be removed', { bodyId, error: String(error) });
        this.addOrphan(bodyId);
      } finally {
        this.#unlinking.delete(bodyId);
      }
    }
  }

  #isInUse(bodyId: BodyId): boolean {
    return this.#writers.has(bodyId) || this.#unlinking.has(bodyId) || this.#losingName.has(bodyId);
  }

  /** Rejects with DHT_ERR_DISK_FULL when the volume hasn't room for so many bytes more and what is kept free on it. */
  async #ensureRoom(bytes: number): Promise<void> {
    if ((await this.#lack(bytes)) === null) return;
    await this.#removeOrphans(0);
    const lack = await this.#lack(bytes);
    if (lack !== null) throw new DhtError('DHT_ERR_DISK_FULL', lack);
  }

  async #lack(bytes: number): Promise<string | null> {
    const { freeBytes, totalInodes, freeInodes } = await this.#deps.disk.space(this.#options.directory);
    if (freeBytes < RESERVE_BYTES + bytes)
      return `the volume has ${Math.floor(freeBytes / 2 ** 20)} MiB left, which are kept for deletes`;
    if (totalInodes > 0 && freeInodes < RESERVE_INODES)
      return `the volume has ${freeInodes} of ${totalInodes} inodes left, which are kept for deletes`;
    return null;
  }

  #inBackground(work: Promise<unknown>): void {
    const tracked: Promise<unknown> = work
      .catch(() => undefined)
      .finally(() => {
        this.#background.delete(tracked);
      });
    this.#background.add(tracked);
  }
}
