/** Downloads of ZIP archives: selection, permissions, and failures after the response has begun. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import * as http from 'node:http';
import { setTimeout } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { MIN_HOLD_MS } from '../../../src/api/http/admission/memory-budget.ts';
import { SKIP_PAGE_SIZE } from '../../../src/common/domain/limits.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { unzip } from '../../support/unzip.ts';

/** More than the socket buffers hold. */
const LARGE = 'x'.repeat(32 * 2 ** 20);
const SSE = 'x-amz-server-side-encryption';

let gateway: S3Gateway;
let audit: Record<string, unknown>[];

beforeEach(async () => {
  audit = [];
  gateway = await S3Gateway.start(undefined, undefined, (line) => audit.push(JSON.parse(line) as never));
  await gateway.send('PUT', '/data');
  for (const key of ['in/a', 'in/sub/b', 'inner', 'out']) await put(key, key);
});
afterEach(() => gateway.stop());

async function put(target: string, body: string, headers: Record<string, string> = {}): Promise<void> {
  expect((await gateway.send('PUT', `/data/${target}`, { body, headers })).code).toBeNull();
}

function download(query: Record<string, string>, { id, secret } = ROOT_KEY): Promise<Response> {
  const url = `http://${gateway.host}/v1/buckets/data/archive?${new URLSearchParams(query).toString()}`;
  return fetch(url, { headers: { authorization: `Bearer ${id}:${secret}` } });
}

async function readFiles(response: Response): Promise<Record<string, string>> {
  expect(response.status).toBe(200);
  return await unzip(Buffer.from(await response.arrayBuffer()));
}

/** Allows everything except what the statement denies. */
async function deny(Action: string, resource: string, rest: object = {}): Promise<void> {
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: ['arn:aws:s3:::data', 'arn:aws:s3:::data/*'] },
    { Effect: 'Deny', Principal: '*', Action, Resource: `arn:aws:s3:::${resource}`, ...rest },
  ];
  await put('?policy', JSON.stringify({ Version: '2012-10-17', Statement }));
}

test.each([
  [{ prefix: 'in/' }, { a: 'in/a', 'sub/b': 'in/sub/b' }],
  [{ only: '["in/","out","out"]' }, { 'in/a': 'in/a', 'in/sub/b': 'in/sub/b', out: 'out' }],
  [{ except: '["in/"]' }, { inner: 'inner', out: 'out' }],
  [{ prefix: 'in/s', only: '["ub/"]' }, { 'sub/b': 'in/sub/b' }],
])('%j selects its objects', async (query, files) => {
  expect(await readFiles(await download(query))).toEqual(files);
});

test('includes empty, streamed and encrypted objects from several pages under safe names', async () => {
  const files: Record<string, string> = { empty: '', streamed: LARGE.slice(0, 3_000_000) };
  for (let i = 0; i < SKIP_PAGE_SIZE; i++) files[i] = String(i);
  for (const [name, text] of Object.entries(files)) await put(`many/${name}`, text);
  await put('many/marker/', '');
  await put('many/..%5Csecret', LARGE.slice(0, 200_000), { [SSE]: 'AES256' });
  files['.._secret'] = LARGE.slice(0, 200_000);
  expect(await readFiles(await download({ prefix: 'many/' }))).toEqual(files);
});

test.each([
  [{ only: 'a' }, 400],
  [{ only: '["in/a"]' }, 400],
  [{ only: '["missing"]' }, 404],
  [{ prefix: 'missing/' }, 404],
  [{ dryRun: 'true' }, 204],
])('%j returns %i', async (query, status) => {
  expect((await download(query)).status).toBe(status);
});

test('refuses the whole archive, and names the object, if the caller may not read one', async () => {
  const bob = await gateway.addUser('bob');
  await deny('s3:GetObject', 'data/in/sub/*');
  for (const query of [{}, { dryRun: 'true' }, { prefix: 'in/sub/', only: '["b"]' }]) {
    const response = await download(query, bob);
    expect([response.status, await response.text()]).toEqual([403, expect.stringContaining('in/sub/b')]);
  }
  expect(audit.at(-1)).toMatchObject({ operation: 'DownloadArchive', key: 'in/sub/b', decision: 'deny' });
  expect(await readFiles(await download({ prefix: 'in/', except: '["sub/"]' }, bob))).toEqual({ a: 'in/a' });
});

