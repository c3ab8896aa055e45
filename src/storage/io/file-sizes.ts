/** Measures files that the log does not account for. */
import type { Disk } from '../../common/ports/disk.ts';
import { withFile } from './disk-errors.ts';

/** Bounds the time of one measurement, whose result is then a lower bound. */
const MAX_MEASURED_PATHS = 20_000;

/** Returns the total size in bytes of the files at or below these paths. Missing and unreadable ones count as 0. */
export async function sumFileSizes(disk: Disk, paths: readonly string[]): Promise<number> {
  const pending = paths.slice(0, MAX_MEASURED_PATHS);
  let bytes = 0;
  for (const path of pending) {
    const names = await disk.list(path).catch(() => []);
    if (names.length === 0) bytes += (await withFile(disk, path, (file) => file.size()).catch(() => null)) ?? 0;
    for (const name of names.slice(0, MAX_MEASURED_PATHS - pending.length)) pending.push(`${path}/${name}`);
  }
  return bytes;
}

/** Returns the directories of damaged files that were kept for the operator, including replaced logs. */
export async function listSetAsideDirectories(disk: Disk, directory: string, logName: string): Promise<string[]> {
  return (await disk.list(directory).catch(() => []))
    .filter((name) => name !== logName && /^(?:salvaged|quarantine|log|log-.*)$/.test(name))
    .map((name) => `${directory}/${name}`);
}
