/**
 * Tracks the files that one command has saved, by device and inode. Two object keys can map to the same file through
 * links, case insensitivity or Unicode normalization. The second download is then rejected and the first is kept.
 */
import * as fs from 'node:fs/promises';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';

export class SavedFiles {
  /** Maps "device:inode" to the path that is shown to the user. */
  readonly #paths = new Map<string, string>();
  readonly #queue = new SerialQueue();

  /** Runs tasks sequentially, so that a check and the action based on it are atomic within this command. */
  runExclusive<T>(task: () => Promise<T>): Promise<T> {
    return this.#queue.run(task);
  }

  /** Returns the display path under which this file was saved, or null if it was not saved or does not exist. */
  async findDisplayPath(file: string): Promise<string | null> {
    return this.#paths.get(await getFileId(file)) ?? null;
  }

  async add(file: string, path: string): Promise<void> {
    this.#paths.set(await getFileId(file), path);
  }

  async remove(file: string): Promise<void> {
    this.#paths.delete(await getFileId(file));
  }
}

/** Returns "device:inode", or an empty string if the file does not exist. */
async function getFileId(file: string): Promise<string> {
  const stat = await fs.stat(file, { bigint: true }).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
  return stat === null ? '' : `${stat.dev}:${stat.ino}`;
}
