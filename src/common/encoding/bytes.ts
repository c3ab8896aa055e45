/**
 * Short fields in bytes. Buffer's own methods do the same, but they check their arguments and call into C++, which
 * costs several times the work on a few bytes. Callers make sure that the field lies within the bytes.
 */

/** By character code; -1: no hex digit. */
const HEX_DIGITS = Int8Array.from({ length: 128 }, (_, code) =>
  '0123456789abcdef'.indexOf(String.fromCharCode(code).toLowerCase()),
);

/** Big-endian. */
export function getU32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16);
  return (high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number)) >>> 0;
}

/** Big-endian; the lowest 32 bits of the integer part. */
export function setU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** Big-endian; exact up to 2^53. */
export function getU64(bytes: Uint8Array, at: number): number {
  const high = getU32(bytes, at);
  const low = getU32(bytes, at + 4);
  return high === 0 ? low : high * 2 ** 32 + low;
}

export function setU64(bytes: Uint8Array, at: number, value: number): void {
  setU32(bytes, at, value / 2 ** 32);
  setU32(bytes, at + 4, value);
}

/** Writes hex digits as bytes. Throws RangeError unless they are exactly `byteCount` bytes. */
export function setHex(bytes: Uint8Array, at: number, hex: string, byteCount: number): void {
  let all = hex.length === 2 * byteCount ? 0 : -1;
  for (let i = 0; i < byteCount; i++) {
    const byte = ((HEX_DIGITS[hex.charCodeAt(2 * i)] ?? -1) << 4) | (HEX_DIGITS[hex.charCodeAt(2 * i + 1)] ?? -1);
    bytes[at + i] = byte;
    all |= byte;
  }
  if (all < 0) throw new RangeError(`not ${byteCount} bytes of hex: ${hex}`);
}

/** A small copy shares its allocation with others. */
export function pooledCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}
