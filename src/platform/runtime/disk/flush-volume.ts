import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Node has no syncfs(2). FUSE does not pass it on to a pool's drives, but a global sync would wake all others too. */
export async function flushVolume(directory: string): Promise<void> {
  if (process.platform === 'linux') await promisify(execFile)('/bin/sync', ['-f', directory], { env: {} });
}
