/**
 * CRC32 (IEEE) with caching. A large chunk is sent to each replica and written to a file, each time with a different
 * header. The chunk's CRC is computed once and then combined with the CRC of each header.
 */
import { crc32 } from './crc32.ts';

/** Minimum chunk size at which caching and combining is cheaper than recomputing. */
const MIN_CACHED_BYTES = 32 * 1024;
/** Interval between the running checksums of a chunk, and so the smallest range that can be verified. */
export const CHECKSUM_BLOCK_BYTES = 16 * 1024;
const POLYNOMIAL = 0xedb88320;
/** x^(2^i) modulo the polynomial, for i from 0 to 31; x^0 is the highest bit. */
const POWERS = computePowers();

/** The running checksums, or only the last one. */
const cache = new WeakMap<Uint8Array, readonly number[] | number>();
/** Caches the shift factor for the most recent length, because most chunks have the same size. */
let lastLength = 0;
let lastFactor = 1 << 31;

/** Returns the CRC32. The result may be cached, so the bytes must not change afterward. */
export function checksum(bytes: Uint8Array): number {
  if (bytes.length < MIN_CACHED_BYTES) return crc32(bytes);
  const cached = cache.get(bytes) ?? getRunningChecksums(bytes);
  return typeof cached === 'number' ? cached : (cached.at(-1) ?? 0);
}

/** Like `checksum`, for bytes that are unlikely to be stored. It takes one native call instead of one per block. */
export function checksumWhole(bytes: Uint8Array): number {
  if (bytes.length >= MIN_CACHED_BYTES && !cache.has(bytes)) cache.set(bytes, crc32(bytes));
  return checksum(bytes);
}

/**
 * Returns, for each block, the CRC32 of the bytes up to its end. The last one is `checksum(bytes)`, and both functions
 * share one pass over the bytes.
 */
export function getRunningChecksums(bytes: Uint8Array): readonly number[] {
  const cached = cache.get(bytes);
  if (typeof cached === 'object') return cached;
  const sums: number[] = [];
  for (let offset = 0; offset < bytes.length; offset += CHECKSUM_BLOCK_BYTES)
    sums.push(crc32(bytes.subarray(offset, offset + CHECKSUM_BLOCK_BYTES), sums.at(-1)));
  if (bytes.length >= MIN_CACHED_BYTES) cache.set(bytes, sums);
  return sums;
}

/** Caches the result of `getRunningChecksums` on another thread. Returns `bytes`. */
export function rememberChecksums(bytes: Buffer, sums: readonly number[]): Buffer {
  if (bytes.length >= MIN_CACHED_BYTES) cache.set(bytes, sums);
  return bytes;
}

/** Returns the CRC32 of `head` followed by the parts of `body`. */
export function combineChecksum(head: Uint8Array, body: readonly Uint8Array[]): number {
  let sum = crc32(head);
  for (const part of body) {
    if (part.length >= MIN_CACHED_BYTES) sum = concatenate(sum, checksum(part), part.length);
    else if (part.length > 0) sum = crc32(part, sum);
  }
  return sum;
}

/** Returns the CRC32 of each consecutive part. The same pass yields `checksum(bytes)`, which is cached. */
export function checksumParts(bytes: Uint8Array, partBytes: number): readonly number[] {
  if (bytes.length <= partBytes) return [checksumWhole(bytes)];
  const isCached = bytes.length >= MIN_CACHED_BYTES && !cache.has(bytes);
  const sums: number[] = [];
  let whole = 0;
  for (let offset = 0; offset < bytes.length; offset += partBytes) {
    const part = bytes.subarray(offset, offset + partBytes);
    const sum = crc32(part);
    sums.push(sum);
    if (isCached) whole = concatenate(whole, sum, part.length);
  }
  if (isCached) cache.set(bytes, whole);
  return sums;
}

/** Returns the CRC32 of two adjacent ranges, given that of each. */
function concatenate(first: number, second: number, secondLength: number): number {
  if (secondLength !== lastLength) {
    lastFactor = computeShiftFactor(secondLength);
    lastLength = secondLength;
  }
  return (multiply(lastFactor, first) ^ second) >>> 0;
}

/** Returns x^(8 * length), the factor that shifts a checksum by `length` bytes. */
function computeShiftFactor(length: number): number {
  let factor = 1 << 31;
  for (let rest = length, i = 3; rest > 0; rest = Math.floor(rest / 2), i++)
    if (rest % 2 === 1) factor = multiply(POWERS[i % 32] ?? 0, factor);
  return factor;
}

/** The product of two polynomials over GF(2), bits in reflected order, modulo the polynomial. */
function multiply(a: number, b: number): number {
  let product = 0;
  for (let bit = 31; bit >= 0; bit--) {
    if (((a >>> bit) & 1) === 1) product ^= b;
    b = (b & 1) === 1 ? (b >>> 1) ^ POLYNOMIAL : b >>> 1;
  }
  return product;
}

function computePowers(): readonly number[] {
  const result = [1 << 30];
  for (let i = 1; i < 32; i++) {
    const last = result[i - 1] ?? 0;
    result.push(multiply(last, last));
  }
  return result;
}
