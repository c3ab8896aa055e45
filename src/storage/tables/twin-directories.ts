/**
 * Keeps the two copies of each file in separate directories, and tracks which directory has which file.
 *
 *   NAME/     the home of the `.a` copies. Format 12 may have both copies here.
 *   NAME-b/   the home of the `.b` copies
 *   NAME-a2/, NAME-b2/, ...   the successors of homes that could not be listed or changed
 *
 * New files go to their home. A file elsewhere stays readable until a repair has copied it there.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { removeIfExists } from '../io/disk-errors.ts';
import { isUnreadable } from '../io/unreadable.ts';

export const REPLACEMENT_SUFFIX = '.tmp';
/** Beyond this many failures of a home in one process, the drive itself is failing. */
const MAX_FAILURES = 16;

type Copy = 'a' | 'b';

interface Folder {
  readonly path: string;
  readonly copy: Copy;
  readonly version: number;
  /** Includes files whose creation has been attempted. */
  readonly names: Set<string>;
  exists: boolean;
}

function getCopy(name: string): Copy {
  return /\.b(\.tmp)?$/.test(name) ? 'b' : 'a';
}

export function getTwinName(name: string): string {
  return name.replace(/[ab](\.tmp)?$/, getCopy(name) === 'a' ? 'b' : 'a');
}

/** Whether the path, or a directory above it, is gone or has the wrong type. */
export function isAbsent(error: unknown): boolean {
  return ['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP'].includes(String(getErrnoCode(error)));
}

/** That is damage if it affects one copy. If it affects both, the process runs as the wrong user. */
export function isDenied(error: unknown): boolean {
  return ['EACCES', 'EPERM'].includes(String(getErrnoCode(error)));
}

function isDamage(error: unknown): boolean {
  return isAbsent(error) || isDenied(error) || isUnreadable(error);
}

/** A single media error may be a fault of the cable or controller. */
function retryOnce<T>(operation: () => Promise<T>): Promise<T> {
  return operation().catch((error: unknown) => {
    if (!isUnreadable(error)) throw error;
    return operation();
  });
}

export class TwinDirectories {
  /** Why the last scan could not list a directory. */
  scanErrors: readonly unknown[] = [];
  onDamage: ((detail: string) => void) | null = null;
  readonly #disk: Disk;
  readonly #base: string;
  #homes: Record<Copy, Folder>;
  /** Former homes, newest first. */
  #retired: Folder[] = [];
  #failures = 0;

  constructor(disk: Disk, base: string) {
    this.#disk = disk;
    this.#base = base;
    this.#homes = { a: this.#createFolder('a', 1), b: this.#createFolder('b', 1) };
  }

  /** In order of precedence. A `.b` file in the first one is from an older release, which may have run last. */
  get #folders(): Folder[] {
    return [this.#homes.a, this.#homes.b, ...this.#retired];
  }

