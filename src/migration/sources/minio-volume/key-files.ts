/** Finds the files that an xl.meta names, and among them the data shards of a version. */
import type { FileStatus } from '../../../common/ports/read-only-files.ts';
import { computeJsonDigest, fromByteString } from './codecs.ts';
import { catchDamage, describeDamage } from './damage.ts';
import { METADATA_FILE } from './directory-tree.ts';
import type { MinioDeployment, SetDrive } from './drive-formats.ts';
import { MinioDamageError, type KeyFiles, type VolumeProblem } from './minio-volume.ts';
import type { ShardLayout } from './stored-version.ts';
import { computeShardSize, type Shard } from './version-data.ts';
import type { AgreedVersion } from './version-quorum.ts';
import type { XlMeta } from './xl-meta.ts';

/** The data directories and regular part files that exist, by path. */
export type Inventory = ReadonlyMap<string, FileStatus>;

/** @param path - The key's directory. */
export async function takeInventory(
  { files }: MinioDeployment,
  drive: SetDrive,
  path: string,
  meta: XlMeta,
): Promise<Inventory> {
  const inventory = new Map<string, FileStatus>();
  const add = async (file: string, kind: FileStatus['kind']): Promise<boolean> => {
    const status = inventory.get(file) ?? (await files.stat(drive.root, file).catch(catchDamage));
    if (status === null || status instanceof MinioDamageError || status.kind !== kind) return false;
    inventory.set(file, status);
    return true;
  };
  for (const { version, isInline } of meta.versions.values()) {
    if (version.layout === null || isInline) continue;
    const directory = `${path}/${version.layout.dataDirectory}`;
    if (await add(directory, 'directory'))
      for (const { number } of version.attributes.parts) await add(`${directory}/part.${number}`, 'file');
  }
  return inventory;
}

export function describeFiles(drive: SetDrive, path: string, meta: XlMeta, inventory: Inventory): KeyFiles {
  const listPaths = (kind: FileStatus['kind']): readonly string[] =>
    [...inventory].filter(([, status]) => status.kind === kind).map(([file]) => fromByteString(file));
  return {
    drive: drive.root,
    partFiles: listPaths('file'),
    dataDirectories: listPaths('directory'),
    metadataFile: fromByteString(`${path}/${METADATA_FILE}`),
    digest: computeJsonDigest([...meta.versions.values()].map(({ version }) => version.digest)),
    allocatedBytes: inventory.values().reduce((sum, status) => sum + status.allocatedBytes, meta.allocatedBytes),
  };
}

/**
 * Returns the data shards in order, or why one is not available.
 *
 * @param inventories - Null if the part files are not to be checked.
 */
export function locateShards(
  { version, source }: AgreedVersion,
  layout: ShardLayout,
  path: string,
  inventories: ReadonlyMap<SetDrive, Inventory> | null,
): Shard[] | VolumeProblem {
  const { versionId, parts, size } = version.attributes;
  const shards: Shard[] = [];
  const directory = `${path}/${layout.dataDirectory}`;
  // When an object is copied onto itself, older releases store each drive's position in place of its shard number.
  const hasPositions =
    [...source.copies].filter(([{ position }, meta]) => meta.versions.get(versionId)?.shardNumber === position + 1)
      .length >
    source.set.size / 2;
  for (const [drive, meta] of source.copies) {
    const copy = meta.versions.get(versionId);
    const number = layout.distribution[drive.position] ?? Infinity;
    if (number > layout.dataShards || copy === undefined) continue;
    if (copy.shardNumber !== number && !(hasPositions && copy.shardNumber === drive.position + 1)) continue;
    if (copy.version.layout?.digest !== layout.digest) continue;
    const inventory = inventories?.get(drive);
    const range = meta.inlineShards.get(versionId);
    const hasPart = (part: (typeof parts)[number]): boolean =>
      (inventory?.get(`${directory}/part.${part.number}`)?.size ?? 0) >= computeShardSize(layout, part.size);
    // Such a copy also loses the flag for inline data.
    if (!copy.isInline && (inventory === undefined ? range === undefined : parts.every(hasPart)))
      shards[number - 1] = { root: drive.root, path: directory, inline: null };
    else if (parts.length === 1 && range?.size === computeShardSize(layout, size) && !inventory?.has(directory)) {
      const inline = { offset: range.offset, stamp: meta.stamp };
      shards[number - 1] = { root: drive.root, path: `${path}/${METADATA_FILE}`, inline };
    }
  }
  const isComplete = Object.keys(shards).length === layout.dataShards && layout.distribution.length === source.set.size;
  return isComplete ? shards : describeDamage('a data shard is missing or truncated');
}
