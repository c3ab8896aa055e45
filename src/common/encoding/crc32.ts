/**
 * CRC32 (IEEE). @node-rs/crc32 uses CPU instructions and is three to four times faster than zlib. It is optional: some
 * platforms have no binary, and `npm ci --omit=optional` skips it.
 */
import { crc32 as zlibCrc32 } from 'node:zlib';

/** Size from which the native speedup outweighs its call overhead. */
const MIN_ACCELERATED_BYTES = 1024;

const accelerated = await import('@node-rs/crc32').then(
  (loaded) => loaded.crc32,
  () => null,
);

export const IS_CRC32_ACCELERATED = accelerated !== null;

/** @param initial - The checksum of the preceding bytes. */
export function crc32(bytes: Uint8Array, initial = 0): number {
  return accelerated === null || bytes.length < MIN_ACCELERATED_BYTES
    ? zlibCrc32(bytes, initial)
    : accelerated(bytes, initial);
}
