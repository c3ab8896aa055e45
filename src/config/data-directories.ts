import { resolve, sep } from 'node:path';

/** Splits the value of --data-dir into absolute paths. */
export function listDataDirectories(dataDir: string): readonly string[] {
  return dataDir.includes(',') ? dataDir.split(',').map((item) => resolve(item.trim())) : [resolve(dataDir)];
}

/** Returns an error message if two of the absolute paths are equal or nested, otherwise null. */
export function findDirectoryOverlap(directories: readonly string[]): string | null {
  for (const [index, outer] of directories.entries()) {
    if (directories.indexOf(outer) !== index) return `the data directory ${outer} is listed twice`;
    const inner = directories.find((other) => other !== outer && other.startsWith(outer === sep ? sep : outer + sep));
    if (inner !== undefined) return `the data directory ${inner} is inside ${outer}; use one directory per drive`;
  }
  return null;
}
