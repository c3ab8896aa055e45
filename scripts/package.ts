/**
 * `npm run package`: builds the npm package, the self-contained archives and their checksums.
 *
 * An archive is the npm package, installed from the lock file for one platform. Its Node binary and native modules are
 * optional dependencies, so one machine builds all archives, and npm verifies every download.
 */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { isPatchedRuntime } from '../src/platform/runtime/program/patched-runtime.ts';
import { REVISION_FILE } from '../src/platform/runtime/program/program-version.ts';
import { exitWithUsage, parseToolArguments } from '../test/support/tool-arguments.ts';
import { formatLicenses } from './licenses.ts';
import { listLockedRuntimes, readLockedPackages } from './locked-packages.ts';

const ROOT = path.resolve(import.meta.dirname, '..');
/** Windows has no launcher. */
const RUNTIMES = listLockedRuntimes(ROOT).filter(({ platform }) => !platform.startsWith('win-'));
const PLATFORMS = RUNTIMES.filter(({ version }) => isPatchedRuntime(version)).map(({ platform }) => platform);
/** The file names under which each shell loads completions. */
const COMPLETION_FILES = { bash: 'dht.bash', zsh: '_dht', fish: 'dht.fish' };
/** Messages and guides refer to these. */
const DOCUMENTS = ['docs', 'ARCHITECTURE.md', 'CHANGELOG.md', 'SECURITY.md'];
const UNUSED_FILES = ['*.d.ts', '*.d.cts', '*.d.mts', '*.map', 'node-*/include', 'node-*/share'];
/** Otherwise, extracting as root would give the program to whichever user has the builder's UID. */
const ROOT_OWNER = process.platform === 'darwin' ? ['--uid=0', '--gid=0'] : ['--owner=0', '--group=0'];

const USAGE = `Usage: npm run package -- [--platform PLATFORM]... [--output DIRECTORY]

  --platform  ${PLATFORMS.join(', ')}; all by default
  --output    Where to put the files; "release" by default`;

function run(program: string, args: readonly string[], cwd = ROOT): string {
  // COPYFILE_DISABLE keeps macOS from adding its metadata to archives.
  const env = { ...process.env, COPYFILE_DISABLE: '1' };
  return execFileSync(program, args, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
}

/** Returns the path of the npm package. The revision must not stay in the checkout, where it would become outdated. */
function buildNpmPackage(output: string): string {
  const revisionFile = path.join(ROOT, REVISION_FILE);
  const isCheckout = fs.existsSync(path.join(ROOT, '.git'));
  fs.writeFileSync(revisionFile, isCheckout ? run('git', ['rev-parse', 'HEAD']) : 'unknown\n');
  try {
    // npm 10 runs `prepare` despite --ignore-scripts, and by default announces it on stdout.
    const flags = ['--ignore-scripts', '--foreground-scripts=false', '--loglevel=error'];
    const packed = run('npm', ['pack', ...flags, '--pack-destination', output]);
    return path.join(output, packed.trim());
  } finally {
    fs.rmSync(revisionFile);
  }
}

/** Returns the directories of the installed packages. */
function installDependencies(directory: string, platform: string): readonly string[] {
  const [os = '', cpu = ''] = platform.split('-');
  const lockFile = path.join(directory, 'package-lock.json');
  fs.copyFileSync(path.join(ROOT, 'package-lock.json'), lockFile);
  const target = [`--prefix=${directory}`, `--os=${os}`, `--cpu=${cpu}`, '--libc=glibc'];
  const flags = ['--omit=dev', '--include=optional', '--ignore-scripts', '--no-bin-links', '--prefer-offline'];
  run('npm', ['ci', ...target, ...flags, '--no-audit'], directory);
  // npm ignores an optional dependency that it fails to download.
  const addons = ['@node-rs/crc32', '@napi-rs/blake-hash'].map((name) => `${name}-${platform}*/*.node`);
  for (const pattern of [`node-*${platform}/bin/node`, `fs-native-extensions/prebuilds/${platform}/*.node`, ...addons])
    if (fs.globSync(`node_modules/${pattern}`, { cwd: directory }).length === 0)
      throw new Error(`npm did not install ${pattern}.`);
  return Object.keys(readLockedPackages(directory))
    .filter((name) => name !== '')
    .map((name) => path.join(directory, name))
    .filter((packageDirectory) => fs.existsSync(path.join(packageDirectory, 'package.json')));
}

/** Returns the path of the archive, which is next to the npm package. */
function buildArchive(npmPackage: string, platform: string): string {
  const name = `${path.basename(npmPackage, '.tgz')}-${platform}`;
  const archive = path.join(path.dirname(npmPackage), `${name}.tar.gz`);
  using staging = fs.mkdtempDisposableSync(path.join(fs.realpathSync(tmpdir()), 'dht-package-'));
  const directory = path.join(staging.path, name);
  run('tar', ['-xzf', npmPackage, '--no-same-permissions'], staging.path);
  fs.renameSync(path.join(staging.path, 'package'), directory);
  const licenses = formatLicenses(installDependencies(directory, platform));
  const consoleLicenses = fs.readFileSync(path.join(directory, 'dist/console-licenses.txt'), 'utf8');
  fs.writeFileSync(path.join(directory, 'THIRD-PARTY-LICENSES.txt'), licenses + consoleLicenses);
  for (const entry of DOCUMENTS) fs.cpSync(path.join(ROOT, entry), path.join(directory, entry), { recursive: true });
  fs.mkdirSync(path.join(directory, 'packaging/completions'));
  for (const [file, script] of completions)
    fs.writeFileSync(path.join(directory, 'packaging/completions', file), script);
  // The service's user must be able to read the files, whatever their modes in the checkout.
  run('chmod', ['-R', 'u+w,go-w,a+rX', directory]);
  const exclusions = UNUSED_FILES.map((pattern) => `--exclude=${pattern}`);
  run('tar', ['-czf', archive, ...ROOT_OWNER, '--numeric-owner', ...exclusions, name], staging.path);
  return archive;
}

const { values } = parseToolArguments(USAGE, {
  options: {
    platform: { type: 'string', multiple: true, default: PLATFORMS },
    output: { type: 'string', default: path.join(ROOT, 'release') },
  },
});
for (const { platform, version } of RUNTIMES)
  if (!PLATFORMS.includes(platform)) console.error(`${platform} gets no archive: its Node.js ${version} is unpatched.`);
for (const platform of values.platform)
  if (!PLATFORMS.includes(platform)) exitWithUsage(USAGE, `Unsupported platform "${platform}".`);
// npm runs scripts in the package root; INIT_CWD is where the user invoked it.
const output = path.resolve(process.env['INIT_CWD'] ?? '', values.output);
fs.mkdirSync(output, { recursive: true });

run(process.execPath, ['scripts/build.ts']);
run(process.execPath, ['scripts/monitoring-files.ts']);
const completions = Object.entries(COMPLETION_FILES).map(
  ([shell, file]) => [file, run(process.execPath, ['bin/dht.js', 'completion', shell])] as const,
);
const npmPackage = buildNpmPackage(output);
const files = [npmPackage, ...values.platform.map((platform) => buildArchive(npmPackage, platform))];
const checksums = files.map((file) => `${hash('sha256', fs.readFileSync(file))}  ${path.basename(file)}\n`);
fs.writeFileSync(path.join(output, 'SHA256SUMS'), checksums.join(''));
console.log([...files, path.join(output, 'SHA256SUMS')].join('\n'));
