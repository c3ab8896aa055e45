/**
 * Makes a directory and what is missing above it. Node's own recursive mkdir never ends where the system says ENOENT
 * below a directory that is there, as in /proc.
 */
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { codeOf } from './error-code.ts';

/** The first directory that was made; null: all were there. Rejects with the platform's error code. */
export async function makeDirectory(directory: string): Promise<string | null> {
  const target = path.resolve(directory);
  if (await isDirectory(target)) return null;
  const parent = path.dirname(target);
  const first = await makeDirectory(parent);
  try {
    await fs.mkdir(target);
  } catch (error) {
    if (codeOf(error) === 'ENOENT')
      throw Object.assign(new Error(`${target}: no directory can be made in ${parent}`, { cause: error }), {
        code: 'ENOENT',
        syscall: 'mkdir',
      });
    // Another process may have made it just now.
    if (codeOf(error) !== 'EEXIST' || !(await isDirectory(target))) throw error;
  }
  return first ?? target;
}

async function isDirectory(file: string): Promise<boolean> {
  try {
    return (await fs.stat(file)).isDirectory();
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return false;
    throw error;
  }
}
