/**
 * Lists the files under a directory recursively, sorted within each directory. Skipped entries are reported with a
 * reason. Node data directories are always skipped, because uploading them into their own cluster would fill its disks.
 */
import { isUtf8 } from 'node:buffer';
import type { Dirent } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import type { FoundFile, SkippedFile } from '../../../common/ports/local-files.ts';
import { isPartialDownloadName } from './part-file.ts';

const NODE_DATA_REASON = "it belongs to a node's data directory";
/** Matches two fields that `node.json` has in every format (storage/directory/identity-file.ts). */
const IDENTITY_PATTERN = /^\{"format":\d+,.*"logSalt":"/;
/** Includes the temporary copy that a crash can leave behind. */
const SECRET_NAME_PATTERN = /^cluster-secret(\.\d+\.part)?$/;

export async function* walkFiles(directory: string): AsyncGenerator<FoundFile | SkippedFile> {
  try {
    const root = await fs.realpath(directory);
    if (await hasNodeIdentity(root)) yield { path: directory, skipReason: NODE_DATA_REASON, isError: true };
    else yield* walkDirectory(directory, [], root);
  } catch (error) {
    yield { path: directory, skipReason: getMessage(error), isError: true };
  }
}

async function* walkDirectory(
  directory: string,
  parentSegments: readonly string[],
  root: string,
): AsyncGenerator<FoundFile | SkippedFile> {
  const listing = await fs.readdir(directory, { encoding: 'buffer', withFileTypes: true }).catch(getMessage);
  if (typeof listing === 'string') {
    yield { path: directory, skipReason: listing, isError: true };
    return;
  }
  const names = listing.map(({ name }) => name);
  const nodeEntries = await findNodeEntries(directory, listing);
  if (nodeEntries.size > 0 && nodeEntries.size === names.length) {
    // Skipping is an error only for the top-level directory, which the user explicitly requested.
    yield { path: directory, skipReason: NODE_DATA_REASON, isError: parentSegments.length === 0 };
    return;
  }
  for (const bytes of names.sort((a, b) => Buffer.compare(a, b))) {
    const name = String(bytes);
    const file = path.join(directory, name);
    if (!isUtf8(bytes)) yield { path: file, skipReason: 'its name is not UTF-8; rename it', isError: true };
    else if (nodeEntries.has(name)) yield { path: file, skipReason: NODE_DATA_REASON, isError: false };
    else yield* visitEntry(file, [...parentSegments, name], root);
  }
}

async function* visitEntry(
  file: string,
  segments: readonly string[],
  root: string,
): AsyncGenerator<FoundFile | SkippedFile> {
  try {
    const isLink = (await fs.lstat(file)).isSymbolicLink();
    const stat = await fs.stat(file);
    if (stat.isFile() && isPartialDownloadName(path.basename(file)))
      yield { path: file, skipReason: 'it is a partial download from dht get', isError: false };
    else if (stat.isFile()) yield { path: file, segments, size: stat.size };
    else if (!stat.isDirectory()) yield { path: file, skipReason: 'it is not a regular file', isError: true };
    else if (!isLink) yield* walkDirectory(file, segments, root);
    // If the link's target is inside the root, the walk lists its files anyway, so nothing is omitted.
    else
      yield {
        path: file,
        skipReason: 'it is a symlink to a directory',
        isError: !isWithinDirectory(await fs.realpath(file), root),
      };
  } catch (error) {
    yield { path: file, skipReason: getMessage(error), isError: true };
  }
}

/** Returns the entries that are node data directories, plus the cluster secret and logs that `dht dev` creates. */
async function findNodeEntries(directory: string, listing: readonly Dirent<Buffer>[]): Promise<ReadonlySet<string>> {
  const entries = new Set<string>();
  const candidates = listing.filter((entry) => !entry.isFile()).map(({ name }) => String(name));
  for (const name of candidates) if (await hasNodeIdentity(path.join(directory, name))) entries.add(name);
  if (entries.size === 0) return entries;
  const names = listing.map(({ name }) => String(name));
  const logs = names.includes('logs') ? await fs.readdir(path.join(directory, 'logs')).catch(() => null) : null;
  if (logs?.every((log) => log.endsWith('.log') && entries.has(path.parse(log).name)) === true) entries.add('logs');
  for (const name of names) if (SECRET_NAME_PATTERN.test(name)) entries.add(name);
  return entries;
}

/**
 * Validates `node.json`, because other programs may use the same file names. Ignores the directory's name, because an
 * operator may have moved it aside.
 */
async function hasNodeIdentity(directory: string): Promise<boolean> {
  if (!(await hasNodeFiles(directory))) return false;
  const file = path.join(directory, 'node.json');
  try {
    return (await fs.stat(file)).isFile() && IDENTITY_PATTERN.test(await fs.readFile(file, 'utf8'));
  } catch {
    return false;
  }
}

/** Checks only the file names (`node.json` and a log inside `HOST_PORT`), so a corrupt directory also matches. */
export async function isNodeDirectory(directory: string): Promise<boolean> {
  return /_\d+$/.test(directory) && (await hasNodeFiles(directory));
}

async function hasNodeFiles(directory: string): Promise<boolean> {
  const names = await fs.readdir(directory).catch((): string[] => []);
  return names.includes('node.json') && names.some((name) => /^log(-[0-9a-f]{32})?$/.test(name));
}

export function isWithinDirectory(file: string, directory: string): boolean {
  return file === directory || file.startsWith(directory.endsWith(path.sep) ? directory : directory + path.sep);
}

function getMessage(error: unknown): string {
  return (error as NodeJS.ErrnoException).message;
}
