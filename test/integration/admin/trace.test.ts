/** GET /v1/trace. access-matrix.test.ts checks who may call it. */
import { get, type IncomingMessage } from 'node:http';
import { createInterface } from 'node:readline';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { MAX_WATCHERS } from '../../../src/api/trace/tracer.ts';
import { traceMessageSchema, type TraceMessage } from '../../../src/common/domain/status/trace.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { createTraceEntry } from '../../support/test-tracer.ts';
import { HttpFixture } from '../http-fixture.ts';

const ROOT = { id: 'rootkey', secret: 'root-secret' };
const ROOT_TOKEN = `${ROOT.id}:${ROOT.secret}`;
const SECRET = 'TOPSECRET';
let fixture: HttpFixture;

/** Shortens the intervals of polls and access checks. */
class FastClock extends NodeClock {
  override after(delayMs: number, callback: () => void): ReturnType<NodeClock['after']> {
    return super.after(delayMs === 250 || delayMs === 2_000 ? 10 : delayMs, callback);
  }
}

async function call(line: string, token: string | null = ROOT_TOKEN, init: RequestInit = {}): Promise<string> {
  const [method = '', path = ''] = line.split(' ');
  const headers = { ...(token !== null && { authorization: `Bearer ${token}` }), ...(init.headers as object) };
  return await (await fetch(`http://127.0.0.1:${fixture.port}${path}`, { ...init, method, headers })).text();
}

async function addUser(user: object, statement?: object, key: object = {}): Promise<string> {
  const document = JSON.stringify({ Statement: [statement] });
  if (statement) await call('PUT /v1/policies/own', ROOT_TOKEN, { body: JSON.stringify({ document }) });
  const body = JSON.stringify({ ...user, policies: statement ? ['own'] : [] });
  await call('PUT /v1/users/anna', ROOT_TOKEN, { body });
  const text = await call('POST /v1/users/anna/keys', ROOT_TOKEN, { body: JSON.stringify(key) });
  const { accessKey, secretKey } = JSON.parse(text) as { accessKey: string; secretKey: string };
  return `${accessKey}:${secretKey}`;
}

function open(query = '', token = ROOT_TOKEN): Promise<IncomingMessage> {
  const options = { agent: false, headers: { authorization: `Bearer ${token}` } };
  return new Promise((resolve) => get(`http://127.0.0.1:${fixture.port}/v1/trace?${query}`, options, resolve));
}

async function readUntil(stream: IncomingMessage, isLast: (message: TraceMessage) => boolean): Promise<TraceMessage[]> {
  const messages: TraceMessage[] = [];
  for await (const line of createInterface(stream)) {
    if (!line.startsWith('data: ')) continue;
    const message = traceMessageSchema.parse(JSON.parse(line.slice('data: '.length)));
    messages.push(message);
    if (isLast(message)) break;
  }
  return messages;
}

/** Returns the first message of a trace that is open during `send`. */
async function traceOne(send: () => Promise<unknown>, query = ''): Promise<TraceMessage | undefined> {
  const stream = await open(query);
  await send();
  return (await readUntil(stream, () => true))[0];
}

beforeEach(async () => {
  fixture = await HttpFixture.start({ rootKey: ROOT, clock: new FastClock() });
  await call('PUT /vault');
  await call('PUT /vault/a', ROOT_TOKEN, { body: 'hello' });
});

afterEach(() => {
  fixture.tracer.stop();
  return fixture.stop();
});

test('an entry describes the request and its response', async () => {
  expect(await traceOne(() => call('GET /vault/a?versionId=null'))).toMatchObject({
    ...{ node: 'self:7400', operation: 'GetObject', path: '/vault/a', query: 'versionId=null', user: 'root' },
    ...{ status: 200, sentBytes: 5, responseHeaders: { 'content-length': '5' } },
  });
});

test.each([
  'errors=true',
  'status=200,4xx&method=delete',
  'operation=deletebucketpolicy',
  'bucket=other',
  'path=oth*r',
  'user=nobody',
])('the filter %s skips other requests', async (query) => {
  const send = () => call('GET /vault/a').then(() => call('DELETE /other?policy', 'nobody:wrong-secret'));
  const stream = await open(query);
  await send();
  fixture.tracer.feed.record(createTraceEntry({ user: 'nobody', path: '/other' }));
  expect(await readUntil(stream, () => true)).toMatchObject([{ path: '/other' }]);
});

const DENY_READ = { Effect: 'Deny', Action: 's3:GetObject', Resource: 'arn:aws:s3:::vault/*' };
const ONLY_WRITE = JSON.stringify({ Statement: [{ ...DENY_READ, Effect: 'Allow', Action: 's3:PutObject' }] });

