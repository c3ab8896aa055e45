/** `npm run build`: bundles `src` and the console into `dist`, unless their sources are unchanged. */
import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { BUNDLE_OPTIONS } from './bundle.ts';
import { formatBundledLicenses } from './licenses.ts';

const ROOT = path.resolve(import.meta.dirname, '..');
const INPUTS = ['src/**/*.ts', 'console/**/*.*', 'scripts/*.ts', 'tsconfig.json', 'package*.json'];
const OUTPUTS = ['dist/app/main.js', 'dist/app-licenses.txt', 'dist/console.html', 'dist/console-licenses.txt'];
const DIGEST_FILE = 'dist/.source-digest';

process.chdir(ROOT);

const hash = createHash('sha256');
for (const file of globSync(INPUTS).sort()) hash.update(`${file}\0`).update(readFileSync(file));
const digest = hash.digest('hex');

if (![DIGEST_FILE, ...OUTPUTS].every(existsSync) || readFileSync(DIGEST_FILE, 'utf8') !== digest) {
  console.error('Building...');
  // The names of the chunks change with their contents.
  rmSync('dist', { recursive: true, force: true });
  // esbuild does not check types; `npm run lint` does.
  const { build } = await import('esbuild-wasm');
  const { metafile } = await build({ ...BUNDLE_OPTIONS, absWorkingDir: ROOT });
  writeFileSync('dist/app-licenses.txt', formatBundledLicenses(Object.keys(metafile.inputs), ROOT));
  // In the same process, the console's build finds esbuild already compiled.
  await import(new URL('../console/build.js', import.meta.url).href);
  writeFileSync(DIGEST_FILE, digest);
}
