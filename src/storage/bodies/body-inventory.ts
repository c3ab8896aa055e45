/**
 * Reconciles the object body files with the log at startup, to find missing and unreferenced files. `staging/` holds
 * uploads in progress and `bodies/` holds complete files. File contents are not read; they are verified on
 * first read.
 */
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodiesDirectory, parseBodyFileName, getBodyPath, getStagingDirectory } from './body-format.ts';

interface BodyLink {
  /** The first link to the same file. */
  readonly sourceId: BodyId;
  readonly bodyId: BodyId;
  /** Null if the body is staged. */
  readonly key: ObjectKey | null;
}

export interface BodyInventory {
  /** Bodies that the log references but that have no file, mapped to their object key (null if not yet committed). */
  readonly missing: ReadonlyMap<BodyId, ObjectKey | null>;
  /** Unreferenced bodies that have a complete or staged file. */
  readonly unreferenced: readonly BodyId[];
  /** Committed bodies that also have a leftover staged file. */
  readonly redundantStaged: readonly BodyId[];
  /** For each file that several referenced bodies share, all of its links except the first. */
  readonly links: readonly BodyLink[];
}

const SCAN_CONCURRENCY = 16;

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
  const present: BodyId[] = [];
  for (const path of await listAll(disk, secondLevelDirectories)) {
    const bodyId = parseBodyFileName(basename(path));
    if (bodyId === null || getBodyPath(directory, bodyId) !== path) continue;
    if (missing.delete(bodyId)) present.push(bodyId);
    else unreferenced.add(bodyId);
  }
  // A crash can undo the removal of a staged file, even for a committed body. Such a file is redundant.
  const redundantStaged = [...stagedIds].filter((bodyId) => referenced.has(bodyId) && !missing.has(bodyId));
  for (const bodyId of stagedIds) if (!redundantStaged.includes(bodyId)) unreferenced.add(bodyId);
  const links = (await findLinks(disk, directory, present)).map((link) => ({
    ...link,
    key: referenced.get(link.bodyId) ?? null,
  }));
  return { missing, unreferenced: [...unreferenced].sort(), redundantStaged: redundantStaged.sort(), links };
}

/** Only bodies with the same link prefix can share a file, and they are adjacent in the sorted `bodyIds`. */
async function findLinks(disk: Disk, directory: string, bodyIds: readonly BodyId[]): Promise<Omit<BodyLink, 'key'>[]> {
  const candidates = bodyIds.filter((bodyId, i) =>
    [bodyIds[i - 1], bodyIds[i + 1]].some((neighbor) => neighbor?.startsWith(getLinkPrefix(bodyId)) === true),
  );
  // The result only affects the reported disk usage, so an unreadable inode must not prevent startup.
  const fileIds = await mapConcurrently(candidates, (bodyId) =>
    disk.getFileId(getBodyPath(directory, bodyId)).catch(() => bodyId),
  );
  const firstLinks = new Map<string | undefined, BodyId>();
  const links: Omit<BodyLink, 'key'>[] = [];
  for (const [i, bodyId] of candidates.entries()) {
    const firstLink = firstLinks.get(fileIds[i]);
    if (firstLink === undefined) firstLinks.set(fileIds[i], bodyId);
    else links.push({ sourceId: firstLink, bodyId });
  }
  return links;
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
  const listings = await mapConcurrently(directories, async (directory) =>
    (await disk.list(directory)).map((name) => `${directory}/${name}`),
  );
  return listings.flat();
}

async function mapConcurrently<T, R>(items: readonly T[], map: (item: T) => Promise<R>): Promise<R[]> {
  const results = new Array<R>(items.length);
  let nextIndex = 0;
  const worker = async (): Promise<void> => {
    for (let i = nextIndex++; i < items.length; i = nextIndex++) results[i] = await map(items[i] as T);
  };
  await Promise.all(Array.from({ length: SCAN_CONCURRENCY }, worker));
  return results;
}
