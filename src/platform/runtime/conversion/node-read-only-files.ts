import type { Dir, Dirent } from 'node:fs';
import { lstat, open, opendir, readdir, realpath, type FileHandle } from 'node:fs/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import {
  UnreadableFileError,
  type DirectoryEntry,
  type FileKind,
  type FileStatus,
  type ReadOnlyFile,
  type ReadOnlyFiles,
} from '../../../common/ports/read-only-files.ts';
import { RealRoots, toBytes } from './byte-paths.ts';
import { getKind, NO_ACCESS_TIME, OPEN_FLAGS, toStatus } from './file-status.ts';
import { SnapshotThreads } from './snapshot-threads.ts';
import type { SnapshotReply } from './snapshot-worker.ts';

const ABSENT_CODES = ['ENOENT', 'ENOTDIR'];
const SHORTAGE_CODES = ['EMFILE', 'ENFILE', 'ENOMEM', 'EAGAIN', 'EINTR'];
const BATCH_ENTRIES = 512;

/** Node.js lacks openat, so directories are checked before use. A link that is planted in between is not noticed. */
export class NodeReadOnlyFiles implements ReadOnlyFiles {
  readonly #realRoots = new RealRoots();
  readonly #threads = new SnapshotThreads();

  list(root: string, path: string): Promise<ReadonlyMap<string, FileKind> | null> {
    return translateErrors(async () => {
      const directory = toBytes(await this.#resolveDirectory(root, path));
      const entries = await readdir(directory, { encoding: 'buffer', withFileTypes: true });
      return new Map(entries.map((entry) => [entry.name.toString('latin1'), getKind(entry)]));
    });
  }

  async *readDirectory(root: string, path: string): AsyncGenerator<readonly DirectoryEntry[]> {
    // Node.js accepts this encoding, although its types do not.
    const options = { encoding: 'buffer' as BufferEncoding, bufferSize: BATCH_ENTRIES };
    const directory = await translateErrors(async () =>
      opendir(toBytes(await this.#resolveDirectory(root, path)), options),
    );
    if (directory === null) return;
    try {
      for (let isEnd = false; !isEnd;) {
        const entries = await translateErrors(() => readEntries(directory));
        // If the file system has no entry types, Node.js calls lstat, and drops the batch if one entry has vanished.
        if (entries === null) throw new UnreadableFileError('changed while it was listed');
        isEnd = entries.length < BATCH_ENTRIES;
        yield entries;
      }
    } finally {
      await directory.close();
    }
  }

  stat(root: string, path: string): Promise<FileStatus | null> {
    return translateErrors(async () => toStatus(await lstat(await this.#resolve(root, path), { bigint: true })));
  }

  open(root: string, path: string): Promise<ReadOnlyFile | null> {
    return translateErrors(async () => {
      const file = await this.#resolve(root, path);
      // Merely opening a device can have effects.
      const status = toStatus(await lstat(file, { bigint: true }));
      if (status.kind !== 'file') throw new UnreadableFileError('not a regular file');
      const handle = await open(file, OPEN_FLAGS | NO_ACCESS_TIME).catch((error: unknown) => {
        if (getErrnoCode(error) !== 'EPERM') throw error;
        return open(file, OPEN_FLAGS);
      });
      return { status, read: (offset, length) => readFully(handle, offset, length), close: () => handle.close() };
    });
  }

  async takeSnapshots(root: string, path: string, names: readonly string[], fileName: string): Promise<SnapshotReply> {
    const directory = await this.#resolveDirectory(root, path).catch(() => null);
    return directory === null ? [] : await this.#threads.run(root, { directory, names, fileName });
  }

  async #resolve(root: string, path: string): Promise<Buffer> {
    const at = path.lastIndexOf('/');
    const name = path.slice(at + 1);
    if (name === '..') throw new UnreadableFileError('outside the drive');
    return toBytes(`${await this.#resolveDirectory(root, path.slice(0, Math.max(at, 0)))}/${name}`);
  }

  /** A path that differs from its canonical form has a symbolic link or a ".." component. */
  async #resolveDirectory(root: string, path: string): Promise<string> {
    const directory = await this.#realRoots.join(root, path);
    if (path === '') return directory;
    const canonical = await realpath(toBytes(directory), 'latin1').catch(async (error: unknown) => {
      // Behind a link, even a dangling one, a path is unknown and not absent.
      if (!isAbsent(error) || (await this.stat(root, path))?.kind !== 'other') throw error;
      return null;
    });
    if (canonical !== directory) throw new UnreadableFileError('a symbolic link');
    return directory;
  }
}

/** Uses callbacks, because a promise for each entry would cost more than the entry. */
function readEntries(directory: Dir): Promise<readonly DirectoryEntry[]> {
  const entries: DirectoryEntry[] = [];
  return new Promise((resolve, reject) => {
    const add = (error: Error | null, entry: Dirent<string | Buffer> | null): void => {
      if (error) return reject(error);
      if (entry === null || entries.push([entry.name.toString('latin1'), getKind(entry)]) === BATCH_ENTRIES)
        return resolve(entries);
      directory.read(add);
    };
    directory.read(add);
  });
}

async function readFully(handle: FileHandle, offset: number, length: number): Promise<Buffer> {
  const buffer = Buffer.allocUnsafe(length);
  let filled = 0;
  while (filled < length) {
    const result = await translateErrors(() => handle.read(buffer, filled, length - filled, offset + filled));
    if (result === null || result.bytesRead === 0) break;
    filled += result.bytesRead;
  }
  return buffer.subarray(0, filled);
}

async function translateErrors<T>(run: () => Promise<T>): Promise<T | null> {
  try {
    return await run();
  } catch (error) {
    if (isAbsent(error)) return null;
    const code = getErrnoCode(error);
    throw typeof code === 'string' && !SHORTAGE_CODES.includes(code) ? new UnreadableFileError(code) : error;
  }
}

function isAbsent(error: unknown): boolean {
  return ABSENT_CODES.some((code) => code === getErrnoCode(error));
}
