/**
 * Creates the directories of body files on demand and shares their fsyncs between concurrent writers.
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
  /** Directories whose whole path is known to be durable. */
  readonly #durable = new Set<string>();

  /** @param root - `bodies/`. Like `staging/`, it is made durable at startup. */
  constructor(disk: Disk, root: string) {
    this.#disk = disk;
    this.#root = root;
  }

  /** Runs `addEntry`. If the directory is missing, creates it and runs `addEntry` again. */
  async createIn<T>(directory: string, addEntry: () => Promise<T>): Promise<T> {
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
    await Promise.all([this.#disk.syncDirectory(directory), this.#syncParents(directory)]);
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
