/** Requests reserve memory for their work and their responses. */
import { once } from 'node:events';
import { request, ServerResponse, type ClientRequest } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { BULK_WRITE_BYTES, estimateListingBytes } from '../../../src/api/http/admission/request-memory.ts';
import { encodeCursor } from '../../../src/common/domain/registers/list-cursor.ts';
import { wrap } from '../../../src/iam/identity/key-wrapping.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import type { BucketListJson } from '../../../src/common/domain/http/bucket-types.ts';
import type { ConfigFileJson } from '../../../src/common/domain/http/configuration-types.ts';

const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files');
});

afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
});

test('a buffered response does not keep the rest of the object or a Buffer pool slab in memory', async () => {
  await gateway.send('PUT', '/files/medium', { body: 'x'.repeat(100_000) });
  const end = jest.spyOn(ServerResponse.prototype, 'end');
  for (const range of ['bytes=1-1000', 'bytes=1-20000'])
    expect((await gateway.send('GET', '/files/medium', { headers: { range } })).status).toBe(206);
  expect((await gateway.send('GET', '/files/missing')).status).toBe(404);
  const countExcessBytes = (body: Buffer | string): number =>
    typeof body === 'string' ? 0 : body.buffer.byteLength - body.length;
  expect(end.mock.calls.map(([body]) => countExcessBytes(body as Buffer | string))).toEqual([0, 0, 0]);
});

/** Resolves once the request has a response, whose body is left unread. */
async function sendWithoutReading(target: string, bearer: string): Promise<ClientRequest> {
  const headers = { authorization: `Bearer ${bearer}` };
  const pendingRequest = request(`http://${gateway.host}${target}`, { headers, agent: false });
  await once(pendingRequest.on('error', () => undefined).end(), 'response');
  return pendingRequest;
}

async function waitForUsedBytes(byteCount: number): Promise<void> {
  while (gateway.memoryBudget.usedBytes !== byteCount) await sleep(5);
}

test('a listing holds the size of its response until the client reads it or disconnects', async () => {
  // Each escaped quote takes six bytes, so a page is 6 MB, which exceeds the kernel's socket buffers.
  const quotes = '%22'.repeat(1000);
  for (let i = 0; i < 1000; i++) await gateway.sendWithToken('PUT', `/files/${quotes}${i}`, { key });
  const pendingRequest = await sendWithoutReading('/files', key);
  expect(gateway.memoryBudget.usedBytes / 1e6).toBeCloseTo(6.3, 0);
  pendingRequest.destroy();
  await waitForUsedBytes(0);
}, 120_000);

test('memory stays reserved while the work continues after a disconnect', async () => {
  const gate = Promise.withResolvers<void>();
  const list = gateway.registers.list.bind(gateway.registers);
  const spy = jest.spyOn(gateway.registers, 'list').mockImplementation((query) => gate.promise.then(() => list(query)));
  const pendingRequest = request(`http://${gateway.host}/files`, { headers: { authorization: `Bearer ${key}` } });
  pendingRequest.on('error', () => undefined).end();
  while (spy.mock.calls.length === 0) await sleep(5);
  pendingRequest.socket?.resetAndDestroy();
  await sleep(50);
  expect(gateway.memoryBudget.usedBytes).toBe(estimateListingBytes(1000));
  gate.resolve();
  await waitForUsedBytes(0);
});

test('without memory, large reads fail, small requests succeed, and other work waits', async () => {
  await gateway.send('PUT', '/files/medium', { body: 'x'.repeat(30_000) });
  const id = /<UploadId>([^<]+)/.exec((await gateway.send('POST', '/files/a?uploads')).text)?.[1] ?? '';
  const padding = ' '.repeat(4000);
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  const list = jest.spyOn(gateway.registers, 'list');
  const release = gateway.exhaustMemory();
  expect((await gateway.send('GET', '/files/medium')).code).toBe('SlowDown');
  expect((await gateway.sendWithToken('GET', '/v1/objects/files/medium', { key })).status).toBe(503);
  expect((await gateway.send('PUT', '/files/small', { body: 'x' })).status).toBe(200);
  expect((await gateway.send('GET', '/files/small')).status).toBe(200);

  const listings = ['/', '/files', '/files?versions', '/files?uploads', '/v1/objects?prefix=files/', '/v1/buckets'];
  const form = { 'content-type': 'application/x-www-form-urlencoded' };
  const waiting = [
    ...listings.map((target) => gateway.sendWithToken('GET', target, { key })),
    gateway.send('POST', '/files?delete', { body: '<Delete><Object><Key>b</Key></Object></Delete>' }),
    gateway.send('DELETE', `/files/a?uploadId=${id}`),
    gateway.send('PUT', '/files?tagging', { body: `<Tagging><TagSet/></Tagging>${padding}` }),
    gateway.sendWithToken('PUT', '/v1/buckets/files/quota', { key, body: `{"objects":5}${padding}` }),
  ];
  const sts = await gateway.send('POST', '/', { headers: form, body: `Action=Unknown&Padding=${padding}` });
  expect(sts.text).toContain('InvalidAction');
  while (acquire.mock.calls.length < waiting.length) await sleep(5);
  expect(await Promise.race([...waiting, sleep(50, 'waiting')])).toBe('waiting');
  expect(list).not.toHaveBeenCalled();
  release();
  expect((await Promise.all(waiting)).filter(({ status }) => status >= 300)).toEqual([]);
  await waitForUsedBytes(0);
});

