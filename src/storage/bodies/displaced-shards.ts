/**
 * Keeps the shard files that another shard of the same body replaces, as after a change of slot or a swap of files.
 * Such a *displaced* shard may be one of the last k, which no node can rule out while others replace theirs too.
 *
 * It is the file `repair/<body ID>.shard-<k>-<number>`, which the log does not name. It never counts as stored, but is
 * served under its number until the body sweeper deletes it. Source: docs/internals/erasure-coding.md#c8.
 */
import type { ShardId } from '../../common/domain/erasure-code.ts';
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { BodyBytes, UnreferencedBody } from '../register-store.ts';
import { catchUnreadable, readWithRetry } from '../unreadable.ts';
import { getBodyPath, getRepairDirectory, readBodyMetadata, recoverBodyChecksums } from './body-format.ts';
import { readVerified } from './body-range.ts';
import { checkBodyFile, withFile } from './damaged-files.ts';
import { isLinkUnsupported, removeIfExists } from './disk-errors.ts';

export interface DisplacedShardsDeps {
  readonly disk: Disk;
  readonly syncDirectory: (path: string) => Promise<void>;
}

interface Entry {
  /** Null if unknown, as after a restart. */
  key: ObjectKey | null;
  shards: readonly ShardId[];
}

export class DisplacedShards {
  readonly #deps: DisplacedShardsDeps;
  readonly #directory: string;
  readonly #chunkBytes: number;
  readonly #entries = new Map<BodyId, Entry>();
  /** Changes run one at a time, so that the entries match the files. Never rejects. */
  #lastChange: Promise<unknown> = Promise.resolve();

  /** @param directory - The node's data directory. */
  constructor(deps: DisplacedShardsDeps, directory: string, chunkBytes: number) {
    this.#deps = deps;
    this.#directory = directory;
    this.#chunkBytes = chunkBytes;
  }

  /** @param names - The files in `repair/` at startup. */
  restore(names: readonly string[]): void {
    for (const name of names) {
      const [, id = '', dataShards, index] = /^(\w+)\.shard-(\d+)-(\d+)$/.exec(name) ?? [];
      if (isValidId(id)) this.#add(null, id as BodyId, { dataShards: Number(dataShards), index: Number(index) });
    }
  }

  listBodies(): UnreferencedBody[] {
    return Array.from(this.#entries, ([bodyId, { key }]) => ({ bodyId, key }));
  }

  listIndexes(bodyId: BodyId): readonly number[] {
    return this.#entries.get(bodyId)?.shards.map(({ index }) => index) ?? [];
  }

  listPaths(): string[] {
    return [...this.#entries].flatMap(([bodyId, { shards }]) => shards.map((shard) => this.#getPath(bodyId, shard)));
  }

  setKey(bodyId: BodyId, key: ObjectKey): void {
    const entry = this.#entries.get(bodyId);
    if (entry !== undefined) entry.key = key;
  }

  /**
   * If the body's file holds another shard than `incoming`, resolves once it is durable under its second name. Disk
   * errors propagate, and the file must then not be replaced.
   *
   * @param logged - What the log says that the file holds. It counts only if the footer is damaged.
   */
  async keep(key: ObjectKey | null, bodyId: BodyId, incoming: ShardId, logged: ShardId | undefined): Promise<void> {
    const footer = await readWithRetry(() =>
      withFile(this.#deps.disk, getBodyPath(this.#directory, bodyId), async (file) => ({
        metadata: await readBodyMetadata(file, bodyId),
      })).then((found) => found ?? ('missing' as const)),
    );
    if (footer === 'missing') return;
    const shard = footer?.metadata ? footer.metadata.shard : logged;
    if (shard?.dataShards !== incoming.dataShards || shard.index === incoming.index) return;
    const linking = this.#enqueue(() => this.#link(key, bodyId, shard));
    // A file that cannot be read may not be linkable either, and must not block its repair.
    await (footer === null ? catchUnreadable(linking) : linking);
  }

  async #link(key: ObjectKey | null, bodyId: BodyId, shard: ShardId): Promise<void> {
    const { disk, syncDirectory } = this.#deps;
    const [source, path] = [getBodyPath(this.#directory, bodyId), this.#getPath(bodyId, shard)];
    // The same number may have been displaced before. Unless that file is intact, the later one has all its pieces.
    if ((await readWithRetry(() => withFile(disk, path, (file) => checkBodyFile(file, bodyId)))) !== 'intact') {
      await disk.makeDirectory(getRepairDirectory(this.#directory));
      await removeIfExists(disk, path);
      await disk.link(source, path).catch((error: unknown) => {
        if (!isLinkUnsupported(error)) throw error;
        return disk.rename(source, path);
      });
    }
    this.#add(key, bodyId, shard);
    await syncDirectory(getRepairDirectory(this.#directory));
    await syncDirectory(this.#directory);
  }

  /** Returns null if the bytes are missing or corrupt. Disk errors propagate. @param size - The size of a shard. */
  async read(bodyId: BodyId, index: number, size: number, offset: number, length: number): Promise<BodyBytes | null> {
    const shard = this.#entries.get(bodyId)?.shards.find((candidate) => candidate.index === index);
    if (shard === undefined) return null;
    return await withFile(this.#deps.disk, this.#getPath(bodyId, shard), async (file) => {
      const metadata = await readBodyMetadata(file, bodyId);
      const checksums = metadata ?? (await recoverBodyChecksums(file, bodyId, size, this.#chunkBytes));
      if (checksums?.size !== size || (metadata !== null && metadata.shard?.index !== index)) return null;
      const end = Math.min(offset + length, size);
      const bytes = end <= offset ? Buffer.alloc(0) : await readVerified(file, checksums, { start: offset, end });
      return bytes && { bytes, size, shard };
    });
  }

  /** Deletes these shards of the body, by default all. Disk errors propagate. */
  drop(bodyId: BodyId, indexes = this.listIndexes(bodyId)): Promise<void> {
    return this.#enqueue(async () => {
      const entry = this.#entries.get(bodyId);
      if (entry === undefined) return;
      for (const shard of entry.shards.filter(({ index }) => indexes.includes(index)))
        await removeIfExists(this.#deps.disk, this.#getPath(bodyId, shard));
      entry.shards = entry.shards.filter(({ index }) => !indexes.includes(index));
      if (entry.shards.length === 0) this.#entries.delete(bodyId);
    });
  }

  #add(key: ObjectKey | null, bodyId: BodyId, shard: ShardId): void {
    const entry = this.#entries.get(bodyId);
    const others = entry?.shards.filter(({ index }) => index !== shard.index) ?? [];
    this.#entries.set(bodyId, { key: key ?? entry?.key ?? null, shards: [...others, shard] });
  }

  #enqueue(change: () => Promise<void>): Promise<void> {
    const result = this.#lastChange.then(change);
    this.#lastChange = result.catch(() => undefined);
    return result;
  }

  #getPath(bodyId: BodyId, { dataShards, index }: ShardId): string {
    return `${getRepairDirectory(this.#directory)}/${bodyId}.shard-${dataShards}-${index}`;
  }
}
