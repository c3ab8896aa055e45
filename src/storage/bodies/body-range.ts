/**
 * Reads and verifies a byte range of a body file.
 *
 * Whole chunks are verified against the chunk table, which is in memory. For part of a chunk, only the blocks that
 * overlap the range are read, along with their checksums. If those do not match, the whole chunks decide, so a damaged
 * block checksum costs a longer read but never the file. The last block checksum of each chunk must equal the table's,
 * or a file that was overwritten while it was open would verify against its own checksums.
 *
 * Source: protocol#body-files.
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import { catchUnreadable } from '../io/unreadable.ts';
import {
  CHUNK_CHECKSUM_BYTES,
  countChunks,
  verifyChunks,
  type BodyChecksums,
  type ReadableFile,
} from './body-format.ts';

/** Bytes [start, end) of a body. */
interface Span {
  readonly start: number;
  readonly end: number;
}

/** The block checksums of one open file that were read last. They halve the reads of later ranges near them. */
export class BlockChecksumCache {
  #start = 0;
  #bytes: Buffer | null = null;

  /** @param span - In the file, within its block checksums. The result is short if the file is. */
  async read(file: ReadableFile, { size, blockBytes }: BodyChecksums, span: Span): Promise<Buffer> {
    if (this.#bytes === null || span.start < this.#start || span.end > this.#start + this.#bytes.length) {
      // Extending the read to a block at most doubles the bytes that a range costs.
      const tableBytes = countChunks(size, blockBytes) * CHUNK_CHECKSUM_BYTES;
      const start = span.start - ((span.start - size) % blockBytes);
      const end = Math.max(span.end, Math.min(start + blockBytes, size + tableBytes));
      const bytes = await catchUnreadable(file.read(start, end - start));
      // The bad sector may hold only other checksums.
      if (bytes === null) return await file.read(span.start, getLength(span));
      // A copy, because a slice would pin its whole backing buffer.
      this.#bytes = Buffer.alloc(bytes.length);
      this.#start = start;
      bytes.copy(this.#bytes);
    }
    return this.#bytes.subarray(span.start - this.#start, span.end - this.#start);
  }

  clear(): void {
    this.#bytes = null;
  }
}

/** Returns null if the data is corrupt. The span must be non-empty and within the body. Disk errors propagate. */
export async function readVerified(
  file: ReadableFile,
  metadata: BodyChecksums,
  span: Span,
  cache?: BlockChecksumCache,
): Promise<Buffer | null> {
  const { size, chunkBytes, blockBytes } = metadata;
  const chunks = align(span, chunkBytes, size);
  const blocks = blockBytes === 0 ? chunks : align(span, blockBytes, size);
  if (getLength(blocks) < getLength(chunks)) {
    const bytes = await readBlocks(file, metadata, blocks, cache);
    if (bytes !== null) return slice(bytes, blocks, span);
    cache?.clear();
  }
  const bytes = await file.read(chunks.start, getLength(chunks));
  const isValid = bytes.length === getLength(chunks) && verifyChunks(bytes, chunks.start / chunkBytes, metadata);
  return isValid ? slice(bytes, chunks, span) : null;
}

async function readBlocks(
  file: ReadableFile,
  metadata: BodyChecksums,
  blocks: Span,
  cache: BlockChecksumCache | undefined,
): Promise<Buffer | null> {
  const { size, chunkBytes, blockBytes, table } = metadata;
  // The checksum of the preceding block is the initial value for the first one.
  const first = Math.max(blocks.start / blockBytes - 1, 0);
  const sumsBytes = (countChunks(align(blocks, chunkBytes, size).end, blockBytes) - first) * CHUNK_CHECKSUM_BYTES;
  const sumsAt = size + first * CHUNK_CHECKSUM_BYTES;
  const sums = await (cache?.read(file, metadata, { start: sumsAt, end: sumsAt + sumsBytes }) ??
    file.read(sumsAt, sumsBytes));
  const bytes = await file.read(blocks.start, getLength(blocks));
  if (sums.length !== sumsBytes || bytes.length !== getLength(blocks)) return null;
  const getSumUpTo = (offset: number): number =>
    sums.readUInt32BE((countChunks(offset, blockBytes) - 1 - first) * CHUNK_CHECKSUM_BYTES);
  for (let { start } = blocks; start < blocks.end;) {
    const chunk = Math.floor(start / chunkBytes);
    const chunkEnd = Math.min((chunk + 1) * chunkBytes, size);
    if (getSumUpTo(chunkEnd) !== table.readUInt32BE(chunk * CHUNK_CHECKSUM_BYTES)) return null;
    const end = Math.min(chunkEnd, blocks.end);
    const initial = start % chunkBytes === 0 ? 0 : getSumUpTo(start);
    if (crc32(slice(bytes, blocks, { start, end }), initial) !== getSumUpTo(end)) return null;
    start = end;
  }
  return bytes;
}

/** Widens a span to multiples of `unitBytes`, or to the end of the body. */
function align({ start, end }: Span, unitBytes: number, size: number): Span {
  return { start: start - (start % unitBytes), end: Math.min(countChunks(end, unitBytes) * unitBytes, size) };
}

/** Returns the `inner` part of bytes that hold `outer`: the same Buffer if possible, because its checksum is cached. */
function slice(bytes: Buffer, outer: Span, inner: Span): Buffer {
  return getLength(inner) === bytes.length ? bytes : bytes.subarray(inner.start - outer.start, inner.end - outer.start);
}

function getLength({ start, end }: Span): number {
  return end - start;
}
