/**
 * Lets one server at a time name its nodes and take their locks. Otherwise two first starts would create two sets of
 * nodes, and two successors would split the drives.
 *
 * Source: protocol#startup-lock.
 */
import { isInUseError, LOCK_FILES, LOCK_WAIT_REASON } from '../common/domain/drives/lock-files.ts';
import type { TaskScope } from '../common/pacing/task-scope.ts';
import type { DiskLock } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import { createGuardedDisk } from './guarded-disk.ts';

const RETRY_MS = 500;
const STALL_MS = 5_000;

/** Creates the data directory if it is missing. @throws DhtError DHT_ERR_DATA_DIR_IN_USE, or a disk error. */
export async function lockStartupDirectory(dataDirectory: string, onWait: () => void): Promise<DiskLock> {
  const directory = `${dataDirectory}/${LOCK_FILES.startup}`;
  const disk = createGuardedDisk(directory, onWait);
  await disk.makeDirectory(directory);
  return await disk.lock(directory);
}

export interface StartupLockDeps {
  readonly scope: TaskScope;
  readonly log: Log;
  readonly platform: {
    readonly lockStartupDirectory: typeof lockStartupDirectory;
    readonly revalidateDirectory: (directory: string) => Promise<void>;
  };
  /** Called once if another server has the lock. */
  readonly onWait: () => void;
}

export class StartupLock {
  readonly #deps: StartupLockDeps;
  #held: { readonly directory: string; readonly lock: DiskLock } | null = null;
  #released = Promise.resolve();
  #waitCount = 0;

  constructor(deps: StartupLockDeps) {
    this.#deps = deps;
  }

  /** The data directory that is locked, or null. */
  get directory(): string | null {
    return this.#held?.directory ?? null;
  }

  /**
   * Locks the first directory, in sorted order, that can be locked. Resolves without a lock if none can, because the
   * nodes report their drives themselves, or if the scope stops. Call it once.
   *
   * @param isFirstStart - A first start needs all drives, so it waits for a stalled one.
   */
  async acquire(dataDirectories: readonly string[], isFirstStart: boolean): Promise<void> {
    for (const directory of dataDirectories.toSorted()) {
      const lock = await this.#lockWhenFree(directory, isFirstStart);
      if (lock === null) continue;
      this.#held = { directory, lock };
      break;
    }
    // This machine may have cached the directories as empty.
    if (isFirstStart) await Promise.all(dataDirectories.map(this.#deps.platform.revalidateDirectory));
  }

  /** Never rejects, but hangs if the drive does. */
  release(): Promise<void> {
    if (this.#held !== null) this.#released = this.#held.lock.release().catch(() => undefined);
    this.#held = null;
    return this.#released;
  }

  async #lockWhenFree(directory: string, waitsIfStalled: boolean): Promise<DiskLock | null> {
    for (const { scope } = this.#deps; !scope.isStopped; await scope.wait(RETRY_MS)) {
      try {
        return await this.#lock(directory, waitsIfStalled);
      } catch (error) {
        if (!isInUseError(error)) return null;
        this.#reportWait(directory);
      }
    }
    return null;
  }

  async #lock(directory: string, waitsIfStalled: boolean): Promise<DiskLock | null> {
    const { scope, platform, log } = this.#deps;
    const locking = platform.lockStartupDirectory(directory, () => this.#reportWait(directory));
    for (let stalls = 0; !scope.isStopped && (waitsIfStalled || stalls === 0);) {
      const waitCount = this.#waitCount;
      const lock = await scope.withTimeout(locking, STALL_MS);
      if (lock !== null) return lock;
      // Each poll of an abandoned lease shows that the drive responds.
      if (waitCount === this.#waitCount && stalls++ === 0)
        log.warn('Data directory I/O is stalled; check its volume', { directory });
    }
    void locking.then((lock) => lock.release()).catch(() => undefined);
    return null;
  }

  #reportWait(directory: string): void {
    if (this.#waitCount++ > 0) return;
    this.#deps.log.warn('Another server is starting on these drives', { directory, detail: LOCK_WAIT_REASON });
    this.#deps.onWait();
  }
}
