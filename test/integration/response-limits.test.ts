/** Memory limits for responses that are fully buffered. */
import { once } from 'node:events';
import { request, ServerResponse, type ClientRequest, type IncomingMessage } from 'node:http';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { RequestContext } from '../../src/api/http/request-context.ts';
import { ResponseMemory } from '../../src/api/http/response-memory.ts';
import { authorizeOwner } from '../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway } from '../support/s3-gateway.ts';

const MIB = 2 ** 20;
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

/** Reserves all but 20 KiB of the client's share of the gateway's response memory. */
async function exhaustClientMemory(): Promise<void> {
  await gateway.send('PUT', '/files/medium', { body: 'x'.repeat(30_000) });
  const reserve = jest.spyOn(ResponseMemory.prototype, 'reserve');
  await gateway.send('GET', '/files/medium');
  (reserve.mock.contexts[0] as ResponseMemory).reserve('', 96 * MIB - 20 * 1024);
}

test('one client can reserve at most three quarters of the response memory', () => {
  const memory = new ResponseMemory();
  memory.reserve('a', 96 * MIB);
  expect(() => memory.reserve('a', 1)).toThrow('Too many large responses');
  memory.reserve('b', 24 * MIB);
  memory.release('a', 96 * MIB);
  memory.reserve('a', 78 * MIB);
});

test('a buffered response does not keep the rest of the object or a Buffer pool slab in memory', async () => {
  await gateway.send('PUT', '/files/medium', { body: 'x'.repeat(100_000) });
  const end = jest.spyOn(ServerResponse.prototype, 'end');
  expect((await gateway.send('GET', '/files/medium', { headers: { range: 'bytes=1-1000' } })).status).toBe(206);
  expect((await gateway.send('GET', '/files/missing')).status).toBe(404);
  const bodies = end.mock.calls.map(([body]) => body as Buffer);
  expect(bodies.map((body) => body.buffer.byteLength - body.length)).toEqual([0, 0]);
});

test("listings are rejected while a client's unread responses exceed its memory limit", async () => {
  // Each escaped quote takes six bytes, so a page is 6 MB, which exceeds the kernel's socket buffers.
  const quotes = '%22'.repeat(1000);
  for (let i = 0; i < 1000; i++) await gateway.sendWithToken('PUT', `/files/${quotes}${i}`, { key });
  const pendingRequests: ClientRequest[] = [];
  try {
    let status: number | undefined = 200;
    while (status === 200 && pendingRequests.length < 30) {
      const pendingRequest = request(`http://${gateway.host}/files`, {
        headers: { authorization: `Bearer ${key}` },
        agent: false,
      });
      pendingRequests.push(pendingRequest);
      status = ((await once(pendingRequest.end(), 'response')) as [IncomingMessage])[0].statusCode;
    }
    expect(status).toBe(503);
    expect((await gateway.send('GET', '/files?max-keys=1')).status).toBe(200);
  } finally {
    for (const pendingRequest of pendingRequests) pendingRequest.destroy();
  }
  while ((await gateway.send('GET', '/files')).status === 503);
}, 120_000);

test('the memory limit applies to GetObject, listings and DeleteObjects', async () => {
  for (let i = 0; i < 25; i++) {
    await gateway.send('PUT', `/files/${'k'.repeat(1000)}${i}`);
    await gateway.send('POST', `/files/${'k'.repeat(1000)}${i}?uploads`);
  }
  await exhaustClientMemory();
  for (const target of ['/files/medium', '/files?versions', '/files?uploads'])
    expect((await gateway.send('GET', target)).code).toBe('SlowDown');
  expect((await gateway.sendWithToken('GET', '/v1/objects?prefix=files/', { key })).status).toBe(503);
  const body = `<Delete>${`<Object><Key>${'k'.repeat(1000)}</Key></Object>`.repeat(25)}</Delete>`;
  expect((await gateway.send('POST', '/files?delete', { body })).code).toBe('SlowDown');
}, 60_000);

test('the response to a /v1 form upload counts against the memory limit, even if every file is denied', async () => {
  const { id, secret } = await gateway.addUser('anna');
  await exhaustClientMemory();
  const body = new FormData();
  for (let i = 0; i < 50; i++) body.append('file', new Blob([]), `${'k'.repeat(1000)}${i}`);
  const response = await gateway.sendWithToken('POST', '/v1/objects', { key: `${id}:${secret}`, body });
  expect(await response.json()).toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
});

test('an error response echoes only a limited amount of client input', async () => {
  const response = await gateway.sendWithToken('GET', `/files/${'&'.repeat(15_000)}`);
  const text = await response.text();
  expect(text).toContain('KeyTooLongError');
  expect(text.length).toBeLessThan(16 * 1024);
});

test("limits each user's incomplete JSON request bodies without blocking other users", async () => {
  const { id, secret } = await gateway.addUser('anna');
  const path = '/v1/buckets/files/quota';
  const headers = { authorization: `Bearer ${id}:${secret}`, 'content-length': 2, expect: '100-continue' };
  const pendingRequests: ClientRequest[] = [];
  try {
    let status: number | undefined = 100;
    while (status === 100 && pendingRequests.length < 60) {
      const pendingRequest = request(`http://${gateway.host}${path}`, { method: 'PUT', headers, agent: false });
      pendingRequests.push(pendingRequest.on('error', () => undefined));
      status = await new Promise((resolve) => {
        pendingRequest.on('continue', () => resolve(100)).on('response', ({ statusCode }) => resolve(statusCode));
      });
    }
    expect(status).toBe(503);
    expect((await gateway.sendWithToken('PUT', path, { key, body: '{"objects":5}' })).status).toBe(200);
  } finally {
    for (const pendingRequest of pendingRequests) pendingRequest.destroy();
  }
  while ((await gateway.sendWithToken('PUT', path, { key: `${id}:${secret}`, body: '{}' })).status === 503);
}, 60_000);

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

test('ListParts and ListMultipartUploads reserve memory for a full page even with a lower limit', async () => {
  const id = /<UploadId>([^<]+)/.exec((await gateway.send('POST', '/files/a?uploads')).text)?.[1] ?? '';
  const runListing = jest.spyOn(RequestContext.prototype, 'runListing');
  await gateway.send('GET', `/files/a?max-parts=1&uploadId=${id}`);
  await gateway.send('GET', '/files?max-uploads=1&uploads');
  expect(runListing.mock.calls.map(([entryCount]) => entryCount)).toEqual([1000, 1000]);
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
