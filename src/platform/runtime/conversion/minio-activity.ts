/** Looks for a running MinIO, which holds neither a lock nor an open file on its drives. */
import { readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { lstat, opendir } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { attempt } from '../attempt.ts';

/**
 * Returns the ID of a visible `minio server` or `minio gateway nas` process on one of the directories, or null. Null
 * proves nothing: MinIO may run as another user, in another container or on another host.
 */
export function findMinioProcess(directories: readonly string[]): number | null {
  const identify = (path: string): string | undefined => {
    const status = attempt(() => statSync(path, { bigint: true }));
    return status === null ? undefined : `${status.dev}:${status.ino}`;
  };
  const ids = new Set(directories.flatMap((directory) => identify(directory) ?? []));
  const pids = (attempt(() => readdirSync('/proc')) ?? []).filter((name) => /^\d+$/.test(name));
  const usesDirectory = (pid: string): boolean => {
    const read = (name: string): string[] =>
      attempt(() => readFileSync(`/proc/${pid}/${name}`, 'utf8'))?.split('\0') ?? [];
    // dht may be started under that name too.
    const program = attempt(() => readlinkSync(`/proc/${pid}/exe`)) ?? '';
    const args = basename(program).startsWith('minio') && program !== process.execPath ? read('cmdline') : [];
    if (!args.includes('server') && !args.includes('nas')) return false;
    const volumes = read('environ').flatMap((line) => /^MINIO_VOLUMES=(.*)/.exec(line)?.[1]?.split(' ') ?? []);
    // The first drive of a range stands for all.
    const paths = [...args, ...volumes].map((text) =>
      text.replace(/^https?:\/\/[^/]*/, '').replaceAll(/\{(\w+)\.{3}\w+\}/g, '$1'),
    );
    return paths.some(
      (path) => path !== '' && ids.has(identify(`/proc/${pid}/${path.startsWith('/') ? 'root' : 'cwd'}/${path}`) ?? ''),
    );
  };
  const pid = pids.find(usesDirectory);
  return pid === undefined ? null : Number(pid);
}

/** Returns Unix milliseconds, or 0 if the file system has none. @throws If the file is missing or unreadable. */
export async function readCreationTime(file: string): Promise<number> {
  return (await lstat(file)).birthtimeMs;
}

/** Reads only the first entry. @throws If the directory is missing or unreadable. */
export async function isEmptyDirectory(path: string): Promise<boolean> {
  const directory = await opendir(path, { bufferSize: 1 });
  return (await directory.read().finally(() => directory.close())) === null;
}

/**
 * Whether a file has been at this path, with this content, since a time. The kernel alone sets the change time, which a
 * rename advances. That of a directory also advances with its entries, but then together with its modification time.
 *
 * @param path - Relative to `root`, which is not examined.
 */
export async function isUntouchedSince(root: string, path: string, sinceMs: number): Promise<boolean> {
  for (let entry = path; entry !== '.'; entry = dirname(entry)) {
    const status = await lstat(`${root}/${entry}`).catch(() => null);
    if (status === null) return false;
    const hasOnlyNewEntries = status.isDirectory() && status.ctimeMs === status.mtimeMs;
    if (Math.floor(status.ctimeMs) > sinceMs && !hasOnlyNewEntries) return false;
  }
  return true;
}
