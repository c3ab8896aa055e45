/**
 * Creates the directories of body files on demand, shares their fsyncs between writers, and removes empty ones.
 *
 * Source: protocol#body-files.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import type { Disk } from '../../common/ports/disk.ts';

/** Resolves when a directory change is durable. Disk errors propagate. */
export type DirectorySync = () => Promise<void>;

/** Forgetting a directory only costs another fsync of its parent. */
const MAX_DURABLE_DIRECTORIES = 1024;

export class BodyDirectories {
  readonly #disk: Disk;
  readonly #root: string;
  /** The fsync of each directory that has not started yet. */
  readonly #nextSyncs = new Map<string, DirectorySync>();
  readonly #creationsInFlight = new Map<string, Promise<void>>();
  /** These never reject. */
  readonly #removalsInFlight = new Map<string, Promise<unknown>>();
  readonly #syncsInFlight = new Set<{ readonly directory: string }>();
  /** Directories whose whole path is known to be durable. */
  readonly #durable = new Set<string>();

  /** @param root - `bodies/`. Like `staging/`, it is made durable at startup. */
  constructor(disk: Disk, root: string) {
    this.#disk = disk;
    this.#root = root;
  }

  /** Runs `addEntry`. If the directory is missing, creates it and runs `addEntry` again. */
  async createIn<T>(directory: string, addEntry: () => Promise<T>): Promise<T> {
    for (const [removed, removal] of this.#removalsInFlight) if (directory.startsWith(removed)) await removal;
    try {
      return await addEntry();
    } catch (error) {
      if (getErrnoCode(error) !== 'ENOENT') throw error;
    }
    await this.#create(directory);
    return addEntry();
  }

  /**
   * Returns the fsync that covers the changes to the directory that have completed so far. The first writer to call it
   * starts it, and changes after that get another one, because a running fsync may miss them.
   */
  getNextSync(directory: string): DirectorySync {
    let sync = this.#nextSyncs.get(directory);
    if (sync === undefined) {
      let started: Promise<void> | undefined;
      sync = () => (started ??= this.#sync(directory));
      this.#nextSyncs.set(directory, sync);
    }
    return sync;
  }

  async #sync(directory: string): Promise<void> {
    this.#nextSyncs.delete(directory);
    const sync = { directory };
    this.#syncsInFlight.add(sync);
    try {
      await Promise.all([this.#disk.syncDirectory(directory), this.#syncParents(directory)]);
    } finally {
      this.#syncsInFlight.delete(sync);
    }
  }

  /**
   * Removes a directory if the file system finds it empty. No writer may be open below it, and later ones wait in
   * `createIn`. A crash may undo the removal. Never rejects.
   */
  async removeIfEmpty(directory: string): Promise<'removed' | 'kept' | 'busy'> {
    // The fsync of a failed writer can outlive it.
    const isSyncing = this.#syncsInFlight.values().some((sync) => sync.directory.startsWith(directory));
    if (isSyncing || this.#removalsInFlight.has(directory)) return 'busy';
    const removal = this.#remove(directory).finally(() => this.#removalsInFlight.delete(directory));
    this.#removalsInFlight.set(directory, removal);
    return removal;
  }

  async #remove(directory: string): Promise<'removed' | 'kept'> {
    const code = await this.#disk.removeDirectory(directory).then(() => 'ENOENT', getErrnoCode);
    if (code === 'ENOTEMPTY') return 'kept';
    // Even a removal that has failed may have taken effect.
    this.#durable.delete(directory);
    this.#nextSyncs.delete(directory);
    return code === 'ENOENT' ? 'removed' : 'kept';
  }

  /** A directory is visible before it is durable, and its creator may still be running, have failed or been killed. */
  async #syncParents(directory: string): Promise<void> {
    if (!directory.startsWith(`${this.#root}/`) || this.#durable.has(directory)) return;
    const parent = directory.slice(0, directory.lastIndexOf('/'));
    await this.#disk.syncDirectory(parent);
    await this.#syncParents(parent);
    if (this.#durable.size >= MAX_DURABLE_DIRECTORIES) this.#durable.clear();
    this.#durable.add(directory);
  }

  #create(directory: string): Promise<void> {
    let creation = this.#creationsInFlight.get(directory);
    if (creation === undefined) {
      creation = this.#disk.makeDirectory(directory).finally(() => this.#creationsInFlight.delete(directory));
      this.#creationsInFlight.set(directory, creation);
    }
    return creation;
  }
}
