/**
 * S3 CRC checksums. CRC64NVME uses slicing-by-8 tables, as does CRC32C without the native binary. For all three, the
 * checksums of parts can be combined into the checksum of the whole object.
 * Source: [CRC catalogue] "CRC-32/ISCSI", "CRC-64/NVME".
 */
import { crc32, nativeCrc32c } from './crc32.ts';

export type CrcAlgorithm = 'CRC32' | 'CRC32C' | 'CRC64NVME';

/** Polynomials with their bits in reflected order. */
const POLYNOMIALS: Readonly<Record<CrcAlgorithm, bigint>> = {
  CRC32: 0xedb88320n,
  CRC32C: 0x82f63b78n,
  CRC64NVME: 0x9a6c9329ac4bc9b5n,
};
const STEP_BYTES = 8;

/** A running checksum. */
export interface Crc {
  update(bytes: Uint8Array): void;
  /** Returns 4 or 8 big-endian bytes. May be called again after further updates. */
  digest(): Buffer;
}

export function createCrc(algorithm: CrcAlgorithm): Crc {
  if (algorithm === 'CRC32') return new NativeCrc(crc32);
  return algorithm === 'CRC32C' && nativeCrc32c !== null ? new NativeCrc(nativeCrc32c) : new TableCrc(algorithm);
}

class NativeCrc implements Crc {
  readonly #compute: typeof crc32;
  #sum = 0;

  constructor(compute: typeof crc32) {
    this.#compute = compute;
  }

  update(bytes: Uint8Array): void {
    this.#sum = this.#compute(bytes, this.#sum);
  }

