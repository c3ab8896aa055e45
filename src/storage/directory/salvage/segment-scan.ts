/**
 * Reads the batches of a log segment that may be damaged anywhere.
 *
 * After damage, the scan resumes at the next batch header whose salted CRC is valid and whose position is its actual
 * one. An object cannot contain such a header, even if it is a copy of this log.
 *
 * Source: protocol#salvage.
 */
import type { Disk, DiskFile } from '../../../common/ports/disk.ts';
import {
  correctBit,
  isTornWrite,
  isZeros,
  parseDamagedBatch,
  type Correction,
  type ParsedBatch,
} from '../../log/damaged-batch.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  SEGMENT_HEADER_BYTES,
  formatSegmentName,
  parseBatchHeader,
  parseSegmentHeader,
  parseSegmentName,
  type BatchHeader,
} from '../../log/log-format.ts';
import { WindowedReader, WINDOW_BYTES } from '../../log/windowed-reader.ts';
import { readWithRetry } from '../../io/unreadable.ts';

export interface ScannedBatch extends ParsedBatch {
  /** The log positions at which the batch starts and ends. */
  readonly position: number;
  readonly end: number;
  /** The file offset of the payload. */
  readonly payloadAt: number;
}

export interface LogLocation {
  /** The log directory. */
  readonly directory: string;
  readonly salt: Buffer;
  /** The log is known to have been durable up to this position. */
  readonly minEnd: number;
  /** Whether the directory is a plain copy of a running node. */
  readonly isCopy?: boolean;
}

const failWithEio = (): Promise<never> => Promise.reject(Object.assign(new Error('unreadable file'), { code: 'EIO' }));

/** Stands in for a segment that cannot be opened. It is not empty, so it counts as damage even if it is the last. */
const UNREADABLE_SEGMENT: DiskFile = {
  read: failWithEio,
  write: failWithEio,
  writeDurably: failWithEio,
  sync: failWithEio,
  truncate: failWithEio,
  size: () => Promise.resolve(SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES),
  close: () => Promise.resolve(),
};

/** Opens each segment in turn. The caller closes its file. */
export async function* openSegments(disk: Disk, log: LogLocation): AsyncGenerator<SegmentScan, void> {
  const numbers = (await disk.list(log.directory)).flatMap((name) => parseSegmentName(name) ?? []);
  for (const [index, number] of numbers.sort((a, b) => a - b).entries()) {
    const path = `${log.directory}/${formatSegmentName(number)}`;
    const file = (await readWithRetry(() => disk.open(path, 'read'))) ?? UNREADABLE_SEGMENT;
    const scan = new SegmentScan(log, { number, path, isLast: index === numbers.length - 1 }, file, await file.size());
    await scan.locate();
    yield scan;
  }
}

export class SegmentScan {
  readonly number: number;
  readonly path: string;
  readonly file: DiskFile;
  /** The log position of the first batch. Null if no header in the file is readable. */
  position: number | null = null;
  /** Corrections of segment and batch headers, by file offset. */
  readonly headerCorrections: Correction[] = [];
  /** Whether the last batch is followed by anything but zeros or a torn write. Set when `readBatches` ends. */
  hasDamagedTail = false;
  readonly #log: LogLocation;
  readonly #isLast: boolean;
  readonly #source: WindowedReader;

  constructor(
    log: LogLocation,
    { number, path, isLast }: { readonly number: number; readonly path: string; readonly isLast: boolean },
    file: DiskFile,
    size: number,
  ) {
    this.number = number;
    this.path = path;
    this.file = file;
    this.#log = log;
    this.#isLast = isLast;
    // Every sector is tried, because one checksum error of a file system such as ZFS fails dozens of them.
    this.#source = new WindowedReader(file, size, () => Promise.resolve(), Infinity);
  }