test('needs permission to list the prefix and each selected folder', async () => {
  const bob = await gateway.addUser('bob');
  expect((await download({}, bob)).status).toBe(403);
  await deny('s3:ListBucket', 'data', { Condition: { StringLike: { 's3:prefix': 'in/*' } } });
  for (const query of [{ prefix: 'in/' }, { only: '["in/"]' }]) expect((await download(query, bob)).status).toBe(403);
  expect(await readFiles(await download({ only: '["out"]' }, bob))).toEqual({ out: 'out' });
});

test('refuses an SSE-C object before the response begins', async () => {
  const key = Buffer.alloc(32, 7);
  await put('sealed', 'secret', {
    [`${SSE}-customer-algorithm`]: 'AES256',
    [`${SSE}-customer-key`]: key.toString('base64'),
    [`${SSE}-customer-key-md5`]: createHash('md5').update(key).digest('base64'),
  });
  expect(await (await download({})).text()).toContain('customer-provided key');
});

test.each([
  ['is deleted', () => gateway.send('DELETE', '/data/out')],
  ['changes its size', () => put('out', 'longer')],
  ['becomes unreadable', () => deny('s3:GetObject', 'data/out')],
])('the download fails if an object %s before its turn', async (_title, change) => {
  const bob = await gateway.addUser('bob');
  await deny('s3:DeleteBucket', 'data');
  await put('big', LARGE);
  const response = await download({}, bob);
  await change();
  expect(response.status).toBe(200);
  await expect(response.arrayBuffer()).rejects.toThrow('terminated');
});

test('listings that wait for memory do not close a download', async () => {
  await put('big', LARGE);
  for (let i = 0; i < 5; i++) await put(`${'n'.repeat(500)}${i}`, 'x');
  const response = await download({}, ROOT_KEY);
  expect(gateway.memoryBudget.usedBytes).toBeGreaterThan(0);
  // A nearly full heap evicts whatever may be evicted.
  jest.spyOn(gateway.memoryBudget, 'hasHeapFor').mockReturnValue(false);
  const credential = await gateway.addUser('bob', [{ resource: '', permissions: ['list'] }]);
  const listing = gateway.send('GET', '/data', { credential });
  expect(await Promise.race([listing, setTimeout(MIN_HOLD_MS + 1200, 'waiting')])).toBe('waiting');
  jest.restoreAllMocks();
  expect((await response.arrayBuffer()).byteLength).toBeGreaterThan(LARGE.length);
  expect((await listing).status).toBe(200);
}, 20_000);

test.each([{}, { dryRun: 'true' }])('%j is refused at its start if other archives leave no room', async (query) => {
  jest.spyOn(gateway.memoryBudget, 'startStream').mockReturnValue(false);
  const response = await download(query);
  expect([response.status, await response.text()]).toEqual([503, expect.stringContaining('Too many large archives')]);
});

test('a disconnect cancels the read, and opens no further object', async () => {
  await put('big', LARGE);
  const { reader } = gateway.store;
  const get = reader.get.bind(reader);
  const canceled = Promise.withResolvers<undefined>();
  const spy = jest.spyOn(reader, 'get').mockImplementation(async (...parameters) => {
    const found = await get(...parameters);
    const endless = { next: () => Promise.resolve(Buffer.alloc(65_536)), cancel: () => canceled.resolve(undefined) };
    return found.kind === 'absent' ? found : { ...found, open: () => endless };
  });
  await (await download({})).body?.cancel();
  await canceled.promise;
  expect(spy).toHaveBeenCalledTimes(1);
});

test('a disconnect during the lookup of an object leaves no read open', async () => {
  await put('in/big', LARGE);
  const { reader } = gateway.store;
  const get = reader.get.bind(reader);
  const [asked, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let openCount = 0;
  const open = () => (openCount++, { next: () => Promise.resolve(null), cancel: () => openCount-- });
  jest.spyOn(reader, 'get').mockImplementation(async (...parameters) => {
    const found = await get(...parameters);
    if (found.kind === 'absent' || parameters[0].key !== 'in/big') return found;
    asked.resolve();
    return await resumed.promise.then(() => ({ ...found, open }));
  });
  const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
  const request = http.get(`http://${gateway.host}/v1/buckets/data/archive?prefix=in/`, { headers });
  await Promise.all([once(request, 'response'), asked.promise]);
  request.on('error', () => undefined).socket?.resetAndDestroy();
  await setTimeout(100);
  resumed.resolve();
  await setTimeout(100);
  expect(openCount).toBe(0);
});
