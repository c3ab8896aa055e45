/** Merges the directory trees of the drives, and finds the directories that may be keys. */
import { pMapIterable } from 'p-map';
import { isWellKnownSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import type { FileKind } from '../../../common/ports/read-only-files.ts';
import { compareStrings } from './codecs.ts';
import { catchDamage, isAccessDenied } from './damage.ts';
import type { MinioDeployment, SetDrive, ErasureSet } from './drive-formats.ts';
import { MinioDamageError } from './minio-volume.ts';

/** Null if the drive has no such directory, and an error if that is unknown. */
export type DriveListing = ReadonlyMap<string, FileKind> | MinioDamageError | null;

export interface Directory {
  /** A byte string, relative to the drives. */
  readonly path: string;
  readonly listings: ReadonlyMap<SetDrive, DriveListing>;
}

/** A directory with a metadata file on some drive, or one that too few drives can list. */
export interface KeyCandidate {
  /** A byte string. */
  readonly key: string;
  readonly path: string;
  /** The kind of the drive's xl.meta, null if it has none, or why that is unknown. */
  readonly entries: ReadonlyMap<SetDrive, FileKind | 'legacy' | MinioDamageError | null>;
  /** Set if `key` is the prefix of an unreadable directory. */
  readonly listingError?: MinioDamageError;
}

export const METADATA_FILE = 'xl.meta';
/** Replaces the last slash of a key that ends with one. */
export const DIRECTORY_SUFFIX = '__XLDIR__';
const LIST_CONCURRENCY = 8;
/** Twice the longest key. */
const MAX_PATH_BYTES = 2048;
/** If one of these is a link or a device, its own key reports that. */
const OBJECT_FILE = /^(?:xl\.meta|part\.\d+)$/;

/** @param parent - Spares the drives on which it lacks the directory. */
export async function listDirectory(deployment: MinioDeployment, path: string, parent?: Directory): Promise<Directory> {
  const name = path.slice(path.lastIndexOf('/') + 1);
  const list = async (drive: SetDrive): Promise<DriveListing> => {
    const siblings = parent?.listings.get(drive);
    if (siblings === null || siblings instanceof MinioDamageError) return siblings;
    const kind = siblings === undefined ? 'directory' : siblings.get(name);
    if (kind === 'other' && !OBJECT_FILE.test(name)) return new MinioDamageError('a symbolic link or a special file');
    if (kind !== 'directory') return null;
    if (path.length > MAX_PATH_BYTES) return new MinioDamageError('nested too deeply');
    return await deployment.files.list(drive.root, path).catch(catchDamage);
  };
  const drives = deployment.sets.flatMap((set) => set.drives);
  return {
    path,
    listings: new Map(await Promise.all(drives.map(async (drive) => [drive, await list(drive)] as const))),
  };
}

/** Returns the sorted names that are not a regular file on some drive. */
export function listSubdirectories({ listings }: Directory): readonly string[] {
  const names = new Set<string>();
  for (const listing of listings.values())
    if (!(listing instanceof MinioDamageError))
      for (const [name, kind] of listing ?? []) if (kind !== 'file') names.add(name);
  return [...names].sort();
}

/**
 * Returns why keys of this set may be missing from the directory's listings. MinIO acknowledges a write only once a
 * majority has it, so half of the drives suffice.
 */
export function findListingError(set: ErasureSet, { listings }: Directory): MinioDamageError | undefined {
  const errors = set.drives.map((drive) => listings.get(drive)).filter((value) => value instanceof MinioDamageError);
  const known = set.drives.filter((drive) => !drive.isHealing && !(listings.get(drive) instanceof MinioDamageError));
  return known.length < set.size / 2 ? errors[0] : undefined;
}

/**
 * Yields the candidates below a directory in the order of their keys. It descends into every subdirectory, because
 * even a data directory can hold keys.
 *
 * @param prefix - The start of their keys.
 * @param after - Keys up to this one are skipped.
 */
export async function* findCandidates(
  deployment: MinioDeployment,
  directory: Directory,
  prefix: string,
  after: string | null,
  parent?: Directory,
): AsyncGenerator<KeyCandidate> {
  const [listingError] = deployment.sets
    .filter((set) => parent === undefined || findListingError(set, parent) === undefined)
    .flatMap((set) => findListingError(set, directory) ?? [])
    // MinIO ran as the same user, so it has stored no keys in a folder that the system keeps to itself.
    .filter((error) => !(isAccessDenied(error) && directory.path.split('/').some(isWellKnownSystemEntry)));
  if (listingError !== undefined && (after === null || prefix > after))
    yield { key: prefix, path: directory.path, entries: new Map(), listingError };
  // Other names can sort between a key and its children: "a", "a.txt", "a/b".
  const steps = listSubdirectories(directory)
    .flatMap((name) => [
      { name, isKey: true, key: prefix + toKeyName(name) },
      { name, isKey: false, key: `${prefix}${name}/` },
    ])
    .filter(({ key, isKey }) => after === null || key > after || (!isKey && after.startsWith(key)))
    .sort((a, b) => compareStrings(a.key, b.key) || Number(b.isKey) - Number(a.isKey));
  const pending = new Map<string, Promise<Directory>>();
  const load = async (step: (typeof steps)[number]): Promise<readonly [typeof step, Directory]> => {
    const child = pending.get(step.name) ?? listDirectory(deployment, `${directory.path}/${step.name}`, directory);
    if (step.isKey) pending.set(step.name, child);
    else pending.delete(step.name);
    return [step, await child];
  };
  for await (const [{ key, isKey }, child] of pMapIterable(steps, load, { concurrency: 2 * LIST_CONCURRENCY })) {
    const candidate = isKey ? toCandidate(key, child) : null;
    if (candidate !== null) yield candidate;
    if (!isKey) yield* findCandidates(deployment, child, key, after, directory);
  }
}

/** Returns null if no drive has a metadata file there. */
export function toCandidate(key: string, { path, listings }: Directory): KeyCandidate | null {
  const entries = new Map([...listings].map(([drive, listing]) => [drive, findMetadataEntry(listing)]));
  return entries.values().some((entry) => typeof entry === 'string') ? { key, path, entries } : null;
}

function findMetadataEntry(listing: DriveListing): FileKind | 'legacy' | MinioDamageError | null {
  if (listing === null || listing instanceof MinioDamageError) return listing;
  const kind = listing.get(METADATA_FILE);
  // A directory of this name is another key.
  if (kind !== undefined && kind !== 'directory') return kind;
  return listing.get('xl.json') === 'file' ? 'legacy' : null;
}

function toKeyName(name: string): string {
  return name.endsWith(DIRECTORY_SUFFIX) ? `${name.slice(0, -DIRECTORY_SUFFIX.length)}/` : name;
}
