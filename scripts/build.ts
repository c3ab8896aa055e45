/** `npm run build`: bundles `src` and the console into `dist`, unless their sources are unchanged. */
import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { computeSourceDigest, DIGEST_FILE, isBuildCurrent } from './build-state.ts';
import { BUNDLE_OPTIONS } from './bundle.ts';
import { formatBundledLicenses } from './licenses.ts';

const ROOT = path.resolve(import.meta.dirname, '..');

process.chdir(ROOT);

const digest = computeSourceDigest();
if (!isBuildCurrent(digest)) {
  console.error('Building...');
  // The names of the chunks change with their contents.
  rmSync('dist', { recursive: true, force: true });
  // esbuild does not check types; `npm run lint` does.
  const { build } = await import('esbuild');
  const { metafile } = await build({ ...BUNDLE_OPTIONS, absWorkingDir: ROOT });
  writeFileSync('dist/app-licenses.txt', formatBundledLicenses(Object.keys(metafile.inputs), ROOT));
  await import(new URL('../console/build.js', import.meta.url).href);
  writeFileSync(DIGEST_FILE, digest);
}