  digest(): Buffer {
    return toBytes(BigInt(this.#sum), 4);
  }
}

/** High and low 32-bit halves of the eight 256-entry tables. */
interface Tables {
  readonly high: Int32Array;
  readonly low: Int32Array;
}

const tableCache = new Map<CrcAlgorithm, Tables>();

class TableCrc implements Crc {
  readonly #algorithm: CrcAlgorithm;
  readonly #tables: Tables;
  #high = ~0;
  #low = ~0;

  constructor(algorithm: CrcAlgorithm) {
    this.#algorithm = algorithm;
    let tables = tableCache.get(algorithm);
    if (tables === undefined) tableCache.set(algorithm, (tables = makeTables(algorithm)));
    this.#tables = tables;
    if (algorithm !== 'CRC64NVME') this.#high = 0;
  }

  update(bytes: Uint8Array): void {
    const { high: h, low: l } = this.#tables;
    let high = this.#high;
    let low = this.#low;
    let offset = 0;
    const end = bytes.length - STEP_BYTES;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    for (; offset <= end; offset += STEP_BYTES) {
      const a = low ^ view.getInt32(offset, true);
      const b = high ^ view.getInt32(offset + 4, true);
      const i0 = 0x700 | (a & 0xff);
      const i1 = 0x600 | ((a >>> 8) & 0xff);
      const i2 = 0x500 | ((a >>> 16) & 0xff);
      const i3 = 0x400 | (a >>> 24);
      const i4 = 0x300 | (b & 0xff);
      const i5 = 0x200 | ((b >>> 8) & 0xff);
      const i6 = 0x100 | ((b >>> 16) & 0xff);
      const i7 = b >>> 24;
      low =
        (l[i0] as number) ^
        (l[i1] as number) ^
        (l[i2] as number) ^
        (l[i3] as number) ^
        (l[i4] as number) ^
        (l[i5] as number) ^
        (l[i6] as number) ^
        (l[i7] as number);
      high =
        (h[i0] as number) ^
        (h[i1] as number) ^
        (h[i2] as number) ^
        (h[i3] as number) ^
        (h[i4] as number) ^
        (h[i5] as number) ^
        (h[i6] as number) ^
        (h[i7] as number);
    }
    for (; offset < bytes.length; offset++) {
      const index = (low ^ (bytes[offset] as number)) & 0xff;
      low = ((low >>> 8) | (high << 24)) ^ (l[index] as number);
      high = (high >>> 8) ^ (h[index] as number);
    }
    this.#high = high;
    this.#low = low;
  }

  digest(): Buffer {
    const sum = Buffer.alloc(8);
    sum.writeUInt32BE(~this.#high >>> 0, 0);
    sum.writeUInt32BE(~this.#low >>> 0, 4);
    return this.#algorithm === 'CRC64NVME' ? sum : sum.subarray(4);
  }
}

function makeTables(algorithm: CrcAlgorithm): Tables {
  const polynomial = POLYNOMIALS[algorithm];
  const high = new Int32Array(256 * STEP_BYTES);
  const low = new Int32Array(256 * STEP_BYTES);
  for (let i = 0; i < 256; i++) {
    let entry = BigInt(i);
    for (let bit = 0; bit < 8; bit++) entry = (entry & 1n) === 1n ? (entry >> 1n) ^ polynomial : entry >> 1n;
    high[i] = Number(entry >> 32n);
    low[i] = Number(entry & 0xffffffffn);
  }
  // Each table extends the previous one by a zero byte.
  for (let i = 256; i < 256 * STEP_BYTES; i++) {
    const h = high[i - 256] as number;
    const l = low[i - 256] as number;
    const index = l & 0xff;
    low[i] = ((l >>> 8) | (h << 24)) ^ (low[index] as number);
    high[i] = (h >>> 8) ^ (high[index] as number);
  }
  return { high, low };
}

/**
 * A GF(2) polynomial as two 32-bit words; the most significant bit is the coefficient of x^0. BigInt arithmetic would
 * take seconds for 10,000 parts.
 */
type Gf2Polynomial = readonly [high: number, low: number];

/** Returns the checksum of the concatenated parts. `length` is in bytes. */
export function combineCrcs(
  algorithm: CrcAlgorithm,
  parts: readonly { readonly sum: Buffer; readonly length: number }[],
): Buffer {
  const byteCount = algorithm === 'CRC64NVME' ? 8 : 4;
  const polynomial = toGf2Polynomial(toBytes(POLYNOMIALS[algorithm], byteCount));
  // Element i is x^(8 * 2^i). Multiplying a CRC by it is equivalent to appending 2^i zero bytes.
  const factors: Gf2Polynomial[] = [];
  let combined: Gf2Polynomial = [0, 0];
  for (const { sum, length } of parts) {
    let factor: Gf2Polynomial = [1 << 23, 0];
    for (let i = 0, rest = length; rest > 0; i++, rest = Math.floor(rest / 2)) {
      factor = factors[i] ??= i === 0 ? factor : multiply(factor, factor, polynomial);
      if (rest % 2 === 1) combined = multiply(combined, factor, polynomial);
    }
    const [high, low] = toGf2Polynomial(sum);
    combined = [combined[0] ^ high, combined[1] ^ low];
  }
  const bytes = Buffer.alloc(8);
  bytes.writeInt32BE(combined[0], 0);
  bytes.writeInt32BE(combined[1], 4);
  return bytes.subarray(0, byteCount);
}

/** A 32-bit value takes the high half, so that x^0 is the same bit for both widths. */
function toGf2Polynomial(bytes: Buffer): Gf2Polynomial {
  const padded = Buffer.concat([bytes], 8);
  return [padded.readInt32BE(0), padded.readInt32BE(4)];
}

/** Returns a * b modulo `polynomial`. A polynomial whose low half is zero is treated as 32 bits wide. */
function multiply(a: Gf2Polynomial, b: Gf2Polynomial, polynomial: Gf2Polynomial): Gf2Polynomial {
  const is64Bit = polynomial[1] !== 0;
  let [high, low] = b;
  let productHigh = 0;
  let productLow = 0;
  for (let bit = 0; bit < (is64Bit ? 64 : 32); bit++) {
    const mask = ((bit < 32 ? a[0] : a[1]) << (bit & 31)) >> 31;
    productHigh ^= high & mask;
    productLow ^= low & mask;
    const overflow = -((is64Bit ? low : high) & 1);
    if (is64Bit) low = ((low >>> 1) | (high << 31)) ^ (polynomial[1] & overflow);
    high = (high >>> 1) ^ (polynomial[0] & overflow);
  }
  return [productHigh, productLow];
}

function toBytes(value: bigint, length: number): Buffer {
  return Buffer.from(value.toString(16).padStart(2 * length, '0'), 'hex');
}
