/** Damages the body files of one object on any number of replicas, and says what must remain readable. */
import { getLinkPrefix, type BodyId } from '../../../src/common/domain/ids.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { BODY_FOOTER_BYTES, countChunks } from '../../../src/storage/bodies/body-format.ts';
import type { SimNode } from './sim-node.ts';
import { chance, pick } from './sim-random.ts';

export interface DamageTarget {
  readonly bodyId: BodyId;
  readonly size: number;
  readonly chunkBytes: number;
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

/** Returns the indexes of the chunks that are intact in no file on any node, including files that were set aside. */
export function findDestroyedChunks(nodes: readonly SimNode[], target: DamageTarget, bytes: Buffer): number[] {
  const { bodyId, size, chunkBytes } = target;
  const files = nodes.flatMap(({ disk }) => [...disk.snapshot(getLinkPrefix(bodyId)).values()]);
  return Array.from({ length: countChunks(size, chunkBytes) }, (_, chunk) => chunk).filter((chunk) => {
    const [start, end] = [chunk * chunkBytes, Math.min((chunk + 1) * chunkBytes, size)];
    return !files.some((file) => file.subarray(start, end).equals(bytes.subarray(start, end)));
  });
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
 * Damages every replica, but leaves each chunk intact on at least one.
 *
 * @returns Whether some chunk may have no checksum left, so that only a rebuild can verify it.
 */
export function damageRecoverably(
  random: Random,
  replicas: readonly SimNode[],
  target: DamageTarget,
  mayLoseChecksums: boolean,
  onFault: (kind: string) => void,
): boolean {
  const { bodyId, size, chunkBytes } = target;
  const keepers = Array.from({ length: countChunks(size, chunkBytes) }, () => pick(random, replicas));
  const withoutChecksums = chance(random, 0.3) && mayLoseChecksums ? pick(random, replicas) : null;
  for (const node of replicas) {
    const { disk } = node;
    if (!keepers.includes(node) && chance(random, 0.5)) {
      onFault('missing file');
      for (const path of findBodyPaths(node, bodyId)) disk.loseFile(path);
    }
    for (const path of findBodyFiles(node, bodyId)) {
      for (const [chunk, keeper] of keepers.entries()) {
        if (keeper === node || chance(random, 0.2)) continue;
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
        disk.truncateFile(path, Math.min((keepers.lastIndexOf(node) + 1) * chunkBytes, size));
      } else {
        onFault('unreadable trailer');
        disk.addBadSector(path, fileBytes - 1);
      }
    }
  }
  return withoutChecksums !== null;
}
