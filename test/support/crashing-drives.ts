/** MinIO's drives in memory, with a process that can be killed and a power supply that can fail. */
import { posix } from 'node:path';
import type { ConversionState } from '../../src/migration/conversion/conversion-state.ts';
import type { FileRemover } from '../../src/common/ports/file-remover.ts';
import {
  UnreadableFileError,
  type DirectoryEntry,
  type FileKind,
  type FileStatus,
  type ReadOnlyFile,
  type ReadOnlyFiles,
} from '../../src/common/ports/read-only-files.ts';
import { fromByteString, toByteString } from '../../src/migration/sources/minio-volume/codecs.ts';
import type { MemoryFiles } from './minio-volume-builder.ts';

type Entry = Buffer | 'other' | Set<string>;

export class KilledError extends Error {}

export class CrashingDrives implements ReadOnlyFiles, FileRemover {
  /** By full path. A directory is the set of its names. */
  readonly entries = new Map<string, Entry>([['/', new Set()]]);
  /** Files that cannot be deleted. */
  readonly immutable = new Set<string>();
  /** The process is dead once this reaches zero. */
  stepsLeft = Infinity;
  state: ConversionState;
  #durableState: ConversionState;
  #unsynced = new Map<string, Entry>();

  constructor(state: ConversionState, source?: MemoryFiles) {
    this.state = this.#durableState = state;
    if (source !== undefined) this.load(source);
  }

  load(source: MemoryFiles): void {
    for (const [path, entry] of source.entries)
      if (!this.entries.has(path) || Buffer.isBuffer(entry))
        this.add(path, entry === 'directory' ? new Set() : (entry as Entry));
  }

  add(path: string, entry: Entry): void {
    if (!this.entries.has(posix.dirname(path))) this.add(posix.dirname(path), new Set());
    (this.entries.get(posix.dirname(path)) as Set<string>).add(posix.basename(path));
    this.entries.set(path, entry);
  }

  listFiles(): string[] {
    return [...this.entries].flatMap(([path, entry]) => (entry instanceof Set ? [] : path)).sort();
  }

  /** @throws KilledError */
  step(): void {
    if (this.stepsLeft-- <= 0) throw new KilledError();
  }

  /** Each deletion that is not durable comes back or not, independently of the others. */
  cutPower(isLost: () => boolean): void {
    for (const [path, entry] of [...this.#unsynced].sort(([a], [b]) => a.length - b.length))
      if (this.entries.has(posix.dirname(path)) && isLost()) this.add(path, entry instanceof Set ? new Set() : entry);
    this.#unsynced.clear();
    this.state = this.#durableState = isLost() ? this.#durableState : this.state;
  }

  readonly saveState = (state: ConversionState): Promise<ConversionState> =>
    Promise.try(() => {
      this.step();
      this.state = state;
      this.step();
      return (this.#durableState = state);
    });

  removeFile(root: string, path: string): Promise<void> {
    return Promise.try(() => {
      const file = this.#resolve(root, path);
      if (this.entries.get(file) instanceof Set || this.immutable.has(file)) throw new Error('EPERM');
      this.#remove(file);
    });
  }

  removeEmptyDirectory(root: string, path: string): Promise<boolean> {
    return Promise.try(() => {
      const directory = this.#resolve(root, path);
      const entry = this.entries.get(directory) ?? new Set();
      const isEmpty = entry instanceof Set && entry.size === 0;
      if (isEmpty) this.#remove(directory);
      return isEmpty;
    });
  }

  syncDirectory(root: string, path: string): Promise<void> {
    return Promise.try(() => {
      this.step();
      const directory = this.#resolve(root, path);
      if (!this.entries.has(directory)) return;
      for (const file of this.#unsynced.keys()) if (posix.dirname(file) === directory) this.#unsynced.delete(file);
    });
  }

  list(root: string, path: string): Promise<ReadonlyMap<string, FileKind> | null> {
    return Promise.try(() => {
      const directory = this.#resolve(root, path);
      const names = this.entries.get(directory);
      if (!(names instanceof Set)) return null;
      return new Map([...names].map((name) => [toByteString(name), toKind(this.entries.get(`${directory}/${name}`))]));
    });
  }

  async *readDirectory(root: string, directory: string): AsyncGenerator<readonly DirectoryEntry[]> {
    yield [...((await this.list(root, directory)) ?? [])];
  }

  stat(root: string, path: string): Promise<FileStatus | null> {
    return Promise.try(() => {
      const entry = this.entries.get(this.#resolve(root, path));
      const size = Buffer.isBuffer(entry) ? entry.length : 0;
      const status = { isLink: false, modifiedMs: 0, size, allocatedBytes: size, stamp: String(size) };
      return entry === undefined ? null : { kind: toKind(entry), ...status };
    });
  }

  async open(root: string, path: string): Promise<ReadOnlyFile | null> {
    const bytes = this.entries.get(this.#resolve(root, path));
    const status = await this.stat(root, path);
    if (status === null) return null;
    if (!Buffer.isBuffer(bytes)) throw new UnreadableFileError('not a regular file');
    const read = (offset: number, length: number): Promise<Buffer> =>
      Promise.resolve(bytes.subarray(offset, offset + length));
    return { status, read, close: () => Promise.resolve() };
  }

  #remove(path: string): void {
    const entry = this.entries.get(path);
    if (entry === undefined) return;
    this.step();
    this.#unsynced.set(path, entry);
    this.entries.delete(path);
    (this.entries.get(posix.dirname(path)) as Set<string>).delete(posix.basename(path));
  }

  #resolve(root: string, path: string): string {
    return path === '' ? root : `${root}/${fromByteString(path)}`;
  }
}

function toKind(entry: Entry | undefined): FileKind {
  return entry instanceof Set ? 'directory' : Buffer.isBuffer(entry) ? 'file' : 'other';
}
