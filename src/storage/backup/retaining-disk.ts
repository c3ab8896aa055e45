/**
 * Postpones the deletion of files, for a backup or for plain copies. To the store, a *retained* file is deleted: it is
 * not listed and cannot be opened. Other programs still find it. After a crash, it is a leftover like that of any
 * unlink that was not durable.
 *
 * Source: protocol#backup, protocol#plain-copies.
 */
import type { Disk, DiskFile, DiskLock, DiskSpace, OpenHints, FileIdScope } from '../../common/ports/disk.ts';
import { removeIfExists, withFile } from '../io/disk-errors.ts';

export class RetainingDisk implements Disk {
  /** Selects the files to retain, by path. Null for none. */
  retains: ((path: string) => boolean) | null = null;
  /** The total size of the retained files. Hard links count separately. */
  retainedBytes = 0;
  readonly #disk: Disk;
  /** The size of each retained file, by path. */
  readonly #retained = new Map<string, number>();
  readonly #removalsInFlight = new Map<string, Promise<void>>();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  get retainedCount(): number {
    return this.#retained.size;
  }

  listRetained(): Iterable<string> {
    return this.#retained.keys();
  }

  /** Deletes a retained file. Disk errors propagate, and it then stays retained. */
  release(path: string): Promise<void> {
    const remove = async (): Promise<void> => {
      await removeIfExists(this.#disk, path).finally(() => this.#removalsInFlight.delete(path));
      this.retainedBytes -= this.#retained.get(path) ?? 0;
      this.#retained.delete(path);
    };
    if (this.#retained.has(path) && !this.#removalsInFlight.has(path)) this.#removalsInFlight.set(path, remove());
    return this.#removalsInFlight.get(path) ?? Promise.resolve();
  }

  remove(path: string): Promise<void> {
    return this.#useExisting(path, () => (this.retains?.(path) === true ? this.retain(path) : this.#disk.remove(path)));
  }

  /** Also updates the size of a retained file that has been replaced. */
  async retain(path: string): Promise<void> {
    const bytes = await withFile(this.#disk, path, (file) => file.size()).catch(() => 0);
    if (bytes === null || this.retains?.(path) !== true) return await this.#disk.remove(path);
    this.retainedBytes += bytes - (this.#retained.get(path) ?? 0);
    this.#retained.set(path, bytes);
  }

  list(path: string): Promise<string[]> {
    if (this.#retained.size === 0) return this.#disk.list(path);
    return this.#disk.list(path).then((names) => names.filter((name) => !this.#retained.has(`${path}/${name}`)));
  }

  open(path: string, mode: 'create' | 'read' | 'update', hints?: OpenHints): Promise<DiskFile> {
    const open = (): Promise<DiskFile> => this.#disk.open(path, mode, hints);
    return mode === 'create' ? this.#useVacant(path, open) : this.#useExisting(path, open);
  }

  readFile(path: string): Promise<Buffer> {
    return this.#useExisting(path, () => this.#disk.readFile(path));
  }

  getFileId(path: string, scope?: FileIdScope): Promise<string> {
    return this.#useExisting(path, () => this.#disk.getFileId(path, scope));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#useExisting(from, () => this.#useVacant(to, () => this.#disk.rename(from, to)));
  }

  link(from: string, to: string): Promise<void> {
    return this.#useExisting(from, () => this.#useVacant(to, () => this.#disk.link(from, to)));
  }

  makeDirectory(path: string, apartFrom?: readonly string[]): Promise<void> {
    return this.#disk.makeDirectory(path, apartFrom);
  }

  removeDirectory(path: string): Promise<void> {
    return this.#disk.removeDirectory(path);
  }

  syncDirectory(path: string): Promise<void> {
    return this.#disk.syncDirectory(path);
  }

  getSpace(path: string): Promise<DiskSpace> {
    return this.#disk.getSpace(path);
  }

  lock(directory: string): Promise<DiskLock> {
    return this.#disk.lock(directory);
  }

  #useExisting<T>(path: string, use: () => Promise<T>): Promise<T> {
    if (!this.#retained.has(path)) return use();
    return Promise.reject(Object.assign(new Error(`ENOENT: ${path} has been deleted`), { code: 'ENOENT' }));
  }

  #useVacant<T>(path: string, use: () => Promise<T>): Promise<T> {
    return this.#retained.has(path) ? this.release(path).then(use) : use();
  }
}
