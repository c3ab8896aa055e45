/**
 * An external distribution sort. Items are added to numbered partitions in any order, and taken one partition at a
 * time, in ascending order. What exceeds the memory limit goes to temporary files, which are never synced.
 *
 *   file = frame*      frame = length 4 | crc 4 | zstd(item*)      item = partition 4 | length 4 | data
 *
 * With a file for every partition, appends would become tiny. So only the current group of partitions has one each.
 * Every later group shares a file, which is distributed when its turn comes. An item is thus read at most twice.
 */
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import type { Disk } from '../../common/ports/disk.ts';

export interface SpoolDeps {
  readonly disk: Disk;
  /** Returns an unused path. */
  readonly createPath: () => string;
  /** Whether the volume can spare this many more bytes. */
  readonly hasRoom: (bytes: number) => Promise<boolean>;
  /** Awaited after each frame that is read. Its errors propagate. */
  readonly pace: () => Promise<void>;
}

export interface SpoolOptions {
  /** Infinity to use no files. */
  readonly memoryBytes: number;
  readonly partitionsPerGroup: number;
}

/** The items of a partition or a group, oldest first: those in the file, in `frames`, and in `writer`. */
interface Bin {
  readonly path: string;
  fileBytes: number;
  frames: Buffer[];
  writer: BinaryWriter;
}

const FRAME_BYTES = 32 * 1024;
const HEADER_BYTES = 8;
const READ_BYTES = 2 * 1024 * 1024;
const COMPRESSION = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** A temporary file could not be written or read back. */
export class SpoolError extends Error {}

export function formatSpoolName(bootCount: number, sequence: number): string {
  return `spool-${bootCount}-${sequence}`;
}

export function isSpoolName(name: string): boolean {
  return /^spool-\d+-\d+$/.test(name);
}

/** Calls must not overlap. After a SpoolError, only `close` may be called. */
export class Spool {
  readonly #deps: SpoolDeps;
  readonly #options: SpoolOptions;
  /** By first partition. */
  readonly #bins = new Map<number, Bin>();
  readonly #paths = new Set<string>();
  #groupEnd: number;
  #memoryBytes = 0;

  constructor(deps: SpoolDeps, options: SpoolOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#groupEnd = options.partitionsPerGroup;
  }

