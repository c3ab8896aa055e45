/**
 * Hashes strings to positions on the ring. A position is the SHA-256 as a big-endian integer mod 2^keyBits, so it can
 * be checked with `sha256sum`. Two object names can share a position, so the storage index key (ObjectKey) appends 112
 * bits of the hash of the full name. `hasher` is the name that the Chord API uses for the hash function.
 *
 * A name in a partition (partition.ts) has the position of that partition, so use `getNamePosition` for register names.
 *
 * Cost: one SHA-256 of a short string, about 1 microsecond, or two for a row. Source: [Chord] "Consistent Hashing".
 */
import { hash } from 'node:crypto';
import type { NodeAddress } from './node-address.ts';
import { findPartitionKey, isSystemName, SYSTEM_POSITION } from '../registers/partition.ts';
import {
  MAX_KEY_BITS,
  alignPosition,
  getKeyPosition,
  getRingSize,
  parseHexDigits,
  type ObjectKey,
  type Position,
} from './ring-position.ts';

/** Length of an ObjectKey's position prefix (48 bits), in hex digits. */
const POSITION_DIGITS = MAX_KEY_BITS / 4;
/** Length of an ObjectKey's hash suffix (112 bits), in hex digits. */
const SUFFIX_DIGITS = 28;

/** SHA-256 of the text's UTF-8 bytes, as a big-endian integer, mod 2^keyBits. */
export function hasher(text: string, keyBits: number): Position {
  return digestToPosition(hash('sha256', text, 'hex'), keyBits);
}

/** Returns the ring position of a register: that of its partition, or else `hasher(name)`. Cached. */
export function getNamePosition(name: string, keyBits: number): Position {
  return getCacheEntry(name, keyBits).position;
}

/** Like `getNamePosition`, but without the cache. Use it for bulk work. */
export function computeNamePosition(name: string, keyBits: number): Position {
  return findPartitionPosition(name, keyBits) ?? hasher(name, keyBits);
}

/** Returns the position that all names with this prefix share, or null if they can lie anywhere on the ring. */
export function findPartitionPosition(prefix: string, keyBits: number): Position | null {
  if (isSystemName(prefix)) return SYSTEM_POSITION;
  const partitionKey = findPartitionKey(prefix);
  return partitionKey === null ? null : hasher(partitionKey, keyBits);
}

/** Returns the ring position of the node's first token, which Chord calls the node's key. */
export function computeNodeKey(address: NodeAddress, keyBits: number): Position {
  return hasher(`${address.host}${address.port}`, keyBits);
}

interface CacheEntry {
  readonly name: string;
  readonly keyBits: number;
  readonly key: ObjectKey;
  readonly position: Position;
}

const SLOT_BITS = 10;
/** Direct-mapped cache of recent names, because one operation hashes the same name several times. */
const cache: (CacheEntry | undefined)[] = Array.from({ length: 2 ** SLOT_BITS }, () => undefined);

function getCacheEntry(name: string, keyBits: number): CacheEntry {
  let slotHash = 0;
  for (let i = 0; i < name.length; i++) slotHash = Math.imul(slotHash ^ name.charCodeAt(i), 0x9e3779b1);
  const slot = slotHash >>> (32 - SLOT_BITS);
  const cached = cache[slot];
  if (cached?.name === name && cached.keyBits === keyBits) return cached;
  const key = computeObjectKey(name, keyBits);
  return (cache[slot] = { name, keyBits, key, position: getKeyPosition(key, keyBits) });
}

/** Returns the index key under which replicas store the object. */
export function objectKey(name: string, keyBits: number): ObjectKey {
  return getCacheEntry(name, keyBits).key;
}

/** Computes an ObjectKey without the cache. Use it for bulk work. */
export function computeObjectKey(name: string, keyBits: number): ObjectKey {
  const digest = hash('sha256', name, 'hex');
  const partitionPosition = findPartitionPosition(name, keyBits);
  const prefix =
    keyBits === MAX_KEY_BITS && partitionPosition === null
      ? digest.slice(-POSITION_DIGITS)
      : formatPosition(partitionPosition ?? digestToPosition(digest, keyBits), keyBits);
  return (prefix + digest.slice(0, SUFFIX_DIGITS)) as ObjectKey;
}

function formatPosition(position: Position, keyBits: number): string {
  return alignPosition(position, keyBits).toString(16).padStart(POSITION_DIGITS, '0');
}

/** 2^keyBits divides 2^48, so the last 48 bits of the hash give the same remainder as the full hash. */
function digestToPosition(digest: string, keyBits: number): Position {
  return (parseHexDigits(digest, digest.length - POSITION_DIGITS, digest.length) % getRingSize(keyBits)) as Position;
}
