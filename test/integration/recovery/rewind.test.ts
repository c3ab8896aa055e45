/** Rewind through the JSON API and the CLI: permissions, encryption, Object Lock, the audit log and the output. */
import { createHash } from 'node:crypto';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import type { RewindPageJson, RewindStartJson } from '../../../src/common/domain/http/bucket-types.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { toKeyParent } from '../../../src/iam/sts/sessions.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';

const LARGE = 'x'.repeat(200_000);
const CUSTOMER_KEY = Buffer.alloc(32, 7);
const SSE = 'x-amz-server-side-encryption';
const SSE_C = {
  [`${SSE}-customer-algorithm`]: 'AES256',
  [`${SSE}-customer-key`]: CUSTOMER_KEY.toString('base64'),
  [`${SSE}-customer-key-md5`]: createHash('md5').update(CUSTOMER_KEY).digest('base64'),
};

let gateway: S3Gateway;
let audit: Record<string, unknown>[];

beforeEach(async () => {
  audit = [];
  gateway = await S3Gateway.start(undefined, undefined, (line) => audit.push(JSON.parse(line) as never));
  gateway.freezeDates();
  await gateway.send('PUT', '/data');
  await setVersioning('Enabled');
});
afterEach(() => gateway.stop());

async function configure(subresource: string, body: string): Promise<void> {
  const headers = { 'content-md5': createHash('md5').update(body).digest('base64') };
  expect((await gateway.send('PUT', `/data?${subresource}`, { body, headers })).code).toBeNull();
}

const setVersioning = (status: string): Promise<void> =>
  configure('versioning', `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);

async function put(key: string, body: string, headers: Record<string, string> = {}): Promise<string> {
  const response = await gateway.send('PUT', `/data/${key}`, { body, headers });
  expect(response.code).toBeNull();
  return String(response.headers['x-amz-version-id']);
}

async function read(key: string, headers: Record<string, string> = {}): Promise<string> {
  const { code, text } = await gateway.send('GET', `/data/${key}`, { headers });
  return code ?? text;
}

/** Returns a time between the earlier and the later writes. */
function markTime(): string {
  gateway.registers.nowMs += 20_000;
  return new Date(gateway.registers.nowMs - 10_000).toISOString();
}

const post = (path: string, body: object, credential = ROOT_KEY): ReturnType<S3Gateway['send']> =>
  gateway.send('POST', `/v1/buckets/${path}`, { credential, body: JSON.stringify(body) });

/** Returns the outcome by key, or the HTTP status of a rejection. */
async function rewind(to: string, credential = ROOT_KEY, prefix = ''): Promise<Record<string, string> | number> {
  const start = await post('data/rewind/start', { to, prefix }, credential);
  if (start.status !== 200) return start.status;
  const { id } = JSON.parse(start.text) as RewindStartJson;
  const page = JSON.parse((await post('data/rewind', { to, prefix, id }, credential)).text) as RewindPageJson;
  return Object.fromEntries(page.keys.map(({ key, outcome, error }) => [key, error?.code ?? outcome]));
}

async function runCli(args: string, { id, secret } = ROOT_KEY): Promise<{ code: number; out: string; err: string }> {
  const adapters = new FakeAdapters();
  const deps = { ...adapters.createDeps(), http: new NodeHttpClient({ bytesMax: 2 ** 20 }), clock: new NodeClock() };
  const environment = { DHT_URL: `http://${gateway.host}`, DHT_TOKEN: `${id}:${secret}` };
  const options = { ...PROGRAM_OPTIONS, environment };
  const code = await runCommandLine(['rewind', ...args.split(' ')], deps, options);
  return { code, out: adapters.stdout, err: adapters.stderr };
}

/** Returns a user who may do everything in the bucket, except what the statement denies. */
async function addRestrictedUser(denial: object): Promise<Credential> {
  const Resource = ['arn:aws:s3:::data', 'arn:aws:s3:::data/*'];
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource },
    { Effect: 'Deny', Principal: '*', Resource: 'arn:aws:s3:::data/a', ...denial },
  ];
  await configure('policy', JSON.stringify({ Version: '2012-10-17', Statement }));
  return await gateway.addUser('bob');
}

