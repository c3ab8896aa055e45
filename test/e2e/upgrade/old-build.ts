/** Builds release 0.6.0, from which a rolling upgrade must work. OLD_BUILD names a built checkout to use instead. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

export const OLD_COMMIT = '44b881ce9';
const OLD_BUILD = process.env['OLD_BUILD'];
const ROOT = path.resolve(import.meta.dirname, '../../..');
const SOURCES = ['bin', 'console', 'scripts', 'src', 'package.json', 'package-lock.json', 'tsconfig.json'];

/** @throws Error if this clone lacks the commit. */
export function requireOldCommit(): void {
  if (OLD_BUILD !== undefined) return;
  if (spawnSync('git', ['cat-file', '-e', `${OLD_COMMIT}^{commit}`], { cwd: ROOT }).status !== 0)
    throw new Error(`Commit ${OLD_COMMIT} is missing. Run "git fetch --unshallow".`);
}

/** Returns the path of the old launcher. The build is cached, and uses the dependencies of this checkout. */
export function buildOldRelease(): string {
  if (OLD_BUILD !== undefined) return path.resolve(OLD_BUILD, 'bin/dht.js');
  requireOldCommit();
  const cache = process.env['XDG_CACHE_HOME'] ?? path.join(os.homedir(), '.cache');
  const directory = path.join(cache, 'dht', OLD_COMMIT);
  const marker = path.join(directory, 'complete');
  const modules = path.join(directory, 'node_modules');
  const isBuilt = existsSync(marker);
  rmSync(isBuilt ? modules : directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  symlinkSync(path.join(ROOT, 'node_modules'), modules);
  if (!isBuilt) {
    const input = execFileSync('git', ['archive', OLD_COMMIT, ...SOURCES], { cwd: ROOT, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['-x', '-C', directory], { input });
    execFileSync(process.execPath, ['scripts/build.ts'], { cwd: directory, stdio: 'inherit' });
    writeFileSync(marker, '');
  }
  return path.join(directory, 'bin/dht.js');
}