test.each([
  ['s3:GetObject is not allowed by any policy', () => addUser({})],
  ['s3:GetObject is denied by a policy of the user', () => addUser({}, DENY_READ)],
  ['by the inline policy', () => addUser({ roles: ['admin'] }, undefined, { policy: ONLY_WRITE })],
  ['Invalid credentials', () => Promise.resolve(`${ROOT.id}:wrong-secret`)],
  [
    's3:GetObject is denied by the bucket policy',
    async () => {
      const body = JSON.stringify({ Statement: [{ ...DENY_READ, Principal: '*' }] });
      await call('PUT /vault?policy', ROOT_TOKEN, { body });
      return await addUser({});
    },
  ],
])('a denial has the reason "%s"', async (reason, createToken) => {
  const token = await createToken();
  for (const path of ['/vault/a', '/v1/objects/vault/a'])
    expect(await traceOne(() => call(`GET ${path}`, token))).toMatchObject({ reason: expect.stringContaining(reason) });
});

test('no entry contains a secret or a signature', async () => {
  const stream = await open('all=true');
  const presigned = buildPresignedQuery(ROOT, { method: 'GET', host: `127.0.0.1:${fixture.port}`, path: '/vault/a' });
  const names = ['authorization', 'cookie', 'referer', 'x-amz-security-token', 'x-amz-meta-note', 'x-new'];
  for (const prefix of ['x-amz', 'x-amz-copy-source']) names.push(`${prefix}-server-side-encryption-customer-key`);
  const form = new FormData();
  const conditions = [{ 'x-amz-server-side-encryption-customer-key': SECRET }];
  form.set('key', 'a');
  form.set('policy', btoa(JSON.stringify({ expiration: '2100-01-01T00:00:00Z', conditions })));
  form.set('file', new Blob([SECRET]));
  await call(`GET /vault/a?${presigned}`, null);
  await call(`GET /vault/a${encodeURIComponent(`?${presigned}`)}`, null);
  await call(`GET /vault?prefix=a?X-Amz-Signature=${SECRET}&${SECRET}&policy=${SECRET}`);
  await call(`GET /vault?unknown=${SECRET}`);
  await call('GET /vault/a', null, { headers: Object.fromEntries(names.map((name) => [name, SECRET])) });
  await call(`POST /?Action=AssumeRoleWithWebIdentity&Version=2011-06-15&WebIdentityToken=${SECRET}`, null);
  await call(`GET /%3FAction=AssumeRoleWithWebIdentity&WebIdentityToken=${SECRET}`, null);
  await call('POST /vault', ROOT_TOKEN, { body: form });
  await call('GET /v1/openapi.json', null, { headers: { referer: `http://a/${SECRET}`, 'sec-fetch-site': 'a' } });
  await call('GET /last');
  const text = JSON.stringify(await readUntil(stream, (message) => 'path' in message && message.path === '/last'));
  expect(text).toContain('Policy Condition failed');
  expect(text).toContain('Cross-site request');
  expect(text).not.toMatch(new RegExp(`${SECRET}|${ROOT.secret}|${presigned.slice(-64)}`));
});

test('text that a terminal would interpret is percent-encoded', async () => {
  const path = '/vault/%1B%0A%C2%9B%E2%80%AE';
  expect(await traceOne(() => call(`GET ${path}%C3%A4`))).toMatchObject({ path: `${path}ä` });
});

test("a Deny of listing confines an administrator's trace to the other buckets", async () => {
  const denial = { Effect: 'Deny', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::vault' };
  const token = await addUser({ roles: ['admin'] }, denial);
  const streams = await Promise.all(['', 'bucket=vault', 'bucket=other'].map((query) => open(query, token)));
  expect(streams.map(({ statusCode }) => statusCode)).toEqual([403, 403, 200]);
});

test('the trace of a former administrator ends', async () => {
  const stream = await open('', await addUser({ roles: ['admin'] }));
  const whenClosed = new Promise((resolve) => stream.on('error', resolve).resume());
  await call('PUT /v1/users/anna', ROOT_TOKEN, { body: '{"roles":["viewer"]}' });
  expect(await whenClosed).toMatchObject({ code: 'ECONNRESET' });
});

test('the audit log records a trace although it omits reads', async () => {
  await open();
  expect(fixture.auditLines.at(-1)).toContain('"operation":"TraceRequests"');
});

test('the number of watchers is limited, and one that leaves frees its slot', async () => {
  const streams = await Promise.all(Array.from({ length: MAX_WATCHERS }, () => open()));
  expect((await open()).statusCode).toBe(503);
  streams[0]?.destroy();
  while ((await open()).statusCode !== 200);
});

test('a watcher that does not read is told how many entries it has lost', async () => {
  const stream = await open();
  const [batches, batchSize] = [100, 20];
  for (let i = 0; i < batches; i++) {
    for (let j = 0; j < batchSize; j++) fixture.tracer.feed.record(createTraceEntry({ path: '/a'.repeat(6_000) }));
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  let total = 0;
  const messages = await readUntil(stream, (message) => {
    total += message.kind === 'notice' ? (message.count ?? 0) : 1;
    return total >= batches * batchSize;
  });
  expect(total).toBe(batches * batchSize);
  expect(messages).toContainEqual(expect.objectContaining({ code: 'dropped' }));
});

test('an entry names the host and the drive that served it', async () => {
  expect(await traceOne(() => call('GET /vault/a'))).toMatchObject({ host: 'self', drive: 'self:/d1' });
});

test('a stopping node ends its traces', async () => {
  const stream = await open();
  fixture.tracer.stop();
  expect(await readUntil(stream, () => true)).toEqual([]);
});
