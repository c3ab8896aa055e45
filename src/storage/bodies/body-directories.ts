/**
 * Creates the directories of body files on demand and shares their fsyncs between concurrent writers.
 *
 * Source: protocol#body-files.
 */
import type { Disk } from '../../common/ports/disk.ts';
import { getDiskErrorCode } from './disk-errors.ts';

/** Resolves when a directory change is durable. Disk errors propagate. */
export type DirectorySync = () => Promise<void>;

/** The levels of `bodies/ab/cd`, any of which a creation may add. */
const CREATED_LEVELS = 3;

export class BodyDirectories {
  readonly #disk: Disk;
  /** The fsync of each directory that has not started yet. */
  readonly #nextSyncs = new Map<string, DirectorySync>();
  readonly #creationsInFlight = new Map<string, Promise<void>>();
  /** Directories that may be visible but not durable in their parents, each with a token for its latest failure. */
  readonly #failedCreations = new Map<string, symbol>();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** Runs `addEntry`. If the directory is missing, creates it and runs `addEntry` again. */
  async createIn<T>(directory: string, addEntry: () => Promise<T>): Promise<T> {
    try {
      return await addEntry();
    } catch (error) {
      if (getDiskErrorCode(error) !== 'ENOENT') throw error;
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
    // A directory that another writer is creating, or its parent, is visible before it is durable.
    await Promise.all([this.#disk.syncDirectory(directory), ...this.#creationsInFlight.values()]);
    for (const [failed, token] of [...this.#failedCreations]) {
      await this.#syncParents(failed);
      if (this.#failedCreations.get(failed) === token) this.#failedCreations.delete(failed);
    }
  }

  async #syncParents(directory: string): Promise<void> {
    for (let level = 1; level <= CREATED_LEVELS; level++) {
      await this.#disk.syncDirectory(directory.split('/').slice(0, -level).join('/')).catch((error: unknown) => {
        if (getDiskErrorCode(error) !== 'ENOENT') throw error;
      });
    }
  }

  #create(directory: string): Promise<void> {
    let creation = this.#creationsInFlight.get(directory);
    if (creation === undefined) {
      creation = this.#disk
        .makeDirectory(directory)
        .catch((error: unknown) => {
          this.#failedCreations.set(directory, Symbol());
          throw error;
        })
        .finally(() => this.#creationsInFlight.delete(directory));
      this.#creationsInFlight.set(directory, creation);
    }
    return creation;
  }
}
