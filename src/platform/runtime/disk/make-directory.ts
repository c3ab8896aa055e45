/**
 * Recursive mkdir. Node's own implementation loops forever if mkdir returns ENOENT under an existing directory, as it
 * does in /proc.
 */
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';

/**
 * @returns The topmost directory created, or null if the path already existed.
 * @throws Error with the system error in `code`.
 */
export async function makeDirectory(directory: string): Promise<string | null> {
  const target = path.resolve(directory);
  if (await isDirectory(target)) return null;
  const parent = path.dirname(target);
  const firstCreated = await makeDirectory(parent);
  try {
    await fs.mkdir(target);
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT')
      throw Object.assign(new Error(`${target}: cannot create a directory in ${parent}`, { cause: error }), {
        code: 'ENOENT',
        syscall: 'mkdir',
      });
    // Another process may have just created the directory.
    if (getErrnoCode(error) !== 'EEXIST' || !(await isDirectory(target))) throw error;
  }
  return firstCreated ?? target;
}

async function isDirectory(file: string): Promise<boolean> {
  try {
    return (await fs.stat(file)).isDirectory();
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return false;
    throw error;
  }
}
