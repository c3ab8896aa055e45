/**
 * The files that one command saves, known by device and inode. Names of two objects may mean one file here: through
 * links, or where letter case or forms of Unicode don't count. Then the second is refused and the first stays.
 */
import * as fs from 'node:fs/promises';

export class SavedFiles {
  /** The path as people know it, by device and inode. */
  readonly #paths = new Map<string, string>();
  #turn: Promise<unknown> = Promise.resolve();

  /** One after the other, so that no file comes between a look and what is done upon it. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** Null: the file is none of them, or isn't there. */
  async pathOf(file: string): Promise<string | null> {
    return this.#paths.get(await identityOf(file)) ?? null;
  }

  async add(file: string, path: string): Promise<void> {
    this.#paths.set(await identityOf(file), path);
  }

  async remove(file: string): Promise<void> {
    this.#paths.delete(await identityOf(file));
  }
}

/** Empty for what isn't there. */
async function identityOf(file: string): Promise<string> {
  const stat = await fs.stat(file, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
  return stat === null ? '' : `${stat.dev}:${stat.ino}`;
}
