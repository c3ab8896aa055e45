/**
 * Walks the registers in name order for a listing, with a bounded amount of work. It can skip tombstones and hidden
 * records without decoding or hashing their names, because the name index stores their keys.
 *
 * It also tidies the name index: it adds missing keys, and deletes the blocks whose names have all been purged.
 */
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getU16, getU32 } from '../../common/encoding/bytes.ts';
import type { NamedEntry, NameWalk, NameWalkResult } from '../register-store.ts';
import type { IndexEntry } from './entry-format.ts';
import { DIGEST_WORDS } from './hash-tree.ts';
import type { KeyIndex } from './key-index.ts';
import type { NameReader } from './name-block.ts';
import type { NameIndex } from './name-index.ts';

/** The work of skipping a name, relative to decoding it, if its digest is cached and if its key must be looked up. */
const CACHED_COST = 1 / 8;
const LOOKUP_COST = 1 / 2;
const DIGEST = new Uint32Array(DIGEST_WORDS);

/** See `RegisterStore.walkNames`. */
export function walkNames(names: NameIndex, index: KeyIndex, walk: NameWalk): NameWalkResult {
  const { includesHidden, onSkip, visit } = walk;
  /** Deleted names from a checkpoint of 0.5.0, which get their keys afterward. */
  const keyless: [string, ObjectKey][] = [];
  let cost = 0;
  const trySkip = (reader: NameReader, bytes: Buffer, keyOffset: number): boolean => {
    const cached = index.digestCache.get(bytes, keyOffset + KEY_BYTES, DIGEST);
    if (cached === 'hidden' && includesHidden) return false;
    const state = cached === null ? index.digestIfInvisible(bytes, keyOffset, includesHidden, DIGEST) : 'invisible';
    if (state === 'absent') reader.markStale();
    else if (state === 'visible' || onSkip === null) return false;
    else onSkip(getU16(bytes, keyOffset) * 2 ** 32 + getU32(bytes, keyOffset + 2), DIGEST);
    cost += cached === null ? LOOKUP_COST : CACHED_COST;
    return true;
  };
  const decodeAndVisit = (reader: NameReader): boolean => {
    cost += 1;
    const { name, key } = names.decode(reader);
    const entry = toNamedEntry(name, key, index.find(key));
    if (entry === null) reader.markStale();
    else if (!reader.hasKey && (entry.kind === 'tombstone' || entry.isHidden)) {
      cost += 1;
      keyless.push([name, key]);
      if (trySkip(reader, Buffer.from(key, 'hex'), 0)) return true;
    }
    return entry === null || visit(entry) === 'continue';
  };
  const stoppedAt = names.walk(walk, (reader) => {
    const isSkipped = reader.hasKey && trySkip(reader, reader.block, reader.keyOffset);
    return (isSkipped || decodeAndVisit(reader)) && cost < walk.budget;
  });
  for (const [name, key] of keyless) names.add(name, key, null);
  return { stoppedAt, cost };
}

/** Returns null if the register has no accepted record. */
export function toNamedEntry(name: string, key: ObjectKey, entry: IndexEntry | null): NamedEntry | null {
  if (entry === null || entry.kind === 'none') return null;
  const { accepted, version, kind, size, hasWork, isHidden, recordAt, recordBytes } = entry;
  return { name, key, accepted, version, kind, size, hasWork, isHidden, recordAt, recordBytes };
}