  /** Lists the directories, and writes nothing. */
  async scan(): Promise<void> {
    const homes = { a: this.#createFolder('a', 1), b: this.#createFolder('b', 1) };
    const listed: Folder[] = [];
    const errors = [];
    for (const folder of await this.#findFolders()) {
      try {
        for (const name of await retryOnce(() => this.#disk.list(folder.path))) folder.names.add(name);
        listed.unshift((homes[folder.copy] = { ...folder, exists: true }));
      } catch (error) {
        if (!isDamage(error)) throw error;
        errors.push(error);
        homes[folder.copy] = this.#createFolder(folder.copy, folder.version + 1);
      }
    }
    this.#homes = homes;
    this.#retired = listed.filter((folder) => folder !== homes[folder.copy]);
    this.scanErrors = errors;
  }

  listNames(): Set<string> {
    return new Set(this.#folders.flatMap(({ names }) => [...names]));
  }

  getPath(name: string): string {
    return `${this.#locate(name).path}/${name}`;
  }

  /** Whether the file is anywhere but in its home, or only its twin exists. */
  isMisplaced(name: string): boolean {
    const holders = this.#listHolders(name);
    if (holders.length === 0) return this.#listHolders(getTwinName(name)).length > 0;
    return holders.some((folder) => folder !== this.#homes[getCopy(name)]);
  }

  /** Creates the file in its home, or in a new home if that is damaged. */
  async create(name: string): Promise<DiskFile> {
    const home = this.#homes[getCopy(name)];
    return (await this.#attempt(home, () => this.#createInHome(name))) ?? (await this.#createInHome(name));
  }

  /** Leaves the file behind if it cannot be removed. */
  remove(name: string): Promise<void> {
    return this.#removeFrom(this.#listHolders(name), name);
  }

  async #removeFrom(folders: readonly Folder[], name: string): Promise<void> {
    for (const folder of folders) {
      await this.#attempt(folder, () => removeIfExists(this.#disk, `${folder.path}/${name}`));
      folder.names.delete(name);
      if (folder.names.size === 0 && this.#retired.includes(folder))
        await this.#disk.removeDirectory(folder.path).catch(() => undefined);
    }
  }

  /**
   * Renames a file's replacement over it, and removes the file from the other directories.
   *
   * @throws DhtError DHT_ERR_DATA_DAMAGED if the directory is damaged. A new replacement will go to another one.
   */
  async replace(name: string): Promise<void> {
    const source = name + REPLACEMENT_SUFFIX;
    const folder = this.#locate(source);
    const others = this.#listHolders(name).filter((other) => other !== folder);
    const rename = (): Promise<void> => this.#disk.rename(`${folder.path}/${source}`, `${folder.path}/${name}`);
    const isRenamed = (await this.#attempt(folder, rename)) !== null;
    if (isRenamed && folder.names.delete(source)) folder.names.add(name);
    if (!isRenamed || (others.length > 0 && !(await this.#sync(folder))))
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `cannot replace ${name} in ${folder.path}`);
    await this.#removeFrom(others, name);
  }

  /** Makes the names durable. Succeeds if one directory is damaged, but not if all are. */
  async sync(): Promise<void> {
    const folders = this.#folders.filter((each) => (this.#retired.includes(each) ? each.names.size > 0 : each.exists));
    const results = [];
    for (const folder of folders) results.push(await this.#sync(folder));
    if (results.length > 0 && !results.includes(true))
      throw new Error(`No directory of the index in ${this.#base} can be synced`);
  }

  /** Returns false if the directory is damaged. A failed fsync of one that is readable is a failure of the drive. */
  async #sync(folder: Folder): Promise<boolean> {
    try {
      await this.#disk.syncDirectory(folder.path);
      return true;
    } catch (error) {
      if (isUnreadable(error) && (await this.#disk.list(folder.path).catch(() => null)) !== null) throw error;
      await this.#handleError(folder, error);
      return false;
    }
  }

  #listHolders(name: string): Folder[] {
    return this.#folders.filter(({ names }) => names.has(name));
  }

  #locate(name: string): Folder {
    return this.#listHolders(name)[0] ?? this.#homes[getCopy(name)];
  }

  #createFolder(copy: Copy, version: number): Folder {
    const suffix = version > 1 ? `-${copy}${version}` : { a: '', b: '-b' }[copy];
    return { path: this.#base + suffix, copy, version, names: new Set(), exists: false };
  }

  /** Returns the directories that the parent has, oldest first, without their contents. */
  async #findFolders(): Promise<Folder[]> {
    const parent = this.#base.slice(0, this.#base.lastIndexOf('/'));
    const folders = (await this.#disk.list(parent)).flatMap((name) => {
      const [, copy = 'a', version] = /-([ab])(\d+)?$/.exec(name) ?? [];
      const folder = this.#createFolder(copy as Copy, Number(version ?? 1));
      return folder.path === `${parent}/${name}` ? [folder] : [];
    });
    return folders.sort((first, second) => first.version - second.version);
  }

  async #createInHome(name: string): Promise<DiskFile> {
    const twin = getTwinName(name);
    const [home, other] = [this.#homes[getCopy(name)], this.#homes[getCopy(twin)]];
    const toPath = (each: string): string => `${other.path}/${each}`;
    if (!home.exists) await this.#disk.makeDirectory(home.path, [other.path, ...[...other.names].map(toPath)]);
    home.exists = true;
    home.names.add(name);
    const apartFrom = [other.path, toPath(twin), toPath(twin + REPLACEMENT_SUFFIX)];
    return await this.#disk.open(`${home.path}/${name}`, 'create', { apartFrom });
  }

  /** Returns null if the operation fails because of damage. */
  async #attempt<T>(folder: Folder, operation: () => Promise<T>): Promise<T | null> {
    try {
      return await retryOnce(operation);
    } catch (error) {
      await this.#handleError(folder, error);
      return null;
    }
  }

  /** Gives a damaged home a successor, and rethrows any error but damage. */
  async #handleError(folder: Folder, error: unknown): Promise<void> {
    if (!isDamage(error)) throw error;
    const found = await this.#findFolders();
    if (folder !== this.#homes[folder.copy]) return;
    // Without any directory, more than one copy is gone, and possibly the whole drive.
    if (found.length === 0 || ++this.#failures > MAX_FAILURES) throw error;
    this.onDamage?.(`${folder.path} is damaged or missing (${String(getErrnoCode(error))}); replacing it`);
    if (found.some(({ path }) => path === folder.path)) {
      this.#retired.unshift(folder);
      this.#homes[folder.copy] = this.#createFolder(folder.copy, folder.version + 1);
    } else {
      folder.exists = false;
      folder.names.clear();
    }
  }
}
