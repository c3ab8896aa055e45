/** Reads a version from its data shards, and verifies every block. Parity shards are never used. */
import type { ReadOnlyFile } from '../../../common/ports/read-only-files.ts';
import { catchDamage, describeDamage } from './damage.ts';
import type { MinioDeployment } from './drive-formats.ts';
import { MinioDamageError, type VersionRange, type MinioPart } from './minio-volume.ts';
import type { ShardLayout } from './stored-version.ts';

export interface Shard {
  readonly root: string;
  /** The data directory, or the xl.meta. */
  readonly path: string;
  /** The shard's offset in the xl.meta, which is valid only while that has this stamp. */
  readonly inline: { readonly offset: number; readonly stamp: string } | null;
}

export interface VersionData {
  readonly layout: ShardLayout;
  readonly parts: readonly MinioPart[];
  /** The data shards, in order. */
  readonly shards: readonly Shard[];
}

const HASH_BYTES = 32;

/** Returns the size of a part's shard, with its checksums. */
export function computeShardSize({ blockBytes, dataShards }: ShardLayout, partSize: number): number {
  const measure = (bytes: number): number => (bytes === 0 ? 0 : HASH_BYTES + Math.ceil(bytes / dataShards));
  return Math.floor(partSize / blockBytes) * measure(blockBytes) + measure(partSize % blockBytes);
}

/** @throws MinioDamageError */
export async function* readData(
  deployment: MinioDeployment,
  data: VersionData,
  range: VersionRange,
): AsyncGenerator<Buffer> {
  for (const part of data.parts) {
    const start = Math.max(range.offset - part.offset, 0);
    const end = Math.min(range.offset + range.size - part.offset, part.size);
    if (start >= end) continue;
    const files: ReadOnlyFile[] = [];
    try {
      for (const shard of data.shards) await openShard(deployment, shard, part, files);
      const { blockBytes } = data.layout;
      for (let offset = start - (start % blockBytes); offset < end; offset += blockBytes) {
        const block = await readBlock(deployment, data, files, {
          offset,
          size: Math.min(blockBytes, part.size - offset),
        });
        yield block.subarray(Math.max(start - offset, 0), end - offset);
      }
    } catch (error) {
      const fault = `a data shard of part ${part.number} is ${catchDamage(error).message}`;
      throw new MinioDamageError(describeDamage(fault).reason);
    } finally {
      await Promise.all(files.map((file) => file.close()));
    }
  }
}

async function openShard(
  { files }: MinioDeployment,
  { root, path, inline }: Shard,
  part: MinioPart,
  opened: ReadOnlyFile[],
): Promise<void> {
  const file = await files.open(root, inline === null ? `${path}/part.${part.number}` : path);
  if (file === null) throw new MinioDamageError('missing');
  opened.push(file);
  // Another version's shard at the same offset would pass its own checksum.
  if (inline !== null && file.status.stamp !== inline.stamp) throw new MinioDamageError('in a file that has changed');
}

async function readBlock(
  { codecs }: MinioDeployment,
  { layout, shards }: VersionData,
  files: readonly ReadOnlyFile[],
  block: VersionRange,
): Promise<Buffer> {
  const offset = computeShardSize(layout, block.offset);
  const size = computeShardSize(layout, block.size);
  const frames = await Promise.all(files.map((file, i) => file.read((shards[i]?.inline?.offset ?? 0) + offset, size)));
  const chunks = frames.map((frame) => {
    if (frame.length < size) throw new MinioDamageError('truncated');
    const chunk = frame.subarray(HASH_BYTES);
    if (!frame.subarray(0, HASH_BYTES).equals(codecs.hashShard(chunk))) throw new MinioDamageError('corrupt');
    return chunk;
  });
  // The last shard is padded.
  return Buffer.concat(chunks, block.size);
}