test('a committed write gets its response even if the memory has run out meanwhile', async () => {
  const remove = gateway.store.objects.delete.bind(gateway.store.objects);
  jest.spyOn(gateway.store.objects, 'delete').mockImplementation((...args) => {
    gateway.exhaustMemory();
    return remove(...args);
  });
  const body = `<Delete>${`<Object><Key>${'k'.repeat(1000)}</Key></Object>`.repeat(25)}</Delete>`;
  expect((await gateway.send('POST', '/files?delete', { body })).text.match(/<Deleted>/g)).toHaveLength(25);
});

test('a /v1 form upload whose response outgrows the memory stops, even if every file is denied', async () => {
  const { id, secret } = await gateway.addUser('anna');
  jest.spyOn(gateway.memoryBudget, 'canResize').mockReturnValue(false);
  const body = new FormData();
  for (let i = 0; i < 50; i++) body.append('file', new Blob([]), `${'k'.repeat(1000)}${i}`);
  const response = await gateway.sendWithToken('POST', '/v1/objects', { key: `${id}:${secret}`, body });
  expect(await response.json()).toMatchObject({ code: 'DHT_ERR_OVERLOADED', parts: expect.any(Array) });
});

test('an error response echoes only a limited amount of client input', async () => {
  const response = await gateway.sendWithToken('GET', `/files/${'&'.repeat(15_000)}`);
  const text = await response.text();
  expect(text).toContain('KeyTooLongError');
  expect(text.length).toBeLessThan(16 * 1024);
});

test('DeleteObjects echoes only a limited amount of an invalid key or version ID', async () => {
  const text = '"'.repeat(50_000);
  const objects = `<Object><Key>${text}</Key></Object><Object><Key>k</Key><VersionId>${text}</VersionId></Object>`;
  const response = await gateway.send('POST', '/files?delete', { body: `<Delete>${objects}</Delete>` });
  expect(response.text.match(/<Error>/g)).toHaveLength(2);
  expect(response.text.length).toBeLessThan(16 * 1024);
});

test('DeleteObjects reserves enough for its document and two copies of the largest response', async () => {
  const text = `€${'"'.repeat(1099)}`;
  const body = `<Delete>${`<Object><Key>${text}</Key><VersionId>${text}</VersionId></Object>`.repeat(100)}</Delete>`;
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  const response = await gateway.send('POST', '/files?delete', { body });
  expect(response.text.split(`<Key>${text.replaceAll('"', '&quot;')}</Key>`)).toHaveLength(101);
  const needed = BULK_WRITE_BYTES + 5 * body.length + 2 * response.text.length;
  expect(acquire.mock.calls[0]?.[1]).toBeGreaterThan(needed);
});

test('a JSON body with too many values is rejected before it is parsed, but text is not counted', async () => {
  const post = async (value: unknown): Promise<string> =>
    (await gateway.sendWithToken('POST', '/v1/config/import', { key, body: JSON.stringify(value) })).text();
  expect(await post(Array.from({ length: 60_000 }, () => 0))).toContain('more than 50000 values');
  expect(await post(['\\', ...Array.from({ length: 30_000 }, () => [0])])).toContain('more than 50000 values');
  expect(await post({ file: '"{[,'.repeat(60_000) })).toContain('file: ');
});

test('declarations and configuration files reserve memory however small they are', async () => {
  const resize = jest.spyOn(gateway.memoryBudget, 'resize');
  const post = async (path: string, body?: object): Promise<unknown> => {
    resize.mockClear();
    const response = await gateway.sendWithToken('POST', path, { key, ...(body && { body: JSON.stringify(body) }) });
    expect(resize.mock.calls.map(([, bytes]) => bytes)).toContain(64 * 2 ** 20);
    return await response.json();
  };
  await post('/v1/declaration/validate', { text: '{}' });
  await post('/v1/config/import', { file: await post('/v1/config/export'), dryRun: true });
});

