/** Inspects the directory of `dht server`, so that the node never starts empty beside data that it cannot serve. */
import { posix } from 'node:path';
import { CONFIRMATION_FILE } from '../../../common/domain/drives/drive-confirmation.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isSystemEntry, marksManagedVolume } from '../../../common/domain/drives/system-entries.ts';
import { abbreviateList } from '../../../common/domain/formatting/list-text.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { isBucketName } from '../../../common/domain/identity/bucket-name.ts';
import { GUIDE, IMPORT_COMMAND } from './server-error.ts';
import type { ServerFiles } from './server-files.ts';

/** The node's data directory within the volume. No bucket can have this name. */
export const DATA_DIRECTORY = '.dht';
/** In the data directory of a volume that is or was MinIO's. */
export const CONVERSION_FILE = 'minio-conversion.json';
export const MINIO_DIRECTORY = '.minio.sys';
/** MinIO serves directories with these names, although it creates only those that S3 allows. */
export const MINIO_BUCKET_NAME = /^[A-Za-z0-9][\w.:-]{1,61}[A-Za-z0-9]$/;
const NODE_DIRECTORY = /^(.+)_(\d{1,5})$/;
const NODE_FILES = ['cluster-secret', 'drives.json'];
const STORE_ENTRIES = [DATA_DIRECTORY, MINIO_DIRECTORY, 'node.json', ...NODE_FILES];
const NODE_ENTRY = /^(?:node\.json|log(?:[.-].+)?)$/;
/** Default shares whose names are too common to identify a NAS. An empty one may be meant as a bucket. */
const NAS_SHARES = ['docker', 'domains', 'home', 'music', 'photo', 'system', 'video', 'web'];
const MAX_LISTED_NAMES = 10;
/** A bucket of MinIO can have millions. */
const SAMPLED_ENTRIES = 10_000;

export interface ServerVolume {
  readonly directory: string;
  readonly dataDirectory: string;
  /** The name of the node that has run on this volume, or null for a new volume. */
  readonly node: { readonly host: string; readonly port: number } | null;
  /** Whether it has MinIO's files, or a record of their conversion. */
  readonly isFromMinio?: boolean;
  readonly warnings: readonly string[];
}

/** A directory with contents is a `store`, `data` if it looks like a bucket with objects, or else `unrelated`. */
type EntryKind = 'bucket' | 'invalid-name' | 'file' | 'store' | 'data' | 'unrelated';

/** @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if the volume holds data of `dht node` or what looks like buckets. */
export async function inspectVolume(files: ServerFiles, directory: string): Promise<ServerVolume> {
  const names = await files.list(directory);
  if (names.some((name) => NODE_FILES.includes(name)))
    rejectVolume(
      `${directory} is a data directory of "dht node". Start it with: dht node --data-dir ${quoteArgument(directory)}`,
    );
  const dataDirectory = posix.join(directory, DATA_DIRECTORY);
  const node = await findNode(files, dataDirectory);
  if (node === null) await rejectNestedVolume((path) => files.isDirectory(path), directory);
  // The other entries are MinIO's buckets, which the conversion examines.
  if (names.includes(MINIO_DIRECTORY)) return { directory, dataDirectory, node, isFromMinio: true, warnings: [] };
  const entries = await classifyEntries(files, directory, names);
  // No list has every folder that a system and its packages create.
  const refused = names.some(marksManagedVolume) ? entries.store : [...entries.store, ...entries.data];
  // A stray file must not keep a node from serving the data that it already has.
  if (refused.length > 0 && node === null) {
    await rejectParentOfDrives(files, directory, entries.store);
    rejectVolume(
      `${directory} has directories that are not empty or not readable (${formatNames(refused)}), and dht ` +
        `does not serve files in place. Start dht on an empty volume, and upload them with "dht put -r" or, from ` +
        `MinIO, with "${IMPORT_COMMAND}"`,
    );
  }
  const warn = (kind: EntryKind, text: string): string[] =>
    entries[kind].length === 0 ? [] : [`${text} in ${directory}: ${formatNames(entries[kind])}`];
  const warnings = [
    ...warn('store', 'these stores are not served'),
    ...warn('data', 'the contents of these directories are not served'),
    ...warn('unrelated', 'these directories are ignored'),
    ...warn('file', 'these files are not served'),
    ...warn('invalid-name', 'these directories are not valid bucket names'),
  ];
  const isFromMinio = (await files.list(dataDirectory)).includes(CONVERSION_FILE);
  return { directory, dataDirectory, node, isFromMinio, warnings };
}

/** Uploading the files of such a drive would store MinIO's format instead of the objects. */
async function rejectParentOfDrives(files: ServerFiles, directory: string, stores: readonly string[]): Promise<void> {
  const drives: string[] = [];
  for (const path of stores.map((name) => posix.join(directory, name)))
    if (await files.isDirectory(posix.join(path, MINIO_DIRECTORY)).catch(() => false)) drives.push(path);
  if (drives.length > 0)
    rejectVolume(
      `${directory} is not a drive of MinIO, but contains some (${formatNames(drives.sort())}). To convert them, ` +
        'give "dht server" the same directories as "minio server".',
    );
}

/**
 * For several drives. An unreadable one is left to the supervisor, which runs the others.
 *
 * @throws DhtError as `inspectVolume` does, for any of them.
 * @throws Error with the code ETIMEDOUT if a drive is stalled and none is readable, so that their contents are unknown.
 */
