/**
 * Installs dht from a git repository that has the files of the checkout, as a user does: with the machine's own Node.js
 * and npm, and without a previous build.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { run } from '../clients/installed.ts';

interface Installation {
  /** The directory of the package. */
  readonly root: string;
  readonly program: string;
}

const ROOT = path.resolve(import.meta.dirname, '../../..');
const directory = fs.realpathSync(fs.mkdtempSync(path.join(tmpdir(), 'dht-git-')));
const repository = path.join(directory, 'repository');
const GIT_URL = `git+file://${repository}`;

const userEnvironment = {
  ...process.env,
  PATH: (process.env['PATH'] ?? '').replaceAll(/[^:]*node_modules[^:]*:/g, ''),
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
  // `npm run --silent` would hide the reason for a failure.
  npm_config_loglevel: 'error',
  // npm 12 refuses git URLs by default.
  npm_config_allow_git: 'root',
};
const npm = (cwd: string, ...args: string[]): Promise<string> => run('npm', args, { cwd, env: userEnvironment });
const git = (...args: string[]): Promise<string> => run('git', args, { cwd: directory });

beforeAll(async () => {
  await git('init', '--bare', repository);
  const options = ['-C', ROOT, `--git-dir=${repository}`, '--work-tree=.'];
  await git(...options, 'add', '--all');
  await git(...options, '-c', 'user.name=test', '-c', 'user.email=', 'commit', '--no-gpg-sign', '--message=Snapshot');
});
afterAll(() => fs.rmSync(directory, { recursive: true, force: true }));

/** Runs on an empty PATH, so the program must bring its own Node.js. */
async function expectPutAndGet(program: string): Promise<void> {
  const cwd = fs.mkdtempSync(path.join(directory, 'node-'));
  const port = await reservePortRange(3);
  const env = { PATH: '', HOME: cwd, DHT_URL: `http://localhost:${port + 1}` };
  const flags = [`--port=${port}`, `--http-port=${port + 1}`, `--admin-port=${port + 2}`, '--anonymous'];
  const node = spawn(program, ['node', ...flags], { cwd, env });
  const exit = once(node, 'exit');
  let log = '';
  node.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()));
  try {
    await waitUntil(
      () => log.includes('"message":"Ready"'),
      () => log,
    );
    fs.writeFileSync(path.join(cwd, 'greeting'), 'Hello');
    await run(program, ['bucket', 'add', 'demo'], { cwd, env });
    await run(program, ['put', 'greeting', 's3://demo/'], { cwd, env });
    expect(await run(program, ['get', 's3://demo/greeting', '-'], { cwd, env })).toBe('Hello');
  } finally {
    node.kill('SIGTERM');
    await exit;
  }
}

/** Each installs into an empty directory. */
const INSTALLERS = {
  'a global installation from git': (prefix: string) => installGlobally(directory, prefix, GIT_URL),
  'a git dependency': async (project: string): Promise<Installation> => {
    fs.writeFileSync(path.join(project, 'package.json'), '{}');
    await npm(project, 'install', GIT_URL);
    return { root: `${project}/node_modules/dht`, program: `${project}/node_modules/.bin/dht` };
  },
  'the result of npm pack in a fresh clone': async (prefix: string): Promise<Installation> => {
    const clone = await createClone();
    return await installGlobally(clone, prefix, `./${(await npm(clone, 'pack', '--silent')).trim()}`);
  },
};

async function installGlobally(cwd: string, prefix: string, source: string): Promise<Installation> {
  await npm(cwd, 'install', '--global', `--prefix=${prefix}`, source);
  return { root: `${prefix}/lib/node_modules/dht`, program: `${prefix}/bin/dht` };
}

async function createClone(): Promise<string> {
  const clone = fs.mkdtempSync(path.join(directory, 'clone-'));
  await git('clone', repository, clone);
  return clone;
}

// Each variant installs all development dependencies. The first needs the most of scripts/prepare.js.
test.each(Object.entries(INSTALLERS).slice(0, scaled(1, Infinity)))(
  '%s runs, and has the alert rules',
  async (_, install) => {
    const { root, program } = await install(fs.mkdtempSync(path.join(directory, 'installation-')));
    await expectPutAndGet(program);
    expect(fs.readFileSync(`${root}/packaging/monitoring/rules.yaml`, 'utf8')).toContain('alert:');
  },
);

test('npm pack fails if the build does', async () => {
  const clone = await createClone();
  fs.symlinkSync(path.join(ROOT, 'node_modules'), path.join(clone, 'node_modules'));
  fs.appendFileSync(path.join(clone, 'src/app/main.ts'), "import './missing.ts';\n");
  await expect(npm(clone, 'pack')).rejects.toThrow('missing.ts');
});