test('a configuration file with too many values is rejected before it is parsed', async () => {
  const file = (await (await gateway.sendWithToken('POST', '/v1/config/export', { key })).json()) as ConfigFileJson;
  const payloadKey = await gateway.keyring.derive('encrypt', 'configuration file');
  const payload = wrap(payloadKey, gzipSync(`[${'0,'.repeat(2_000_000)}0]`), file.exported, new NodeRandom());
  const body = JSON.stringify({ file: { ...file, payload } });
  expect(await (await gateway.sendWithToken('POST', '/v1/config/import', { key, body })).text()).toContain('too large');
});

test('a JSON request holds memory while it waits for its body, however short that is', async () => {
  const headers = { authorization: `Bearer ${key}`, 'content-length': 2, expect: '100-continue' };
  const pendingRequest = request(`http://${gateway.host}/v1/buckets/files/quota`, { method: 'PUT', headers });
  await once(
    pendingRequest.on('error', () => undefined),
    'continue',
  );
  expect(gateway.memoryBudget.usedBytes).toBeGreaterThan(256 * 1024);
  pendingRequest.destroy();
  await waitForUsedBytes(0);
});

test('ListMultipartUploads finds every upload across internal pages', async () => {
  for (let i = 0; i < 100; i++) await gateway.send('POST', `/files/a/${i}?uploads`);
  await gateway.send('POST', '/files/b/last?uploads');
  const list = async (query: string): Promise<string> =>
    (await gateway.sendWithToken('GET', `/files?${query}`, { key })).text();
  expect((await list('uploads')).match(/<Upload>/g)).toHaveLength(101);
  expect((await list('uploads&delimiter=/')).match(/<CommonPrefixes>/g)).toHaveLength(2);
}, 60_000);

test.each(['/files', '/files?versions', '/v1/objects?prefix=files/'])(
  'limits concurrent listings of %s',
  async (url) => {
    const list = gateway.registers.list.bind(gateway.registers);
    let inFlight = 0;
    let peak = 0;
    jest.spyOn(gateway.registers, 'list').mockImplementation(async (query) => {
      peak = Math.max(peak, ++inFlight);
      await new Promise((resolve) => setTimeout(resolve, 30));
      inFlight--;
      return await list(query);
    });
    const responses = await Promise.all(Array.from({ length: 24 }, () => gateway.sendWithToken('GET', url, { key })));
    expect(responses.filter(({ status }) => status !== 200)).toEqual([]);
    expect(peak).toBeLessThanOrEqual(8);
  },
);

test.each(['/files?max-keys=1', '/files?versions&max-keys=1', '/v1/objects?prefix=files/&limit=1'])(
  '%s reads no more entries at once than it has reserved memory for, even after a short page',
  async (url) => {
    const cursor = encodeCursor({ kind: 'name', text: 'files/a' });
    const list = jest.spyOn(gateway.registers, 'list');
    list.mockResolvedValueOnce({ kind: 'page', objects: [], commonPrefixes: [], cursor });
    const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
    expect((await gateway.sendWithToken('GET', url, { key })).status).toBe(200);
    const [, second] = list.mock.calls.map(([{ limit }]) => estimateListingBytes(limit));
    expect(second).toBeLessThanOrEqual(acquire.mock.calls[0]?.[1] ?? 0);
  },
);

test('a listing does not retain user metadata', async () => {
  await gateway.send('PUT', '/files/a', { body: 'x', headers: { 'x-amz-meta-color': 'red' } });
  const request = { prefix: '', delimiter: null, limit: 1, after: null };
  const page = JSON.stringify(await gateway.store.listings.listKeys(authorizeOwner('files', ''), request));
  expect(page).toContain('etag');
  expect(page).not.toContain('color');
});

test.each([
  ['/files/a', 'x-amz-meta-'],
  ['/v1/objects/files/a', 'x-dht-meta-'],
])('PUT %s accepts at most 200 metadata entries', async (url, prefix) => {
  const put = async (length: number): Promise<number> => {
    const headers = Object.fromEntries(Array.from({ length }, (_, i) => [`${prefix}${i}`, 'v']));
    return (await gateway.sendWithToken('PUT', url, { key, body: 'x', headers })).status;
  };
  expect(await put(200)).toBeLessThan(300);
  expect(await put(201)).toBe(400);
});

