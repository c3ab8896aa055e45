import type { ServerFiles } from '../../compat/minio/server/server-files.ts';
import { NodeDisk } from '../../platform/runtime/node-disk.ts';
import { NodeLocalFiles } from '../../platform/runtime/node-local-files.ts';

export function createServerFiles(): ServerFiles {
  const disk = new NodeDisk();
  const files = new NodeLocalFiles();
  return {
    list: (directory) => disk.list(directory),
    isDirectory: (path) => files.isDirectory(path),
    read: (path, maxBytes) => files.read(path, maxBytes),
  };
}
