/**
 * Reconciles the object body files with the log at startup, to find missing and unreferenced files. A file that the log
 * references is complete, and any other may be partial. File contents are not read; they are verified on first read.
 * So are the files in an unreadable fan-out directory, which must not keep the node from starting.
 */
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import {
  getBodiesDirectory,
  parseBodyFileName,
  getBodyPath,
  getRepairDirectory,
  getStagingDirectory,
} from './body-format.ts';
import { BodyIdSet } from './body-id-set.ts';
import { loadDamageMarks, type DamageMark } from './damage-marks.ts';
import { readWithRetry } from '../unreadable.ts';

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
  /** Those of them that have a file at the final path. */
  readonly unexplained: readonly BodyId[];
  /** Committed bodies that also have a leftover staged file. */
  readonly redundantStaged: readonly BodyId[];
  /** For each file that several referenced bodies share, all of its links except the first. */
  readonly links: readonly BodyLink[];
  /** The files that were known to be corrupt before the restart. */
  readonly marks: ReadonlyMap<BodyId, DamageMark>;
  /** The names of the files in `repair/`. */
  readonly repairFiles: readonly string[];
}

/** Calls `visit` for each body that the log expects to have a file. `key` is null if the body is staged. */
export type VisitReferencedBodies = (visit: (bodyId: BodyId, key: ObjectKey | null) => void) => void;

const SCAN_CONCURRENCY = 16;

/**
 * Compares the files on disk with the bodies that the log expects. Creates `staging/` and `bodies/` if missing. Only
 * discrepancies and hard links are kept on the heap, so that a node that could store its files can also restart with
 * them.
 */
export async function scanBodyFiles(
  disk: Disk,
  directory: string,
  visitReferenced: VisitReferencedBodies,
): Promise<BodyInventory> {
  await disk.makeDirectory(getStagingDirectory(directory));
  await disk.makeDirectory(getBodiesDirectory(directory));
  const stagedIds = new Set(
    (await disk.list(getStagingDirectory(directory))).map(parseBodyFileName).filter((bodyId) => bodyId !== null),
  );
  const { files, unreadable } = await findBodyFiles(disk, directory);
  const mayExist = (bodyId: BodyId): boolean =>
    unreadable.some((path) => getBodyPath(directory, bodyId).startsWith(path));
  const missing = new Map<BodyId, ObjectKey | null>();
  const redundantStaged: BodyId[] = [];
  visitReferenced((bodyId, key) => {
    if (!files.mark(bodyId) && !mayExist(bodyId)) missing.set(bodyId, key);
    // A crash can undo the removal of a staged file, even for a committed body. Such a file is redundant.
    else if (stagedIds.delete(bodyId)) redundantStaged.push(bodyId);
  });
  const unexplained = [...files.list('unmarked')];
  const unreferenced = [...new Set([...unexplained, ...stagedIds])].sort();
  const links = addKeys(await findLinks(disk, directory, files.list('marked')), visitReferenced);
  const repairFiles = await disk.list(getRepairDirectory(directory)).catch(() => []);
  const marks = await loadDamageMarks(disk, directory, repairFiles);
  return { missing, unreferenced, unexplained, redundantStaged: redundantStaged.sort(), links, marks, repairFiles };
}

async function findBodyFiles(
  disk: Disk,
  directory: string,
): Promise<{ files: BodyIdSet; unreadable: readonly string[] }> {
  const unreadable: string[] = [];
  const list = async (path: string): Promise<string[]> => {
    const names = await readWithRetry(() => disk.list(path));
    if (names === null) unreadable.push(path);
    return names ?? [];
  };
  const firstLevelDirectories = (await listAll(disk, [getBodiesDirectory(directory)])).filter(isFanOutDirectory);
  const secondLevelDirectories = (await listAll({ list }, firstLevelDirectories)).filter(isFanOutDirectory);
  const files = new BodyIdSet();
  await mapConcurrently(secondLevelDirectories, async (parent) => {
    const bodyIds = (await list(parent)).flatMap((name) => {
      const bodyId = parseBodyFileName(name);
      return bodyId !== null && getBodyPath(directory, bodyId) === `${parent}/${name}` ? [bodyId] : [];
    });
    files.addDirectory(bodyIds);
  });
  return { files, unreadable };
}

function addKeys(links: readonly Omit<BodyLink, 'key'>[], visitReferenced: VisitReferencedBodies): BodyLink[] {
  if (links.length === 0) return [];
  const keys = new Map<BodyId, ObjectKey | null>(links.map(({ bodyId }) => [bodyId, null]));
  visitReferenced((bodyId, key) => {
    if (keys.has(bodyId)) keys.set(bodyId, key);
  });
  return links.map((link) => ({ ...link, key: keys.get(link.bodyId) ?? null }));
}

/** Only bodies with the same link prefix can share a file, and they are adjacent in the sorted `bodyIds`. */
function findLinkCandidates(bodyIds: Iterable<BodyId>): BodyId[] {
  const candidates: BodyId[] = [];
  let previous: BodyId | null = null;
  for (const bodyId of bodyIds) {
    if (previous?.startsWith(getLinkPrefix(bodyId)) === true) {
      if (candidates.at(-1) !== previous) candidates.push(previous);
      candidates.push(bodyId);
    }
    previous = bodyId;
  }
  return candidates;
}

async function findLinks(disk: Disk, directory: string, bodyIds: Iterable<BodyId>): Promise<Omit<BodyLink, 'key'>[]> {
  const candidates = findLinkCandidates(bodyIds);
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
async function listAll(disk: Pick<Disk, 'list'>, directories: readonly string[]): Promise<readonly string[]> {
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
