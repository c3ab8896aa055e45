/**
 * A position (token) on the hash ring: an integer in [0, 2^keyBits). Positions determine placement only. An object is
 * identified by its full name, and by its 160-bit ObjectKey in the index. Source: [Chord] "The Base Chord Protocol".
 */
import type { Brand } from '../ids.ts';

export type Position = Brand<number, 'Position'>;

export const MIN_KEY_BITS = 8;
export const MAX_KEY_BITS = 48;

/** Precomputed because `**` is slow and ring sizes are needed for every request. */
const POWERS_OF_TWO = Array.from({ length: MAX_KEY_BITS + 1 }, (_, bits) => 2 ** bits);

export function getRingSize(keyBits: number): number {
  return POWERS_OF_TWO[keyBits] ?? 2 ** keyBits;
}

/** Whether `x` lies in the clockwise range (from, to]. If from === to, the range is the whole ring. */
export function isInTokenRange(x: number, from: number, to: number): boolean {
  if (from < to) return x > from && x <= to;
  return x > from || x <= to;
}

/** The range (from, to]. If from === to, it covers the whole ring. */
export interface TokenRange {
  readonly from: Position;
  readonly to: Position;
}

/** Returns the clockwise distance from `from` to `to`, or 0 if they are equal. */
export function clockwiseDistance(from: number, to: number, keyBits: number): number {
  const distance = to - from;
  return distance >= 0 ? distance : distance + getRingSize(keyBits);
}

/**
 * An object's index key, 20 bytes as 40 lowercase hex digits: the position (big-endian, left-aligned in 48 bits), then
 * the first 14 bytes of the name's SHA-256. The hex string sorts like the bytes and can be used in a Map.
 */
export type ObjectKey = Brand<string, 'ObjectKey'>;

/** Left-aligns a position in 48 bits, which gives the ObjectKey prefix. */
export function alignPosition(position: number, keyBits: number): number {
  return position * 2 ** (MAX_KEY_BITS - keyBits);
}

/** Extracts the ring position from an ObjectKey. */
export function getKeyPosition(key: ObjectKey, keyBits: number): Position {
  return Math.floor(parseHexDigits(key, 0, 12) / getRingSize(MAX_KEY_BITS - keyBits)) as Position;
}

/** Parses the lowercase hex digits text[from, to). At most 13 digits. */
export function parseHexDigits(text: string, from: number, to: number): number {
  let value = 0;
  for (let i = from; i < to; i++) {
    const code = text.charCodeAt(i);
    // "0" is 0x30, "a" is 0x61.
    value = value * 16 + (code & 0xf) + 9 * (code >>> 6);
  }
  return value;
}

/** The size of an ObjectKey in binary form. */
export const KEY_BYTES = 20;
