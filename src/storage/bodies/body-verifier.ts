/**
 * Reads one open body file, and verifies it against its checksums. If the trailer is damaged, it recovers what remains
 * of them. The running node and the offline tools read every body file through this class.
 *
 * Source: protocol#body-files, protocol#corruption.
 */
import { freeBody } from '../../common/domain/bodies/body-memory.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { BodyHasher } from '../../common/encoding/body-digest.ts';
import type { BodyBytes, DamagedChunk } from '../io/store.ts';
import { catchUnreadable, readWithRetry } from '../io/unreadable.ts';
import {
  CHUNK_CHECKSUM_BYTES,
  computeUnverifiedChecksum,
  inferBodySize,
  readBodyMetadata,
  recoverBodyChecksums,
  type BodyChecksums,
  type BodyFileMetadata,
  type ReadableFile,
} from './body-format.ts';
import { BlockChecksumCache, readVerified } from './body-range.ts';

/** What the caller knows about a file. All but the ID count only if its footer is damaged. */
export interface ExpectedFile {
  readonly bodyId: BodyId;
  readonly chunkBytes: number;
  /** The size of the body or shard. If unknown, it is inferred from the length of the file. */
  readonly size?: number | undefined;
  readonly shard?: ShardId | undefined;
}

export interface Trailer {
  /** Null if the footer or the checksum table is damaged. */
  readonly metadata: BodyFileMetadata | null;
  /** Null if they are all lost. */
  readonly checksums: BodyChecksums | null;
  /** Absent for a full copy, and if the shard number is unknown. */
  readonly shard: ShardId | undefined;
}

export class BodyVerifier {
  readonly #file: ReadableFile;
  readonly #expected: ExpectedFile;
  readonly #blockChecksums = new BlockChecksumCache();
  #trailer: Trailer | undefined;

  /** @param metadata - The file's intact trailer, if the caller has already read it. */
  constructor(file: ReadableFile, expected: ExpectedFile, metadata: BodyFileMetadata | null = null) {
    this.#file = file;
    this.#expected = expected;
    if (metadata !== null) this.#trailer = { metadata, checksums: metadata, shard: metadata.shard };
  }

  /** Disk errors propagate, and the next call tries again. */
  async readTrailer(): Promise<Trailer> {
    if (this.#trailer !== undefined) return this.#trailer;
    const { bodyId, chunkBytes, size, shard } = this.#expected;
    const metadata = await readBodyMetadata(this.#file, bodyId);
    if (metadata !== null) return (this.#trailer = { metadata, checksums: metadata, shard: metadata.shard });
    const bodyBytes = size ?? inferBodySize(await this.#file.size(), chunkBytes);
    const checksums = await recoverBodyChecksums(this.#file, bodyId, bodyBytes, chunkBytes);
    return (this.#trailer = { metadata, checksums, shard: checksums?.shard ?? shard });
  }

  /** Returns bytes [offset, offset + length), or null if they cannot be verified. Disk errors propagate. */
  async read(offset: number, length: number): Promise<BodyBytes | null> {
    const { checksums, shard } = this.#trailer ?? (await this.readTrailer());
    if (checksums === null) return null;
    const { size } = checksums;
    const span = { start: offset, end: Math.min(offset + length, size) };
    const bytes =
      span.end <= offset ? Buffer.alloc(0) : await readVerified(this.#file, checksums, span, this.#blockChecksums);
    return bytes && { bytes, size, ...(shard && { shard }) };
  }

  /** Reads a chunk and whatever remains of its checksum. Bad sectors count as missing; other disk errors propagate. */
  async readDamaged(offset: number, length: number): Promise<DamagedChunk> {
    const bytes = (await catchUnreadable(this.#file.read(offset, length))) ?? Buffer.alloc(0);
    const lost = { metadata: null, checksums: null, shard: this.#expected.shard };
    const { metadata, checksums, shard } = (await readWithRetry(() => this.readTrailer())) ?? lost;
    const at = Math.floor(offset / (checksums ?? this.#expected).chunkBytes) * CHUNK_CHECKSUM_BYTES;
    const tables = checksums === null ? [] : [checksums.table, ...(checksums.spareTables ?? [])];
    const entries = tables.flatMap((table) => (at < table.length ? table.readUInt32BE(at) : []));
    const chunk = { bytes, checksum: null, recoveredChecksums: [], ...(shard && { shard }) };
    if (metadata === null) return { ...chunk, recoveredChecksums: entries };
    const [stored = null] = entries;
    return stored === computeUnverifiedChecksum(bytes) ? chunk : { ...chunk, checksum: stored };
  }

  /**
   * Reads the whole file. `mismatch`: every chunk matches its checksum, but the body does not match the digest in the
   * footer, which only a full copy can be checked against. Disk errors propagate.
   */
  async check(): Promise<'intact' | 'corrupt' | 'mismatch'> {
    const { metadata } = await this.readTrailer();
    if (metadata === null) return 'corrupt';
    const { size, chunkBytes, digest } = metadata;
    const hasher = metadata.shard === undefined ? BodyHasher.like(digest) : null;
    for (let offset = 0; offset < size; offset += chunkBytes) {
      const chunk = await this.read(offset, chunkBytes);
      if (chunk === null) return 'corrupt';
      hasher?.update(chunk.bytes);
      freeBody(chunk.bytes);
    }
    return hasher === null || hasher.digest() === digest ? 'intact' : 'mismatch';
  }
}
