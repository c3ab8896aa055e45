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
import { waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { run } from '../clients/installed.ts';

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

test('a git dependency runs', async () => {
  const project = path.join(directory, 'project');
  fs.mkdirSync(project);
  fs.writeFileSync(path.join(project, 'package.json'), '{}');
  await npm(project, 'install', GIT_URL);
  await expectPutAndGet(path.join(project, 'node_modules/.bin/dht'));
});

test('a global installation from git runs, and has the alert rules', async () => {
  const prefix = path.join(directory, 'global');
  await npm(directory, 'install', '--global', `--prefix=${prefix}`, GIT_URL);
  await expectPutAndGet(path.join(prefix, 'bin/dht'));
  expect(fs.readFileSync(`${prefix}/lib/node_modules/dht/packaging/monitoring/rules.yaml`, 'utf8')).toContain('alert:');
});

test('npm pack in a fresh clone packs a program that runs, and fails if the build does', async () => {
  const clone = path.join(directory, 'clone');
  await git('clone', repository, clone);
  const file = (await npm(clone, 'pack', '--silent')).trim();
  const prefix = path.join(directory, 'packed');
  await npm(clone, 'install', '--global', `--prefix=${prefix}`, `./${file}`);
  await expectPutAndGet(path.join(prefix, 'bin/dht'));

  fs.appendFileSync(path.join(clone, 'src/app/main.ts'), "import './missing.ts';\n");
  await expect(npm(clone, 'pack')).rejects.toThrow('missing.ts');
});
