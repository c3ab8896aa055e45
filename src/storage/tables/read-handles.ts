/** Opens files on demand, and closes the least recently used. */
import type { Disk, DiskFile } from '../../common/ports/disk.ts';

/** An evicted file stays open until its reads in flight have ended. */
const MAX_OPEN_FILES = 256;

interface Handle {
  readonly file: Promise<DiskFile>;
  readers: number;
}

export class ReadHandles {
  readonly #disk: Disk;
  readonly #openFilesMax: number;
  /** Least recently used first. */
  readonly #handles = new Map<string, Handle>();

  constructor(disk: Disk, openFilesMax = Infinity) {
    this.#disk = disk;
    this.#openFilesMax = Math.min(MAX_OPEN_FILES, openFilesMax);
  }

  async read(path: string, position: number, length: number): Promise<Buffer> {
    const handle = this.#acquire(path);
    try {
      return await (await handle.file).read(position, length);
    } catch (error) {
      if (this.#handles.get(path) === handle) this.#handles.delete(path);
      throw error;
    } finally {
      if (--handle.readers === 0 && this.#handles.get(path) !== handle) await closeHandle(handle);
    }
  }

  /** Makes the next read open the path again. Never rejects. */
  async evict(path: string): Promise<void> {
    const handle = this.#handles.get(path);
    this.#handles.delete(path);
    if (handle?.readers === 0) await closeHandle(handle);
  }

  async evictAll(): Promise<void> {
    await Promise.all([...this.#handles.keys()].map((path) => this.evict(path)));
  }

  #acquire(path: string): Handle {
    const handle = this.#handles.get(path) ?? {
      file: this.#disk.open(path, 'read', { keepsAccessTime: true }),
      readers: 0,
    };
    handle.readers++;
    this.#handles.delete(path);
    this.#handles.set(path, handle);
    if (this.#handles.size > this.#openFilesMax) void this.evict(this.#handles.keys().next().value as string);
    return handle;
  }
}

function closeHandle(handle: Handle): Promise<void> {
  return handle.file.then((file) => file.close()).catch(() => undefined);
}
