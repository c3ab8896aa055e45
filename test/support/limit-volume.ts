import { jest } from '@jest/globals';
import type { SimNode } from '../simulation/harness/sim-node.ts';

/**
 * Makes the node see a volume of this size, until the returned spy is restored.
 *
 * @param scale - Each byte is reported as this many, so that the store's fixed reserve is negligible.
 */
export function limitVolume(
  { disk }: SimNode,
  volumeBytes: number,
  scale = 1024,
): Pick<jest.Spied<() => unknown>, 'mockRestore'> {
  return jest.spyOn(disk, 'space').mockImplementation(() => ({
    totalBytes: scale * volumeBytes,
    // The reserve would have kept this much for the log.
    freeBytes: scale * Math.max(1, volumeBytes - disk.usedBytes()),
    totalInodes: 0,
    freeInodes: 0,
  }));
}
