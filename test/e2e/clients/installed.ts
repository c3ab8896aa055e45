/**
 * Locates the third-party S3 clients and servers that the tests use. Python and npm packages are installed once, under
 * node_modules/.cache; other programs must be on the PATH. A missing program fails the tests that need it.
 */
import { execFile, execFileSync, spawnSync, type ExecFileOptions } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

const CLIENTS_DIRECTORY = import.meta.dirname;
export const CACHE_DIRECTORY = path.resolve(CLIENTS_DIRECTORY, '../../../node_modules/.cache/s3-clients');
/** Working directory from which Node clients resolve their packages. */
export const NODE_DIRECTORY = path.join(CACHE_DIRECTORY, 'node');
const PROGRAMS = {
  aws: { args: ['--version'], version: /aws-cli\/2\./, source: 'version 2 of the AWS CLI (conda-forge: awscli)' },
  'docker-compose': { args: ['version'], version: /Compose version/, source: 'Compose (conda-forge: docker-compose)' },
  garage: { args: ['--version'], version: /^garage /, source: 'Garage (conda-forge: garage)' },
  mc: { args: ['--version'], version: /MinIO/, source: 'the MinIO client (conda-forge: minio-client)' },
  minio: { args: ['--version'], version: /MinIO/, source: 'the MinIO server (conda-forge: minio-server)' },
  nginx: { args: ['-v'], version: /nginx\//, source: 'nginx (Debian: nginx-light)' },
  rclone: { args: ['version'], version: /rclone v/, source: 'rclone (conda-forge: rclone)' },
  restic: { args: ['version'], version: /restic \d/, source: 'restic (conda-forge: restic)' },
  rsync: { args: ['--version'], version: /^rsync +version 3/, source: 'rsync (Debian: rsync)' },
  samtools: { args: ['--version'], version: /^samtools \d/, source: 'samtools (Debian: samtools)' },
  tar: { args: ['--version'], version: /GNU tar/, source: 'GNU tar (Debian: tar)' },
  vault: { args: ['version'], version: /Vault v/, source: 'Vault (conda-forge: vault)' },
  weed: { args: ['version'], version: /^version .* \d+\.\d+/m, source: 'SeaweedFS (conda-forge: seaweedfs)' },
} as const;

/**
 * Runs a program and returns its stdout.
 *
 * @throws Error with stdout and stderr if it fails or times out.
 */
export function run(
  file: string,
  args: readonly string[],
  { input, ...options }: ExecFileOptions & { readonly input?: string | Buffer } = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = execFile(
      file,
      args,
      { maxBuffer: 64 * 1024 * 1024, timeout: 300_000, ...options },
      (error, stdout, stderr) => {
        const text = stdout.toString();
        if (error === null) resolve(text);
        else
          reject(
            new Error(
              `${path.basename(file)} ${args.join(' ')}: ${error.code ?? error.signal}\n${text}${stderr.toString()}`,
            ),
          );
      },
    );
    child.stdin?.end(input);
  });
}

/** Returns the path of an executable in the manifest's virtual environment, which is installed first if needed. */
export function requirePythonProgram(name: string, manifest = 'requirements.txt'): string {
  const venv = path.join(CACHE_DIRECTORY, path.parse(manifest).name);
  const program = path.join(venv, 'bin', name);
  if (isInstalled(manifest, venv)) return program;
  execFileSync('python3', ['-m', 'venv', venv]);
  execFileSync(path.join(venv, 'bin/pip'), ['install', '--quiet', '-r', path.join(CLIENTS_DIRECTORY, manifest)]);
  writeStamp(manifest, venv);
  return program;
}

/** Installs the dependencies in package.json, unless they are up to date. */
export function installNodePackages(): void {
  if (isInstalled('package.json', NODE_DIRECTORY)) return;
  mkdirSync(NODE_DIRECTORY, { recursive: true });
  copyFileSync(path.join(CLIENTS_DIRECTORY, 'package.json'), path.join(NODE_DIRECTORY, 'package.json'));
  execFileSync('npm', ['install', '--silent', '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: NODE_DIRECTORY });
  writeStamp('package.json', NODE_DIRECTORY);
}

/**
 * Finds a program on the PATH, skipping unrelated programs of the same name (`mc` is also Midnight Commander).
 *
 * @returns The path of the executable.
 * @throws Error with installation instructions if there is none.
 */
export function requireProgram(name: keyof typeof PROGRAMS): string {
  const { args, version, source } = PROGRAMS[name];
  const executable = [...(process.env['PATH'] ?? '').split(path.delimiter), '/usr/sbin']
    .map((directory) => path.join(directory, name))
    .filter((file) => existsSync(file))
    .find((file) => {
      const { stdout, stderr } = spawnSync(file, args, { encoding: 'utf8' });
      return version.test(stdout + stderr);
    });
  if (executable === undefined) throw new Error(`${name} is not on the PATH. Install ${source}.`);
  return executable;
}

const getStampPath = (manifest: string, directory: string): string => path.join(directory, `.installed-${manifest}`);

function isInstalled(manifest: string, directory: string): boolean {
  const file = getStampPath(manifest, directory);
  return (
    existsSync(file) && readFileSync(file, 'utf8') === readFileSync(path.join(CLIENTS_DIRECTORY, manifest), 'utf8')
  );
}

function writeStamp(manifest: string, directory: string): void {
  writeFileSync(getStampPath(manifest, directory), readFileSync(path.join(CLIENTS_DIRECTORY, manifest)));
}
