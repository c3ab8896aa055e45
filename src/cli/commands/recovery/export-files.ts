/** Saves one object of an export. An object that cannot have its key as its path is renamed rather than skipped. */
import { hash } from 'node:crypto';
import {
  EXPORT_RESERVED_NAME,
  type ExportDirectory,
  type ExportFile,
  type ExportSource,
  type ObjectEntry,
} from '../../../common/ports/offline-export.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';
import { toPathSegments } from '../objects/key-path.ts';

export interface SaveDeps {
  readonly source: ExportSource;
  readonly output: ExportDirectory;
  readonly onBytes: (bytes: number) => void;
}

export interface SavedObject {
  /** Relative to the output directory. */
  readonly file: string;
  readonly isRenamed: boolean;
}

const MAX_FILE_NAME_BYTES = 255;
const HASH_DIGITS = 32;
/** Characters from the end of the key that a renamed file keeps, so that it keeps its extension. */
const SUFFIX_LENGTH = 64;

/** The output of a dry run. */
export const DISCARDING_OUTPUT: ExportDirectory = {
  createFile: () =>
    Promise.resolve({
      append: () => Promise.resolve(),
      commit: () => Promise.resolve(true),
      close: () => Promise.resolve(),
    }),
  makeDirectory: () => Promise.resolve(true),
  appendToManifest: () => undefined,
  close: () => Promise.resolve(),
};

/** @throws DhtError if the object cannot be read. Any other error concerns the output. */
export async function saveObject({ source, output, onBytes }: SaveDeps, entry: ObjectEntry): Promise<SavedObject> {
  const isFolder = entry.isLatest && entry.size === 0 && entry.name.endsWith('/');
  const folder = isFolder ? toUnreservedPath(entry.name.slice(0, -1)) : null;
  if (folder !== null && (await output.makeDirectory(folder))) return { file: entry.name, isRenamed: false };
  const path = await choosePath(source, entry);
  const file = await output.createFile();
  try {
    await copyData(entry, file, onBytes);
    if (path !== null && (await file.commit(path, entry.modifiedMs))) return { file: path.join('/'), isRenamed: false };
    const renamed = toRenamedPath(entry);
    if (await file.commit(renamed, entry.modifiedMs)) return { file: renamed.join('/'), isRenamed: true };
    throw new CommandFailure(EXIT.ERROR, `cannot create ${renamed.join('/')}`);
  } finally {
    await file.close();
  }
}

async function copyData(entry: ObjectEntry, file: ExportFile, onBytes: SaveDeps['onBytes']): Promise<void> {
  const reader = entry.open();
  try {
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      await file.append(chunk);
      onBytes(chunk.length);
      reader.free?.(chunk);
    }
  } finally {
    reader.cancel();
  }
}

/** Returns null if the object must be renamed. */
async function choosePath(source: ExportSource, entry: ObjectEntry): Promise<readonly string[] | null> {
  const { name, versionId } = entry;
  if (!entry.isLatest) return toPath(`${EXPORT_RESERVED_NAME}/versions/${name}@${encodeURIComponent(versionId)}`);
  // Of "a" and "a/b", the directory wins, because it may hold any number of objects.
  return (await source.hasObjects(`${name}/`)) ? null : toUnreservedPath(name);
}

function toUnreservedPath(name: string): readonly string[] | null {
  const segments = toPath(name);
  return segments?.[0]?.toLowerCase() === EXPORT_RESERVED_NAME ? null : segments;
}

function toPath(name: string): readonly string[] | null {
  const segments = toPathSegments(name);
  return segments?.every((segment) => Buffer.byteLength(segment) <= MAX_FILE_NAME_BYTES) === true ? segments : null;
}

function toRenamedPath({ name, versionId }: ObjectEntry): readonly string[] {
  const digest = hash('sha256', JSON.stringify([name, versionId]), 'hex').slice(0, HASH_DIGITS);
  return [EXPORT_RESERVED_NAME, 'renamed', `${digest}-${name.slice(-SUFFIX_LENGTH).replaceAll(/[^\w.-]/g, '_')}`];
}
