/** Read-only file access for `dht server`, which decides whether to start before it writes anything. */
import { posix } from 'node:path';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { rejectSetting } from './server-error.ts';

export interface ServerFiles {
  /**
   * Returns the sorted entry names, or none if the directory does not exist.
   *
   * @param limit - If there are more entries, any that many are returned.
   */
  list(directory: string, limit?: number): Promise<readonly string[]>;
  /** Follows symbolic links. */
  isDirectory(path: string): Promise<boolean>;
  read(path: string, maxBytes: number): Promise<Buffer>;
}

export const DOCKER_SECRETS_DIRECTORY = '/run/secrets';
const MAX_FILE_BYTES = 64 * 1024;

/** False if the directory is unreadable. */
export async function hasEntry(files: ServerFiles, directory: string, name: string): Promise<boolean> {
  return (await files.list(directory).catch((): readonly string[] => [])).includes(name);
}

/** @param source - The variable that names the file, for the error message. */
export async function readText(files: ServerFiles, path: string, source: string): Promise<string> {
  try {
    return (await files.read(path, MAX_FILE_BYTES)).toString('utf8');
  } catch (error) {
    return rejectSetting(`cannot read ${source}: ${getErrorMessage(error)}`);
  }
}

/** Like `readText`, but trims the text, and looks up a plain name among Docker's secrets. */
export async function readSecret(files: ServerFiles, file: string, source: string): Promise<string> {
  return (await readText(files, file.includes('/') ? file : posix.join(DOCKER_SECRETS_DIRECTORY, file), source)).trim();
}