test('the CLI previews, rewinds, repeats and undoes', async () => {
  for (const key of ['overwritten', 'removed', 'same']) await put(key, 'good');
  const to = markTime();
  await put('overwritten', 'bad');
  await put('added', 'bad');
  await gateway.send('DELETE', '/data/removed');
  markTime();
  const readAll = (): Promise<string[]> => Promise.all(['added', 'overwritten', 'removed'].map((key) => read(key)));

  gateway.registers.takeCosts();
  expect((await runCli(`data --to ${to} --dry-run`)).out).toMatch(
    /^newer +added\nrestored +overwritten\nrestored +removed\ndry run.* 4 keys: 2 restored, 1 unchanged, 1 newer\n/,
  );
  expect(gateway.registers.takeCosts().writes).toBe(0);

  const first = runCli(`data --to ${to}`);
  // The dates are frozen, and the rewind's writes must be dated after its start.
  gateway.registers.beforeOperation = (operation) => Promise.resolve(void (operation === 'list' && markTime()));
  const { code, err } = await first;
  expect([code, await readAll()]).toEqual([0, ['bad', 'good', 'good']]);
  expect((await runCli(`data --to ${to} --delete-newer`)).out).toBe(
    'deleted   added\n4 keys: 1 deleted, 3 unchanged\n',
  );
  expect(await readAll()).toEqual(['NoSuchKey', 'good', 'good']);
  expect(JSON.parse((await runCli(`data --to ${to} --delete-newer --json`)).out)).toMatchObject({
    counts: { unchanged: 4 },
  });

  await runCli(`data --to ${/undo it, rewind with --to (\S+)/.exec(err)?.[1] ?? ''}`);
  expect(await readAll()).toEqual(['bad', 'bad', 'NoSuchKey']);
});

test.each([
  ['data/a', ['good', 'good', 'bad', 'bad']],
  ['data/a/', ['bad', 'good', 'bad', 'bad']],
  ['data/a --all', ['good', 'good', 'good', 'good']],
])('dht rewind %s changes only the keys that it names', async (args, contents) => {
  const keys = ['a', 'a/x', 'a-old/x', 'a.bak'];
  for (const key of keys) await put(key, 'good');
  const to = markTime();
  for (const key of keys) await put(key, 'bad');
  expect((await runCli(`${args} --to ${to}`)).code).toBe(0);
  expect(await Promise.all(keys.map((key) => read(key)))).toEqual(contents);
});

test('--resume keeps the writes since the first start', async () => {
  await put('in/a', 'good');
  const to = markTime();
  await put('in/a', 'bad');
  const id = /--resume (\S+)/.exec((await runCli(`data/in/ --to ${to}`)).err)?.[1] ?? '';
  await put('in/a', 'later');
  expect(await runCli(`data/in/ --to ${to} --resume ${id}`)).toEqual({
    code: 1,
    out: expect.stringMatching(/^conflict +in\/a\n/),
    err: expect.not.stringContaining('to retry'),
  });
  expect(await read('in/a')).toBe('later');
});

test.each([
  ['data --to 2020-01-01T00:00:00', 2],
  ['data --to 2020-02-31T00:00Z', 2],
  ['data --to yesterday', 2],
  ['/data --to 1h', 2],
  ['data --to 2999-01-01T00:00Z', 1],
  ['data --to 2020-01-01T00:00Z --resume 1-ffffffffffffffffffffff', 1],
  ['data --to 9999d --resume 1-0000000000000000000000', 2],
  ['missing --to 2020-01-01T00:00+02:00', 4],
  ['data/typo --to 9999d', 4],
  ['data --to 9999d', 0],
])('dht rewind %s exits with %i', async (args, code) => {
  expect((await runCli(args)).code).toBe(code);
});

test('a rewind and its dry run need versioning to be enabled', async () => {
  await setVersioning('Suspended');
  for (const flag of ['', ' --dry-run']) expect((await runCli(`data --to 9999d${flag}`)).code).toBe(3);
});

