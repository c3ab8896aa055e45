/** The object commands with s3:// arguments, against a gateway and real files. */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeLocalFiles } from '../../../src/platform/runtime/cli-files/node-local-files.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';

const FILES = ['a', 'b', 'dir/sub/c'];
const OBJECTS = ['demo/p', 'demo/p-old/z', 'demo/p/', 'demo/p/q/y', 'demo/p/x', 'demo2/x'];
const originalDirectory = process.cwd();

let gateway: S3Gateway;
let directory: string;

beforeEach(async () => {
  directory = fs.mkdtempSync(path.join(tmpdir(), 'dht-'));
  process.chdir(directory);
  fs.mkdirSync('dir/sub', { recursive: true });
  for (const file of FILES) fs.writeFileSync(file, file);
  gateway = await S3Gateway.start();
  for (const bucket of ['demo', 's3://demo2/']) await run(`bucket add ${bucket}`);
  for (const name of OBJECTS) await gateway.send('PUT', `/${name}`, { body: name.endsWith('/') ? '' : name });
});

afterEach(async () => {
  process.chdir(originalDirectory);
  fs.rmSync(directory, { recursive: true });
  await gateway.stop();
});

async function run(command: string, token = `${ROOT_KEY.id}:${ROOT_KEY.secret}`) {
  const adapters = new FakeAdapters();
  adapters.input = Readable.from([Buffer.from('stdin')]);
  const http = new NodeHttpClient({ bytesMax: 2 ** 20 });
  const deps = { ...adapters.createDeps(http), files: new NodeLocalFiles(), clock: new NodeClock() };
  const environment = { DHT_URL: `http://${gateway.host}`, DHT_TOKEN: token };
  const code = await runCommandLine(command.split(' '), deps, { ...PROGRAM_OPTIONS, environment });
  return { code, stdout: adapters.stdout, stderr: adapters.stderr };
}

const listNames = async (command = 'ls -r'): Promise<string[]> => (await run(command)).stdout.match(/\S+$/gm) ?? [];
const listNewFiles = (): string[] =>
  fs
    .globSync('**')
    .filter((file) => fs.lstatSync(file).isFile() && !FILES.includes(file))
    .sort();

test.each([
  ['a s3://demo', ['demo/a']],
  ['a s3://demo/k', ['demo/k']],
  ['a s3://demo/%41+?#*ä', ['demo/%41+?#*ä']],
  ['a dir/sub/c s3://demo/k/', ['demo/k/a', 'demo/k/c']],
  ['- s3://demo/k', ['demo/k']],
  ['-r dir s3://demo', ['demo/sub/c']],
  ['-r dir/ s3://demo/k', ['demo/k/sub/c']],
  ['-r dir --name demo/k/', ['demo/k/sub/c']],
  ['a --name s3://demo/k', ['demo/k']],
])('put %s stores %j', async (args, names) => {
  expect(await run(`put ${args}`)).toEqual({
    code: EXIT.OK,
    stdout: expect.stringContaining(`s3://${names[0]} `),
    stderr: '',
  });
  expect(await listNames()).toEqual([...OBJECTS, ...names].sort());
});

test('put says where a bare name went', async () => {
  expect((await run('put a')).stderr).toContain('built-in bucket');
  expect(await listNames()).toContain('a');
});

test.each([
  ['s3://demo/p/x', ['x']],
  ['s3://demo/p/x file', ['file']],
  ['s3://demo/p/x -o file', ['file']],
  ['s3://demo/p/x dir', ['dir/x']],
  ['s3://demo/p/x new/sub/file', ['new/sub/file']],
  ['s3://demo/p/x new/sub/', ['new/sub/x']],
  ['-r s3://demo/p', ['q/y', 'x']],
  ['-r s3://demo/p/ new', ['new/q/y', 'new/x']],
])('get %s writes %j', async (args, files) => {
  expect(await run(`get ${args}`)).toMatchObject({ code: EXIT.OK, stderr: '' });
  expect(listNewFiles()).toEqual(files);
  expect(fs.readFileSync(files.at(-1) ?? '', 'utf8')).toBe('demo/p/x');
});

test('get -r writes nothing outside its destination', async () => {
  fs.symlinkSync('..', 'dir/sub/q');
  await gateway.send('PUT', '/demo/p/../escaped', { body: 'x' });
  expect((await run('get -r s3://demo/p dir/sub')).stderr).toContain('2 of 3 failed');
  fs.unlinkSync('dir/sub/q');
  expect(listNewFiles()).toEqual(['dir/sub/x']);
});

test.each([
  ['ls', ['demo', 'demo2']],
  ['ls s3://demo', ['p', 'p-old/', 'p/']],
  ['ls s3://demo/p/q', ['q/']],
  ['ls s3://demo/p/q/', ['y']],
  ['ls -r s3://demo/p/q', ['p/q/y']],
  ['get s3://demo/p/x -', ['demo/p/x']],
])('%s prints %j', async (command, names) => {
  expect(await listNames(command)).toEqual(names);
});

