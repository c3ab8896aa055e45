/** Observes a simulated disk, to count its operations or to inject a fault at one of them. */
import { jest } from '@jest/globals';
import { SEGMENT_SUFFIX, type SimDiskOperation } from '../simulation/harness/sim-disk.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';

type Target = 'shard' | 'directory' | 'log' | 'other';

/** Reports each operation as it starts, for example as `sync log`. */
export function watchDisk(
  { disk }: SimNode,
  onEvent: (event: `${SimDiskOperation} ${Target}`, path: string) => void,
): void {
  const original = disk.run.bind(disk);
  jest.spyOn(disk, 'run').mockImplementation((process, operation, path, ...rest) => {
    const isBody = /\/(bodies|staging)\b/.test(path);
    const bodyTarget = /\/[0-9a-f]{32}$/.test(path) ? 'shard' : 'directory';
    onEvent(`${operation} ${isBody ? bodyTarget : path.endsWith(SEGMENT_SUFFIX) ? 'log' : 'other'}`, path);
    return original(process, operation, path, ...rest);
  });
}