export async function inspectVolumes(
  files: ServerFiles,
  directories: readonly string[],
): Promise<readonly ServerVolume[]> {
  const failures: unknown[] = [];
  const inspect = (directory: string): Promise<ServerVolume> =>
    inspectVolume(files, directory).catch((error: unknown) => {
      if (error instanceof DhtError) throw error;
      failures.push(error);
      return { directory, dataDirectory: posix.join(directory, DATA_DIRECTORY), node: null, warnings: [] };
    });
  const volumes = await Promise.all(directories.map(inspect));
  const timeout = failures.find((error): error is Error => (error as { code?: unknown }).code === 'ETIMEDOUT');
  if (timeout !== undefined && failures.length === directories.length) throw timeout;
  return volumes;
}

/**
 * For `dht node`, which would not find the data of either server.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if the directory's entries are those of MinIO or of `dht server`.
 */
export function rejectServerVolume(directory: string, names: readonly string[]): void {
  if (names.includes(DATA_DIRECTORY))
    rejectVolume(
      `${directory} is a volume of "dht server". Run its original "dht server" command, with all its drives.`,
    );
  if (names.includes(MINIO_DIRECTORY))
    rejectVolume(
      `${directory} holds MinIO's data, which only "dht server" converts. Stop MinIO, and run "dht server" with the ` +
        `arguments of "minio server". Or choose an empty directory, and copy the data with "${IMPORT_COMMAND}"`,
    );
}

/**
 * MinIO takes every directory on its drives for a bucket, and may delete it. Does not resolve symbolic links.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if an ancestor of the directory is a drive of MinIO.
 */
export async function rejectNestedVolume(isDirectory: ServerFiles['isDirectory'], directory: string): Promise<void> {
  for (let ancestor = posix.resolve(directory); ancestor !== '/';) {
    ancestor = posix.dirname(ancestor);
    if (await isDirectory(posix.join(ancestor, MINIO_DIRECTORY)).catch(() => false))
      rejectVolume(
        `${directory} is inside ${ancestor}, which has ${MINIO_DIRECTORY} and so is a drive of MinIO. MinIO would ` +
          'take the directory for a bucket, and could delete it. Choose one outside its drives.',
      );
  }
}

/** @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if there are several. */
export async function findNode(files: ServerFiles, dataDirectory: string): Promise<ServerVolume['node']> {
  const matches = (await files.list(dataDirectory)).filter(isVisibleFileName).flatMap((name) => {
    const [, host, port] = NODE_DIRECTORY.exec(name) ?? [];
    return host === undefined ? [] : [{ host, port: Number(port) }];
  });
  if (matches.length > 1)
    rejectVolume(
      `${dataDirectory} holds several nodes. Start each with: dht node --data-dir ${quoteArgument(dataDirectory)}`,
    );
  return matches[0] ?? null;
}

export function isVisibleFileName(name: string): boolean {
  return !name.startsWith('.') && !isSystemEntry(name);
}

async function classifyEntries(
  files: ServerFiles,
  directory: string,
  names: readonly string[],
): Promise<Record<EntryKind, string[]>> {
  const entries: Record<EntryKind, string[]> = {
    bucket: [],
    'invalid-name': [],
    file: [],
    store: [],
    data: [],
    unrelated: [],
  };
  for (const name of names.filter(isVisibleFileName)) entries[await classifyEntry(files, directory, name)].push(name);
  return { ...entries, file: entries.file.filter((name) => name !== CONFIRMATION_FILE) };
}

export async function classifyEntry(files: ServerFiles, directory: string, name: string): Promise<EntryKind> {
  const path = posix.join(directory, name);
  // A dangling symbolic link counts as a file.
  if (!(await files.isDirectory(path).catch(() => false))) return 'file';
  // An unreadable directory may hold data.
  const entries = await files.list(path, SAMPLED_ENTRIES).catch(() => null);
  if (entries?.every(isSystemEntry) === true) return isBucketName(name) ? 'bucket' : 'invalid-name';
  if (entries === null ? isNodeName(name) : await isStore(files, path, entries)) return 'store';
  return isBucketName(name) && !NAS_SHARES.includes(name) ? 'data' : 'unrelated';
}

async function isStore(files: ServerFiles, path: string, entries: readonly string[]): Promise<boolean> {
  if (entries.some((name) => STORE_ENTRIES.includes(name))) return true;
  // The name alone proves nothing: "Trip_2019" has the same form.
  const paths = [path, ...entries.map((name) => posix.join(path, name))];
  for (const candidate of paths.filter((each) => isNodeName(posix.basename(each))))
    if ((await files.list(candidate, SAMPLED_ENTRIES).catch(() => [])).some((name) => NODE_ENTRY.test(name)))
      return true;
  return false;
}

function isNodeName(name: string): boolean {
  return NODE_DIRECTORY.test(name) && isVisibleFileName(name);
}

function formatNames(names: readonly string[]): string {
  return abbreviateList(names, MAX_LISTED_NAMES);
}

function rejectVolume(reason: string): never {
  throw new DhtError('DHT_ERR_DATA_DIR_FOREIGN', `${reason}\nNothing was changed. See ${GUIDE}.`);
}
