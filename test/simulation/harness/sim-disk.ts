/**
 * The disk of one simulated machine. It outlives the machine's processes, and `boot` returns a `Disk` for each new
 * process. `crash` simulates a power failure: unsynced writes are lost or torn (see SimFile), and each unsynced
 * directory change is independently kept or lost. `kill` ends only the process, so its writes stay readable but
 * unsynced. In both cases, the process's pending calls never complete and its lock is released.
 *
 * Each operation takes effect atomically after its configured latency. With zero latency no timer is used. Source:
 * [ALICE] "Persistence properties"; protocol#tests.
 */
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { Clock, Timer } from '../../../src/common/ports/clock.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace } from '../../../src/common/ports/disk.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { createSystemError } from './sim-error.ts';
import { SimFile } from './sim-file.ts';

export type SimDiskOperation =
  | 'read'
  | 'write'
  | 'sync'
  | 'truncate'
  | 'open'
  | 'rename'
  | 'link'
  | 'remove'
  | 'sync-directory'
  | 'list'
  | 'space'
  | 'lock'
  | 'make-directory'
  | 'remove-directory';

/** A substring or a pattern. */
export type PathFilter = string | RegExp;

export interface SimDiskDeps {
  readonly clock: Clock;
  readonly random: Random;
  /**
   * Called at the start of each operation with the number of operations so far. Used to inject faults at exact points.
   */
  readonly onOperation?: (operation: SimDiskOperation, count: number) => void;
}

export interface LatencyRange {
  readonly minMs: number;
  readonly maxMs: number;
}

export interface SimDiskOptions {
  readonly capacityBytes: number;
  /** Latency of file and directory syncs, in virtual milliseconds. */
  readonly syncLatency: LatencyRange;
  readonly otherLatency: LatencyRange;
}

/** A directory entry change, durable only once all affected directories are synced. */
interface EntryChange {
  readonly sets: readonly (readonly [path: string, file: SimFile | null])[];
  readonly unsyncedDirectories: Set<string>;
}

/** The durable contents of a disk at one point in time. */
export interface DiskSnapshot {
  readonly directories: readonly string[];
  /** Hard links share one buffer. */
  readonly files: readonly (readonly [path: string, content: Buffer])[];
}

/** Disk state owned by one process. */
interface ProcessState {
  isDead: boolean;
  readonly timers: Set<Timer>;
  readonly locks: Set<string>;
}

/** File name suffix of log segments. */
export const SEGMENT_SUFFIX = '.seg';

/** The files that hold object data. */
const BODY_PATH = /\/(staging|bodies|repair)\//;

