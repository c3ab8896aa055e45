/**
 * The output directory of `dht export`. It starts empty and gets no links, so no path can lead out of it. Files are
 * written in `_dht/partial` and renamed when they are durable.
 */
import { appendFileSync, lstatSync, renameSync } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isWellKnownSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import { EXPORT_RESERVED_NAME, type ExportDirectory, type ExportFile } from '../../../common/ports/offline-export.ts';
import { isWithinDirectory } from './file-walk.ts';
import { makeDirectory } from '../disk/make-directory.ts';

/** Like the files of a data directory. They may hold decrypted data. */
const FILE_MODE = 0o640;
/** Errors that concern one path rather than the volume. */
const PATH_ERROR_CODES: readonly unknown[] = ['EEXIST', 'ENOTDIR', 'ENAMETOOLONG', 'EINVAL', 'EILSEQ'];

/** @throws DhtError DHT_ERR_SETTING_INVALID unless the directory is missing or empty, and outside the others. */
export async function checkExportDirectory(directory: string, dataDirectories: readonly string[]): Promise<void> {
  const reject = (problem: string): never => {
    throw new DhtError('DHT_ERR_SETTING_INVALID', `the output directory ${directory} ${problem}`);
  };
  const names = await fs.readdir(directory).catch((error: NodeJS.ErrnoException) => {
    return error.code === 'ENOENT' ? [] : reject(`cannot be used: ${error.message}`);
  });
  const realPath = await resolveLinks(directory);
  for (const dataDirectory of dataDirectories)
    if (isWithinDirectory(realPath, await resolveLinks(dataDirectory))) reject(`must be outside ${dataDirectory}`);
  if (!names.every(isWellKnownSystemEntry)) reject('is not empty');
}

/** Resolves the links in the part of the path that exists. */
async function resolveLinks(file: string): Promise<string> {
  const absolute = path.resolve(file);
  return await fs
    .realpath(absolute)
    .catch(async () => path.join(await resolveLinks(path.dirname(absolute)), path.basename(absolute)));
}

export class NodeExportDirectory implements ExportDirectory {
  readonly #root: string;
  readonly #partialDirectory: string;
  readonly #manifest: fs.FileHandle;
  #fileCount = 0;

  /** Fails if another export has claimed the directory. */
  static async create(directory: string): Promise<NodeExportDirectory> {
    const root = path.resolve(directory);
    const partialDirectory = path.join(root, EXPORT_RESERVED_NAME, 'partial');
    await makeDirectory(partialDirectory);
    const manifest = await fs.open(path.join(root, EXPORT_RESERVED_NAME, 'manifest.jsonl'), 'ax', FILE_MODE);
    return new NodeExportDirectory(root, partialDirectory, manifest);
  }

  private constructor(root: string, partialDirectory: string, manifest: fs.FileHandle) {
    this.#root = root;
    this.#partialDirectory = partialDirectory;
    this.#manifest = manifest;
  }

  async createFile(): Promise<ExportFile> {
    const partialPath = path.join(this.#partialDirectory, String(this.#fileCount++));
    const handle = await fs.open(partialPath, 'ax', FILE_MODE);
    return {
      append: (bytes) => handle.appendFile(bytes),
      commit: async (segments, modifiedMs) => {
        await handle.utimes(new Date(modifiedMs), new Date(modifiedMs));
        await handle.sync();
        return (await this.makeDirectory(segments.slice(0, -1))) && this.#moveIfFree(partialPath, segments);
      },
      close: async () => {
        await handle.close();
        await fs.rm(partialPath, { force: true });
      },
    };
  }

  makeDirectory(segments: readonly string[]): Promise<boolean> {
    return makeDirectory(path.join(this.#root, ...segments)).then(() => true, ignorePathError);
  }

  appendToManifest(line: string): void {
    appendFileSync(this.#manifest.fd, `${line}\n`);
  }

  async close(): Promise<void> {
    await this.#manifest.sync().finally(() => this.#manifest.close());
    await fs.rm(this.#partialDirectory, { recursive: true });
  }

  /** Synchronous, so that two names that a file system treats as equal cannot both pass the check. */
  #moveIfFree(partialPath: string, segments: readonly string[]): boolean {
    const target = path.join(this.#root, ...segments);
    try {
      if (lstatSync(target, { throwIfNoEntry: false }) !== undefined) return false;
      renameSync(partialPath, target);
      return true;
    } catch (error) {
      return ignorePathError(error);
    }
  }
}

function ignorePathError(error: unknown): false {
  if (PATH_ERROR_CODES.includes(getErrnoCode(error))) return false;
  throw error;
}
