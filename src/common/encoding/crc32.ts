/**
 * CRC32 (IEEE). Node's zlib computes it by tables. The package uses the processor's instructions for it and is three to
 * four times as fast, but has no binary for every platform, and `npm ci --omit=optional` installs none.
 */
import { crc32 as zlibCrc32 } from 'node:zlib';

/** Bytes from which the package makes up for its slower call. */
const ACCELERATED_BYTES_MIN = 1024;

const accelerated = await import('@node-rs/crc32').then(
  (loaded) => loaded.crc32,
  () => null,
);

export const IS_CRC32_ACCELERATED = accelerated !== null;

/** `before`: the checksum of the bytes that came before these. */
export function crc32(bytes: Uint8Array, before = 0): number {
  return accelerated === null || bytes.length < ACCELERATED_BYTES_MIN
    ? zlibCrc32(bytes, before)
    : accelerated(bytes, before);
}
