import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ServerFiles } from '../../compat/minio/server/server-files.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { NodeLocalFiles } from '../../platform/runtime/cli-files/node-local-files.ts';
import { withFileTimeout } from '../../platform/runtime/settings/read-timeout.ts';
import { sampleDirectory } from '../../platform/runtime/disk/directory-sample.ts';
import { cacheDuringStandby } from '../../platform/runtime/disk/polled-directory.ts';

const LIST_TIMEOUT_MS = 15_000;

export function createServerFiles(): ServerFiles {
  const disk = new NodeDisk();
  const files = new NodeLocalFiles();
  return {
    list: (directory, limit) => (limit === undefined ? disk.list(directory) : sampleDirectory(directory, limit)),
    isDirectory: (path) => files.isDirectory(path),
    read: (path, maxBytes) => files.read(path, maxBytes),
  };
}

/** Like `createServerFiles`, for a caller that keeps listing the volumes. */
export function createPolledFiles(volumes: readonly string[], isStandby: () => boolean): ServerFiles {
  const files = createServerFiles();
  const lists = new Map(volumes.map((path) => [path, cacheDuringStandby(path, isStandby, () => files.list(path))]));
  return { ...files, list: (directory, limit) => lists.get(directory)?.() ?? files.list(directory, limit) };
}

/**
 * Runs `read` with a timeout on listings, because a hung drive must not keep the others from starting. If it fails
 * after a timeout, runs it again once a stalled directory has responded.
 */
export async function retryAfterStall<T>(
  deps: { readonly files: ServerFiles; readonly clock: Clock; readonly onStall: (directories: string[]) => void },
  read: (files: ServerFiles) => Promise<T>,
): Promise<T> {
  const { files, clock, onStall } = deps;
  const stalled = new Map<string, Promise<unknown>>();
  const list: ServerFiles['list'] = (directory, limit) => {
    const listing = files.list(directory, limit);
    return withFileTimeout(listing, clock, LIST_TIMEOUT_MS, `Cannot access ${directory}`).catch((error: unknown) => {
      if (getErrnoCode(error) === 'ETIMEDOUT') stalled.set(directory, listing);
      throw error;
    });
  };
  try {
    return await read({ ...files, list });
  } catch (error) {
    if (stalled.size === 0) throw error;
    onStall([...stalled.keys()]);
    await Promise.any(stalled.values()).catch(() => {
      throw error;
    });
    return await retryAfterStall(deps, read);
  }
}
