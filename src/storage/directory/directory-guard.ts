/**
 * Makes a process the only writer of a directory. It completes the disk's lock with a lease if the volume is shared,
 * and checks the lock before every modification and after every durable write.
 *
 * Source: protocol#directory-lock.
 */
import { LEASE_RENEWAL_MS, LOCK_FILES } from '../../common/domain/drives/lock-files.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Disk, DiskFile, DiskLock, SharedVolume } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import { isOutOfSpace, removeIfExists } from '../io/disk-errors.ts';
import { Lease, type LeaseDeps } from './lease.ts';
import { getBallastPath, retryWithBallast } from '../space/ballast.ts';
import { takeOver } from './takeover.ts';

export interface DirectoryGuardDeps extends LeaseDeps {
  readonly log: Pick<Log, 'warn'>;
}

export class DirectoryGuard {
  /** The guarded disk. Its `lock` may wait for an abandoned lease to expire. */
  readonly disk: Disk;
  readonly #deps: DirectoryGuardDeps;
  readonly #directory: string;
  #lease: Lease | null = null;
  #isLocalVolume = true;
  #verifyLock: DiskLock['verify'];
  #barrier: Promise<void> | null = null;

  constructor(deps: DirectoryGuardDeps, directory: string) {
    this.#deps = deps;
    this.#directory = directory;
    this.disk = this.wrap(deps.disk);
  }

  /** The error that has made the lease overdue, or null. The directory can be neither served nor modified meanwhile. */
  get leaseFailure(): string | null {
    return this.#lease?.failure ?? null;
  }

  /** Valid once the directory is locked. */
  get isLocalVolume(): boolean {
    return this.#isLocalVolume;
  }

  setStandby(isStandby: boolean): void {
    this.#lease?.setStandby(isStandby);
  }

  /**
   * Returns null unless a successor may have taken over, which would make this process's state stale. Otherwise, the
   * caller must await the promise, which never rejects, and ask again.
   */
  getBarrier(): Promise<void> | null {
    if (this.#barrier !== null) return this.#barrier;
    const verifying = this.#lease?.verifyForRead()?.catch(() => new Sleeper(this.#deps.clock).wait(LEASE_RENEWAL_MS));
    return (this.#barrier = verifying?.finally(() => (this.#barrier = null)) ?? null);
  }

  /** Guards another view of the same disk. */
  wrap(disk: Disk): Disk {
    return {
      list: (path) => disk.list(path),
      readFile: (path) => disk.readFile(path),
      getFileId: (path, scope) => disk.getFileId(path, scope),
      getSpace: (path) => disk.getSpace(path),
      syncDirectory: (path) => disk.syncDirectory(path),
      makeDirectory: (path, apartFrom) => this.#modify(() => disk.makeDirectory(path, apartFrom)),
      removeDirectory: (path) => this.#modify(() => disk.removeDirectory(path)),
      rename: (from, to) => this.#modify(() => disk.rename(from, to)),
      link: (from, to) => this.#modify(() => disk.link(from, to)),
      remove: (path) => this.#modify(() => disk.remove(path), path),
      open: (path, mode, hints) => {
        const open = (): Promise<DiskFile> => disk.open(path, mode, hints);
        if (mode === 'read' || (this.#lease ?? this.#verifyLock) === undefined) return open();
        return this.#modify(open, path).then((file) => this.#wrapFile(file, path));
      },
      lock: (directory) => (directory === this.#directory ? this.#lock() : disk.lock(directory)),
    };
  }

  #wrapFile(file: DiskFile, path: string): DiskFile {
    return {
      read: (position, length) => file.read(position, length),
      size: () => file.size(),
      sync: () => file.sync(),
      close: () => file.close(),
      truncate: (length) => this.#modify(() => file.truncate(length), path),
      write: (position, chunks) => this.#modify(() => file.write(position, chunks)),
      writeDurably: async (position, chunks) => {
        const lease = this.#lease;
        if (lease === null) await this.#modify(() => file.writeDurably(position, chunks));
        // `writeDurably` may reopen the path, which can lead to a successor's file.
        else await this.#modify(() => file.write(position, chunks)).then(() => file.sync());
        // A successor reads the log after it has taken the lock, so it finds every write that passes this check.
        await (lease?.renew() ?? this.#verify());
      },
    };
  }

  #modify<T>(operation: () => Promise<T>, path?: string): Promise<T> {
    const onError = (error: unknown): Promise<T> => {
      // A volume can be too full for a renewal until the ballast, which holds no data, is released.
      if (isOutOfSpace(error) && path === getBallastPath(this.#directory)) return operation();
      throw error;
    };
    return this.#verify()?.then(operation, onError) ?? operation();
  }

  #verify(): Promise<void> | null {
    const verifying = this.#verifyLock?.()?.catch((error: unknown) => {
      this.#deps.onLost(error);
      throw error;
    });
    return verifying ?? this.#lease?.verify() ?? null;
  }

  async #lock(): Promise<DiskLock> {
    const lock = await this.#deps.disk.lock(this.#directory);
    const { shared } = lock;
    this.#verifyLock = lock.verify;
    this.#isLocalVolume = shared?.isDrivePool ?? true;
    if (shared === undefined) return { release: () => this.#release(lock) };
    try {
      await retryWithBallast({ ...this.#deps, disk: this.disk }, this.#directory, () => this.#takeOver(shared));
    } catch (error) {
      await this.#release(lock);
      throw error;
    }
    return { release: () => this.#releaseShared(lock) };
  }

  async #takeOver(volume: SharedVolume): Promise<void> {
    this.#lease ??= await Lease.acquire(this.#deps, this.#directory, volume.scope);
    await takeOver({ ...this.#deps, disk: this.disk, volume }, this.#directory);
  }

  async #releaseShared(lock: DiskLock): Promise<void> {
    try {
      await this.#lease?.renew();
      await removeIfExists(this.disk, `${this.#directory}/${LOCK_FILES.dirty}`);
    } catch {
      // Releasing the disk's lock would delete the socket, which may be the successor's by now.
      return await this.#lease?.release();
    }
    await this.#release(lock);
  }

  async #release(lock: DiskLock): Promise<void> {
    const lease = this.#lease;
    this.#lease = null;
    this.#verifyLock = undefined;
    await lock.release().finally(() => lease?.release());
  }
}
