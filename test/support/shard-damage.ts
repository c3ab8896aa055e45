/** Damages the shard files of simulated nodes. */
import { getRepairDirectory } from '../../src/storage/bodies/body-format.ts';
import type { ShardFile } from '../simulation/harness/shard-files.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';

/** The generator polynomial of CRC32, least significant bit first. Adding it to a message keeps the CRC. */
const CRC_POLYNOMIAL = 0x1db710641n;

/** Changes five bytes from `offset` on, so that every checksum of the file still matches. */
export function forgeShard({ disk }: SimNode, { path }: Pick<ShardFile, 'path'>, offset: number): void {
  for (let bit = 0; bit <= 32; bit++)
    if ((CRC_POLYNOMIAL >> BigInt(bit)) & 1n) disk.flipBit(path, offset + (bit >> 3), bit & 7);
}

export function corruptCell({ disk }: SimNode, { path, chunkBytes }: ShardFile, stripe: number): void {
  disk.flipBit(path, stripe * chunkBytes, 0);
}

/** Leaves a node that is down with the shard only as a displaced one (C8). */
export async function displaceShard(node: SimNode, { path, bodyId, dataShards, index }: ShardFile): Promise<void> {
  const { disk } = node;
  node.expectLostBodies();
  const [booted, directory] = [disk.boot(), getRepairDirectory(disk.findNodeDirectory())];
  await booted.makeDirectory(directory);
  await booted.rename(path, `${directory}/${bodyId}.shard-${dataShards}-${index}`);
  for (const changed of [disk.findNodeDirectory(), directory]) await booted.syncDirectory(changed);
  await booted.syncDirectory(path.slice(0, path.lastIndexOf('/')));
}
