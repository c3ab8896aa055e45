/**
 * Keeps the shard files that another shard of the same body replaces, as after a change of slot or a swap of files.
 * Such a *displaced* shard may be one of the last k, which no node can rule out while others replace theirs too.
 *
 * It is the file `repair/<body ID>.shard-<k>-<number>`, which the log does not name. It never counts as stored, but is
 * served under its number until the body sweeper deletes it. If the number is displaced again, each damaged file may
 * have cells that the other lacks, so the later name gets a `+`. Source: docs/internals/erasure-coding.md#c8.
 */
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { UnreferencedBody } from '../register-store.ts';
import { catchUnreadable, readWithRetry } from '../unreadable.ts';
import { getBodyPath, getRepairDirectory } from './body-format.ts';
import type { BodyReference } from './body-references.ts';
import { BodyVerifier } from './body-verifier.ts';
import { isLinkUnsupported, removeIfExists, withFile } from './disk-errors.ts';
import type { StoredFile } from './stored-files.ts';

export interface DisplacedShardsDeps {
  readonly disk: Disk;
  readonly syncDirectory: (path: string) => Promise<void>;
}

export interface DisplacedFile extends StoredFile {
  readonly bodyId: BodyId;
  readonly shard: ShardId;
}

interface Entry {
  /** Null if unknown, as after a restart. */
  key: ObjectKey | null;
  files: readonly DisplacedFile[];
}

/** @param names - The files in `repair/`. */
export function parseDisplacedFiles(directory: string, names: readonly string[]): DisplacedFile[] {
  return names.flatMap((name) => {
    const [, id = '', dataShards, index] = /^(\w+)\.shard-(\d+)-(\d+)\+*$/.exec(name) ?? [];
    const shard = { dataShards: Number(dataShards), index: Number(index) };
    const path = `${getRepairDirectory(directory)}/${name}`;
    return isValidId(id) ? { place: 'displaced', bodyId: id as BodyId, shard, path } : [];
  });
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
    for (const file of parseDisplacedFiles(this.#directory, names)) this.#add(null, file);
  }

  listBodies(): UnreferencedBody[] {
    return Array.from(this.#entries, ([bodyId, { key }]) => ({ bodyId, key }));
  }

  listIndexes(bodyId: BodyId): readonly number[] {
    const entry = this.#entries.get(bodyId);
    return entry === undefined ? [] : [...new Set(entry.files.map(({ shard }) => shard.index))];
  }

  listFiles(bodyId: BodyId): readonly DisplacedFile[] {
    return this.#entries.get(bodyId)?.files ?? [];
  }

  listPaths(): string[] {
    return [...this.#entries.values()].flatMap(({ files }) => files.map(({ path }) => path));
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
    const isDisplaced = ({ dataShards, index }: ShardId): boolean =>
      dataShards === incoming.dataShards && index !== incoming.index;
    await this.#keepFile({ key, bodyId }, bodyId, logged, isDisplaced);
  }

  /**
   * Makes the shards of `sourceId` displaced shards of a link to the same data. Disk errors propagate.
   *
   * @param own - Null to omit the source's own file. See `keep` for `logged`.
   */
  async inherit(link: BodyReference, sourceId: BodyId, own: { logged: ShardId | undefined } | null): Promise<void> {
    if (own !== null) await this.#keepFile(link, sourceId, own.logged, () => true);
    for (const { shard, path } of this.listFiles(sourceId)) await this.#enqueue(() => this.#link(link, shard, path));
  }

  async #keepFile(
    target: UnreferencedBody,
    bodyId: BodyId,
    logged: ShardId | undefined,
    isWanted: (shard: ShardId) => boolean,
  ): Promise<void> {
    const source = getBodyPath(this.#directory, bodyId);
    const expected = { bodyId, chunkBytes: this.#chunkBytes, shard: logged };
    const footer = await readWithRetry(
      async () =>
        (await withFile(this.#deps.disk, source, (file) => new BodyVerifier(file, expected).readTrailer())) ??
        ('missing' as const),
    );
    if (footer === 'missing') return;
    const shard = footer === null ? logged : footer.shard;
    if (shard === undefined || !isWanted(shard)) return;
    const linking = this.#enqueue(() => this.#link(target, shard, source));
    // A file that cannot be read may not be linkable either, and must not block its repair.
    await (footer === null ? catchUnreadable(linking) : linking);
  }

  async #link({ key, bodyId }: UnreferencedBody, shard: ShardId, source: string): Promise<void> {
    const { disk, syncDirectory } = this.#deps;
    const directory = getRepairDirectory(this.#directory);
    const earlier = this.listFiles(bodyId).filter((file) => file.shard.index === shard.index);
    if (!(await this.#isRedundant(source, earlier))) {
      let path = `${directory}/${bodyId}.shard-${shard.dataShards}-${shard.index}`;
      while (earlier.some((file) => file.path === path)) path += '+';
      await disk.makeDirectory(directory);
      // A link that was reported as failed may exist.
      await removeIfExists(disk, path);
      await disk.link(source, path).catch((error: unknown) => {
        if (!isLinkUnsupported(error)) throw error;
        return disk.rename(source, path);
      });
      this.#add(key, { place: 'displaced', bodyId, shard, path });
    }
    await syncDirectory(directory);
    await syncDirectory(this.#directory);
  }

  /** Whether one of the files is intact, or is already a link to the source. */
  async #isRedundant(source: string, files: readonly DisplacedFile[]): Promise<boolean> {
    const { disk } = this.#deps;
    for (const { bodyId, path } of files) {
      const [id, sourceId] = await Promise.all([path, source].map((name) => disk.getFileId(name).catch(() => name)));
      const check = (): Promise<unknown> =>
        withFile(disk, path, (file) => new BodyVerifier(file, { bodyId, chunkBytes: this.#chunkBytes }).check());
      if (id === sourceId || (await readWithRetry(check)) === 'intact') return true;
    }
    return false;
  }

  /** Deletes these shards of the body, by default all. Disk errors propagate. */
  drop(bodyId: BodyId, indexes = this.listIndexes(bodyId)): Promise<void> {
    return this.#enqueue(async () => {
      const entry = this.#entries.get(bodyId);
      if (entry === undefined) return;
      for (const dropped of entry.files.filter(({ shard }) => indexes.includes(shard.index))) {
        await removeIfExists(this.#deps.disk, dropped.path);
        entry.files = entry.files.filter((file) => file !== dropped);
      }
      if (entry.files.length === 0) this.#entries.delete(bodyId);
    });
  }

  #add(key: ObjectKey | null, file: DisplacedFile): void {
    const entry = this.#entries.get(file.bodyId);
    this.#entries.set(file.bodyId, { key: key ?? entry?.key ?? null, files: [...(entry?.files ?? []), file] });
  }

  #enqueue(change: () => Promise<void>): Promise<void> {
    const result = this.#lastChange.then(change);
    this.#lastChange = result.catch(() => undefined);
    return result;
  }
}