test.each([
  ['s3://demo/p s3://demo2/x', ['demo/p-old/z', 'demo/p/', 'demo/p/q/y', 'demo/p/x']],
  ['-r s3://demo/p', ['demo/p', 'demo/p-old/z', 'demo2/x']],
  ['-r s3://demo', ['demo2/x']],
  ['-r demo/', ['demo2/x']],
  ['-r --all demo/p-', ['demo/p', 'demo/p/', 'demo/p/q/y', 'demo/p/x', 'demo2/x']],
])('rm %s leaves %j', async (args, names) => {
  expect((await run(`rm ${args}`)).code).toBe(EXIT.OK);
  expect(await listNames()).toEqual(names);
});

test.each([
  ['demo', ['demo2/x']],
  ['demo/p', ['demo/p', 'demo/p-old/z', 'demo2/x']],
])('the advice after rm -r %s spares similar names', async (name, names) => {
  const { code, stderr } = await run(`rm -r ${name}`);
  expect([code, stderr.includes('--all')]).toEqual([EXIT.USAGE, false]);
  expect((await run(`rm -r ${/write (\S+)/.exec(stderr)?.[1] ?? ''}`)).code).toBe(EXIT.OK);
  expect(await listNames()).toEqual(names);
});

test('rm -r --all with a name without a slash deletes only in the built-in bucket', async () => {
  for (const name of ['demo.txt', 'tmp-1', 'tmp-2']) await run(`put a --name ${name}`);
  // The bucket is created after the command has checked the existing ones.
  let listCount = 0;
  gateway.registers.beforeOperation = async (operation) => {
    if (operation !== 'list' || ++listCount !== 2) return;
    await run('bucket add tmp-new');
    await run('put a s3://tmp-new');
  };
  expect((await run('rm -r --all tmp-')).code).toBe(EXIT.OK);
  expect(await listNames()).toEqual(['demo.txt', ...OBJECTS, 'tmp-new/a']);
});

test.each([
  ['demo/p/x', 1],
  ['demo/p/', 3],
  ['demo/p', 4],
  ['demo', 5],
])('du s3://%s counts %i objects', async (name, count) => {
  expect(JSON.parse((await run(`du s3://${name} --json`)).stdout)).toMatchObject({ current: { count } });
});

test('du counts the versions and uploads of a key, but not those of longer keys', async () => {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await gateway.send('PUT', '/demo?versioning', { body });
  for (const key of ['k', 'k', 'k.bak']) {
    await run(`put a s3://demo/${key}`);
    await gateway.send('POST', `/demo/${key}?uploads`);
  }
  await run('rm s3://demo/k');
  expect(JSON.parse((await run('du s3://demo/k --json')).stdout)).toMatchObject({
    ...{ bytes: 2, current: { count: 0 }, noncurrent: { count: 2 } },
    ...{ deleteMarkers: 1, uploads: { count: 2 } },
  });
});

test('du of a folder needs access only to that folder', async () => {
  const { id, secret } = await gateway.addUser('anna', [{ resource: 'demo/p/', permissions: ['list'] }]);
  expect(JSON.parse((await run('du s3://demo/p --json', `${id}:${secret}`)).stdout)).toMatchObject({
    current: { count: 3 },
  });
});

test('get -r with a bare name downloads no bucket with a longer name', async () => {
  await run('rm s3://demo/p');
  expect((await run('get -r demo')).code).toBe(EXIT.OK);
  expect(listNewFiles()).toEqual(['demo/p-old/z', 'demo/p/q/y', 'demo/p/x']);
});

