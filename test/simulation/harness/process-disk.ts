/** Wraps a disk so that operations complete only while their simulated process is running (see ProcessGate). */
import type { Disk, DiskFile, DiskLock, DiskSpace } from '../../../src/common/ports/disk.ts';
import type { ProcessGate } from './process-gate.ts';

export class ProcessDisk implements Disk {
  readonly #disk: Disk;
  readonly #gate: ProcessGate;

  constructor(disk: Disk, gate: ProcessGate) {
    this.#disk = disk;
    this.#gate = gate;
  }

  makeDirectory(path: string): Promise<void> {
    return this.#guard(() => this.#disk.makeDirectory(path));
  }

  list(path: string): Promise<string[]> {
    return this.#guard(() => this.#disk.list(path));
  }

  async open(path: string, mode: 'create' | 'read' | 'update'): Promise<DiskFile> {
    const file = await this.#guard(() => this.#disk.open(path, mode));
    return new ProcessFile(file, this.#gate);
  }

  readFile(path: string): Promise<Buffer> {
    return this.#guard(() => this.#disk.readFile(path));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#guard(() => this.#disk.rename(from, to));
  }

  link(from: string, to: string): Promise<void> {
    return this.#guard(() => this.#disk.link(from, to));
  }

  getFileId(path: string): Promise<string> {
    return this.#guard(() => this.#disk.getFileId(path));
  }

  remove(path: string): Promise<void> {
    return this.#guard(() => this.#disk.remove(path));
  }

  removeDirectory(path: string): Promise<void> {
    return this.#guard(() => this.#disk.removeDirectory(path));
  }

  syncDirectory(path: string): Promise<void> {
    return this.#guard(() => this.#disk.syncDirectory(path));
  }

  getSpace(path: string): Promise<DiskSpace> {
    return this.#guard(() => this.#disk.getSpace(path));
  }

  async lock(directory: string): Promise<DiskLock> {
    const lock = await this.#guard(() => this.#disk.lock(directory));
    this.#gate.adjustOpenCount('directory lock', 1);
    return {
      release: async () => {
        await this.#guard(() => lock.release());
        this.#gate.adjustOpenCount('directory lock', -1);
      },
    };
  }

  #guard<T>(operation: () => Promise<T>): Promise<T> {
    return this.#gate.guard('disk operation', operation);
  }
}

class ProcessFile implements DiskFile {
  readonly #file: DiskFile;
  readonly #gate: ProcessGate;

  constructor(file: DiskFile, gate: ProcessGate) {
    this.#file = file;
    this.#gate = gate;
    gate.adjustOpenCount('open file', 1);
  }

  read(position: number, length: number): Promise<Buffer> {
    return this.#guard(() => this.#file.read(position, length));
  }

  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#guard(() => this.#file.write(position, chunks));
  }

  writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#guard(() => this.#file.writeDurably(position, chunks));
  }

  sync(): Promise<void> {
    return this.#guard(() => this.#file.sync());
  }

  truncate(length: number): Promise<void> {
    return this.#guard(() => this.#file.truncate(length));
  }

  size(): Promise<number> {
    return this.#guard(() => this.#file.size());
  }

  async close(): Promise<void> {
    await this.#guard(() => this.#file.close());
    this.#gate.adjustOpenCount('open file', -1);
  }

  #guard<T>(operation: () => Promise<T>): Promise<T> {
    return this.#gate.guard('disk operation', operation);
  }
}
