/** Builds earlier releases. A rolling upgrade must work from 0.7.0, also if 0.6.0 created the cluster. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

export const OLD_COMMIT = 'db35fcb7f';
/** Each `build` may name a built checkout to use instead of the commit. */
const RELEASES = {
  '0.6.0': { commit: '44b881ce9', build: process.env['OLDER_BUILD'] },
  '0.7.0': { commit: OLD_COMMIT, build: process.env['OLD_BUILD'] },
};
type Release = keyof typeof RELEASES;
const ROOT = path.resolve(import.meta.dirname, '../../..');
const SOURCES = ['bin', 'console', 'scripts', 'src', 'package.json', 'package-lock.json', 'tsconfig.json', '.npmrc'];

/** @throws Error if this clone lacks the commit. */
export function requireOldCommit(release: Release = '0.7.0'): void {
  const { commit, build } = RELEASES[release];
  if (build !== undefined) return;
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status !== 0)
    throw new Error(`Commit ${commit} is missing. Run "git fetch --unshallow".`);
}

/** Returns the path of the old launcher. The build is cached. */
export function buildOldRelease(release: Release): string {
  const { commit, build } = RELEASES[release];
  if (build !== undefined) return path.resolve(build, 'bin/dht.js');
  requireOldCommit(release);
  const cache = process.env['XDG_CACHE_HOME'] ?? path.join(os.homedir(), '.cache');
  const directory = path.join(cache, 'dht', commit);
  const marker = path.join(directory, 'installed');
  if (!existsSync(marker)) {
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
    const input = execFileSync('git', ['archive', commit, ...SOURCES], { cwd: ROOT, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['-x', '-C', directory], { input });
    execFileSync('npm', ['ci'], { cwd: directory, stdio: 'inherit' });
    execFileSync(process.execPath, ['scripts/build.ts'], { cwd: directory, stdio: 'inherit' });
    writeFileSync(marker, '');
  }
  return path.join(directory, 'bin/dht.js');
}