test.each([
  ['no encryption', {}, {}],
  ['SSE-S3', { [SSE]: 'AES256' }, {}],
  ['SSE-KMS', { [SSE]: 'aws:kms' }, {}],
  ['SSE-C', SSE_C, SSE_C],
])('a large object with %s returns with its headers, and is not rewritten', async (_, encryption, readHeaders) => {
  const described = { 'content-type': 'a/b', 'cache-control': 'no-cache', 'x-amz-meta-a': 'b', 'x-amz-tagging': 'c=d' };
  await put('a', LARGE, { ...encryption, ...described, 'x-amz-sdk-checksum-algorithm': 'CRC32' });
  const describe = async (): Promise<object> => {
    const init = { headers: { ...readHeaders, 'x-amz-checksum-mode': 'ENABLED' } };
    const { headers, text } = await gateway.send('GET', '/data/a', init);
    const stable = Object.entries(headers).filter(([name]) => !/date|modified|id(-2)?$/.test(name));
    return { ...Object.fromEntries(stable), isIntact: text === LARGE, tags: await read('a?tagging') };
  };
  const before = await describe();
  const to = markTime();
  await configure(
    'encryption',
    '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256' +
      '</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>',
  );
  await put('a', 'bad');
  gateway.registers.takeCosts();
  expect(await rewind(to)).toEqual({ a: 'restored' });
  expect(gateway.registers.takeCosts().bytesStaged).toBeLessThan(1_000);
  expect(await describe()).toEqual({ ...before, isIntact: true });
  expect(await rewind(to)).toEqual({});
});

test('a public ACL returns, unless the bucket now blocks it', async () => {
  await put('a', 'good', { 'x-amz-acl': 'public-read' });
  const to = markTime();
  await put('a', 'good');
  const block =
    '<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>';
  await configure('publicAccessBlock', block);
  expect(await rewind(to)).toEqual({ a: 'denied' });
  await gateway.send('DELETE', '/data?publicAccessBlock');
  expect(await rewind(to)).toEqual({ a: 'restored' });
  expect((await gateway.sendWithToken('GET', '/data/a')).status).toBe(200);
});

test.each([
  { Action: 's3:PutObject' },
  { Action: 's3:GetObjectVersion' },
  { Action: 's3:GetObjectVersionTagging' },
  { Action: 's3:PutObjectTagging' },
  { Action: 's3:PutObjectAcl' },
  { Action: 's3:GetObjectVersion', Condition: { StringEquals: { 's3:ExistingObjectTag/level': 'secret' } } },
  { Action: 's3:PutObject', Condition: { StringEquals: { 's3:RequestObjectTag/level': 'secret' } } },
  { Action: 's3:PutObject', Condition: { StringEquals: { 's3:x-amz-acl': 'public-read' } } },
  { Action: 's3:PutObject', Condition: { StringEquals: { [`s3:${SSE}`]: 'AES256' } } },
])('a Deny of %j stops only its key', async (denial) => {
  const headers = { 'x-amz-tagging': 'level=secret', 'x-amz-acl': 'public-read', [SSE]: 'AES256' };
  for (const key of ['a', 'b']) await put(key, 'good', headers);
  const to = markTime();
  for (const key of ['a', 'b']) await put(key, 'bad');
  expect(await rewind(to, await addRestrictedUser(denial))).toEqual({ a: 'denied', b: 'restored' });
  expect([await read('a'), await read('b')]).toEqual(['bad', 'good']);
});

test('a report does not confirm a guess of metadata that the caller may not read', async () => {
  await put('a', '', { 'x-amz-meta-pin': '2' });
  const to = markTime();
  const bob = await addRestrictedUser({ Action: 's3:GetObjectVersion' });
  for (const guess of ['1', '2']) {
    await put('a', '', { 'x-amz-meta-pin': guess });
    expect(await rewind(to, bob)).toEqual({ a: 'denied' });
  }
});

test('a dry run prints the time that an age selects', async () => {
  expect((await runCli('data --to 9999d --dry-run')).err).toMatch(/ --to \d{4}-\S+Z\n/);
});

