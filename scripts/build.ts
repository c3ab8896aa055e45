/** `npm run build`: compiles `src` and the console into `dist`, unless their sources are unchanged. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

const INPUTS = ['src/**/*.ts', 'console/**/*.*', 'tsconfig*.json', 'package*.json'];
const OUTPUTS = ['dist/app/main.js', 'dist/console.html', 'dist/console-licenses.txt'];
const DIGEST_FILE = 'dist/.source-digest';

process.chdir(path.resolve(import.meta.dirname, '..'));

const hash = createHash('sha256');
for (const file of globSync(INPUTS).sort()) hash.update(`${file}\0`).update(readFileSync(file));
const digest = hash.digest('hex');

if (![DIGEST_FILE, ...OUTPUTS].every(existsSync) || readFileSync(DIGEST_FILE, 'utf8') !== digest) {
  console.error('Building...');
  // The compiler never removes the output of deleted sources.
  rmSync('dist', { recursive: true, force: true });
  // Type checking takes most of the compiler's time, and `npm run lint` does it.
  const compile = ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json', '--noCheck'];
  for (const args of [compile, ['console/build.js']]) execFileSync(process.execPath, args, { stdio: 'inherit' });
  writeFileSync(DIGEST_FILE, digest);
}
