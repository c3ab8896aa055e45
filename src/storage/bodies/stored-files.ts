/**
 * Lists every file on a node that may have a body's bytes, for the running node and the offline tools, and reads them
 * without the handle cache.
 *
 * Source: protocol#corruption.
 */
import { LRUCache } from 'lru-cache';
import { isSameShard, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { BodyBytes, DamagedChunk } from '../io/store.ts';
import { catchUnreadable, isUnreadable, readWithRetry } from '../io/unreadable.ts';
import { getBodyPath, getQuarantinePath, getSetAsideDirectory, readBodyMetadata } from './body-format.ts';
import { BodyVerifier, type ExpectedFile } from './body-verifier.ts';
import { withFile } from '../io/disk-errors.ts';

export interface StoredFile {
  /** `set-aside`: by a salvage, or in quarantine. `displaced`: see C8. `link`: of another body with the same data. */
  readonly place: 'own' | 'set-aside' | 'displaced' | 'link';
  /** The file may not exist. */
  readonly path: string;
  /** What the log or the file's name says that it holds. */
  readonly shard?: ShardId | undefined;
}

export interface BodyFilesQuery {
  readonly bodyId: BodyId;
  /** What the log says that the body's own file holds. */
  readonly shard: ShardId | undefined;
  readonly displaced: readonly StoredFile[];
  /**
   * Returns the other bodies with the same link prefix, and the digest that their footers must have, because a prefix
   * does not prove equal data. It lists a directory, and so is called only after all other files have been tried.
   */
  readonly findLinks: () => Promise<{ readonly linkIds: readonly BodyId[]; readonly digest: string } | null>;
}

/** Yields the body's own file first. Disk errors propagate. @param directory - The node's data directory. */
export async function* listBodyFiles(
  disk: Disk,
  directory: string,
  { bodyId, shard, displaced, findLinks }: BodyFilesQuery,
): AsyncGenerator<StoredFile, void, void> {
  const ownPath = getBodyPath(directory, bodyId);
  yield { place: 'own', path: ownPath, shard };
  yield { place: 'set-aside', path: getQuarantinePath(directory, bodyId) };
  yield { place: 'set-aside', path: `${getSetAsideDirectory(directory)}/${bodyId}` };
  yield* displaced;
  const links = await findLinks();
  if (links === null || links.linkIds.length === 0) return;
  // Most links share one file.
  const fileIds = new Set([null, await disk.getFileId(ownPath).catch(() => null)]);
  for (const linkId of links.linkIds) {
    const path = getBodyPath(directory, linkId);
    const fileId = await disk.getFileId(path).catch(() => path);
    if (fileIds.has(fileId)) continue;
    fileIds.add(fileId);
    const metadata = await readWithRetry(() => withFile(disk, path, (file) => readBodyMetadata(file, bodyId)));
    if (metadata?.digest === links.digest) yield { place: 'link', path };
  }
}

type Files = AsyncIterable<StoredFile> | Iterable<StoredFile>;

/** A salvage can set every file aside. Forgetting a result only costs reading the file again. */
const MAX_CHECKS = 4096;

export class StoredFileReader {
  readonly #disk: Disk;
  readonly #chunkBytes: number;
  /** By path, the result of `BodyVerifier.check` for the set-aside files that have been requested. */
  readonly #checks = new LRUCache<string, Promise<string | null>>({ maxSize: MAX_CHECKS, sizeCalculation: () => 1 });

  constructor(disk: Disk, chunkBytes: number) {
    this.#disk = disk;
    this.#chunkBytes = chunkBytes;
  }

  /**
   * Returns a verified range from the first file that has it, or else null. Disk errors propagate, but a bad sector
   * only after the other files have been tried.
   *
   * @param wanted - Its size and shard number, where known, exclude the files that hold something else.
   */
  async read(
    files: Files,
    wanted: Omit<ExpectedFile, 'chunkBytes'>,
    offset: number,
    length: number,
  ): Promise<BodyBytes | null> {
    let failure: { readonly error: unknown } | undefined;
    for await (const file of files) {
      const found = await this.#verify(file, wanted, async (verifier) =>
        (await this.#isMismatch(file, verifier)) ? null : await verifier.read(offset, length),
      ).catch((error: unknown) => {
        if (!isUnreadable(error)) throw error;
        failure = { error };
        return null;
      });
      if (found === null || (wanted.shard !== undefined && !isSameShard(found.shard, wanted.shard))) continue;
      // An empty read verifies nothing, and an orphan may be partial.
      if (wanted.size === undefined ? found.bytes.length === 0 : found.size !== wanted.size) continue;
      return file.place === 'own' || file.place === 'displaced' ? found : { ...found, isMisplaced: true };
    }
    if (failure !== undefined) throw failure.error;
    return null;
  }

  /** See `BodyRepairStore.readDamagedChunk`. Uses the first file that exists. */
  async readDamaged(
    files: Files,
    wanted: Pick<ExpectedFile, 'bodyId' | 'size'>,
    offset: number,
    length: number,
  ): Promise<DamagedChunk | null> {
    for await (const file of files) {
      const read = async (): Promise<DamagedChunk | 'missing'> =>
        (await this.#verify(file, wanted, (verifier) => verifier.readDamaged(offset, length))) ?? 'missing';
      const chunk = await readWithRetry(read);
      if (chunk !== 'missing') return chunk ?? { bytes: Buffer.alloc(0), checksum: null, recoveredChecksums: [] };
    }
    return null;
  }

  #verify<T>(
    { path, shard }: StoredFile,
    { bodyId, size }: Pick<ExpectedFile, 'bodyId' | 'size'>,
    use: (verifier: BodyVerifier) => Promise<T>,
  ): Promise<T | null> {
    const expected = { bodyId, size, shard, chunkBytes: this.#chunkBytes };
    return withFile(this.#disk, path, (file) => use(new BodyVerifier(file, expected)));
  }

  /** A file that was set aside for its digest has valid chunk checksums and no mark, and would serve wrong bytes. */
  async #isMismatch({ place, path }: StoredFile, verifier: BodyVerifier): Promise<boolean> {
    if (place !== 'set-aside') return false;
    let check = this.#checks.get(path);
    if (check === undefined) {
      check = catchUnreadable(verifier.check());
      this.#checks.set(path, check);
      check.catch(() => this.#checks.delete(path));
    }
    return (await check) === 'mismatch';
  }
}
