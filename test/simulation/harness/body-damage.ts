/**
 * Damages the body files of one object on any number of replicas, and says what must remain readable. Chunk s of a file
 * is its cell of stripe s. Full copies are the case k = 1.
 */
import { getLinkPrefix, type BodyId } from '../../../src/common/domain/ids.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { BODY_FOOTER_BYTES, countChunks } from '../../../src/storage/bodies/body-format.ts';
import type { SimNode } from './sim-node.ts';
import { chance, pick } from './sim-random.ts';

export interface DamageTarget {
  readonly bodyId: BodyId;
  /** The length of each shard. */
  readonly fileBytes: number;
  readonly chunkBytes: number;
  readonly dataShards: number;
  /** The correct contents by shard number, or only the body if it is not coded. */
  readonly shards: readonly Buffer[];
}

/** Returns the paths of the body's file and its links on the node. */
export function findBodyPaths(node: SimNode, bodyId: BodyId): readonly string[] {
  const pattern = new RegExp(`/bodies/.*/${getLinkPrefix(bodyId)}`);
  return node.disk.files().flatMap(([path]) => (pattern.test(path) ? [path] : []));
}

/** Returns one path for each distinct file of the body. */
export function findBodyFiles(node: SimNode, bodyId: BodyId): readonly string[] {
  return [...new Map(findBodyPaths(node, bodyId).map((path) => [node.disk.getFileId(path), path])).values()];
}

/** Returns, for each stripe, how many distinct cells are intact in some file, including files that were set aside. */
export function countIntactCells(nodes: readonly SimNode[], target: DamageTarget): number[] {
  const { bodyId, fileBytes, chunkBytes, shards } = target;
  const files = nodes.flatMap(({ disk }) =>
    Array.from(disk.snapshot(getLinkPrefix(bodyId)), ([path, bytes]) => {
      for (const offset of disk.open(path, 'read').badOffsets)
        if (offset < bytes.length) bytes[offset] = ~bytes.readUInt8(offset);
      return bytes;
    }),
  );
  return Array.from({ length: countChunks(fileBytes, chunkBytes) }, (_, stripe) => {
    const getCell = (file: Buffer): Buffer =>
      file.subarray(stripe * chunkBytes, Math.min((stripe + 1) * chunkBytes, fileBytes));
    return shards.filter((shard) => files.some((file) => getCell(file).equals(getCell(shard)))).length;
  });
}

/** Returns whether the node has any bytes of the cell at this offset. A partial copy has zeros where it has none. */
export function hasCellRemains(node: SimNode, target: DamageTarget, offset: number): boolean {
  const { bodyId, fileBytes, chunkBytes } = target;
  const start = offset - (offset % chunkBytes);
  const files = node.disk.snapshot(getLinkPrefix(bodyId));
  const getCell = (path: string): Buffer | undefined =>
    files.get(path)?.subarray(start, Math.min(start + chunkBytes, fileBytes));
  return findBodyPaths(node, bodyId).some((path) => getCell(path)?.some((byte) => byte !== 0));
}

/** Returns `count` distinct items. */
export function pickDistinct<T>(random: Random, items: readonly T[], count: number): T[] {
  const picked: T[] = [];
  while (picked.length < count)
    picked.push(
      pick(
        random,
        items.filter((item) => !picked.includes(item)),
      ),
    );
  return picked;
}

/** Flips the same bit on every node. */
export function flipEverywhere(nodes: readonly SimNode[], bodyId: BodyId, position: number): void {
  for (const node of nodes) for (const path of findBodyFiles(node, bodyId)) node.disk.flipBit(path, position, 0);
}

/**
 * Undoes `flipEverywhere` on one replica, as an operator would by copying the file from a backup. A partial copy may
 * have taken the chunk from an older file with other damage.
 */
export function restoreChunk(node: SimNode, { bodyId, chunkBytes }: DamageTarget, bytes: Buffer, offset: number): void {
  const start = offset - (offset % chunkBytes);
  const files = node.disk.snapshot(getLinkPrefix(bodyId));
  for (const path of findBodyFiles(node, bodyId)) {
    for (const [i, byte] of bytes.subarray(start, start + chunkBytes).entries()) {
      const wrongBits = byte ^ (files.get(path)?.[start + i] ?? byte);
      for (let bit = 0; wrongBits >> bit > 0; bit++)
        if ((wrongBits >> bit) & 1) node.disk.flipBit(path, start + i, bit);
    }
    node.disk.markIntact(path);
  }
}

/**
 * Damages every replica, but leaves k cells of each stripe intact.
 *
 * @returns The replica whose file has lost its checksums and footer, so that only a rebuild can verify it, if any.
 */
export function damageRecoverably(
  random: Random,
  replicas: readonly SimNode[],
  target: DamageTarget,
  mayLoseChecksums: boolean,
  onFault: (kind: string) => void,
): SimNode | null {
  const { bodyId, fileBytes: size, chunkBytes, dataShards } = target;
  const keepers = Array.from({ length: countChunks(size, chunkBytes) }, () =>
    pickDistinct(random, replicas, dataShards),
  );
  const withoutChecksums = chance(random, 0.3) && mayLoseChecksums ? pick(random, replicas) : null;
  for (const node of replicas) {
    const { disk } = node;
    const isKeeper = keepers.map((nodes) => nodes.includes(node));
    if (!isKeeper.includes(true) && chance(random, 0.5)) {
      onFault('missing file');
      for (const path of findBodyPaths(node, bodyId)) disk.loseFile(path);
    }
    for (const path of findBodyFiles(node, bodyId)) {
      for (const [chunk, isKept] of isKeeper.entries()) {
        if (isKept || chance(random, 0.2)) continue;
        const position = Math.min(chunk * chunkBytes + random.intBelow(chunkBytes), size - 1);
        const isFlip = chance(random, 0.75);
        onFault(isFlip ? 'corrupt chunk' : 'unreadable chunk');
        if (isFlip) disk.flipBit(path, position, random.intBelow(8));
        else disk.addBadSector(path, position);
      }
      const fileBytes = disk.files().find(([other]) => other === path)?.[1] ?? 0;
      if (node !== withoutChecksums) {
        if (chance(random, 0.7)) continue;
        onFault('corrupt footer');
        disk.flipBit(path, fileBytes - 1 - random.intBelow(BODY_FOOTER_BYTES), random.intBelow(8));
      } else if (chance(random, 0.5)) {
        onFault('truncated file');
        disk.truncateFile(path, Math.min((isKeeper.lastIndexOf(true) + 1) * chunkBytes, size));
      } else {
        onFault('unreadable trailer');
        disk.addBadSector(path, fileBytes - 1);
      }
    }
  }
  return withoutChecksums;
}
