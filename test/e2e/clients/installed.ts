/**
 * Locates the client programs. Python and npm packages are installed once, under node_modules/.cache; other programs
 * must be on the PATH. A missing program fails the tests that need it.
 */
import { execFile, execFileSync, spawnSync, type ExecFileOptions } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

const HERE = import.meta.dirname;
const FOLDER = path.resolve(HERE, '../../../node_modules/.cache/s3-clients');
const PYTHON = path.join(FOLDER, 'python');
/** Where the Node programs find their packages. */
export const NODE_FOLDER = path.join(FOLDER, 'node');
const PROGRAMS = {
  aws: { args: ['--version'], version: /aws-cli\/2\./, source: 'version 2 of the AWS CLI (conda-forge: awscli)' },
  mc: { args: ['--version'], version: /MinIO/, source: 'the MinIO client (conda-forge: minio-client)' },
  minio: { args: ['--version'], version: /MinIO/, source: 'the MinIO server (conda-forge: minio-server)' },
  nginx: { args: ['-v'], version: /nginx\//, source: 'nginx (Debian: nginx-light)' },
  rclone: { args: ['version'], version: /rclone v/, source: 'rclone (conda-forge: rclone)' },
  restic: { args: ['version'], version: /restic \d/, source: 'restic (conda-forge: restic)' },
} as const;

/** Runs a program to its end; rejects with all that it wrote when that isn't a good one. */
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
      (error, out, err) => {
        const text = out.toString();
        if (error === null) resolve(text);
        else
          reject(
            new Error(
              `${path.basename(file)} ${args.join(' ')}: ${error.code ?? error.signal}\n${text}${err.toString()}`,
            ),
          );
      },
    );
    child.stdin?.end(input);
  });
}

/** The program of a Python package of requirements.txt. */
export function pythonProgram(name: string): string {
  const program = path.join(PYTHON, 'bin', name);
  if (isCurrent('requirements.txt', PYTHON)) return program;
  execFileSync('python3', ['-m', 'venv', PYTHON]);
  execFileSync(path.join(PYTHON, 'bin/pip'), ['install', '--quiet', '-r', path.join(HERE, 'requirements.txt')]);
  remember('requirements.txt', PYTHON);
  return program;
}

/** Installs the packages of package.json. */
export function installNodePackages(): void {
  if (isCurrent('package.json', NODE_FOLDER)) return;
  mkdirSync(NODE_FOLDER, { recursive: true });
  copyFileSync(path.join(HERE, 'package.json'), path.join(NODE_FOLDER, 'package.json'));
  execFileSync('npm', ['install', '--silent', '--no-audit', '--no-fund'], { cwd: NODE_FOLDER });
  remember('package.json', NODE_FOLDER);
}

/**
 * Finds a program on the PATH, skipping unrelated programs of the same name (`mc` is also Midnight Commander).
 *
 * @returns The path of the executable.
 * @throws Error with installation instructions if there is none.
 */
export function requireProgram(name: keyof typeof PROGRAMS): string {
  const { args, version, source } = PROGRAMS[name];
  const found = [...(process.env['PATH'] ?? '').split(path.delimiter), '/usr/sbin']
    .map((folder) => path.join(folder, name))
    .filter((file) => existsSync(file))
    .find((file) => {
      const { stdout, stderr } = spawnSync(file, args, { encoding: 'utf8' });
      return version.test(stdout + stderr);
    });
  if (found === undefined) throw new Error(`${name} is not on the PATH. Install ${source}.`);
  return found;
}

const stamp = (list: string, folder: string): string => path.join(folder, `.installed-${list}`);

function isCurrent(list: string, folder: string): boolean {
  const file = stamp(list, folder);
  return existsSync(file) && readFileSync(file, 'utf8') === readFileSync(path.join(HERE, list), 'utf8');
}

function remember(list: string, folder: string): void {
  writeFileSync(stamp(list, folder), readFileSync(path.join(HERE, list)));
}
