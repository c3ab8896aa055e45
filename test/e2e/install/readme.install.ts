/**
 * Runs the commands of the README and the development cluster's guide as written, in a copy of the checkout and on the
 * default ports, which must be free. As for a reader, the later sections rely on the installation in the first.
 * The short form uses the checkout's packages instead of running `npm ci` twice more.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ServerRegistry } from '../../../src/platform/runtime/network/server-registry.ts';
import { listCodeBlocks } from '../../deploy/kube/guide.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import { waitUntil } from '../../support/program.ts';
import { run } from '../clients/installed.ts';
import { QUICK_START, readBlocks, README, ROOT } from './readme-blocks.ts';

/** Includes `npm ci` and the build. */
const START_TIMEOUT_MS = 240_000;

const cwd = fs.realpathSync(fs.mkdtempSync(path.join(tmpdir(), 'dht-readme-')));
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(DHT|MINIO|NODE_ENV)/.test(name))),
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
};

beforeAll(() => {
  const ignored = ['.git', 'node_modules', 'dist', 'release', 'data', 'store'].map((name) => path.join(ROOT, name));
  fs.cpSync(ROOT, cwd, { recursive: true, filter: (source) => !ignored.includes(source) });
  if (!IS_LONG_RUN) fs.symlinkSync(path.join(ROOT, 'node_modules'), path.join(cwd, 'node_modules'));
});
afterAll(() => fs.rmSync(cwd, { recursive: true, force: true }));

/** The commands refuse to choose among unrelated servers. Without any, they get no help in finding the README's. */
function selectOwnServer(): Record<string, string> {
  const isAlone = new ServerRegistry().list().every(({ cluster }) => cluster.startsWith(cwd));
  return isAlone ? {} : { DHT_ADMIN_PORT: '9464' };
}

/** Runs the first block until it prints `readyText`, then the second in another shell, and then `check`. */
async function runBlocks(
  [start = '', commands = '']: readonly string[],
  readyText: string,
  check: (stdout: string) => Promise<void> | void,
): Promise<void> {
  const script = IS_LONG_RUN ? start : start.replaceAll('npm ci', 'true');
  const terminal = spawn('bash', ['-ec', `exec 2>&1\n${script}`], { cwd, env, detached: true });
  const closed = once(terminal, 'close');
  let log = '';
  terminal.stdout.on('data', (chunk: Buffer) => (log += chunk.toString()));
  try {
    await waitUntil(
      () => log.includes(readyText) || terminal.exitCode !== null,
      () => log,
      START_TIMEOUT_MS,
    );
    expect(log).toContain(readyText);
    await check(await run('bash', ['-ec', commands], { cwd, env: { ...env, ...selectOwnServer() } }));
  } finally {
    // Ctrl-C signals the whole process group.
    if (terminal.exitCode === null && terminal.pid !== undefined) process.kill(-terminal.pid, 'SIGINT');
    await closed;
  }
}

test('the quick start leads to an object in the console', () =>
  runBlocks(readBlocks(QUICK_START), 'Serving clients', async (stdout) => {
    expect(stdout).toMatch(/ hello\.txt\nHello, world\n$/);
    const [, url = '', accessKey, secretKey] =
      /console\*\* at <(.+?)>.*?access key `(.+?)`.*?secret key `(.+?)`/s.exec(fs.readFileSync(README, 'utf8')) ?? [];
    expect(await (await fetch(url)).text()).toContain('<script');
    const body = JSON.stringify({ accessKey, secretKey });
    const session = await fetch(`${url}/session`, { method: 'POST', headers: { 'x-console': '1' }, body });
    const headers = { 'x-console': '1', cookie: session.headers.get('set-cookie')?.split(';')[0] ?? '' };
    const read = async (target: string): Promise<string> => await (await fetch(url + target, { headers })).text();
    expect(JSON.parse(await read('/gateway/v1/buckets'))).toMatchObject({ buckets: [{ name: 'demo' }] });
    expect(await read('/gateway/demo?list-type=2')).toContain('<Key>hello.txt</Key>');
  }));

test("the backup guide restores the quick start's object after it was deleted", async () => {
  const [exports = ''] = /^export .*\n/m.exec(readBlocks(QUICK_START)[1] ?? '') ?? [];
  const [start = ''] = /^dht server .*\n/m.exec(readBlocks(QUICK_START)[0] ?? '') ?? [];
  const [backUp = '', restore = ''] = listCodeBlocks(path.join(ROOT, 'docs/operations/backup.md'))
    .filter(({ language }) => language === 'sh')
    .map(({ text }) => exports + text.replaceAll('~/backups', cwd));
  await runBlocks([exports + start, `${backUp}dht rm s3://demo/hello.txt`], 'Serving clients', (stdout) => {
    expect(stdout).toContain('removed');
  });
  const verify = `${exports}dht get s3://demo/hello.txt -\ndht fsck --deep`;
  const readDriveInode = (): number => fs.statSync(path.join(cwd, 'store')).ino;
  const driveInode = readDriveInode();
  await runBlocks([restore, verify], 'Serving clients', (stdout) => {
    expect(stdout).toMatch(/^Hello, world\n/);
  });
  // A real drive is a mount point, which cannot be moved or replaced.
  expect(readDriveInode()).toBe(driveInode);
});

test('the development cluster serves an object through another node', () =>
  runBlocks(readBlocks('Start five nodes'), 'is ready', (stdout) => {
    expect(stdout).toMatch(/^Hello, world$.*Reported by localhost:7400/ms);
  }));

test("the Chord exercise's ring stores a bare name", () =>
  runBlocks(readBlocks('The Chord exercise'), 'is ready', async (stdout) => {
    expect(stdout).toMatch(/^LICENSE .* owner localhost:7401$/m);
    expect(JSON.parse(stdout.slice(stdout.indexOf('{')))).toMatchObject({ M: 16, port: 7401 });
    // The other two replicas can acknowledge the write before the owner has it.
    const [url = ''] = /http:[^']+/.exec(readBlocks('The Chord exercise')[1] ?? '') ?? [];
    const showsFile = async (): Promise<boolean> => /"files":\s*\[\s*"LICENSE"/.test(await (await fetch(url)).text());
    await waitUntil(showsFile, () => `${url} does not show the file`);
  }));
