/** Tells cheaply whether MinIO may have changed a volume. This module loads none of the reader. */
import { UnreadableFileError, type ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';

/** MinIO replaces tmp at each start, stages new data in it, and moves whatever it deletes to the trash. */
const TRACED_PATHS = ['.minio.sys/format.json', '.minio.sys/tmp', '.minio.sys/tmp/.trash'];

/**
 * Returns a text that changes whenever MinIO starts on one of the drives, and with each upload. It also changes if the
 * drives are copied, so only the digests tell whether their content differs.
 *
 * Older releases rewrite an xl.meta in place. If one is already running, a change of tags or the deletion of a version
 * shows only once its scanner next saves its results.
 */
export async function readActivityTrace(files: ReadOnlyFiles, directories: readonly string[]): Promise<string> {
  const readStamp = async (root: string, path: string): Promise<string> => {
    try {
      return (await files.stat(root, path))?.stamp ?? 'missing';
    } catch (error) {
      if (error instanceof UnreadableFileError) return 'unreadable';
      throw error;
    }
  };
  const traceDrive = async (root: string): Promise<string> =>
    (await Promise.all(TRACED_PATHS.map((path) => readStamp(root, path)))).join();
  return (await Promise.all(directories.map(traceDrive))).sort().join(' ');
}
