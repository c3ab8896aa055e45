/**
 * Resumable downloads. Data is written to a partial file, `.NAME.VERSION.dht-part`, in the target directory and
 * renamed into place when complete. An existing target keeps its owner and permissions. If a rename cannot preserve
 * those, or the target has other hard links, the target is overwritten in place instead.
 *
 * VERSION is the `x-dht-version` token. Storing it in the file name prevents a resumed download from mixing versions,
 * without a separate metadata file. Concurrent downloads of one version write the same bytes at the same offsets. If
 * the version is not valid in a file name, a random string is used and the download cannot be resumed.
 *
 * Partial files are recognized only by their names. To avoid confusion with real files, objects are never
 * saved under such a name, and directory uploads skip such files.
 */
import { hash, randomBytes } from 'node:crypto';
import type { Stats } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import type { FileTarget, OpenFile, PartialFile } from '../../../common/ports/local-files.ts';
import { openForReading, FILE_CHUNK_BYTES, readFileChunk } from './open-file.ts';
import { SavedFiles } from './saved-files.ts';

const VERSION_PATTERN = /^[0-9A-Za-z-]{1,80}$/;
const NO_VERSION_PREFIX = 'untagged~';
const PARTIAL_SUFFIX = '.dht-part';
/** Longer base names are truncated and hashed to keep the partial file name, with its version, within 255 bytes. */
const MAX_BASE_LENGTH = 40;
const HASH_DIGITS = 8;
const PERMISSION_MASK = 0o777;

/**
 * Resolves the absolute target path. "create" creates missing parent directories; "lookup" returns null if one is
 * missing. Throws if the path is not a valid target.
 */
export type ResolveTargetPath = (mode: 'lookup' | 'create') => Promise<string | null>;

export function isPartialDownloadName(name: string): boolean {
  return name.startsWith('.') && name.endsWith(PARTIAL_SUFFIX);
}

export class NodeFileTarget implements FileTarget {
  readonly path: string;
  readonly #resolvePath: ResolveTargetPath;
  readonly #savedFiles: SavedFiles;
  /** Common prefix of this target's partial file names. */
  readonly #prefix: string;

  /**
   * @param displayPath - The path as shown to the user.
   * @param savedFiles - The files saved by the same command.
   */
  constructor(displayPath: string, resolvePath: ResolveTargetPath, savedFiles = new SavedFiles()) {
    this.path = displayPath;
    this.#resolvePath = resolvePath;
    this.#savedFiles = savedFiles;
    const base = path.basename(displayPath);
    const shortBase =
      base.length <= MAX_BASE_LENGTH
        ? base
        : [
            base.slice(0, MAX_BASE_LENGTH - HASH_DIGITS).toWellFormed(),
            hash('sha256', base, 'hex').slice(0, HASH_DIGITS),
          ].join('~');
    this.#prefix = `.${shortBase}.`;
  }

