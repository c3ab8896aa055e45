/**
 * All files below a directory, sorted in each. What can't be handed out is told instead, so that whoever stores the
 * files knows what is missing. The files of nodes are never handed out: a ring that stores itself grows until its
 * disks are full.
 */
import { isUtf8 } from 'node:buffer';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import type { FoundFile, SkippedFile } from '../../common/ports/local-files.ts';
import { isPartName } from './part-file.ts';

const OF_A_NODE = 'it belongs to a node of a ring';
/** How `node.json` begins (storage/volume/identity-file.ts). */
const IDENTITY = /^\{"format":\d+,"name":.*"logSalt":"/;

export async function* walkFiles(directory: string): AsyncGenerator<FoundFile | SkippedFile> {
  try {
    const root = await fs.realpath(directory);
    if (await isOfNode(root)) yield { path: directory, skipped: OF_A_NODE, isMissing: true };
    else yield* walkBelow(directory, [], root);
  } catch (error) {
    yield { path: directory, skipped: messageOf(error), isMissing: true };
  }
}

async function* walkBelow(
  directory: string,
  above: readonly string[],
  root: string,
): AsyncGenerator<FoundFile | SkippedFile> {
  const names = await fs.readdir(directory, { encoding: 'buffer' }).catch(messageOf);
  if (typeof names === 'string') {
    yield { path: directory, skipped: names, isMissing: true };
    return;
  }
  const ofNodes = await namesOfNodes(directory, names.map(String));
  if (ofNodes.size > 0 && ofNodes.size === names.length) {
    // Whoever names this very directory wants its files stored.
    yield { path: directory, skipped: OF_A_NODE, isMissing: above.length === 0 };
    return;
  }
  for (const bytes of names.sort((a, b) => Buffer.compare(a, b))) {
    const name = String(bytes);
    const file = path.join(directory, name);
    if (!isUtf8(bytes)) yield { path: file, skipped: 'its name is not UTF-8; rename it', isMissing: true };
    else if (ofNodes.has(name)) yield { path: file, skipped: OF_A_NODE, isMissing: false };
    else yield* look(file, [...above, name], root);
  }
}

async function* look(file: string, segments: readonly string[], root: string): AsyncGenerator<FoundFile | SkippedFile> {
  try {
    const isLink = (await fs.lstat(file)).isSymbolicLink();
    const stat = await fs.stat(file);
    if (stat.isFile() && isPartName(path.basename(file)))
      yield { path: file, skipped: 'it is an unfinished file of dht get', isMissing: false };
    else if (stat.isFile()) yield { path: file, segments, size: stat.size };
    else if (!stat.isDirectory()) yield { path: file, skipped: 'it is no regular file', isMissing: true };
    else if (!isLink) yield* walkBelow(file, segments, root);
    // What is below the root is handed out under its own name.
    else
      yield { path: file, skipped: 'it is a link to a directory', isMissing: !isBelow(await fs.realpath(file), root) };
  } catch (error) {
    yield { path: file, skipped: messageOf(error), isMissing: true };
  }
}

/** Those of nodes' directories, and what `dht dev` puts beside them: the ring's secret and the nodes' logs. */
async function namesOfNodes(directory: string, names: readonly string[]): Promise<ReadonlySet<string>> {
  const found = new Set<string>();
  for (const name of names) if (await isOfNode(path.join(directory, name))) found.add(name);
  if (found.size === 0) return found;
  const logs = names.includes('logs') ? await fs.readdir(path.join(directory, 'logs')).catch(() => null) : null;
  if (logs?.every((log) => log.endsWith('.log') && found.has(path.parse(log).name)) === true) found.add('logs');
  if (names.includes('cluster-secret')) found.add('cluster-secret');
  return found;
}

/** Other programs have directories of that form too: the identity tells. */
async function isOfNode(directory: string): Promise<boolean> {
  if (!(await isNodeDirectory(directory))) return false;
  const file = path.join(directory, 'node.json');
  try {
    return (await fs.stat(file)).isFile() && IDENTITY.test(await fs.readFile(file, 'utf8'));
  } catch {
    return false;
  }
}

/** By its form, damaged or not: `HOST_PORT`, with an identity and a log. */
export async function isNodeDirectory(directory: string): Promise<boolean> {
  if (!/_\d+$/.test(directory)) return false;
  const names = await fs.readdir(directory).catch((): string[] => []);
  return names.includes('node.json') && names.some((name) => /^log(-[0-9a-f]{32})?$/.test(name));
}

export function isBelow(file: string, directory: string): boolean {
  return file === directory || file.startsWith(directory.endsWith(path.sep) ? directory : directory + path.sep);
}

function messageOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).message;
}
