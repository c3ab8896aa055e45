/**
 * Keeps the shard files that another shard of the same body replaces, as after a change of slot or a swap of files.
 * Such a *displaced* shard may be one of the last k, which no node can rule out while others replace theirs too.
 *
 * It is the file `repair/<body ID>.shard-<k>-<number>`, which the log does not name. It never counts as stored, but is
 * served under its number until the body sweeper deletes it. If the number is displaced again, each damaged file may
 * have cells that the other lacks, so the later name gets a `+`.
 *
 * A change of slot displaces every shard of a node, so only a limited number of bodies have their files in `repair/`
 * and in memory. The others *overflow* to `repair/displaced/<last digits of the ID>/`, which is listed on each use.
 *
 * Source: docs/internals/erasure-coding/reads.md#c8.
 */
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { BodyBytes, BodyRepairStore, DamagedChunk, UnreferencedBody } from '../io/store.ts';
import { catchUnreadable, readWithRetry } from '../io/unreadable.ts';
import { getBodyPath, getRepairDirectory } from './body-format.ts';
import type { BodyReference } from './body-references.ts';
import { BodyVerifier } from './body-verifier.ts';
import { isLinkUnsupported, removeIfExists, withFile } from '../io/disk-errors.ts';
import { StoredFileReader, type StoredFile } from './stored-files.ts';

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

/** The bodies of one turn, each with its key if that is known. */
type OverflowPage = Map<BodyId, ObjectKey | null>;

type DisplacedRange = Parameters<BodyRepairStore['readDisplacedShard']>;

const OVERFLOW_NAME = 'displaced';
/** The last digits of a body ID are random. With four, 50 million bodies have 800 files per directory. */
const OVERFLOW_DIGITS = 4;

function getOverflowRoot(directory: string): string {
  return `${getRepairDirectory(directory)}/${OVERFLOW_NAME}`;
}

function getOverflowDirectory(directory: string, bodyId: BodyId): string {
  return `${getOverflowRoot(directory)}/${bodyId.slice(-OVERFLOW_DIGITS)}`;
}

/** Disk errors propagate. */
async function listOverflowFiles(disk: Disk, directory: string, bodyId: BodyId): Promise<DisplacedFile[]> {
  const parent = getOverflowDirectory(directory, bodyId);
  const names = (await disk.list(parent)).filter((name) => name.startsWith(bodyId));
  return parseFiles(parent, names);
}

/** Returns a lookup for a stopped node. It omits the files in a directory that cannot be listed. */
export async function openDisplacedFiles(
  disk: Disk,
  directory: string,
): Promise<(bodyId: BodyId) => Promise<readonly DisplacedFile[]>> {
  const names = await disk.list(getRepairDirectory(directory)).catch((): string[] => []);
  const files = Map.groupBy(parseDisplacedFiles(directory, names), ({ bodyId }) => bodyId);
  const hasOverflow = names.includes(OVERFLOW_NAME);
  return async (bodyId) =>
    files.get(bodyId) ?? (hasOverflow ? await listOverflowFiles(disk, directory, bodyId).catch(() => []) : []);
}

/** @param names - The files in `repair/`. */
export function parseDisplacedFiles(directory: string, names: readonly string[]): DisplacedFile[] {
  return parseFiles(getRepairDirectory(directory), names);
}

function parseFiles(parent: string, names: readonly string[]): DisplacedFile[] {
  return names.flatMap((name) => {
    const [, id = '', dataShards, index] = /^(\w+)\.shard-(\d+)-(\d+)\+*$/.exec(name) ?? [];
    const shard = { dataShards: Number(dataShards), index: Number(index) };
    const path = `${parent}/${name}`;
    return isValidId(id) ? { place: 'displaced', bodyId: id as BodyId, shard, path } : [];
  });
}

export class DisplacedShards {
  readonly #deps: DisplacedShardsDeps;
  readonly #directory: string;
  readonly #chunkBytes: number;
  readonly #reader: StoredFileReader;
  readonly #entries = new Map<BodyId, Entry>();
  readonly #countMax: number;
  #hasOverflow = false;
  /** The current turn and the previous one, because the sweeper must see a body twice in a row to delete it. */
  #pages: readonly OverflowPage[] = [];
  /** The last directory that a turn has listed. */
  #cursor = '';
  /** Changes run one at a time, so that the entries match the files. */
  readonly #changes = new SerialQueue();

  /**
   * @param directory - The node's data directory.
   * @param countMax - The bodies in memory, and about as many in each turn of the overflow.
   */
  constructor(deps: DisplacedShardsDeps, directory: string, chunkBytes: number, countMax: number) {
    this.#countMax = countMax;
    this.#deps = deps;
    this.#directory = directory;
    this.#chunkBytes = chunkBytes;
    this.#reader = new StoredFileReader(deps.disk, chunkBytes);
  }

