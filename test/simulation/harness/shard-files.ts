/** Reads shard files directly from a simulated disk, so that it works on stopped nodes and changes no timing. */
import type { ShardId } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import { formatDigest } from '../../../src/common/encoding/body-digest.ts';
import { BODY_FOOTER_BYTES, getBodyPath, getRepairDirectory } from '../../../src/storage/bodies/body-format.ts';
import { parseDisplacedFiles } from '../../../src/storage/bodies/displaced-shards.ts';
import type { SimDisk } from './sim-disk.ts';
import type { SimFile } from './sim-file.ts';

export interface ShardFile extends ShardId {
  readonly bodyId: BodyId;
  readonly path: string;
  readonly file: SimFile;
  /** Bytes of the shard, without its checksums and footer. */
  readonly length: number;
  readonly chunkBytes: number;
  /** Of the whole body. */
  readonly digest: string;
}

/** Returns null if the body's file is missing, unfinished, corrupt or a full copy. */
export function findShardFile(disk: SimDisk, bodyId: BodyId): ShardFile | null {
  const path = getBodyPath(disk.findNodeDirectory(), bodyId);
  if (!disk.isIntact(path)) return null;
  const file = disk.open(path, 'read');
  const footer = file.read(Math.max(0, file.size - BODY_FOOTER_BYTES), BODY_FOOTER_BYTES);
  if (footer.length < BODY_FOOTER_BYTES || footer.toString('latin1', 0, 8) !== 'dhtbody\n') return null;
  const [dataShards = 0, index = 0] = footer.subarray(13);
  if (dataShards < 2) return null;
  const [length, chunkBytes] = [footer.readUInt32BE(20), footer.readUInt32BE(24)];
  const digest = formatDigest(footer.readUInt8(15) >= 0x80 ? 'BLAKE3' : 'SHA256', footer.toString('hex', 48));
  return { bodyId, path, file, dataShards, index, length, chunkBytes, digest };
}

/** Returns the numbers of the body's intact displaced shards (C8). */
export function listDisplacedShards(disk: SimDisk, bodyId: BodyId): number[] {
  const directory = disk.findNodeDirectory();
  const prefix = `${getRepairDirectory(directory)}/`;
  const names = disk.files().flatMap(([path]) => (path.startsWith(prefix + bodyId) ? path.slice(prefix.length) : []));
  return parseDisplacedFiles(directory, names).flatMap(({ path, shard }) => (disk.isIntact(path) ? shard.index : []));
}

/** Returns every intact shard on the disk, whether it is accepted, pinned or only staged. */
export function listShardFiles(disk: SimDisk): ShardFile[] {
  return disk
    .files()
    .filter(([path]) => path.includes('/bodies/'))
    .flatMap(([path]) => findShardFile(disk, path.slice(path.lastIndexOf('/') + 1) as BodyId) ?? []);
}
