/** Damages one of the two copies of an index file, which must change no reply. */
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimDisk } from './sim-disk.ts';
import { pick } from './sim-random.ts';

export const INDEX_FAULTS = ['index bit flips', 'index files truncated', 'index files deleted'] as const;

/** Matches the files of both copies. */
export const INDEX_PATH = /\/index(-[ab]\d*)?\//;

export function getTwinPath(path: string): string {
  return path.endsWith('.a')
    ? path.replace(/\/index\/(.*)a$/, '/index-b/$1b')
    : path.replace(/\/index-b\/(.*)b$/, '/index/$1a');
}

/**
 * Returns null if the disk has no index files.
 *
 * @param copy - Must always be the same for a disk, because earlier damage may not be repaired yet.
 */
export function damageIndexCopy(
  random: Random,
  disk: SimDisk,
  copy: 'a' | 'b',
): { readonly fault: string; readonly path: string } | null {
  const sizes = new Map(disk.files().filter(([path, size]) => INDEX_PATH.test(path) && size > 0));
  const files = [...sizes].filter(([path]) => path.endsWith(`.${copy}`) && sizes.has(getTwinPath(path)));
  if (files.length === 0) return null;
  const [path, size] = pick(random, files);
  // Otherwise a power failure could take the twin of the first manifest.
  for (const each of [path, getTwinPath(path)]) disk.syncDirectory(each.slice(0, each.lastIndexOf('/')));
  const fault = pick(random, INDEX_FAULTS);
  if (fault === 'index bit flips') disk.flipBit(path, random.intBelow(size), random.intBelow(8));
  else if (fault === 'index files truncated') disk.truncateFile(path, random.intBelow(size));
  else disk.loseFile(path);
  return { fault, path };
}
