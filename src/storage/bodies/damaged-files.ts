/**
 * Reads body files that may be damaged, without the handle cache.
 *
 * Source: protocol#corruption.
 */
import { createHash } from 'node:crypto';
import { freeBody } from '../../common/domain/body-memory.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { catchUnreadable, isUnreadable } from '../unreadable.ts';
import type { BodyBytes, DamagedChunk } from '../register-store.ts';
import {
  CHUNK_CHECKSUM_BYTES,
  computeUnverifiedChecksum,
  getBodyPath,
  inferBodySize,
  listFallbackPaths,
  readBodyMetadata,
  recoverBodyChecksums,
} from './body-format.ts';
import { readVerified } from './body-range.ts';
import { openIfExists } from './disk-errors.ts';

/** Runs `use` on the open file. Returns null if the file does not exist. */
export async function withFile<T>(disk: Disk, path: string, use: (file: DiskFile) => Promise<T>): Promise<T | null> {
  const file = await openIfExists(disk, path, 'read');
  return file === null ? null : await use(file).finally(() => file.close());
}

/**
 * Reads a whole file. `mismatch`: every chunk matches its checksum, but the body does not match the SHA-256 in the
 * footer, which only a full copy can be checked against. Disk errors propagate.
 */
export async function checkBodyFile(file: DiskFile, bodyId: BodyId): Promise<'intact' | 'corrupt' | 'mismatch'> {
  const metadata = await readBodyMetadata(file, bodyId);
  if (metadata === null) return 'corrupt';
  const { size, chunkBytes, sha256 } = metadata;
  const digest = metadata.shard === undefined ? createHash('sha256') : null;
  for (let start = 0; start < size; start += chunkBytes) {
    const chunk = await readVerified(file, metadata, { start, end: Math.min(start + chunkBytes, size) });
    if (chunk === null) return 'corrupt';
    digest?.update(chunk);
    freeBody(chunk);
  }
  return digest === null || digest.digest('hex') === sha256 ? 'intact' : 'mismatch';
}

/** Reads a chunk and whatever remains of its checksum. Bad sectors count as missing; other disk errors propagate. */
export async function readDamagedChunk(
  file: DiskFile,
  { bodyId, size, chunkBytes }: { readonly bodyId: BodyId; readonly size: number; readonly chunkBytes: number },
  offset: number,
  length: number,
): Promise<DamagedChunk> {
  const bytes = (await catchUnreadable(file.read(offset, length))) ?? Buffer.alloc(0);
  const metadata = await catchUnreadable(readBodyMetadata(file, bodyId));
  const at = Math.floor(offset / (metadata?.chunkBytes ?? chunkBytes)) * CHUNK_CHECKSUM_BYTES;
  const readEntry = (table: Buffer): number[] => (at < table.length ? [table.readUInt32BE(at)] : []);
  if (metadata !== null) {
    const [stored = null] = readEntry(metadata.table);
    const checksum = stored === computeUnverifiedChecksum(bytes) ? null : stored;
    return { bytes, checksum, recoveredChecksums: [], ...(metadata.shard && { shard: metadata.shard }) };
  }
  const recovered = await catchUnreadable(recoverBodyChecksums(file, bodyId, size, chunkBytes));
  const tables = recovered === null ? [] : [recovered.table, ...(recovered.spareTables ?? [])];
  const shard = recovered?.shard;
  return { bytes, checksum: null, recoveredChecksums: tables.flatMap(readEntry), ...(shard && { shard }) };
}

export class DamagedFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #chunkBytes: number;
  /** The result of `checkBodyFile` for the quarantined and set-aside files that have been requested. */
  readonly #quarantineChecks = new Map<BodyId, Promise<string | null>>();

  constructor(disk: Disk, directory: string, chunkBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#chunkBytes = chunkBytes;
  }

  /**
   * Reads and verifies a range of a file that the log does not name. The log may have been rebuilt, an operator may
   * have put the file back, or it may be at one of `listFallbackPaths`. Returns null if no file has the range
   * intact. Disk errors propagate.
   *
   * @param knownSize - The size of the body or shard, or null if this node has no record of it.
   */
  async readMisplaced(
    bodyId: BodyId,
    knownSize: number | null,
    offset: number,
    length: number,
  ): Promise<BodyBytes | null> {
    const chunkBytes = this.#chunkBytes;
    const read = async (file: DiskFile): ReturnType<DamagedFiles['readMisplaced']> => {
      const metadata = await readBodyMetadata(file, bodyId);
      const size = knownSize ?? metadata?.size ?? inferBodySize(await file.size(), chunkBytes);
      const checksums = metadata ?? (await recoverBodyChecksums(file, bodyId, size, chunkBytes));
      const end = Math.min(offset + length, size);
      // An empty read verifies nothing, and an orphan may be partial.
      if (checksums?.size !== size || (knownSize === null && end <= offset)) return null;
      const bytes = end <= offset ? Buffer.alloc(0) : await readVerified(file, checksums, { start: offset, end });
      return bytes && { bytes, size, ...(checksums.shard && { shard: checksums.shard }) };
    };
    return (
      (await withFile(this.#disk, getBodyPath(this.#directory, bodyId), read)) ??
      (await this.#withFallback(bodyId, async (file) =>
        (await this.#checkQuarantined(file, bodyId)) === 'mismatch' ? null : await read(file),
      ))
    );
  }

  /** See `RegisterStore.readDamagedChunk`, and `readMisplaced` for `knownSize`. */
  async readChunk(
    bodyId: BodyId,
    knownSize: number | null,
    offset: number,
    length: number,
  ): Promise<DamagedChunk | null> {
    const chunkBytes = this.#chunkBytes;
    const read = async (file: DiskFile): Promise<DamagedChunk> => {
      const size = knownSize ?? inferBodySize(await file.size(), chunkBytes);
      return await readDamagedChunk(file, { bodyId, size, chunkBytes }, offset, length);
    };
    try {
      return (
        (await withFile(this.#disk, getBodyPath(this.#directory, bodyId), read)) ??
        (await this.#withFallback(bodyId, read))
      );
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      return { bytes: Buffer.alloc(0), checksum: null, recoveredChecksums: [] };
    }
  }

  async #withFallback<T>(bodyId: BodyId, use: (file: DiskFile) => Promise<T | null>): Promise<T | null> {
    for (const path of listFallbackPaths(this.#directory, bodyId)) {
      const result = await withFile(this.#disk, path, use);
      if (result !== null) return result;
    }
    return null;
  }

  /** A file that was quarantined for its SHA-256 has valid chunk checksums, and would serve wrong bytes. */
  #checkQuarantined(file: DiskFile, bodyId: BodyId): Promise<string | null> {
    let check = this.#quarantineChecks.get(bodyId);
    if (check === undefined) {
      check = catchUnreadable(checkBodyFile(file, bodyId));
      this.#quarantineChecks.set(bodyId, check);
      check.catch(() => this.#quarantineChecks.delete(bodyId));
    }
    return check;
  }
}