export class SimDisk {
  readonly #deps: SimDiskDeps;
  readonly #options: SimDiskOptions;
  #watcher: { readonly operation: SimDiskOperation; readonly pathFilter: PathFilter; readonly run: () => void } | null =
    null;
  readonly #directories = new Set<string>();
  #durableEntries = new Map<string, SimFile>();
  #entries = new Map<string, SimFile>();
  #unsyncedChanges: EntryChange[] = [];
  #process: ProcessState = { isDead: true, timers: new Set(), locks: new Set() };
  #operationCount = 0;
  #capacityBytes: number;
  /** Maximum number of files and directories; 0 means unlimited. */
  totalInodes = 0;
  /** The space that each byte of a body file uses, so that a few small bodies can fill a volume of realistic size. */
  bodyScale = 1;
  /** The space that other programs use. */
  foreignBytes = 0;
  /** Added to the latency of each write to a body file. The log stays fast. */
  bodyWriteDelayMs = 0;
  /** Increases whenever the contents are wiped or replaced. */
  generation = 0;
  #faultCount = 0;
  readonly #fileIds = new WeakMap<SimFile, number>();
  #nextFileId = 1;
  readonly #corruptPaths = new Set<string>();
  readonly #corruptFiles = new WeakSet<SimFile>();
  #faults: {
    readonly operation: SimDiskOperation;
    readonly code: string;
    skip: number;
    readonly pathFilter: PathFilter;
  }[] = [];

  constructor(deps: SimDiskDeps, options: SimDiskOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#capacityBytes = options.capacityBytes;
  }

  /** Returns the `Disk` for a new process. Crashes the previous process if it is still running. */
  boot(): Disk {
    if (!this.#process.isDead) this.crash();
    this.#process = { isDead: false, timers: new Set(), locks: new Set() };
    return new DiskHandle(this, this.#process);
  }

  /** Kills the process. Completed writes stay in the page cache; pending operations are dropped. */
  kill(): void {
    this.#process.isDead = true;
    for (const timer of this.#process.timers) timer.cancel();
    this.#process.timers.clear();
  }

  /** Simulates a power failure. Unsynced changes are randomly kept, torn or lost. */
  crash(): void {
    this.kill();
    const { random } = this.#deps;
    for (const change of this.#unsyncedChanges) {
      if (random.intBelow(2) === 0) this.#applyTo(this.#durableEntries, change);
    }
    this.#unsyncedChanges = [];
    for (const file of new Set([...this.#durableEntries.values(), ...this.#entries.values()])) file.crash(random);
    // An undone rename can bring back the directory that it has emptied.
    for (const path of this.#durableEntries.keys()) this.makeDirectory(dirname(path));
    this.#entries = new Map(this.#durableEntries);
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.crash();
    this.generation++;
    this.#durableEntries.clear();
    this.#entries.clear();
    this.#directories.clear();
  }

  /** Fails one `operation` on a path containing `pathFilter` with error `code`. The first `skip` matches succeed. */
  failNext(operation: SimDiskOperation, code: string, skip = 0, pathFilter: PathFilter = ''): void {
    this.#faults.push({ operation, code, skip, pathFilter });
  }

  /** Returns the number of injected and out-of-space errors so far. */
  faultCount(): number {
    return this.#faultCount;
  }

  /** Cancels pending faults and restores the original capacity. */
  clearFaults(): void {
    this.#faults = [];
    this.#watcher = null;
    this.#capacityBytes = this.#options.capacityBytes;
  }

  /** Copies the durable contents, like a crash-consistent volume snapshot. */
  takeSnapshot(): DiskSnapshot {
    const directories = [...this.#directories];
    const contents = new Map([...this.#durableEntries.values()].map((file) => [file, file.durableContent()]));
    const files = [...this.#durableEntries].map(([path, file]) => [path, contents.get(file) as Buffer] as const);
    return { directories, files };
  }

  /** Simulates a power failure and restores the snapshot. */
  restore({ directories, files }: DiskSnapshot): void {
    this.wipe();
    for (const directory of directories) this.#directories.add(directory);
    const restored = new Map(files.map(([, content]) => [content, SimFile.fromContent(content)]));
    for (const [path, content] of files) this.#durableEntries.set(path, restored.get(content) as SimFile);
    this.#entries = new Map(this.#durableEntries);
  }

  usedBytes(): number {
    let bytes = this.foreignBytes;
    const counted = new Set<SimFile>();
    for (const [path, file] of this.#entries) {
      if (!counted.has(file)) bytes += file.size * this.#getScale(path);
      counted.add(file);
    }
    return bytes;
  }

  #getScale(path: string): number {
    return this.bodyScale !== 1 && BODY_PATH.test(path) ? this.bodyScale : 1;
  }

  /** Returns all files with their sizes, sorted by path. */
  files(): readonly (readonly [path: string, bytes: number])[] {
    return [...this.#entries].map(([path, file]) => [path, file.size] as const).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** Calls `run` after the next matching operation on a path containing `pathFilter`. Replaces any earlier watch. */
  watchNext(
    watcher: { readonly operation: SimDiskOperation; readonly pathFilter: PathFilter; readonly run: () => void } | null,
  ): void {
    this.#watcher = watcher;
  }

  setCapacity(capacityBytes: number): void {
    this.#capacityBytes = capacityBytes;
  }

  /** Resizes the volume so that this fraction is used (1 is full). Null restores the original capacity. */
  setUsedFraction(fraction: number | null): void {
    this.#capacityBytes = fraction === null ? this.#options.capacityBytes : Math.ceil(this.usedBytes() / fraction);
  }

  /** Corrupts one bit of a file. */
  flipBit(path: string, position: number, bit: number): void {
    const file = this.#entries.get(path);
    if (file === undefined) return;
    file.flipBit(position, bit);
    this.#markCorrupt(file);
  }

  /** Makes every read that includes this position of the file fail with EIO. */
  addBadSector(path: string, position: number): void {
    const file = this.open(path, 'read');
    file.badOffsets.push(position);
    this.#markCorrupt(file);
  }

  /** Durably cuts off the end of a file. */
  truncateFile(path: string, length: number): void {
    const file = this.open(path, 'read');
    file.truncate(length);
    file.markSynced(file.changeCount);
    this.#markCorrupt(file);
  }

  /** Durably removes one link to a file. */
  loseFile(path: string): void {
    this.remove(path);
    this.syncDirectory(path.slice(0, path.lastIndexOf('/')));
    this.#corruptPaths.add(path);
  }

  /** Records that a test has undone the corruption of a file. */
  markIntact(path: string): void {
    this.#corruptFiles.delete(this.open(path, 'read'));
  }

  #markCorrupt(file: SimFile): void {
    for (const [path, linked] of this.#entries) if (linked === file) this.#corruptPaths.add(path);
    this.#corruptFiles.add(file);
  }

  /** Whether an uncorrupted file exists at this path. */
  isIntact(path: string): boolean {
    const file = this.#entries.get(path);
    return file !== undefined && !this.#corruptFiles.has(file);
  }

  /** Returns the parent of the `bodies` directory, or an empty string if there is none. */
  findNodeDirectory(): string {
    for (const path of this.#directories) if (path.endsWith('/bodies')) return path.slice(0, -'/bodies'.length);
    return '';
  }

  /** Whether a corrupt file with this suffix still exists. */
  hasCorruptFile(suffix: string): boolean {
    return [...this.#entries].some(([path, file]) => path.endsWith(suffix) && this.#corruptFiles.has(file));
  }

  /** Whether a file whose path contains `pathPart` was ever corrupted. */
  isCorrupt(pathPart: string): boolean {
    return [...this.#corruptPaths].some((path) => path.includes(pathPart));
  }

  /** Reads at once, without faults. Returns null if there is no such file. */
  peek(path: string, position: number, length: number): Buffer | null {
    return this.#entries.get(path)?.read(position, length) ?? null;
  }

  /** Returns the current contents of the files whose path contains `pathPart`. */
  snapshot(pathPart = ''): ReadonlyMap<string, Buffer> {
    const paths = [...this.#entries.keys()].filter((path) => path.includes(pathPart)).sort();
    return new Map(paths.map((path) => [path, this.#entries.get(path)?.read(0, Infinity) ?? Buffer.alloc(0)]));
  }

  /** Runs `action` after the operation's latency if the process is still alive. Rejects if a fault is injected. */
  run<T>(
    process: ProcessState,
    operation: SimDiskOperation,
    path: string,
    action: () => T,
    onFault?: () => void,
  ): Promise<T> {
    if (!process.isDead) this.#deps.onOperation?.(operation, ++this.#operationCount);
    if (process.isDead) return new Promise(neverSettles);
    const fault = this.#takeFault(operation, path);
    return new Promise((resolve, reject) => {
      const finish = (): void => {
        if (fault !== null) {
          this.#faultCount++;
          onFault?.();
          reject(createDiskError(fault, operation));
          return;
        }
        try {
          resolve(action());
        } catch (error) {
          reject(error as Error);
        }
        this.#notifyWatcher(operation, path);
      };
      const isDelayed = this.bodyWriteDelayMs > 0 && operation === 'write' && BODY_PATH.test(path);
      const delayMs = this.#sampleLatencyMs(operation) + (isDelayed ? this.bodyWriteDelayMs : 0);
      if (delayMs === 0) {
        finish();
        return;
      }
      const timer: Timer = this.#deps.clock.after(delayMs, () => {
        process.timers.delete(timer);
        finish();
      });
      process.timers.add(timer);
    });
  }

  makeDirectory(path: string): void {
    const parts = path.split('/');
    for (let i = parts.length; i > 1; i--) this.#directories.add(parts.slice(0, i).join('/'));
  }

  list(path: string): string[] {
    const names = new Set<string>();
    const prefix = `${path}/`;
    for (const entry of [...this.#entries.keys(), ...this.#directories]) {
      if (entry.startsWith(prefix)) names.add(entry.slice(prefix.length).split('/', 1)[0] ?? '');
    }
    return [...names].sort();
  }

  open(path: string, mode: 'create' | 'read' | 'update'): SimFile {
    const existing = this.#entries.get(path);
    if (mode !== 'create') {
      if (existing === undefined) throw createDiskError('ENOENT', path);
      return existing;
    }
    if (existing !== undefined) throw createDiskError('EEXIST', path);
    if (!this.#directories.has(dirname(path))) throw createDiskError('ENOENT', path);
    if (this.totalInodes > 0 && this.#countInodes() >= this.totalInodes) throw createDiskError('ENOSPC', path);
    const file = new SimFile();
    this.#changeEntries([[path, file]]);
    return file;
  }

  rename(from: string, to: string): void {
    const file = this.#entries.get(from);
    if (file === undefined || !this.#directories.has(dirname(to))) throw createDiskError('ENOENT', from);
    this.#changeEntries([
      [from, null],
      [to, file],
    ]);
  }

  link(from: string, to: string): void {
    const file = this.#entries.get(from);
    if (file === undefined || !this.#directories.has(dirname(to))) throw createDiskError('ENOENT', from);
    if (this.#entries.has(to)) throw createDiskError('EEXIST', to);
    this.#changeEntries([[to, file]]);
  }

  getFileId(path: string): string {
    const file = this.open(path, 'read');
    if (!this.#fileIds.has(file)) this.#fileIds.set(file, this.#nextFileId++);
    return String(this.#fileIds.get(file));
  }

  remove(path: string): void {
    if (!this.#entries.has(path)) throw createDiskError('ENOENT', path);
    this.#changeEntries([[path, null]]);
  }

  /** As in a journaling file system, the changes that have emptied the directory become durable first. */
  removeDirectory(path: string): void {
    if (this.list(path).length > 0) throw createDiskError('ENOTEMPTY', path);
    this.syncDirectory(path);
    this.#directories.delete(path);
  }

  syncDirectory(path: string): void {
    if (!this.#directories.has(path)) throw createDiskError('ENOENT', path);
    this.#unsyncedChanges = this.#unsyncedChanges.filter((change) => {
      change.unsyncedDirectories.delete(path);
      if (change.unsyncedDirectories.size > 0) return true;
      this.#applyTo(this.#durableEntries, change);
      return false;
    });
  }

  space(): DiskSpace {
    const { totalInodes } = this;
    return {
      totalBytes: this.#capacityBytes,
      freeBytes: Math.max(0, this.#capacityBytes - this.usedBytes()),
      totalInodes,
      freeInodes: totalInodes === 0 ? 0 : Math.max(0, totalInodes - this.#countInodes()),
    };
  }

  write(file: SimFile, position: number, bytes: Buffer, path = ''): void {
    const growthBytes = (position + bytes.length - file.size) * this.#getScale(path);
    if (growthBytes > 0 && growthBytes > this.space().freeBytes) {
      this.#faultCount++;
      throw createDiskError('ENOSPC', 'write');
    }
    file.write(position, bytes);
  }

  lock(process: ProcessState, directory: string): DiskLock {
    if (!this.#directories.has(directory)) throw createDiskError('ENOENT', directory);
    if (process.locks.has(directory))
      throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is locked by a running process`);
    process.locks.add(directory);
    return {
      release: () => {
        process.locks.delete(directory);
        return Promise.resolve();
      },
    };
  }

  #countInodes(): number {
    return new Set(this.#entries.values()).size + this.#directories.size;
  }

  #changeEntries(sets: EntryChange['sets']): void {
    const change = { sets, unsyncedDirectories: new Set(sets.map(([path]) => dirname(path))) };
    this.#applyTo(this.#entries, change);
    this.#unsyncedChanges.push(change);
  }

  #applyTo(entries: Map<string, SimFile>, change: EntryChange): void {
    for (const [path, file] of change.sets) {
      if (file === null) entries.delete(path);
      else entries.set(path, file);
    }
  }

  #notifyWatcher(operation: SimDiskOperation, path: string): void {
    const watcher = this.#watcher;
    if (watcher === null || watcher.operation !== operation || !matchesPath(path, watcher.pathFilter)) return;
    this.#watcher = null;
    watcher.run();
  }

  #takeFault(operation: SimDiskOperation, path: string): string | null {
    if (this.#faults.length === 0) return null;
    const index = this.#faults.findIndex(
      (fault) => fault.operation === operation && matchesPath(path, fault.pathFilter),
    );
    const fault = this.#faults[index];
    if (fault === undefined) return null;
    if (fault.skip > 0) {
      fault.skip--;
      return null;
    }
    this.#faults.splice(index, 1);
    return fault.code;
  }

  #sampleLatencyMs(operation: SimDiskOperation): number {
    const isSync = operation === 'sync' || operation === 'sync-directory';
    const { minMs, maxMs } = isSync ? this.#options.syncLatency : this.#options.otherLatency;
    return maxMs === minMs ? minMs : minMs + this.#deps.random.float() * (maxMs - minMs);
  }
}

const neverSettles = (): void => undefined;

function matchesPath(path: string, filter: PathFilter): boolean {
  return typeof filter === 'string' ? path.includes(filter) : filter.test(path);
}

function dirname(path: string): string {
  return path.slice(0, path.lastIndexOf('/'));
}

function createDiskError(code: string, detail: string): Error {
  return createSystemError(code, `simulated disk, ${detail}`);
}

/** The `Disk` implementation for one process. */
class DiskHandle implements Disk {
  readonly #disk: SimDisk;
  readonly #process: ProcessState;

  constructor(disk: SimDisk, process: ProcessState) {
    this.#disk = disk;
    this.#process = process;
  }

  peek(path: string, position: number, length: number): Buffer | null {
    return this.#disk.peek(path, position, length);
  }
  makeDirectory(path: string): Promise<void> {
    // Drawing a latency would shift the timing of the stored cases.
    if (!this.#process.isDead && path.endsWith('/bodies')) return Promise.resolve(this.#disk.makeDirectory(path));
    return this.#disk.run(this.#process, 'make-directory', path, () => {
      this.#disk.makeDirectory(path);
    });
  }
  list(path: string): Promise<string[]> {
    return this.#disk.run(this.#process, 'list', path, () => this.#disk.list(path));
  }
  open(path: string, mode: 'create' | 'read' | 'update'): Promise<DiskFile> {
    return this.#disk.run(
      this.#process,
      'open',
      path,
      () => new FileHandle(this.#disk, this.#process, path, this.#disk.open(path, mode)),
    );
  }
  async readFile(path: string): Promise<Buffer> {
    const file = this.#disk.run(this.#process, 'open', path, () => this.#disk.open(path, 'read'));
    return await new FileHandle(this.#disk, this.#process, path, await file).read(0, (await file).size);
  }
  rename(from: string, to: string): Promise<void> {
    return this.#disk.run(this.#process, 'rename', from, () => {
      this.#disk.rename(from, to);
    });
  }
  link(from: string, to: string): Promise<void> {
    return this.#disk.run(this.#process, 'link', to, () => {
      this.#disk.link(from, to);
    });
  }
  getFileId(path: string): Promise<string> {
    return this.#disk.run(this.#process, 'list', path, () => this.#disk.getFileId(path));
  }
  remove(path: string): Promise<void> {
    return this.#disk.run(this.#process, 'remove', path, () => {
      this.#disk.remove(path);
    });
  }
  removeDirectory(path: string): Promise<void> {
    return this.#disk.run(this.#process, 'remove-directory', path, () => this.#disk.removeDirectory(path));
  }
  syncDirectory(path: string): Promise<void> {
    // These hold only directories, which this disk creates durably.
    // Drawing a latency would shift the timing of the stored cases.
    if (!this.#process.isDead && /\/bodies(\/[0-9a-f]{2})?$/.test(path)) return Promise.resolve();
    return this.#disk.run(this.#process, 'sync-directory', path, () => {
      this.#disk.syncDirectory(path);
    });
  }
  getSpace(): Promise<DiskSpace> {
    return this.#disk.run(this.#process, 'space', '', () => this.#disk.space());
  }
  lock(directory: string): Promise<DiskLock> {
    return this.#disk.run(this.#process, 'lock', directory, () => this.#disk.lock(this.#process, directory));
  }
}

class FileHandle implements DiskFile {
  readonly #disk: SimDisk;
  readonly #process: ProcessState;
  /** The path at open time, used to match faults. */
  readonly #path: string;
  readonly #file: SimFile;
  #isClosed = false;

  constructor(disk: SimDisk, process: ProcessState, path: string, file: SimFile) {
    this.#disk = disk;
    this.#process = process;
    this.#path = path;
    this.#file = file;
  }

  read(position: number, length: number): Promise<Buffer> {
    return this.#run('read', () => {
      if (this.#file.badOffsets.some((offset) => offset >= position && offset < position + length))
        throw createDiskError('EIO', 'read');
      return this.#file.read(position, length);
    });
  }

  /** Reads the caller's buffers only on completion, as a real disk may, to expose premature buffer reuse. */
  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#run('write', () => {
      this.#disk.write(this.#file, position, Buffer.concat(chunks), this.#path);
    });
  }

  async writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    await this.write(position, chunks);
    await this.sync();
  }

  /** Syncs only the writes that completed before this call. */
  sync(): Promise<void> {
    const changeCount = this.#file.changeCount;
    return this.#run(
      'sync',
      () => {
        this.#file.markSynced(changeCount);
      },
      () => {
        this.#file.markSyncFailed(changeCount);
      },
    );
  }

  truncate(length: number): Promise<void> {
    return this.#run('truncate', () => {
      this.#file.truncate(length);
    });
  }

  size(): Promise<number> {
    return this.#run('space', () => this.#file.size);
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return Promise.resolve();
  }

  #run<T>(operation: SimDiskOperation, action: () => T, onFault?: () => void): Promise<T> {
    if (this.#isClosed) return Promise.reject(createDiskError('EBADF', operation));
    return this.#disk.run(this.#process, operation, this.#path, action, onFault);
  }
}