test('the advice of rm -r for a prefix in the built-in bucket deletes only its keys', async () => {
  for (const name of ['tmp-1', 'tmp']) await run(`put a --name ${name}`);
  const [, advice = ''] = /dht (rm [^(]*) \(/.exec((await run('rm -r tmp-')).stderr) ?? [];
  expect((await run(advice)).code).toBe(EXIT.OK);
  expect(await listNames()).toEqual([...OBJECTS, 'tmp']);
});

test('rm of a missing key of the maximum length succeeds', async () => {
  expect((await run(`rm s3://demo/${'k'.repeat(1024)}`)).code).toBe(EXIT.OK);
});

test('rm of a missing object needs no permission to list', async () => {
  const { id, secret } = await gateway.addUser('anna', [
    { resource: 'demo/', permissions: ['read', 'write', 'delete'] },
  ]);
  expect((await run('rm s3://demo/none', `${id}:${secret}`)).code).toBe(EXIT.OK);
});

test('rm -r names a key that it cannot delete, and deletes the others', async () => {
  await gateway.send('PUT', '/demo/p/../up', { body: 'x' });
  expect(await run('rm -r s3://demo/p')).toMatchObject({
    code: EXIT.ERROR,
    stderr: expect.stringContaining('p/../up'),
  });
  expect(await listNames('ls -r s3://demo/p/')).toEqual(['p/../up']);
});

test.each([
  ['put a demo/', EXIT.ERROR, 'write s3://demo/'],
  ['put a dir', EXIT.ERROR, 'write s3://dir'],
  ['put a missing s3://demo', EXIT.ERROR, 'nothing was uploaded'],
  ['put a b s3://demo/k', EXIT.USAGE, 's3://demo/k/'],
  ['put -r a dir s3://demo', EXIT.USAGE, 'separately'],
  ['put -r a dir', EXIT.ABSENT, 'NoSuchBucket'],
  ['put - s3://demo', EXIT.USAGE, 'requires a key'],
  ['put s3://demo/k a', EXIT.USAGE, 'expected local files'],
  ['put a s3://none/', EXIT.ABSENT, 'dht bucket add'],
  ['get s3://demo', EXIT.USAGE, 'add -r'],
  ['get s3://demo/p s3://demo/k', EXIT.USAGE, 'must be local'],
  ['get -r s3://demo -', EXIT.USAGE, 'stdout'],
  ['get -r s3://demo a', EXIT.USAGE, 'not a directory'],
  ['ls s3://none', EXIT.ABSENT, 'NoSuchBucket'],
  ['ls s3://demo/none', EXIT.ABSENT, 'no objects'],
  ['rm s3://demo/p s3://demo', EXIT.USAGE, 'has no key'],
  ['rm s3://demo/p s3://demo/../x', EXIT.USAGE, 'segment'],
  ['rm s3://demo/p s3://none/x', EXIT.ABSENT, 'NoSuchBucket'],
  ['rm demo/p none/x', EXIT.ABSENT, 'NoSuchBucket'],
  ['rm -r s3://none', EXIT.ABSENT, 'NoSuchBucket'],
  ['rm -r none/', EXIT.ABSENT, 'NoSuchBucket'],
  ['rm -r --all s3://', EXIT.USAGE, 'has no bucket'],
  ['rm -r --all', EXIT.USAGE, 'requires a bucket'],
  ['rm -r --all /', EXIT.USAGE, 'requires a bucket'],
  ['rm -r --all demo', EXIT.USAGE, 'does not select buckets'],
  ['rm -r --all de', EXIT.USAGE, 'does not select buckets'],
  ['rm -r demo', EXIT.USAGE, 'write s3://demo'],
  ['rm -r de', EXIT.USAGE, 'there is no bucket "de"'],
  ['rm -r s3://demo/p/x', EXIT.ERROR, 'dht rm s3://demo/p/x'],
  ['rm s3://demo/p/q/', EXIT.ERROR, 'dht rm -r s3://demo/p/q/'],
  ['rm demo/p/q', EXIT.ERROR, 'dht rm -r s3://demo/p/q/'],
  ['rm -r s3://demo/p-o', EXIT.OK, ''],
  ['rm s3://demo/p-o', EXIT.OK, ''],
  ['ls none', EXIT.ABSENT, 'no objects'],
  ['ls none/', EXIT.ABSENT, 'no objects'],
  ['ls demo/none', EXIT.ABSENT, 'no objects'],
  ['du s3://demo/none', EXIT.ABSENT, 'no object or folder'],
  ['du s3://demo/p-o', EXIT.ABSENT, 'no object or folder'],
  ['du s3://demo/p/x/', EXIT.ABSENT, 'no object or folder'],
  ['key list none', EXIT.ABSENT, 'does not exist'],
  ['key remove none', EXIT.ABSENT, 'does not exist'],
  ['bucket remove s3://demo/p', EXIT.USAGE, 'not a bucket'],
])('%s changes nothing, and exits with %i', async (command, code, message) => {
  expect(await run(command)).toMatchObject({ code, stderr: expect.stringContaining(message) });
  expect([await listNames(), listNewFiles()]).toEqual([OBJECTS, []]);
});

test.each([
  ['rm', `s3://demo/p s3://demo/${'ä'.repeat(513)}`],
  ['put', `a longer s3://demo/${'k'.repeat(1022)}/`],
])('%s changes nothing if a later key is too long', async (command, args) => {
  fs.writeFileSync('longer', '');
  expect(await run(`${command} ${args}`)).toMatchObject({ code: EXIT.USAGE, stderr: expect.stringContaining('1024') });
  expect(await listNames()).toEqual(OBJECTS);
});

test.each(['ls', 'get -r'])('%s --json prints one document if no object matches', async (command) => {
  expect(await run(`${command} s3://demo/none --json`)).toMatchObject({ code: EXIT.ABSENT, stdout: '[]\n' });
});

test.each(['ls s3://empty/', 'ls empty/', 'du s3://empty'])('%s succeeds for an empty bucket', async (command) => {
  await run('bucket add empty');
  expect(await run(command)).toMatchObject({ code: EXIT.OK, stderr: '' });
});

test.each(['ls', 'bucket add new', 'put a s3://demo'])(
  'without credentials, %s names the variables',
  async (command) => {
    expect((await run(command, '')).stderr).toMatch(/No credentials were sent.*DHT_TOKEN.*MINIO_ROOT_USER/);
  },
);
