/** Tells whether `dist` was built from the current sources. */
import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '..');
const INPUTS = ['src/**/*.ts', 'console/**/*.*', 'scripts/*.ts', 'tsconfig.json', 'package*.json'];
const OUTPUTS = ['dist/app/main.js', 'dist/app-licenses.txt', 'dist/console.html', 'dist/console-licenses.txt'];
/** A build writes the digest of its inputs here, as its last step. */
export const DIGEST_FILE = path.join(ROOT, 'dist/.source-digest');

export function computeSourceDigest(): string {
  const hash = createHash('sha256');
  for (const file of globSync(INPUTS, { cwd: ROOT }).sort())
    hash.update(`${file}\0`).update(readFileSync(path.join(ROOT, file)));
  return hash.digest('hex');
}

export function isBuildCurrent(digest = computeSourceDigest()): boolean {
  const isComplete = [DIGEST_FILE, ...OUTPUTS].every((file) => existsSync(path.resolve(ROOT, file)));
  return isComplete && readFileSync(DIGEST_FILE, 'utf8') === digest;
}