test.each(['/', '/v1/buckets'])('GET %s reads buckets with bounded concurrency', async (url) => {
  for (let i = 0; i < 100; i++) await gateway.store.buckets.create(`bucket-${i}`, { owner: 'root' }, true);
  const get = gateway.registers.get.bind(gateway.registers);
  let inFlight = 0;
  let peak = 0;
  jest.spyOn(gateway.registers, 'get').mockImplementation((query) => {
    peak = Math.max(peak, ++inFlight);
    return get(query).finally(() => inFlight--);
  });
  expect((await gateway.sendWithToken('GET', url, { key })).status).toBe(200);
  expect(peak).toBe(32);
});

test('the caches of buckets and parsed policies are bounded', async () => {
  const { buckets } = gateway.store;
  const statement = { Sid: 'x'.repeat(100_000), Effect: 'Deny', Principal: '*', Action: '*', Resource: '*' };
  const policy = JSON.stringify({ Statement: [statement] });
  for (let i = 0; i < 90; i++) await buckets.create(`bucket-${i}`, { owner: 'root', policy }, true);
  const first = await buckets.get('bucket-0');
  const parsed = first.access.policy;
  expect(first.access.policy).toBe(parsed);
  for (let i = 1; i < 90; i++) expect((await buckets.get(`bucket-${i}`)).access.policy).toHaveLength(1);
  expect((await buckets.get('bucket-0')) === first).toBe(false);
  expect(first.access.policy).not.toBe(parsed);
  expect(first.access.policy).toEqual(parsed);
});

test('the cache of parsed bucket policies holds less than 50 MiB, at 185 bytes per character', async () => {
  const statement = {
    Sid: 'x'.repeat((10 * 2 ** 20) / 185),
    Effect: 'Deny',
    Principal: '*',
    Action: '*',
    Resource: '*',
  };
  const policy = JSON.stringify({ Statement: [statement] });
  const { buckets } = gateway.store;
  for (let i = 0; i < 5; i++) await buckets.create(`bucket-${i}`, { owner: 'root', policy }, true);
  const first = await buckets.get('bucket-0');
  const parsed = first.access.policy;
  for (let i = 1; i < 5; i++) expect((await buckets.get(`bucket-${i}`)).access.policy).toHaveLength(1);
  expect(first.access.policy).not.toBe(parsed);
});

test('ListParts and ListMultipartUploads reserve memory for a full page even with a lower limit', async () => {
  const id = /<UploadId>([^<]+)/.exec((await gateway.send('POST', '/files/a?uploads')).text)?.[1] ?? '';
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  await gateway.send('GET', `/files/a?max-parts=1&uploadId=${id}`);
  await gateway.send('GET', '/files?max-uploads=1&uploads');
  expect(acquire.mock.calls.map(([, bytes]) => bytes)).toEqual([1000, 1000].map(estimateListingBytes));
});

test.each([
  [4000, 200],
  [4100, 400],
])('a CORS rule that adds %i bytes to every response returns %i', async (length, status) => {
  const rule = `<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>`;
  const exposed = `<ExposeHeader>${'x'.repeat(length)}</ExposeHeader>`;
  const body = `<CORSConfiguration><CORSRule>${rule}${exposed}</CORSRule></CORSConfiguration>`;
  expect((await gateway.send('PUT', '/files?cors', { body })).status).toBe(status);
});

test.each([
  [10, 200],
  [11, 400],
])('%i CORS rules with 100 AllowedHeader values each return %i', async (count, status) => {
  const headers = '<AllowedHeader>a*</AllowedHeader>'.repeat(100);
  const rule = `<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>${headers}</CORSRule>`;
  const body = `<CORSConfiguration>${rule.repeat(count)}</CORSConfiguration>`;
  expect((await gateway.send('PUT', '/files?cors', { body })).status).toBe(status);
});

test('GET /v1/buckets omits folders once a bucket has used up its budget for policy evaluation', async () => {
  const { id, secret } = await gateway.addUser('anna');
  const prefixes = Array.from({ length: 50 }, (_, i) => `${i}/*`);
  const Condition = { StringLike: { 's3:prefix': prefixes }, StringNotLike: { 'aws:Referer': '*aab*' } };
  const policy = { Statement: { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition } };
  await gateway.send('PUT', '/v1/policies/slow', { body: JSON.stringify({ document: JSON.stringify(policy) }) });
  await gateway.send('PUT', '/v1/users/anna', { body: JSON.stringify({ policies: ['slow'] }) });
  const countFolders = async (referer: string): Promise<number | undefined> => {
    const response = await gateway.sendWithToken('GET', '/v1/buckets', {
      key: `${id}:${secret}`,
      headers: { referer },
    });
    return ((await response.json()) as BucketListJson).buckets[0]?.folders.length;
  };
  expect(await countFolders('a')).toBe(50);
  expect(await countFolders('a'.repeat(10_000))).toBeLessThan(15);
});