test('a delete marker needs s3:DeleteObject, and the CLI fails if a key is denied', async () => {
  const to = markTime();
  for (const key of ['a', 'b']) await put(key, 'bad');
  const bob = await addRestrictedUser({ Action: 's3:DeleteObject' });
  for (const flag of [' --dry-run', ''])
    expect(await runCli(`data --to ${to} --delete-newer${flag}`, bob)).toMatchObject({
      code: 1,
      out: expect.stringMatching(/^denied +a\ndeleted +b\n/),
    });
});

test('a session policy limits a rewind', async () => {
  for (const key of ['a', 'b']) await put(key, 'good');
  const to = markTime();
  for (const key of ['a', 'b']) await put(key, 'bad');
  const Statement = [
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:PutObject', Resource: 'arn:aws:s3:::data/a' },
  ];
  const parent = toKeyParent(assertDefined(await gateway.identities.findKey(ROOT_KEY.id), 'key'));
  const limits = { durationSeconds: null, policy: JSON.stringify({ Statement }), policyNames: [] };
  const { id, secret, token } = await gateway.sessions.issue({ parent, name: 'test', ...limits });
  expect((await runCli(`data --to ${to}`, { id, secret: `${secret}:${token}` })).out).toMatch(
    /^denied +a\nrestored +b\n/,
  );
});

test('a caller learns only about keys that they may list, and a reader can only preview', async () => {
  for (const key of ['in/a', 'out/a']) await put(key, 'good');
  const to = markTime();
  for (const key of ['in/a', 'out/a']) await put(key, 'bad');
  const preview = async (credential: Credential, body: object, bucket = 'data'): Promise<number> =>
    (await post(`${bucket}/rewind`, { to, dryRun: true, ...body }, credential)).status;
  const reader = await gateway.addUser('reader', [{ resource: 'data/', permissions: ['list', 'read'] }]);
  expect([await preview(reader, {}), await rewind(to, reader)]).toEqual([200, 403]);

  const anna = await gateway.addUser('anna', [{ resource: 'data/in/', permissions: ['list', 'read', 'write'] }]);
  expect([await preview(anna, {}), await preview(anna, {}, 'missing'), await rewind(to, anna)]).toEqual([
    403, 403, 403,
  ]);
  const cursor = Buffer.from(JSON.stringify({ key: 'out/a', versionId: 'null', prev: null })).toString('base64url');
  expect(await preview(anna, { prefix: 'in/', cursor })).toBe(400);
  expect(await rewind(to, anna, 'in/')).toEqual({ 'in/a': 'restored' });
  expect(await read('out/a')).toBe('bad');
});

test('a key that exceeds the quota fails alone', async () => {
  await put('large', LARGE);
  await put('small', 'good');
  const to = markTime();
  for (const key of ['large', 'small']) await put(key, 'bad');
  await gateway.send('PUT', '/v1/buckets/data/quota', { body: JSON.stringify({ bytes: 1.5 * LARGE.length }) });
  await gateway.store.jobs.recountUsage('data');
  expect(await rewind(to)).toEqual({ large: 'DHT_ERR_QUOTA_EXCEEDED', small: 'restored' });
});

test('the audit log has the start and each changed or denied key', async () => {
  await put('a', 'good');
  const sourceVersionId = await put('b', 'good');
  const to = markTime();
  for (const key of ['a', 'b']) await put(key, 'bad');
  const bob = await addRestrictedUser({ Action: 's3:PutObject' });
  audit.length = 0;
  await rewind(to, bob);
  const createdVersionId = (await gateway.send('HEAD', '/data/b')).headers['x-amz-version-id'];
  const common = { user: 'bob', bucket: 'data', change: `to ${to}` };
  expect(audit).toMatchObject([
    { ...common, operation: 'StartRewind', outcome: 'success' },
    { ...common, operation: 'RewindBucket', key: 'a', decision: 'deny' },
    { ...common, operation: 'RewindBucket', key: 'b', action: 's3:PutObject', sourceVersionId, createdVersionId },
  ]);
});
