/** Tells cheaply whether MinIO may have changed a volume. This module loads none of the reader. */
import { UnreadableFileError, type FileStatus, type ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';

const FORMAT_FILE = '.minio.sys/format.json';
/** MinIO replaces tmp at each start, stages new data in it, and moves whatever it deletes to the trash. */
const TMP = '.minio.sys/tmp';
const TRASH = `${TMP}/.trash`;
const FS_FORMAT = /"format"\s*:\s*"fs"/;
const MAX_FORMAT_BYTES = 1024;
/** Each process that was killed leaves one behind. */
const MAX_STAGING_DIRECTORIES = 1_000;

/**
 * Returns a text that changes whenever MinIO starts on one of the drives, and with each upload. It also changes if the
 * drives are copied, so only the digests tell whether their content differs.
 *
 * Older releases rewrite an xl.meta in place. If one is already running, a change of tags or the deletion of a version
 * shows only once its scanner next saves its results.
 */
export async function readActivityTrace(files: ReadOnlyFiles, directories: readonly string[]): Promise<string> {
  const traceDrive = async (root: string): Promise<string> => {
    const readStamp = (path: string): Promise<string> => toStamp(files.stat(root, path));
    const [format, tmp, trash] = await Promise.all([FORMAT_FILE, TMP, TRASH].map(readStamp));
    return [format, trash === 'missing' ? await toStamp(findLatestStaging(files, root)) : tmp, trash].join();
  };
  return (await Promise.all(directories.map(traceDrive))).sort().join(' ');
}

async function toStamp(status: Promise<FileStatus | null>): Promise<string> {
  try {
    return (await status)?.stamp ?? 'missing';
  } catch (error) {
    if (error instanceof UnreadableFileError) return 'unreadable';
    throw error;
  }
}

/**
 * In file system mode, each process creates a directory in tmp, stages its uploads and its scanner's results there, and
 * removes it when it stops. Returns the one among them and tmp that has changed last, or tmp in the other formats.
 *
 * @throws UnreadableFileError
 */
export async function findLatestStaging(files: ReadOnlyFiles, root: string): Promise<FileStatus | null> {
  let latest = await files.stat(root, TMP);
  if (latest === null || !(await hasFsFormat(files, root))) return latest;
  for (const name of [...((await files.list(root, TMP))?.keys() ?? [])].sort().slice(0, MAX_STAGING_DIRECTORIES)) {
    const status = await files.stat(root, `${TMP}/${name}`);
    if (status !== null && status.modifiedMs > latest.modifiedMs) latest = status;
  }
  return latest;
}

/** Whether the drive is in file system mode. @throws UnreadableFileError */
export async function hasFsFormat(files: ReadOnlyFiles, root: string): Promise<boolean> {
  const format = await files.open(root, FORMAT_FILE);
  try {
    return FS_FORMAT.test((await format?.read(0, MAX_FORMAT_BYTES))?.toString() ?? '');
  } finally {
    await format?.close();
  }
}
