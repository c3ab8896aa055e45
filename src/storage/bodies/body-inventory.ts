/**
 * Reconciles the object body files with the log at startup, to find missing and unreferenced files. `staging/` holds
 * uploads in progress and `bodies/` holds complete files. Only file names are read; contents are verified on first
 * read.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodiesDirectory, parseBodyFileName, getBodyPath, getStagingDirectory } from './body-format.ts';

export interface BodyInventory {
  /** Bodies that the log references but that have no file, mapped to their object key (null if not yet committed). */
  readonly missing: ReadonlyMap<BodyId, ObjectKey | null>;
  /** Unreferenced bodies that have a complete or staged file. */
  readonly unreferenced: readonly BodyId[];
  /** Committed bodies that also have a leftover staged file. */
  readonly redundantStaged: readonly BodyId[];
}

const LIST_CONCURRENCY = 16;

/** Compares the files on disk with `referenced`, the bodies that the log expects. Creates `staging/` if missing. */
export async function scanBodyFiles(
  disk: Disk,
  directory: string,
  referenced: ReadonlyMap<BodyId, ObjectKey | null>,
): Promise<BodyInventory> {
  await disk.makeDirectory(getStagingDirectory(directory));
  const missing = new Map(referenced);
  const unreferenced = new Set<BodyId>();
  const stagedIds = new Set(
    (await disk.list(getStagingDirectory(directory))).map(parseBodyFileName).filter((bodyId) => bodyId !== null),
  );
  const bodiesRoot = getBodiesDirectory(directory);
  const firstLevelDirectories = (await listAll(disk, [bodiesRoot])).filter(isFanOutDirectory);
  const secondLevelDirectories = (await listAll(disk, firstLevelDirectories)).filter(isFanOutDirectory);
  for (const path of await listAll(disk, secondLevelDirectories)) {
    const bodyId = parseBodyFileName(basename(path));
    if (bodyId === null || getBodyPath(directory, bodyId) !== path) continue;
    if (!missing.delete(bodyId)) unreferenced.add(bodyId);
  }
  // A crash can undo the removal of a staged file, even for a committed body. Such a file is redundant.
  const redundantStaged = [...stagedIds].filter((bodyId) => referenced.has(bodyId) && !missing.has(bodyId));
  for (const bodyId of stagedIds) if (!redundantStaged.includes(bodyId)) unreferenced.add(bodyId);
  return { missing, unreferenced: [...unreferenced].sort(), redundantStaged: redundantStaged.sort() };
}

function basename(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

/** Returns whether the last path component is a two-digit hex fan-out directory. */
function isFanOutDirectory(path: string): boolean {
  return /^[0-9a-f]{2}$/.test(basename(path));
}

/** Lists the directories concurrently and returns full paths in input order. */
async function listAll(disk: Disk, directories: readonly string[]): Promise<readonly string[]> {
  const listings: string[][] = directories.map(() => []);
  let nextIndex = 0;
  const worker = async (): Promise<void> => {
    for (let i = nextIndex++; i < directories.length; i = nextIndex++) {
      const directory = directories[i] ?? '';
      listings[i] = (await disk.list(directory)).map((name) => `${directory}/${name}`);
    }
  };
  await Promise.all(Array.from({ length: LIST_CONCURRENCY }, worker));
  return listings.flat();
}
