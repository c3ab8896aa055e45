/**
 * Every file is a sequence of equal pages, so it can be verified and repaired without knowing what it holds.
 *
 *   page = payload, padded with zeros | CRC32 u32le
 *
 * The CRC is seeded with the salt, the file number and the page number, so a misplaced page is invalid.
 */
import { crc32 } from '../../common/encoding/crc32.ts';

export const PAGE_CRC_BYTES = 4;

/** Bounds the time of `splicePage`, and its chance of a false match to one in a million. */
const MAX_SPLICED_BITS = 12;

/** Consecutive pages of one file. */
export interface Extent {
  readonly firstPage: number;
  readonly pageCount: number;
  readonly bytes: Buffer;
  /** The pages that neither copy could supply. */
  readonly lostPages: readonly number[];
}

/** Returns the payloads of whole pages as one new buffer. */
export function joinPayloads(pages: Buffer, pageBytes: number): Buffer {
  const payloads = [];
  for (let at = 0; at < pages.length; at += pageBytes)
    payloads.push(pages.subarray(at, at + pageBytes - PAGE_CRC_BYTES));
  return Buffer.concat(payloads);
}

/** Stops once there are too many to splice. */
function listDifferentBits(a: Buffer, b: Buffer): number[] {
  const bits = [];
  for (let at = 0; at < a.length && bits.length <= MAX_SPLICED_BITS; at++) {
    const difference = (a[at] as number) ^ (b[at] as number);
    for (let bit = 0; difference >> bit !== 0; bit++) if ((difference >> bit) & 1) bits.push(8 * at + bit);
  }
  return bits;
}

/** The page checksums of one file. */
export class PageCodec {
  readonly pageBytes: number;
  readonly payloadBytes: number;
  readonly #seed: number;

  constructor(salt: Buffer, fileNumber: number, pageBytes: number) {
    const number = Buffer.alloc(4);
    number.writeUInt32LE(fileNumber);
    this.#seed = crc32(number, crc32(salt));
    this.pageBytes = pageBytes;
    this.payloadBytes = pageBytes - PAGE_CRC_BYTES;
  }

  countPages(contentBytes: number): number {
    return Math.ceil(contentBytes / this.payloadBytes);
  }

  /** Writes `content` as whole pages to the start of `target`. */
  encode(content: Buffer, firstPage: number, target: Buffer): void {
    const { pageBytes, payloadBytes } = this;
    for (let i = 0; i * payloadBytes < content.length; i++) {
      const at = i * pageBytes;
      const copied = content.copy(target, at, i * payloadBytes, (i + 1) * payloadBytes);
      target.fill(0, at + copied, at + payloadBytes);
      target.writeUInt32LE(this.#computeCrc(target, at, firstPage + i), at + payloadBytes);
    }
  }

  isIntact(bytes: Buffer, firstPage: number, pageCount: number): boolean {
    if (bytes.length < pageCount * this.pageBytes) return false;
    for (let i = 0, at = 0; i < pageCount; i++, at += this.pageBytes)
      if (bytes.readUInt32LE(at + this.payloadBytes) !== this.#computeCrc(bytes, at, firstPage + i)) return false;
    return true;
  }

  /**
   * Recovers each page from two copies, either of which may be short. A lost page keeps the bytes of the first.
   *
   * @returns Also, for each copy, the number of its bad pages that were recovered.
   */
  combine(copies: readonly Buffer[], firstPage: number, pageCount: number): Extent & { recovered: number[] } {
    const bytes = Buffer.alloc(pageCount * this.pageBytes);
    const lostPages = [];
    let recovered = [0, 0];
    for (let page = firstPage, at = 0; at < bytes.length; page++, at += this.pageBytes) {
      const pair = copies.map((copy) => copy.subarray(at, at + this.pageBytes)) as [Buffer, Buffer];
      const intact = pair.find((copy) => this.isIntact(copy, page, 1)) ?? this.#splicePage(...pair, page);
      bytes.set(intact ?? pair[0], at);
      if (intact === null) lostPages.push(page);
      else recovered = recovered.map((count, i) => count + Number(!intact.equals(pair[i] as Buffer)));
    }
    return { firstPage, pageCount, bytes, lostPages, recovered };
  }

  /** Recovers a page whose copies are damaged in a few different bits, by trying their combinations. */
  #splicePage(a: Buffer, b: Buffer, page: number): Buffer | null {
    if (a.length < this.pageBytes || b.length < this.pageBytes) return null;
    const bits = listDifferentBits(a, b);
    if (bits.length > MAX_SPLICED_BITS) return null;
    const candidate = Buffer.from(a);
    for (let step = 1; step < 1 << bits.length; step++) {
      // In Gray code order, each combination differs from the previous one in a single bit.
      const bit = bits[31 - Math.clz32(step & -step)] as number;
      (candidate[bit >> 3] as number) ^= 1 << (bit & 7);
      if (this.isIntact(candidate, page, 1)) return candidate;
    }
    return null;
  }

  #computeCrc(bytes: Buffer, at: number, page: number): number {
    return crc32(bytes.subarray(at, at + this.payloadBytes), (this.#seed ^ page) >>> 0);
  }
}
