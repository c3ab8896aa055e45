/**
 * Fast accessors for short binary fields. Buffer's equivalents validate their arguments and call into C++, which costs
 * several times more for a few bytes. Callers are responsible for bounds checks.
 */

/** Digit value by character code, or -1 for a non-hex character. */
const HEX_DIGITS = Int8Array.from({ length: 128 }, (_, code) =>
  '0123456789abcdef'.indexOf(String.fromCharCode(code).toLowerCase()),
);

/** Big-endian. */
export function getU16(bytes: Uint8Array, offset: number): number {
  return ((bytes[offset] as number) << 8) | (bytes[offset + 1] as number);
}

/** Big-endian. */
export function getU32(bytes: Uint8Array, offset: number): number {
  const high = ((bytes[offset] as number) << 24) | ((bytes[offset + 1] as number) << 16);
  return (high | ((bytes[offset + 2] as number) << 8) | (bytes[offset + 3] as number)) >>> 0;
}

/** Writes the low 32 bits of the integer part, big-endian. */
export function setU32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 24;
  bytes[offset + 1] = value >>> 16;
  bytes[offset + 2] = value >>> 8;
  bytes[offset + 3] = value;
}

/** Big-endian; exact up to 2^53. */
export function getU64(bytes: Uint8Array, offset: number): number {
  const high = getU32(bytes, offset);
  const low = getU32(bytes, offset + 4);
  return high === 0 ? low : high * 2 ** 32 + low;
}

export function setU64(bytes: Uint8Array, offset: number, value: number): void {
  setU32(bytes, offset, value / 2 ** 32);
  setU32(bytes, offset + 4, value);
}

/**
 * Writes a hex string as bytes.
 *
 * @throws RangeError unless `hex` is valid and encodes exactly `byteCount` bytes.
 */
export function setHex(bytes: Uint8Array, offset: number, hex: string, byteCount: number): void {
  let validityBits = hex.length === 2 * byteCount ? 0 : -1;
  for (let i = 0; i < byteCount; i++) {
    const byte = ((HEX_DIGITS[hex.charCodeAt(2 * i)] ?? -1) << 4) | (HEX_DIGITS[hex.charCodeAt(2 * i + 1)] ?? -1);
    bytes[offset + i] = byte;
    validityBits |= byte;
  }
  if (validityBits < 0) throw new RangeError(`expected ${byteCount} bytes of hex: ${hex}`);
}

/** Copies bytes. Small copies come from Node's shared buffer pool. */
export function copyToPooledBuffer(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}

export function sumLengths(parts: readonly Uint8Array[]): number {
  let length = 0;
  for (const part of parts) length += part.length;
  return length;
}

/**
 * Copies as much as fits, and returns its length. Unlike `Buffer.copy` and `TypedArray.set`, it is not ten times slower
 * between unaligned addresses in shared memory.
 */
export function copyBytes(source: Uint8Array, sourceOffset: number, target: Buffer, targetOffset: number): number {
  const length = Math.min(source.length - sourceOffset, target.length - targetOffset);
  if (length > 0)
    target.fill(source.subarray(sourceOffset, sourceOffset + length), targetOffset, targetOffset + length);
  return length;
}
