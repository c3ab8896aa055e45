/**
 * npm's `prepare` script: builds the program when npm packs or links a clone, as for `npm pack` and for an installation
 * from a git URL. It is JavaScript because Node.js does not strip types below node_modules.
 */
import { execSync } from 'node:child_process';
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '..');
/** Overrides the options of the calling npm, which another npm inherits through the environment. */
const NPM_FLAGS = '--ignore-scripts --global=false --location=project --no-dry-run';

const { env } = process;
const isGlobal = env.npm_config_global === 'true' || env.npm_config_location === 'global';

function isThisClone(directory) {
  return existsSync(directory) && realpathSync(directory) === ROOT;
}

/**
 * Works around `npm install -g GIT_URL` before npm 12. npm prepares its temporary clone with a nested `npm install`,
 * which inherits the global flag, and so replaces the destination with a link to the clone. npm would then extract the
 * package through that link, and delete it with the clone.
 *
 * The nested installation also deletes whatever the destination holds. package.json therefore bundles one dependency:
 * npm extracts a package with bundled dependencies first, and its other dependencies only afterwards.
 */
function restoreGlobalDestination() {
  const destination = path.join(env.npm_config_global_prefix, 'lib/node_modules/dht');
  if (!isThisClone(destination)) return;
  unlinkSync(destination);
  mkdirSync(destination);
}

function isInstalled(name) {
  return existsSync(path.join(ROOT, 'node_modules', name));
}

function run(command) {
  // `npm pack` reports its result on stdout.
  execSync(command, { cwd: ROOT, stdio: ['ignore', process.stderr, process.stderr] });
}

// npm sets this variable only for the nested installation.
if (isGlobal && env._PACOTE_NO_PREPARE_ !== undefined) restoreGlobalDestination();

// A checkout's own installation may omit the build tools, and the npm scripts that need a build make one.
const needsBuild =
  isGlobal || !['ci', 'install'].includes(env.npm_command) || !isThisClone(env.npm_config_local_prefix);

if (needsBuild && !isInstalled('esbuild')) run(`npm ci --include=dev --include=optional ${NPM_FLAGS}`);
// npm 10 deletes this link when it discards the Node.js packages of other platforms, which declare the same command.
if (!isInstalled('.bin/node')) run(`npm rebuild ${NPM_FLAGS}`);
// npm has put node_modules/.bin on the PATH, so this is the Node.js of the lock file.
if (needsBuild) run('node scripts/build.ts && node scripts/monitoring-files.ts');