  async findPartialVersion(): Promise<string | null> {
    const file = await this.#resolveTarget('lookup');
    return file === null ? null : ((await this.#listVersions(path.dirname(file)))[0] ?? null);
  }

  async openPartial(version: string): Promise<PartialFile> {
    const file = (await this.#resolveTarget('create')) ?? this.path;
    const directory = path.dirname(file);
    return await this.#savedFiles.runExclusive(async () => {
      for (const other of await this.#listVersions(directory)) {
        if (other !== version) await fs.rm(path.join(directory, this.#formatPartialName(other)), { force: true });
      }
      let partialPath = path.join(directory, this.#formatPartialName(version));
      if (!VERSION_PATTERN.test(version) || (await this.#savedFiles.findDisplayPath(partialPath)) !== null)
        partialPath = path.join(directory, this.#formatPartialName(NO_VERSION_PREFIX + randomBytes(6).toString('hex')));
      return await NodePartialFile.open(partialPath, { file, displayPath: this.path, savedFiles: this.#savedFiles });
    });
  }

  async #resolveTarget(mode: 'lookup' | 'create'): Promise<string | null> {
    const file = await this.#resolvePath(mode);
    const name = path.basename(file ?? '');
    if (isPartialDownloadName(name))
      throw new Error(`${name} is reserved for partial downloads; use -o with another name`);
    return file;
  }

  #formatPartialName(version: string): string {
    return this.#prefix + version + PARTIAL_SUFFIX;
  }

  /** Lists the versions of existing partial files, excluding those that this command is writing for other objects. */
  async #listVersions(directory: string): Promise<readonly string[]> {
    const versions: string[] = [];
    for (const name of await fs.readdir(directory)) {
      if (!name.startsWith(this.#prefix) || !name.endsWith(PARTIAL_SUFFIX)) continue;
      const version = name.slice(this.#prefix.length, -PARTIAL_SUFFIX.length);
      if (
        VERSION_PATTERN.test(version) &&
        (await this.#savedFiles.findDisplayPath(path.join(directory, name))) === null
      )
        versions.push(version);
    }
    return versions;
  }
}

/** The final destination of a partial file. */
interface Target {
  readonly file: string;
  /** The path as shown to the user. */
  readonly displayPath: string;
  readonly savedFiles: SavedFiles;
}

class NodePartialFile implements PartialFile {
  readonly size: number;
  readonly #partialPath: string;
  readonly #targetPath: string;
  readonly #displayPath: string;
  readonly #savedFiles: SavedFiles;
  readonly #handle: fs.FileHandle;
  #offset: number;

  private constructor(
    partialPath: string,
    { file, displayPath, savedFiles }: Target,
    handle: fs.FileHandle,
    size: number,
  ) {
    this.#partialPath = partialPath;
    this.#targetPath = file;
    this.#displayPath = displayPath;
    this.#savedFiles = savedFiles;
    this.#handle = handle;
    this.size = size;
    this.#offset = size;
  }

  static async open(partialPath: string, target: Target): Promise<NodePartialFile> {
    // Reject anything but a regular file, because opening a symlink would write to its target.
    const partialStats = await fs.lstat(partialPath).catch(() => null);
    if (partialStats?.isFile() === false) throw new Error(`${partialPath} exists and is not a regular file`);
    const targetStats = await statIfExists(target.file);
    if (targetStats !== null) await fs.access(target.file, fs.constants.W_OK);
    // The new content must not be more widely readable than the file it replaces.
    const handle = await fs.open(
      partialPath,
      partialStats === null ? 'wx+' : 'r+',
      (targetStats?.mode ?? 0o666) & PERMISSION_MASK,
    );
    await target.savedFiles.add(partialPath, target.displayPath);
    return new NodePartialFile(partialPath, target, handle, (await handle.stat()).size);
  }

  openExisting(): Promise<OpenFile> {
    return openForReading(this.#partialPath, this.size);
  }

  async append(bytes: Uint8Array): Promise<void> {
    await writeChunk(this.#handle, this.#offset, bytes);
    this.#offset += bytes.length;
  }

  async finish(): Promise<void> {
    try {
      await this.#savedFiles.runExclusive(() => this.#replaceTarget());
    } finally {
      await this.#handle.close();
    }
  }

  async #replaceTarget(): Promise<void> {
    const other = await this.#savedFiles.findDisplayPath(this.#targetPath);
    if (other !== null) {
      await this.#delete();
      throw new Error(
        `${this.#displayPath} would overwrite ${other}, because both names refer to the same file; use -o FILE`,
      );
    }
    const targetStats = await statIfExists(this.#targetPath);
    if ((targetStats === null || (await this.#copyAttributes(targetStats))) && (await this.#renameIntoPlace())) return;
    await this.#overwriteInPlace();
    await this.#savedFiles.add(this.#targetPath, this.#displayPath);
    await this.#delete();
  }

  /**
   * Copies the target's owner and mode to the partial file. Returns false if that fails or the target has other hard
   * links.
   */
  async #copyAttributes({ nlink, uid, gid, mode }: Stats): Promise<boolean> {
    if (nlink > 1) return false;
    try {
      const partialStats = await this.#handle.stat();
      if (partialStats.uid !== uid || partialStats.gid !== gid) await this.#handle.chown(uid, gid);
      await this.#handle.chmod(mode & PERMISSION_MASK);
      return true;
    } catch {
      return false;
    }
  }

  /** Returns false if the target is a mount point, as with a file bind-mounted into a container. */
  async #renameIntoPlace(): Promise<boolean> {
    try {
      await fs.rename(this.#partialPath, this.#targetPath);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EBUSY') return false;
      throw error;
    }
  }

  async #overwriteInPlace(): Promise<void> {
    const target = await fs.open(this.#targetPath, 'r+');
    try {
      for (let offset = 0; offset < this.#offset;) {
        const chunk = await readFileChunk(this.#handle, offset, Math.min(FILE_CHUNK_BYTES, this.#offset - offset));
        if (chunk.length === 0) throw new Error(`${this.#partialPath} was truncated`);
        await writeChunk(target, offset, chunk);
        offset += chunk.length;
      }
      await target.truncate(this.#offset);
    } catch (error) {
      throw new Error(`${(error as Error).message}; the complete download is in ${this.#partialPath}`, {
        cause: error,
      });
    } finally {
      await target.close();
    }
  }

  async abandon(mode: 'keep' | 'drop'): Promise<void> {
    await this.#handle.close();
    if (mode === 'drop') await this.#delete();
    else await this.#savedFiles.remove(this.#partialPath);
  }

  /** Unregisters the partial file before deleting it, because a new file may reuse its inode. */
  async #delete(): Promise<void> {
    await this.#savedFiles.remove(this.#partialPath);
    await fs.rm(this.#partialPath, { force: true });
  }
}

async function writeChunk(handle: fs.FileHandle, position: number, bytes: Uint8Array): Promise<void> {
  for (let written = 0; written < bytes.length;) {
    written += (await handle.write(bytes, written, bytes.length - written, position + written)).bytesWritten;
  }
}

async function statIfExists(file: string): Promise<Stats | null> {
  return await fs.stat(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
}
