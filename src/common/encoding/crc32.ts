/**
 * CRC32 (IEEE). @node-rs/crc32 uses CPU instructions and is three to four times faster than zlib. It is optional: some
 * platforms have no binary, and `npm ci --omit=optional` skips it.
 */
import { crc32 as zlibCrc32 } from 'node:zlib';

/** For smaller inputs, the overhead of the native call outweighs its speedup. */
const MIN_ACCELERATED_BYTES = 1024;
/** V8 may keep a typed array of up to this size on its heap. */
const MAX_ON_HEAP_BYTES = 64;

const addon = await import('@node-rs/crc32').catch(() => null);
const nativeCrc32 = addon?.crc32 ?? null;

/** CRC32C, with the same parameters as `crc32`. Null without the binary. */
export const nativeCrc32c = addon?.crc32c ?? null;

export const IS_CRC32_ACCELERATED = nativeCrc32 !== null;

/** @param initial - The checksum of the preceding bytes. */
export function crc32(bytes: Uint8Array, initial = 0): number {
  // Reading `buffer` moves the bytes off the heap. zlib would do that within a fast API call, and V8 aborts the process
  // if a garbage collection there deoptimizes the caller.
  if (bytes.length <= MAX_ON_HEAP_BYTES) void bytes.buffer;
  return nativeCrc32 === null || bytes.length < MIN_ACCELERATED_BYTES
    ? zlibCrc32(bytes, initial)
    : nativeCrc32(bytes, initial);
}
