/**
 * Walks the registers in name order, with a bounded amount of work per call. Tombstones and hidden records are passed
 * by reading their trailers (name-trailer.ts), without decoding their names or visiting the key index.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { getU16, getU32 } from '../../common/encoding/bytes.ts';
import type { NamedEntry, NameInterval, NameWalk, NameWalkResult } from '../register-store.ts';
import type { IndexEntry } from './entry-format.ts';
import type { TrailerPolicy } from './index-budget.ts';
import type { KeyIndex } from './key-index.ts';
import type { NameReader } from './name-block.ts';
import type { NamedKey, NameIndex } from './name-index.ts';
import { createTrailer, DIGEST_OFFSET, isDeletedState, TRAILER_STATE } from './name-trailer.ts';

/** The work of reading a trailer and of filling one, relative to decoding a name and its entry. */
const SKIP_COST = 1 / 16;
const FILL_COST = 1 / 2;
const DECODE_MICROSECONDS = 3;
const EVICTION_MICROSECONDS = 300;
const LOAD_STEP_COST = 1000;
/** Missing trailers are not worth hashing every name if they are fewer than this share of the registers. */
const NEGLIGIBLE_SHARE = 0.001;

/** See `RegisterStore.walkNames`. */
export function walkNames(names: NameIndex, index: KeyIndex, walk: NameWalk): NameWalkResult {
  const { includesHidden, budget, onSkip, visit } = walk;
  let cost = 0;
  const trySkip = (reader: NameReader, bytes: Buffer, at: number): boolean => {
    let state = index.readTrailerState(bytes, at);
    cost += state === TRAILER_STATE.unknown ? FILL_COST : SKIP_COST;
    if (state === TRAILER_STATE.unknown) state = index.fillTrailer(bytes, at);
    if (state === TRAILER_STATE.absent) {
      reader.markStale();
      return true;
    }
    const isInvisible = includesHidden ? state === TRAILER_STATE.tombstone : isDeletedState(state);
    if (!isInvisible || onSkip === null) return false;
    const position = getU16(bytes, at) * 2 ** 32 + getU32(bytes, at + 2);
    onSkip(position, getU32(bytes, at + DIGEST_OFFSET) | 0, getU32(bytes, at + DIGEST_OFFSET + 4) | 0);
    return true;
  };
  const decodeAndVisit = (reader: NameReader): boolean => {
    cost += 1;
    const { name, key } = names.decode(reader);
    const entry = toNamedEntry(name, key, index.find(key));
    if (entry === null) reader.markStale();
    else if (!reader.hasTrailer && isDeleted(entry) && trySkip(reader, createTrailer(key), 0)) return true;
    return entry === null || visit(entry) === 'continue';
  };
  const stoppedAt = names.walk(walk, (reader) => {
    const isSkipped = reader.hasTrailer && trySkip(reader, reader.block, reader.trailerOffset);
    return (isSkipped || decodeAndVisit(reader)) && cost < budget;
  });
  return { stoppedAt, cost };
}

/**
 * Fills the trailers after recovery, so that the first listing need not. While the policy allows, it then adds the
 * missing ones: those of names that were deleted by 0.5.0, or while memory was short.
 */
export function* loadTrailers(names: NameIndex, index: KeyIndex, getPolicy: () => TrailerPolicy): Steps<void> {
  while (getPolicy() === 'evict' && names.evictTrailers()) yield EVICTION_MICROSECONDS;
  let missingCount = index.deletedRegisters;
  yield* walkInSteps(names, ({ hasTrailer, block, trailerOffset }) => {
    if (hasTrailer && isDeletedState(index.fillTrailer(block, trailerOffset))) missingCount--;
    return hasTrailer ? FILL_COST : SKIP_COST;
  });
  const found: NamedKey[] = [];
  const search = walkInSteps(names, (reader) => {
    if (reader.hasTrailer) return SKIP_COST;
    const named = names.decode(reader);
    if (isDeleted(index.peek(() => index.find(named.key)))) found.push(named);
    return 1;
  });
  while (missingCount > NEGLIGIBLE_SHARE * index.registers && getPolicy() === 'add') {
    const step = search.next();
    if (step.done === true) return;
    missingCount -= found.length;
    for (const { name, key } of found.splice(0)) if (getPolicy() === 'add') names.addDeleted(name, key);
    yield step.value;
  }
}

/** Visits every name. `visit` returns its cost. The index may change between steps. */
function* walkInSteps(names: NameIndex, visit: (reader: NameReader) => number): Steps<void> {
  let from: NameInterval['from'] = null;
  do {
    let cost = 0;
    const name = names.walk({ prefix: '', from, until: null }, (reader) => (cost += visit(reader)) < LOAD_STEP_COST);
    from = name === null ? null : { name, isInclusive: false };
    yield cost * DECODE_MICROSECONDS;
  } while (from !== null);
}

/** Returns whether the entry is a tombstone or a hidden record, such as a delete marker. */
export function isDeleted(entry: Pick<IndexEntry, 'kind' | 'isHidden'> | null): boolean {
  return entry !== null && (entry.kind === 'tombstone' || entry.isHidden);
}

/** Returns null if the register has no accepted record. */
export function toNamedEntry(name: string, key: ObjectKey, entry: IndexEntry | null): NamedEntry | null {
  if (entry === null || entry.kind === 'none') return null;
  const { accepted, version, kind, size, hasWork, isHidden, recordAt, recordBytes } = entry;
  return { name, key, accepted, version, kind, size, hasWork, isHidden, recordAt, recordBytes };
}
