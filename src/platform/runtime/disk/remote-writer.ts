/**
 * Looks for signs that a client of this file server writes to a local directory. It is a heuristic for release 0.5.0,
 * which leaves the same files whether it has crashed here or is running there.
 */
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isWithinDirectory } from '../cli-files/file-walk.ts';

/** Short, because it delays an upgrade after a crash. */
const WATCH_MS = 500;
/** Each pattern captures a directory that is mounted elsewhere, or exported by NFS or Samba. */
const EXPORT_TABLES = {
  '/proc/self/mounts': /^(?:\S*:)?(\/\S*) \S+ (?:fuse|nfs)/gm,
  '/var/lib/nfs/etab': /^(\/\S*)/gm,
  '/etc/samba/smb.conf': /^\s*path\s*=\s*(\/.*\S)/gm,
};

/** Whether the directory is visibly exported, or its log is changing. */
export async function mayHaveRemoteWriter(directory: string): Promise<boolean> {
  if (await isExported(await fs.realpath(directory))) return true;
  const before = await readModificationTimes(directory);
  await sleep(WATCH_MS);
  return before !== (await readModificationTimes(directory));
}

async function isExported(directory: string): Promise<boolean> {
  for (const [file, pattern] of Object.entries(EXPORT_TABLES)) {
    const table = await fs.readFile(file, 'utf8').catch(() => '');
    for (const [, root = ''] of table.matchAll(pattern))
      if (isWithinDirectory(directory, path.resolve(root.replaceAll('\\040', ' ')))) return true;
  }
  return false;
}

async function readModificationTimes(directory: string): Promise<string> {
  const names = await Array.fromAsync(fs.glob(['*', 'log*/*', 'staging/*'], { cwd: directory }));
  const stats = await Promise.all(names.sort().map((name) => fs.lstat(path.join(directory, name)).catch(() => null)));
  return stats.map((stat) => stat?.mtimeMs).join();
}
