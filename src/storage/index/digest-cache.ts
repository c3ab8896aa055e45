/**
 * Bounded write-through cache of the hash tree digests of tombstones and hidden records. A listing visits keys in
 * random order, and a hit costs one CPU cache miss, against about eight for a lookup in an entry table.
 *
 * It consists of 256 hash tables with linear probing, so that a resize is short. A key is identified by 70 bits from
 * its last nine bytes, which are a hash of the name. Callers pass the offset at which the key ends.
 *
 *   slot = fingerprint 32 | fingerprint 30, hidden 1, used 1 | digest 64
 */
import { getU32 } from '../../common/encoding/bytes.ts';

const SLOT_WORDS = 4;
const USED = 1;
const HIDDEN = 2;
const FLAGS = USED | HIDDEN;
const MIN_SLOTS = 4;
/** In total, 48 MiB for 2.5 million keys. Further keys are not cached. */
const MAX_SLOTS = 12_288;
const MIN_LOAD = 0.2;
const RESIZED_LOAD = 0.55;
const MAX_LOAD = 0.8;
const SHARD_COUNT = 256;

interface Shard {
  words: Int32Array;
  count: number;
}

export class DigestCache {
  readonly #shards = new Array<Shard | null>(SHARD_COUNT).fill(null);

  /** Writes the key's digest to `digest` and returns the kind of its record, or returns null if it is not cached. */
  get(bytes: Buffer, keyEnd: number, digest: Uint32Array): 'tombstone' | 'hidden' | null {
    const words = this.#shards[getShardIndex(bytes, keyEnd)]?.words;
    if (words === undefined) return null;
    const at = findKey(words, bytes, keyEnd);
    const flags = words[at + 1] as number;
    if (flags === 0) return null;
    digest[0] = words[at + 2] as number;
    digest[1] = words[at + 3] as number;
    return (flags & HIDDEN) === 0 ? 'tombstone' : 'hidden';
  }

  /** The key must not be cached. */
  add(bytes: Buffer, keyEnd: number, isHidden: boolean, digest: Uint32Array): void {
    const shard = (this.#shards[getShardIndex(bytes, keyEnd)] ??= { words: allocate(0), count: 0 });
    if (shard.count + 1 > MAX_LOAD * MAX_SLOTS) return;
    if (++shard.count * SLOT_WORDS > MAX_LOAD * shard.words.length) resize(shard);
    const { words } = shard;
    const at = findKey(words, bytes, keyEnd);
    words[at] = getU32(bytes, keyEnd - 8);
    words[at + 1] = (getU32(bytes, keyEnd - 4) & ~FLAGS) | (isHidden ? FLAGS : USED);
    words[at + 2] = digest[0] as number;
    words[at + 3] = digest[1] as number;
  }

  delete(bytes: Buffer, keyEnd: number): void {
    const shard = this.#shards[getShardIndex(bytes, keyEnd)];
    if (!shard) return;
    const { words } = shard;
    const first = findKey(words, bytes, keyEnd);
    if (words[first + 1] === 0) return;
    words[first + 1] = 0;
    // The gap would end the search for the keys that follow it.
    for (let at = getNextSlot(words, first); words[at + 1] !== 0; at = getNextSlot(words, at))
      moveSlot(words, at, words);
    if (--shard.count * SLOT_WORDS < MIN_LOAD * words.length) resize(shard);
  }
}

function getShardIndex(bytes: Buffer, keyEnd: number): number {
  return bytes[keyEnd - 9] as number;
}

function getNextSlot(words: Int32Array, at: number): number {
  return at + SLOT_WORDS === words.length ? 0 : at + SLOT_WORDS;
}

function findKey(words: Int32Array, bytes: Buffer, keyEnd: number): number {
  return findSlot(words, getU32(bytes, keyEnd - 8) | 0, getU32(bytes, keyEnd - 4) | 0);
}

/** Returns the offset of the slot with this fingerprint, or of the free slot in which it belongs. */
function findSlot(words: Int32Array, high: number, low: number): number {
  let at = (Math.imul(high >>> 16, words.length / SLOT_WORDS) >>> 16) * SLOT_WORDS;
  while (words[at + 1] !== 0 && (words[at] !== high || (((words[at + 1] as number) ^ low) & ~FLAGS) !== 0))
    at = getNextSlot(words, at);
  return at;
}

function moveSlot(source: Int32Array, from: number, target: Int32Array): void {
  const low = source[from + 1] as number;
  source[from + 1] = 0;
  const to = findSlot(target, source[from] as number, low);
  for (let i = 0; i < SLOT_WORDS; i++) target[to + i] = source[from + i] as number;
  target[to + 1] = low;
}

function allocate(count: number): Int32Array {
  return new Int32Array(SLOT_WORDS * Math.min(MAX_SLOTS, Math.max(MIN_SLOTS, Math.ceil(count / RESIZED_LOAD))));
}

function resize(shard: Shard): void {
  const { words } = shard;
  shard.words = allocate(shard.count);
  for (let at = 0; at < words.length; at += SLOT_WORDS) if (words[at + 1] !== 0) moveSlot(words, at, shard.words);
}
