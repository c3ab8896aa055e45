import { constants, existsSync } from 'node:fs';
import { open, realpath, rmdir, unlink, type FileHandle } from 'node:fs/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import type { FileRemover } from '../../../common/ports/file-remover.ts';
import { RealRoots, toBytes } from './byte-paths.ts';

const OPEN_FLAGS = constants.O_RDONLY | constants.O_DIRECTORY;
const STAYING_CODES = ['ENOTEMPTY', 'EEXIST', 'ENOTDIR', 'EBUSY'];
const DESCRIPTORS = '/proc/self/fd';

/**
 * Node.js lacks unlinkat. On Linux, the path of an open directory in /proc does the same, so a link that is planted
 * after the check has no effect. Elsewhere, a window of one system call remains.
 */
export class NodeFileRemover implements FileRemover {
  readonly #hasDescriptorPaths = process.platform === 'linux' && existsSync(DESCRIPTORS);
  readonly #realRoots = new RealRoots();

  async removeFile(root: string, path: string): Promise<void> {
    await this.#withEntry(root, path, unlink);
  }

  async removeEmptyDirectory(root: string, path: string): Promise<boolean> {
    try {
      await this.#withEntry(root, path, rmdir);
      return true;
    } catch (error) {
      if (STAYING_CODES.some((code) => code === getErrnoCode(error))) return false;
      throw error;
    }
  }

  async syncDirectory(root: string, path: string): Promise<void> {
    await this.#withDirectory(root, path, (_location, handle) => handle.sync());
  }

  async #withEntry(root: string, path: string, remove: (entry: Buffer) => Promise<void>): Promise<void> {
    const at = path.lastIndexOf('/');
    const name = path.slice(at + 1);
    if (/^\.{0,2}$/.test(name)) throw new Error(`${path} is not an entry of ${root}`);
    await this.#withDirectory(root, path.slice(0, Math.max(at, 0)), (location) =>
      remove(toBytes(`${location}/${name}`)),
    );
  }

  async #withDirectory(
    root: string,
    path: string,
    use: (location: string, handle: FileHandle) => Promise<void>,
  ): Promise<void> {
    const directory = await this.#realRoots.join(root, path);
    let handle: FileHandle | undefined;
    try {
      handle = await open(toBytes(directory), OPEN_FLAGS);
      const location = this.#hasDescriptorPaths ? `${DESCRIPTORS}/${handle.fd}` : directory;
      if ((await realpath(toBytes(location), 'latin1')) !== directory)
        throw new Error(`${root}/${path} is behind a symbolic link`);
      await use(location, handle);
    } catch (error) {
      if (getErrnoCode(error) !== 'ENOENT') throw error;
    } finally {
      await handle?.close();
    }
  }
}
