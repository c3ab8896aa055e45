/** Lists the directories that hold body files. A *prefix* is the two or four hex digits that select a directory. */
import { isValidId, type BodyId } from '../../common/domain/ids.ts';
import type { Disk } from '../../common/ports/disk.ts';
import {
  getBodiesDirectory,
  getPrefixDirectory,
  getRepairDirectory,
  getStagingDirectory,
  parseBodyFileName,
} from './body-format.ts';
import { loadDamageMarks, type DamageMark } from './damage-marks.ts';

/** All that a start reads about body files. None of it grows with the age of the store. */
export interface StartupListing {
  /** The bodies that have a file in `staging/`. */
  readonly stagedIds: readonly BodyId[];
  /** The names in `bodies/`. */
  readonly rootNames: readonly string[];
  /** The names in `repair/`. */
  readonly repairFiles: readonly string[];
  /** The files that were known to be corrupt before the restart. */
  readonly marks: ReadonlyMap<BodyId, DamageMark>;
}

export interface ListedDirectory {
  readonly prefix: string;
  /** Sorted. Omits the files that belong in another directory. */
  readonly bodyIds: readonly BodyId[];
  /** Estimates the fraction of the directories that precede this one. */
  readonly progress: number;
}

/** Creates `staging/` and `bodies/` if they are missing. Disk errors propagate. */
export async function listAtStartup(disk: Disk, directory: string): Promise<StartupListing> {
  await disk.makeDirectory(getStagingDirectory(directory));
  await disk.makeDirectory(getBodiesDirectory(directory));
  const stagedIds = await listStagedIds(disk, directory);
  const rootNames = await disk.list(getBodiesDirectory(directory));
  const repairFiles = await disk.list(getRepairDirectory(directory)).catch(() => []);
  return { stagedIds, rootNames, repairFiles, marks: await loadDamageMarks(disk, directory, repairFiles) };
}

export async function listStagedIds(disk: Disk, directory: string): Promise<BodyId[]> {
  return (await disk.list(getStagingDirectory(directory))).flatMap((name) => parseBodyFileName(name) ?? []);
}

/** Yields the directories below `bodies/` that have no subdirectory, in order, and lists one at a time. */
export async function* listBodyDirectories(
  list: Disk['list'],
  directory: string,
  rootNames: readonly string[],
): AsyncGenerator<ListedDirectory, void, void> {
  const parents = rootNames.filter(isFanOutName);
  for (const [i, parent] of parents.entries()) {
    const children = (await list(getPrefixDirectory(directory, parent))).filter(isFanOutName);
    if (children.length === 0) yield { prefix: parent, bodyIds: [], progress: i / parents.length };
    for (const [j, child] of children.entries()) {
      const prefix = parent + child;
      const names = await list(getPrefixDirectory(directory, prefix));
      const bodyIds = names.filter((name): name is BodyId => name.startsWith(prefix) && isValidId(name));
      yield { prefix, bodyIds, progress: (i + j / children.length) / parents.length };
    }
  }
}

function isFanOutName(name: string): boolean {
  return /^[0-9a-f]{2}$/.test(name);
}