  get dataBytes(): number {
    return Math.max(0, this.#source.size - SEGMENT_HEADER_BYTES);
  }

  async locate(): Promise<void> {
    const header = await this.#readHeader(0, SEGMENT_HEADER_BYTES, (bytes) => {
      const parsed = parseSegmentHeader(bytes, this.#log.salt);
      return parsed.kind === 'header' && parsed.header.number === this.number ? parsed.header : null;
    });
    this.position = header?.position ?? null;
    if (header !== null) return;
    // A copy of a batch inside an object lies after the original, and so implies a lower position.
    for await (const { offset, header: batch } of this.#findHeaders(SEGMENT_HEADER_BYTES))
      this.position = Math.max(this.position ?? 0, batch.position - offset + SEGMENT_HEADER_BYTES);
  }

  /** Yields the batches from log position `from` on, except those with an unreadable header and a torn last one. */
  async *readBatches(from: number): AsyncGenerator<ScannedBatch, void> {
    const source = this.#source;
    let offset = SEGMENT_HEADER_BYTES + Math.max(0, from - (this.position ?? from));
    let isIntact = true;
    while (this.position !== null) {
      const at = offset;
      // The copy has read preallocated zeros, and the log has then overtaken it. Only the prefix is a consistent state.
      const mayEndHere = this.#log.isCopy === true && this.#isLast && isIntact;
      if (mayEndHere && isZeros(await source.read(at, BATCH_MAGIC.length)) && !source.isUnreadableFrom(at)) return;
      const header = await this.#readHeader(at, BATCH_HEADER_BYTES, (bytes) =>
        this.#checkPosition(parseBatchHeader(bytes, 0, this.#log.salt), at),
      );
      if (header === null) {
        const next = await this.#findNextBatch(at + 1);
        if (next === null) break;
        offset = next;
        isIntact = false;
        continue;
      }
      const payloadAt = at + BATCH_HEADER_BYTES;
      const batch = parseDamagedBatch(Buffer.from(await source.read(payloadAt, header.payloadBytes)), header.count);
      offset = payloadAt + header.payloadBytes;
      if (batch.firstDamage !== null && (await this.#isTorn(at))) return;
      isIntact &&= batch.firstDamage === null;
      yield { ...batch, position: header.position, end: this.#toPosition(offset), payloadAt };
    }
    this.hasDamagedTail = !(await this.#isBlankFrom(offset)) && !(await this.#isTorn(offset));
  }

  async #isTorn(offset: number): Promise<boolean> {
    const mayBeTorn = this.#isLast && this.position !== null && this.#toPosition(offset) >= this.#log.minEnd;
    if (!mayBeTorn || (await this.#findNextBatch(offset + 1)) !== null) return false;
    return !this.#source.isUnreadableFrom(offset) && (await isTornWrite(this.#source, offset, this.#log.salt));
  }

  async #isBlankFrom(from: number): Promise<boolean> {
    for (let offset = from; offset < this.#source.size; offset += WINDOW_BYTES)
      if (!isZeros(await this.#source.read(offset, WINDOW_BYTES))) return false;
    return !this.#source.isUnreadableFrom(from);
  }

  async #readHeader<T>(offset: number, length: number, parse: (bytes: Buffer) => T | null): Promise<T | null> {
    const bytes = Buffer.from(await this.#source.read(offset, length));
    const header = parse(bytes);
    if (header !== null || isZeros(bytes)) return header;
    const correction = correctBit(bytes, (candidate) => parse(candidate) !== null);
    if (correction !== null) this.headerCorrections.push({ ...correction, offset: offset + correction.offset });
    return parse(bytes);
  }

  async #findNextBatch(from: number): Promise<number | null> {
    for await (const { offset, header } of this.#findHeaders(from))
      if (this.#checkPosition(header, offset) !== null) return offset;
    return null;
  }

  async *#findHeaders(from: number): AsyncGenerator<{ offset: number; header: BatchHeader }, void> {
    // Windows overlap so that a header spanning two of them is not missed.
    for (let offset = from; offset < this.#source.size; offset += WINDOW_BYTES - BATCH_HEADER_BYTES) {
      const window = await this.#source.read(offset, WINDOW_BYTES);
      for (let at = window.indexOf(BATCH_MAGIC); at >= 0; at = window.indexOf(BATCH_MAGIC, at + 1)) {
        const header = parseBatchHeader(window, at, this.#log.salt);
        if (header?.segment === this.number) yield { offset: offset + at, header };
      }
    }
  }

  #checkPosition(header: BatchHeader | null, offset: number): BatchHeader | null {
    return header?.segment === this.number && header.position === this.#toPosition(offset) ? header : null;
  }

  #toPosition(offset: number): number {
    return (this.position ?? 0) + offset - SEGMENT_HEADER_BYTES;
  }
}
