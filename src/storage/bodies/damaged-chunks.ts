/**
 * Selects the best of several damaged copies of a chunk.
 *
 * Bytes and checksums are damaged independently, and all replicas store the same checksums. The bytes of a truncated
 * file can therefore be verified by another replica's checksum.
 *
 * Source: protocol#lost-bodies.
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import type { DamagedChunk } from '../io/store.ts';

/** Stored for a chunk that is known to be wrong, but whose checksum is lost. */
const PADDING_CHECKSUM = 0;

export interface ChunkSelection {
  /** The position of the best copy in the input. The first wins a tie. */
  readonly index: number;
  /** `unverified`: the bytes may be right, and only the body's digest can tell. */
  readonly state: 'intact' | 'unverified' | 'damaged';
  /** What a partial copy must store with the bytes, unless they are intact. */
  readonly checksum: number | null;
}

/** @param length - The length of the intact chunk, in bytes. */
export function selectChunk(chunks: readonly DamagedChunk[], length: number): ChunkSelection {
  const copies = chunks.map(({ bytes, checksum, recoveredChecksums }) => {
    const actual = bytes.length === length ? crc32(bytes) : null;
    const stored = checksum === null ? recoveredChecksums : [checksum];
    // A damaged chunk that matches its own checksum belongs to a file with a wrong digest, and proves nothing.
    return actual !== null && stored.includes(actual) ? { actual: null, stored: [] } : { actual, stored };
  });
  const known = new Set(copies.flatMap(({ stored }) => stored));
  known.delete(PADDING_CHECKSUM);
  const intact = copies.findIndex(({ actual }) => actual !== null && known.has(actual));
  if (intact !== -1) return { index: intact, state: 'intact', checksum: null };

  const checksum = chunks.find((chunk) => chunk.checksum !== null && known.has(chunk.checksum))?.checksum ?? null;
  const mayBeIntact = (chunk: DamagedChunk): boolean =>
    checksum === null && chunk.checksum === null && chunk.bytes.length === length;
  const ratings = chunks.map((chunk) => {
    // A chunk that fails the checksums of a damaged trailer is rarely intact.
    if (mayBeIntact(chunk)) return length + (chunk.recoveredChecksums.length === 0 ? 2 : 1);
    // Trailing zeros may be padding.
    return chunk.bytes.findLastIndex((byte) => byte !== 0) + 1;
  });
  const index = ratings.indexOf(Math.max(...ratings));
  return (ratings[index] ?? 0) > length
    ? { index, state: 'unverified', checksum: null }
    : { index, state: 'damaged', checksum: checksum ?? PADDING_CHECKSUM };
}