  /** @param names - The files in `repair/` at startup. */
  restore(names: readonly string[]): void {
    for (const file of parseDisplacedFiles(this.#directory, names)) this.#add(null, file);
    this.#hasOverflow = names.includes(OVERFLOW_NAME);
  }

  /** Includes only two turns of the overflow. */
  listBodies(): UnreferencedBody[] {
    const keys = new Map(this.#pages.flatMap((page) => [...page]));
    for (const [bodyId, { key }] of this.#entries) keys.set(bodyId, key);
    return Array.from(keys, ([bodyId, key]) => ({ bodyId, key }));
  }

  /** Starts the next turn of the overflow, and removes the empty directories that it passes. Never rejects. */
  async advanceOverflow(): Promise<void> {
    if (!this.#hasOverflow) return;
    const { disk } = this.#deps;
    const root = getOverflowRoot(this.#directory);
    const page: OverflowPage = new Map();
    const remaining = (await disk.list(root).catch(() => [])).filter((name) => name > this.#cursor);
    let isLast = true;
    for (const name of remaining) {
      // An unreadable directory must not keep the others from being swept.
      const files = parseFiles(root, await disk.list(`${root}/${name}`).catch(() => []));
      for (const { bodyId } of files) page.set(bodyId, null);
      if (files.length === 0)
        await this.#changes.run(() => disk.removeDirectory(`${root}/${name}`)).catch(() => undefined);
      this.#cursor = name;
      isLast = page.size < this.#countMax;
      if (!isLast) break;
    }
    this.#pages = [page, ...this.#pages.slice(0, 1)];
    if (!isLast) return;
    this.#cursor = '';
    await this.#changes
      .run(async () => {
        await disk.removeDirectory(root);
        this.#hasOverflow = false;
        this.#pages = [];
      })
      .catch(() => undefined);
  }

  /** False proves, without I/O, that the body has no displaced shard. */
  mayHave(bodyId: BodyId): boolean {
    return this.#hasOverflow || this.#entries.has(bodyId);
  }

  /** Disk errors propagate, as from `listFiles`. */
  async listIndexes(bodyId: BodyId): Promise<readonly number[]> {
    return [...new Set((await this.listFiles(bodyId)).map(({ shard }) => shard.index))];
  }

  async listFiles(bodyId: BodyId): Promise<readonly DisplacedFile[]> {
    const overflow = this.#hasOverflow ? await listOverflowFiles(this.#deps.disk, this.#directory, bodyId) : [];
    return [...(this.#entries.get(bodyId)?.files ?? []), ...overflow];
  }

  /** See `BodyRepairStore.readDisplacedShard`. */
  async read(...[bodyId, index, size, offset, length]: DisplacedRange): Promise<BodyBytes | null> {
    const files = (await this.listFiles(bodyId)).filter(({ shard }) => shard.index === index);
    return readWithRetry(() => this.#reader.read(files, { bodyId, size, shard: files[0]?.shard }, offset, length));
  }

  async readDamaged(...[bodyId, index, size, offset, length]: DisplacedRange): Promise<DamagedChunk | null> {
    const files = (await this.listFiles(bodyId)).filter(({ shard }) => shard.index === index);
    return this.#reader.readDamaged(files, { bodyId, size }, offset, length);
  }

  /** Omits the overflow. */
  listPaths(): string[] {
    return [...this.#entries.values()].flatMap(({ files }) => files.map(({ path }) => path));
  }

  setKey(bodyId: BodyId, key: ObjectKey): void {
    const entry = this.#entries.get(bodyId);
    if (entry !== undefined) entry.key = key;
    for (const page of this.#pages) if (page.has(bodyId)) page.set(bodyId, key);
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
    for (const { shard, path } of await this.listFiles(sourceId))
      await this.#changes.run(() => this.#link(link, shard, path));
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
    const linking = this.#changes.run(() => this.#link(target, shard, source));
    // A file that cannot be read may not be linkable either, and must not block its repair.
    await (footer === null ? catchUnreadable(linking) : linking);
  }

  async #link({ key, bodyId }: UnreferencedBody, shard: ShardId, source: string): Promise<void> {
    const { disk, syncDirectory } = this.#deps;
    const repairDirectory = getRepairDirectory(this.#directory);
    const overflowDirectory = getOverflowDirectory(this.#directory, bodyId);
    const files = await this.listFiles(bodyId);
    const earlier = files.filter((file) => file.shard.index === shard.index);
    // The files of a body stay together, so that the syncs below also cover a link whose own syncs have failed.
    const isOverflow = !this.#entries.has(bodyId) && (files.length > 0 || this.#entries.size >= this.#countMax);
    const directory = isOverflow ? overflowDirectory : repairDirectory;
    this.#hasOverflow ||= isOverflow;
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
      if (!isOverflow) this.#add(key, { place: 'displaced', bodyId, shard, path });
    }
    if (isOverflow) for (const path of [directory, getOverflowRoot(this.#directory)]) await syncDirectory(path);
    await syncDirectory(repairDirectory);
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
  async drop(bodyId: BodyId, indexes?: readonly number[]): Promise<void> {
    const spare = indexes ?? (await this.listIndexes(bodyId));
    await this.#changes.run(async () => {
      const files = await this.listFiles(bodyId);
      const entry = this.#entries.get(bodyId);
      const dropped = files.filter(({ shard }) => spare.includes(shard.index));
      for (const { path } of dropped) {
        await removeIfExists(this.#deps.disk, path);
        if (entry !== undefined) entry.files = entry.files.filter((file) => file.path !== path);
      }
      if (dropped.length < files.length) return;
      for (const bodies of [this.#entries, ...this.#pages]) bodies.delete(bodyId);
    });
  }

  #add(key: ObjectKey | null, file: DisplacedFile): void {
    const entry = this.#entries.get(file.bodyId);
    this.#entries.set(file.bodyId, { key: key ?? entry?.key ?? null, files: [...(entry?.files ?? []), file] });
  }
}
