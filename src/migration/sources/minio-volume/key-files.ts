/** Finds the files that an xl.meta names, and among them the shards of a version. */
import type { FileStatus } from '../../../common/ports/read-only-files.ts';
import { computeJsonDigest, fromByteString } from './codecs.ts';
import { catchDamage, describeDamage } from './damage.ts';
import { mayHaveChild, METADATA_FILE, type Directory } from './directory-listing.ts';
import type { MinioDeployment, SetDrive } from './drive-formats.ts';
import { MinioDamageError, type KeyFiles, type VersionRange, type VolumeProblem } from './minio-volume.ts';
import type { ShardLayout, VersionCopy } from './stored-version.ts';
import { computeShardSize, type Shard } from './version-data.ts';
import type { AgreedVersion } from './version-quorum.ts';
import type { XlMeta } from './xl-meta.ts';

/** The data directories and regular part files that exist, by path. */
export type Inventory = ReadonlyMap<string, FileStatus>;

export async function takeInventory(
  { files }: MinioDeployment,
  drive: SetDrive,
  { path, listings }: Directory,
  meta: XlMeta,
): Promise<Inventory> {
  const inventory = new Map<string, FileStatus>();
  const add = async (file: string, kind: FileStatus['kind']): Promise<boolean> => {
    const status = inventory.get(file) ?? (await files.stat(drive.root, file).catch(catchDamage));
    if (status === null || status instanceof MinioDamageError || status.kind !== kind) return false;
    inventory.set(file, status);
    return true;
  };
  for (const copy of meta.versions.values()) {
    const { layout, attributes } = copy.version;
    if (layout === null || !mayHaveChild(listings.get(drive), layout.dataDirectory)) continue;
    if (copy.isInline && findInlineShard(meta, copy, layout) !== undefined) continue;
    const directory = `${path}/${layout.dataDirectory}`;
    if (await add(directory, 'directory'))
      for (const { number } of attributes.parts) await add(`${directory}/part.${number}`, 'file');
  }
  return inventory;
}

/** A scan needs only the size, so the digest is computed on demand. */
export class DriveFiles implements KeyFiles {
  readonly drive: string;
  readonly partFiles: string[] = [];
  readonly dataDirectories: string[] = [];
  readonly metadataFile: string;
  readonly allocatedBytes: number;
  readonly #versions: XlMeta['versions'];

  constructor(drive: SetDrive, path: string, meta: XlMeta, inventory: Inventory) {
    this.drive = drive.root;
    this.metadataFile = fromByteString(`${path}/${METADATA_FILE}`);
    this.allocatedBytes = meta.status.allocatedBytes;
    this.#versions = meta.versions;
    for (const [file, { kind, allocatedBytes }] of inventory) {
      (kind === 'file' ? this.partFiles : this.dataDirectories).push(fromByteString(file));
      this.allocatedBytes += allocatedBytes;
    }
  }

  get digest(): string {
    return computeJsonDigest([...this.#versions.values()].map(({ version }) => version.digest));
  }
}

/**
 * Returns the available shards, data before parity, or why they are too few.
 *
 * @param inventories - Null if the part files are not to be checked.
 */
export function locateShards(
  { version, source }: AgreedVersion,
  layout: ShardLayout,
  { path, listings }: Directory,
  inventories: ReadonlyMap<SetDrive, Inventory> | null,
): Shard[] | VolumeProblem {
  const { versionId, parts } = version.attributes;
  const shards: Shard[] = [];
  const directory = `${path}/${layout.dataDirectory}`;
  // When an object is copied onto itself, older releases store each drive's position in place of its shard number.
  let positions = 0;
  for (const [{ position }, meta] of source.copies)
    if (meta.versions.get(versionId)?.shardNumber === position + 1) positions++;
  const hasPositions = positions > source.set.size / 2;
  for (const [drive, meta] of source.copies) {
    const copy = meta.versions.get(versionId);
    const number = layout.distribution[drive.position];
    if (number === undefined || copy === undefined) continue;
    if (copy.shardNumber !== number && !(hasPositions && copy.shardNumber === drive.position + 1)) continue;
    if (copy.version.layout?.signature !== layout.signature) continue;
    const inventory = inventories?.get(drive);
    const hasDirectory = inventory?.has(directory) ?? mayHaveChild(listings.get(drive), layout.dataDirectory);
    const hasPart = (part: (typeof parts)[number]): boolean =>
      (inventory?.get(`${directory}/part.${part.number}`)?.size ?? 0) >= computeShardSize(layout, part.size);
    // Copying an object onto itself can lose the flag, and overwriting it can leave its former inline data behind.
    const range = copy.isInline || !hasDirectory ? findInlineShard(meta, copy, layout) : undefined;
    const [index, root] = [number - 1, drive.root];
    if (range !== undefined)
      shards.push({ index, root, path: `${path}/${METADATA_FILE}`, inline: { offset: range.offset, meta } });
    else if (hasDirectory && (inventory === undefined || parts.every(hasPart)))
      shards.push({ index, root, path: directory, inline: null });
  }
  const isComplete = shards.length >= layout.dataShards && layout.distribution.length === source.set.size;
  return isComplete ? shards.sort((a, b) => a.index - b.index) : describeDamage('a data shard is missing or truncated');
}

function findInlineShard(meta: XlMeta, { version }: VersionCopy, layout: ShardLayout): VersionRange | undefined {
  const { versionId, parts, size } = version.attributes;
  const range = meta.inlineShards.get(versionId) ?? meta.inlineShards.get(layout.dataDirectory);
  return parts.length === 1 && range?.size === computeShardSize(layout, size) ? range : undefined;
}
