/** Decides whether anything still needs .minio.sys, and removes it if not. Source: docs/internals/conversion.md. */
import { isWellKnownSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import type { FileRemover } from '../../../common/ports/file-remover.ts';
import {
  UnreadableFileError,
  type DirectoryEntry,
  type FileKind,
  type ReadOnlyFiles,
} from '../../../common/ports/read-only-files.ts';
import { isVisibleFileName, MINIO_BUCKET_NAME, MINIO_DIRECTORY } from '../../../compat/minio/server/server-volume.ts';
import { fromByteString, toByteString } from '../../sources/minio-volume/codecs.ts';
import type { ConversionState } from '../conversion-state.ts';

const FORMAT_FILE = 'format.json';
/** The second says that the settings are encrypted with the root key. */
const TOP_FILES = [FORMAT_FILE, 'backend-encrypted'];
const WRITE_PROBE = /^\.writable-check-.*\.tmp$/;
/** MinIO purges these itself. */
const STAGING_DIRECTORY = /^(?:tmp|tmp-old|multipart)\//;
/** In file system mode, their documents are plain files of any name. */
const FS_DIRECTORY = /^(?:buckets|config|background-ops)\//;
/** Such as the queue of heals, and the journal of tiered deletions. */
const PROGRESS_FILE = /^(?:buckets\/(?:\.[^/]+$|\.(?:heal|replication)\/)|ilm\/deletion-journal\.bin$)/;
const SYSTEM_OBJECT_FILE =
  /^(?:buckets|config|batch-jobs|speedtest|[\w-]+\.bin)\/(?:.*\/)?(?:xl\.meta(?:\.bkp)?|part\.\d+)$/s;
const OBJECT_FILE = /\/(?:xl\.meta|part\.\d+)$/;

type Format = ConversionState['fingerprint']['format'];

/**
 * Whether MinIO has certainly written this entry of .minio.sys, which is no directory.
 *
 * @param path - Relative to the drive.
 */
function isSystemFile(path: string, kind: FileKind, format: Format): boolean {
  if (kind !== 'file' || !path.startsWith(`${MINIO_DIRECTORY}/`)) return false;
  const name = path.slice(MINIO_DIRECTORY.length + 1);
  if (TOP_FILES.includes(name) || WRITE_PROBE.test(name) || STAGING_DIRECTORY.test(name)) return true;
  return format === 'fs' ? FS_DIRECTORY.test(name) : PROGRESS_FILE.test(name) || SYSTEM_OBJECT_FILE.test(name);
}

export interface RemainingFiles {
  /** Includes links, and directories that cannot be listed. */
  readonly count: number;
  /** The path of one, if possible of one that cannot belong to a key. */
  readonly example: string | null;
}

/** Counts what is in the directories that may be buckets, and what MinIO has not put into .minio.sys. */
export async function countRemainingFiles(
  files: ReadOnlyFiles,
  drives: readonly string[],
  format: Format,
): Promise<RemainingFiles> {
  let count = 0;
  let example: string | null = null;
  const add = (drive: string, path: string): void => {
    count++;
    if (example === null || OBJECT_FILE.test(example)) example = `${drive}/${fromByteString(path)}`;
  };
  const visitEntry = async (drive: string, path: string, [name, kind]: DirectoryEntry): Promise<void> => {
    // A directory of such a name may be a key.
    if (kind === 'file' && isWellKnownSystemEntry(name)) return;
    const child = path === '' ? name : `${path}/${name}`;
    if (path !== '' || name === MINIO_DIRECTORY || (mayBeBucket(name) && kind !== 'file')) {
      if (kind === 'directory') await visit(drive, child);
      else if (!isSystemFile(child, kind, format)) add(drive, child);
    }
  };
  const visit = async (drive: string, path: string): Promise<void> => {
    try {
      for await (const entries of files.readDirectory(drive, path))
        for (const entry of entries) await visitEntry(drive, path, entry);
    } catch (error) {
      if (!(error instanceof UnreadableFileError)) throw error;
      add(drive, path);
    }
  };
  for (const drive of drives) await visit(drive, '');
  return { count, example };
}

function mayBeBucket(name: string): boolean {
  return isVisibleFileName(name) || MINIO_BUCKET_NAME.test(name);
}

export interface SystemRemovalDeps {
  readonly files: ReadOnlyFiles;
  readonly remover: FileRemover;
  readonly drives: readonly string[];
  readonly saveState: (state: ConversionState) => Promise<ConversionState>;
}

/** Returns the state that permits `removeSystemFiles`. */
export function markSystemRemoval(state: ConversionState): ConversionState {
  return { ...state, minioBytes: 0, deletion: { journal: [], isRemovingSystem: true } };
}

/** Whether a removal was decided and is unfinished. After an accepted change, .minio.sys may be another one. */
export function isRemovingSystem(state: ConversionState): boolean {
  return state.deletion?.isRemovingSystem === true && !state.hasDiverged;
}

/** Removes the empty buckets and .minio.sys. Can be repeated. The caller checks that MinIO has not run. */
export async function removeSystemFiles(deps: SystemRemovalDeps, marked: ConversionState): Promise<ConversionState> {
  const { remover, drives, saveState } = deps;
  const state = await saveState(marked);
  const { buckets, format } = state.fingerprint;
  // Without it, the server takes the rest for no MinIO data at all, and not for changed data.
  for (const drive of drives) {
    await remover.removeFile(drive, `${MINIO_DIRECTORY}/${FORMAT_FILE}`);
    await remover.syncDirectory(drive, MINIO_DIRECTORY);
  }
  for (const drive of drives) {
    for (const { name } of buckets) await removeTree(deps, drive, toByteString(name), format);
    await removeTree(deps, drive, MINIO_DIRECTORY, format);
    await remover.syncDirectory(drive, '');
  }
  return await saveState({ ...state, deletion: { journal: [], isRemovingSystem: false } });
}

async function removeTree(deps: SystemRemovalDeps, drive: string, path: string, format: Format): Promise<void> {
  for await (const entries of deps.files.readDirectory(drive, path))
    for (const [name, kind] of entries) {
      if (isWellKnownSystemEntry(name)) continue;
      if (kind === 'directory') await removeTree(deps, drive, `${path}/${name}`, format);
      else if (isSystemFile(`${path}/${name}`, kind, format)) await deps.remover.removeFile(drive, `${path}/${name}`);
    }
  await deps.remover.removeEmptyDirectory(drive, path);
}
