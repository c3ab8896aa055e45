/** Lists a directory on all drives, and keeps only as much of it as fits in little memory. */
import pMap from 'p-map';
import type { DirectorySnapshot, FileHead, FileKind, SnapshotEntry } from '../../../common/ports/read-only-files.ts';
import { catchDamage } from './damage.ts';
import type { ErasureSet, MinioDeployment, SetDrive } from './drive-formats.ts';
import { MinioDamageError } from './minio-volume.ts';

export interface DriveDirectory {
  /** The kind of its xl.meta, "legacy" for an xl.json, or null if it has neither. */
  readonly metadata: FileKind | 'legacy' | null;
  /** The start of the xl.meta, if that has been read. */
  readonly head?: FileHead | undefined;
  /** The entries that are not regular files, by name. Null if there are too many to hold. */
  readonly children: ReadonlyMap<string, SnapshotEntry> | null;
}

/** Null if the drive has no such directory, and an error if that is unknown. */
export type DriveListing = DriveDirectory | MinioDamageError | null;

export interface Directory {
  /** A byte string, relative to the drives. */
  readonly path: string;
  readonly listings: Map<SetDrive, DriveListing>;
}

export const METADATA_FILE = 'xl.meta';
const LEGACY_METADATA_FILE = 'xl.json';
const MAX_HELD_ENTRIES = 1024;
const LIST_CONCURRENCY = 8;
/** Twice the longest key. */
const MAX_PATH_BYTES = 2048;
/** If one of these is a link or a device, its own key reports that. */
const OBJECT_FILE = /^(?:xl\.meta|part\.\d+)$/;
const NO_CHILDREN: DriveDirectory['children'] = new Map();

/** The `children` of the drives' roots, which are the buckets, are always complete. */
export async function listDirectory(deployment: MinioDeployment, path: string): Promise<Directory> {
  const list = async (drive: SetDrive): Promise<readonly [SetDrive, DriveListing]> => [
    drive,
    await listOnDrive(deployment, drive, path).catch(catchDamage),
  ];
  return { path, listings: new Map(await Promise.all(deployment.sets.flatMap((set) => set.drives).map(list))) };
}

/** Returns a directory for each name. Spares the drives on which the parent lacks it. */
export async function listChildren(
  deployment: MinioDeployment,
  parent: Directory,
  names: readonly string[],
): Promise<readonly Directory[]> {
  const children = names.map((name): Directory => {
    // The order of the drives must not depend on which responds first.
    return { path: `${parent.path}/${name}`, listings: new Map(parent.listings) };
  });
  const list = async ([drive, siblings]: readonly [SetDrive, DriveListing]): Promise<void> => {
    if (!isListed(siblings)) return;
    const listings = await listChildrenOnDrive(deployment, drive, parent.path, siblings, names);
    for (const [i, child] of children.entries()) child.listings.set(drive, listings[i] ?? null);
  };
  await Promise.all([...parent.listings].map(list));
  return children;
}

export function isListed(listing: DriveListing | undefined): listing is DriveDirectory {
  return listing !== undefined && listing !== null && !(listing instanceof MinioDamageError);
}

/** False only if the drive certainly has nothing of this name there, or a regular file. */
export function mayHaveChild(listing: DriveListing | undefined, name: string): boolean {
  return isListed(listing) ? (listing.children?.has(name) ?? true) : listing instanceof MinioDamageError;
}

/** Returns the sorted names that are not a regular file on some drive, of those that are held. */
export function listSubdirectories({ listings }: Directory): readonly string[] {
  const names = new Set<string>();
  for (const listing of listings.values())
    if (isListed(listing)) for (const name of listing.children?.keys() ?? []) names.add(name);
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

async function listChildrenOnDrive(
  deployment: MinioDeployment,
  drive: SetDrive,
  path: string,
  { children }: DriveDirectory,
  names: readonly string[],
): Promise<readonly (DriveListing | undefined)[]> {
  const { files } = deployment;
  /** Undefined if the drive must be asked. */
  const recall = (name: string): DriveListing | undefined => {
    const [, kind, snapshot] = children?.get(name) ?? [];
    if (children !== null && kind !== 'directory') return describeOther(name, kind);
    if (path.length + name.length >= MAX_PATH_BYTES) return new MinioDamageError('nested too deeply');
    return snapshot && summarize(snapshot);
  };
  const listings = names.map(recall);
  const findUnknown = (): readonly (readonly [name: string, index: number])[] =>
    names.map((name, i) => [name, i] as const).filter(([, i]) => listings[i] === undefined);
  const unknown = findUnknown();
  if (unknown.length === 0) return listings;
  const wanted = unknown.map(([name]) => name);
  const snapshots = await files.takeSnapshots?.(drive.root, path, wanted, METADATA_FILE);
  for (const [at, snapshot] of (snapshots ?? []).entries())
    listings[unknown[at]?.[1] as number] = snapshot && summarize(snapshot);
  const list = async (name: string): Promise<DriveListing> => {
    const kind = children === null ? (await files.stat(drive.root, `${path}/${name}`))?.kind : 'directory';
    return kind === 'directory' ? await listOnDrive(deployment, drive, `${path}/${name}`) : describeOther(name, kind);
  };
  await pMap(findUnknown(), async ([name, i]) => (listings[i] = await list(name).catch(catchDamage)), {
    concurrency: LIST_CONCURRENCY,
  });
  return listings;
}

function describeOther(name: string, kind: FileKind | undefined): MinioDamageError | null {
  return kind === 'other' && !OBJECT_FILE.test(name) ? new MinioDamageError('a symbolic link or a special file') : null;
}

/** A missing directory yields the same as an empty one. */
async function listOnDrive({ files }: MinioDeployment, { root }: SetDrive, path: string): Promise<DriveDirectory> {
  const entries: SnapshotEntry[] = [];
  for await (const batch of files.readDirectory(root, path)) {
    entries.push(...batch);
    if (entries.length <= MAX_HELD_ENTRIES || path === '') continue;
    const probe = async (name: string): Promise<readonly SnapshotEntry[]> => {
      const status = await files.stat(root, `${path}/${name}`);
      return status === null ? [] : [[name, status.kind]];
    };
    const found = [...(await probe(METADATA_FILE)), ...(await probe(LEGACY_METADATA_FILE))];
    return { ...summarize({ entries: found }), children: null };
  }
  return summarize({ entries });
}

function summarize({ entries, head }: DirectorySnapshot): DriveDirectory {
  let metadata: DriveDirectory['metadata'] = null;
  let children: Map<string, SnapshotEntry> | undefined;
  for (const entry of entries) {
    const [name, kind] = entry;
    // A directory of this name is another key.
    if (name === METADATA_FILE && kind !== 'directory') metadata = kind;
    if (name === LEGACY_METADATA_FILE && kind === 'file') metadata ??= 'legacy';
    if (kind !== 'file') (children ??= new Map()).set(name, entry);
  }
  return { metadata, head, children: children ?? NO_CHILDREN };
}
