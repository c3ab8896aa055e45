/**
 * The optional trailer of an entry in the name index. It copies what a listing needs from the key index to pass a
 * deleted name, because hashing the name and looking up its key would each cost over a microsecond. Sizes are in bytes:
 *
 *   trailer = key 20 | state 1 | generation 4 | version time in seconds 4 | hash tree digest 8
 *
 * Every accept rewrites the trailer. A removal cannot, because it knows only the key. Instead, a purge invalidates the
 * trailers of all tombstones that are at least as old, which are due as well. Other removals are rare, and invalidate
 * all trailers by starting a new generation. A listing fills the invalid trailers that it passes.
 *
 * Checkpoints store only the key, which keeps them readable by 0.5.0.
 */
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { setHex } from '../../common/encoding/bytes.ts';

export const STATE_OFFSET = KEY_BYTES;
export const GENERATION_OFFSET = STATE_OFFSET + 1;
export const TIME_OFFSET = GENERATION_OFFSET + 4;
export const DIGEST_OFFSET = TIME_OFFSET + 4;
export const TRAILER_BYTES = DIGEST_OFFSET + 8;

/** `absent`: the key has no accepted record. Only `tombstone` and `hidden` have a time and a digest. */
export const TRAILER_STATE = { unknown: 0, absent: 1, visible: 2, tombstone: 3, hidden: 4 } as const;
export type TrailerState = (typeof TRAILER_STATE)[keyof typeof TRAILER_STATE];

export function isDeletedState(state: TrailerState): boolean {
  return state === TRAILER_STATE.tombstone || state === TRAILER_STATE.hidden;
}

/** Returns a trailer whose state is unknown. */
export function createTrailer(key: ObjectKey): Buffer {
  const trailer = Buffer.allocUnsafe(TRAILER_BYTES).fill(0);
  setHex(trailer, 0, key, KEY_BYTES);
  return trailer;
}

export function readTrailerKey(trailer: Buffer): ObjectKey {
  return trailer.toString('hex', 0, KEY_BYTES) as ObjectKey;
}