  /** Adds the item that `write` encodes. The caller bounds the memory by calling `spillIfFull`. */
  add(partition: number, write: (writer: BinaryWriter) => void): void {
    const first = partition < this.#groupEnd ? partition : partition - (partition % this.#options.partitionsPerGroup);
    let bin = this.#bins.get(first);
    if (bin === undefined) {
      bin = { path: this.#deps.createPath(), fileBytes: 0, frames: [], writer: new BinaryWriter() };
      this.#bins.set(first, bin);
    }
    const { writer } = bin;
    const start = writer.length;
    writer.u32(partition);
    writer.u32(0);
    write(writer);
    writer.patchU32(start + 4, writer.length - start - HEADER_BYTES);
    this.#memoryBytes += writer.length - start;
    if (writer.length >= FRAME_BYTES) this.#compress(bin);
  }

  async spillIfFull(): Promise<void> {
    if (this.#memoryBytes < this.#options.memoryBytes) return;
    if (!(await this.#deps.hasRoom(this.#memoryBytes))) throw new SpoolError('Out of space for spool files.');
    for (const bin of this.#bins.values()) {
      if (bin.writer.length > 0) this.#compress(bin);
      if (bin.frames.length === 0) continue;
      this.#paths.add(bin.path);
      const file = await this.#deps.disk
        .open(bin.path, bin.fileBytes === 0 ? 'create' : 'update')
        .catch(throwSpoolError);
      await file
        .write(bin.fileBytes, bin.frames)
        .finally(() => file.close())
        .catch(throwSpoolError);
      bin.fileBytes += sumLengths(bin.frames);
      bin.frames = [];
      bin.writer = new BinaryWriter();
    }
    this.#memoryBytes = 0;
  }

  /**
   * Removes the lowest partition, and visits its items in the order in which they were added.
   *
   * @returns False if the spool was empty.
   */
  async take(visit: (item: BinaryReader) => void): Promise<boolean> {
    const first = Math.min(...this.#bins.keys());
    const bin = this.#bins.get(first);
    if (bin === undefined) return false;
    this.#bins.delete(first);
    this.#memoryBytes -= sumLengths(bin.frames) + bin.writer.length;
    const isGroup = first >= this.#groupEnd;
    if (isGroup) this.#groupEnd = first + this.#options.partitionsPerGroup;
    for await (const items of this.#readBin(bin)) {
      for (const reader = new BinaryReader(items); reader.remaining > 0;) {
        const partition = reader.u32();
        const item = reader.bytes(items.length);
        if (isGroup) this.add(partition, (writer) => writer.raw(item));
        else visit(new BinaryReader(item));
      }
      await this.spillIfFull();
      await this.#deps.pace();
    }
    await this.#removeFile(bin.path);
    return isGroup ? await this.take(visit) : true;
  }

  /** Deletes the files. Never rejects. */
  async close(): Promise<void> {
    for (const path of this.#paths) await this.#removeFile(path);
  }

  async #removeFile(path: string): Promise<void> {
    if (this.#paths.delete(path)) await this.#deps.disk.remove(path).catch(() => undefined);
  }

  #compress({ writer, frames }: Bin): void {
    const data = zstdCompressSync(writer.finish(), COMPRESSION);
    const frame = Buffer.allocUnsafeSlow(HEADER_BYTES + data.length);
    frame.writeUInt32BE(frame.length, 0);
    frame.writeUInt32BE(crc32(data), 4);
    data.copy(frame, HEADER_BYTES);
    frames.push(frame);
    this.#memoryBytes += frame.length - writer.length;
    writer.rewind(0);
  }

  async *#readBin(bin: Bin): AsyncGenerator<Buffer, void> {
    if (bin.fileBytes > 0) yield* this.#readFile(bin);
    for (const frame of bin.frames) yield decompress(frame);
    yield bin.writer.finish();
  }

  async *#readFile({ path, fileBytes }: Bin): AsyncGenerator<Buffer, void> {
    const file = await this.#deps.disk.open(path, 'read').catch(throwSpoolError);
    try {
      let rest = Buffer.alloc(0);
      let decodedBytes = 0;
      // No frame is as long as a read, so a longer remainder has a corrupt length.
      for (let offset = 0; offset < fileBytes && rest.length < READ_BYTES; offset += READ_BYTES) {
        const chunk = await file.read(offset, Math.min(READ_BYTES, fileBytes - offset)).catch(throwSpoolError);
        rest = Buffer.concat([rest, chunk]);
        while (rest.length > HEADER_BYTES && rest.length >= rest.readUInt32BE(0)) {
          const frame = rest.subarray(0, rest.readUInt32BE(0));
          yield decompress(frame);
          decodedBytes += frame.length;
          rest = rest.subarray(frame.length);
        }
      }
      if (decodedBytes !== fileBytes) throw new SpoolError('A spool file is truncated.');
    } finally {
      await file.close();
    }
  }
}

function throwSpoolError(cause: unknown): never {
  throw new SpoolError(`Cannot use a spool file: ${String(cause)}`, { cause });
}

function decompress(frame: Buffer): Buffer {
  const data = frame.subarray(HEADER_BYTES);
  if (data.length === 0 || crc32(data) !== frame.readUInt32BE(4))
    throw new SpoolError('Checksum mismatch in a spool file.');
  return zstdDecompressSync(data);
}

function sumLengths(buffers: readonly Buffer[]): number {
  return buffers.reduce((sum, { length }) => sum + length, 0);
}
