/**
 * CRC32 (IEEE) of bytes that pass through several hands. A large body goes into a frame for each replica and into a
 * file, each with a checksum of its own around the same bytes: they are summed once and the rest is joined on.
 */
import { crc32 } from './crc32.ts';

/** Bytes from which remembering and joining cost less than summing again. */
const LARGE_BYTES_MIN = 32 * 1024;
const POLYNOMIAL = 0xedb88320;
/** x^(2^i) modulo the polynomial, for i from 0 to 31; x^0 is the highest bit. */
const POWERS = powers();

/** Of large bodies, for as long as they live. */
const known = new WeakMap<Uint8Array, number>();
/** The last length that was joined on, and what it multiplies by: most chunks are equally long. */
let lastLength = 0;
let lastFactor = 1 << 31;

/** The bytes must not change any more. */
export function checksum(bytes: Uint8Array): number {
  if (bytes.length < LARGE_BYTES_MIN) return crc32(bytes);
  let sum = known.get(bytes);
  if (sum === undefined) {
    sum = crc32(bytes);
    known.set(bytes, sum);
  }
  return sum;
}

/** The checksum of `head` and `body` in a row. */
export function joinedChecksum(head: Uint8Array, body: Uint8Array): number {
  const before = crc32(head);
  if (body.length < LARGE_BYTES_MIN) return body.length === 0 ? before : crc32(body, before);
  if (body.length !== lastLength) {
    lastFactor = factorOf(body.length);
    lastLength = body.length;
  }
  return (multiply(lastFactor, before) ^ checksum(body)) >>> 0;
}

/** x^(8 * length): what a checksum is multiplied by when so many bytes follow. */
function factorOf(length: number): number {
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

function powers(): readonly number[] {
  const found = [1 << 30];
  for (let i = 1; i < 32; i++) {
    const last = found[i - 1] ?? 0;
    found.push(multiply(last, last));
  }
  return found;
}
