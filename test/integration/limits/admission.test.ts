/** Whom a request is charged to, and what clients that withhold their bodies can take from others. */
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { Agent, request, type ClientRequest } from 'node:http';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import aws4 from 'aws4';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { UploadQueue } from '../../../src/api/http/admission/upload-queue.ts';
import { MemoryBudget } from '../../../src/api/http/admission/memory-budget.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { USER_PERMISSIONS } from '../../../src/common/domain/identity/permissions.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { encodeForm, FORM_TYPE } from '../../support/raw-request.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const CAPACITY = 16;
const SHARE = 12;
const UPLOAD_SHARE = 6;
const LARGE = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);
const ROOT = { id: 'root', secret: 'secret-of-the-root-key' };
const ANNA = { id: 'anna', secret: 'secret-of-anna' };
const ANNAS_OTHER_KEY = { id: 'anna-2', secret: 'other-secret-of-anna' };
const BERT = { id: 'bert', secret: 'secret-of-bert' };
const UNPRIVILEGED = Array.from({ length: 6 }, (_, i) => ({ id: `user-${i}`, secret: `secret-of-user-${i}` }));
const STS_FORM = { 'content-type': 'application/x-www-form-urlencoded' };
const CONSOLE = { 'x-console': '1', 'content-type': 'application/json' };

type Headers = Readonly<Record<string, string>>;

interface Call {
  readonly line: string;
  readonly headers?: Headers;
  readonly body?: string;
  readonly port?: 'port' | 'adminPort' | 'consolePort';
  /** The last byte of the source address. */
  readonly from?: number;
  readonly agent?: Agent;
}

let fixture: HttpFixture;
let openRequests: ClientRequest[];
let onQueued: () => void;

const QUEUED = -1;
const acquireUploadSlot = Reflect.get(UploadQueue.prototype, 'acquire');
jest.spyOn(UploadQueue.prototype, 'acquire').mockImplementation(function (this: UploadQueue, ...args) {
  const slot = acquireUploadSlot.apply(this, args);
  if (slot instanceof Promise) onQueued();
  return slot;
});

async function start(options: Parameters<typeof HttpFixture.start>[0]): Promise<void> {
  // No request ever counts as slow, as if each had just reconnected.
  const clock = new NodeClock();
  const startedAt = clock.monotonicNow();
  clock.monotonicNow = () => startedAt;
  const limits = { connectionsMax: 1000, requestsMax: CAPACITY, operationsMax: CAPACITY, uploadsMax: 8 };
  fixture = await HttpFixture.start({ ...limits, clock, ...options });
}

beforeEach(async () => {
  openRequests = [];
  await start({ rootKey: ROOT });
  const { identities } = fixture;
  for (const credential of [ANNA, BERT, ...UNPRIVILEGED]) {
    const isWriter = credential === ANNA || credential === BERT;
    const grants = isWriter ? [{ resource: '', permissions: USER_PERMISSIONS }] : [];
    const roles = isWriter ? (['viewer'] as const) : [];
    await identities.saveUser({ name: credential.id, grants, mayCreateBuckets: false, roles }, 'create');
    await identities.createKey(credential.id, { credential, expiresMs: null });
  }
  await identities.createKey(ANNA.id, { credential: ANNAS_OTHER_KEY, expiresMs: null });
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:PutObject', Resource: 'arn:aws:s3:::public/*' }];
  for (const bucket of ['photos', 'public']) await send({ line: `PUT /${bucket}`, headers: bearer(ROOT) });
  const body = JSON.stringify({ Version: '2012-10-17', Statement });
  expect(await send({ line: 'PUT /public?policy', headers: bearer(ROOT), body })).toBe(204);
});

afterEach(async () => {
  for (const open of openRequests) open.destroy();
  await fixture.stop();
});

const bearer = ({ id, secret }: Credential): Headers => ({ authorization: `Bearer ${id}:${secret}` });
const getHost = (): string => `127.0.0.1:${fixture.port}`;

/**
 * Resolves to the status, to 0 if the connection was closed, to 100 once the server waits for a withheld body, or to
 * QUEUED once the request waits for an upload slot.
 */
function send({ line, headers, body = '', port = 'port', from = 1, agent }: Call, withholdsBody = false) {
  const [method, path] = line.split(' ');
  const framing = { 'content-length': String(body.length), ...(body !== '' && { expect: '100-continue' }) };
  const target = { host: '127.0.0.1', port: fixture[port], localAddress: `127.0.0.${from}`, agent: agent ?? false };
  const outgoing = request({ ...target, method, path, headers: { ...headers, ...framing } });
  openRequests.push(outgoing);
  return new Promise<number>((resolve) => {
    onQueued = () => resolve(QUEUED);
    outgoing.on('continue', () => (withholdsBody ? resolve(100) : outgoing.end(body)));
    outgoing.on('response', (response) => response.resume().on('end', () => resolve(response.statusCode ?? 0)));
    outgoing.on('error', () => resolve(0));
    if (body === '') outgoing.end();
  });
}

/** Announces bodies one after the other, and returns how many of them the server waits for. */
async function stall(count: number, createCall: (index: number) => Call): Promise<number> {
  let waitingCount = 0;
  for (let i = 0; i < count; i++) if ((await send(createCall(i), true)) === 100) waitingCount++;
  return waitingCount;
}

const upload = (key: Credential, body = LARGE): Call => ({ line: 'PUT /photos/a', headers: bearer(key), body });

function presignUpload(key: Credential, path = '/photos/a'): Call {
  const query = buildPresignedQuery(key, { method: 'PUT', host: getHost(), path });
  return { line: `PUT ${path}?${query}`, body: LARGE };
}

function signForm({ id, secret }: Credential): Call {
  const conditions = [{ bucket: 'photos' }, { key: 'a' }];
  const policy = Buffer.from(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions })).toString('base64');
  const signature = createHmac('sha1', secret).update(policy).digest('base64');
  const body = encodeForm(Object.entries({ key: 'a', AWSAccessKeyId: id, policy, signature }), 'f', LARGE);
  return { line: 'POST /photos', headers: { 'content-type': FORM_TYPE }, body };
}

function signSts({ id, secret }: Credential): Call {
  const body = 'Action=GetCallerIdentity&Version=2011-06-15';
  const unsigned = { method: 'POST', host: getHost(), body, service: 'sts', headers: { ...STS_FORM } };
  const signed = aws4.sign(unsigned, { accessKeyId: id, secretAccessKey: secret }).headers as Headers;
  return { line: 'POST /', headers: signed, body };
}

const createKey = (key: Credential): Call => ({
  line: `POST /v1/users/${key.id}/keys`,
  headers: bearer(key),
  body: '{}',
});
const listBuckets = (key: Credential): Call => ({ line: 'GET /v1/buckets', headers: bearer(key) });

// Only Linux routes all of 127.0.0.0/8.
(process.platform === 'linux' ? describe : describe.skip)('with many addresses', () => {
  const asUser = (i: number): Headers => bearer(UNPRIVILEGED[i % UNPRIVILEGED.length] ?? ANNA);
  const form = { 'content-type': FORM_TYPE };

  describe.each<[string, (index: number) => Pick<Call, 'line' | 'headers'>]>([
    ['STS forms', () => ({ line: 'POST /', headers: STS_FORM })],
    ["STS forms that name a user's key", () => signSts({ ...ANNA, secret: 'wrong' })],
    ['POST Object forms', () => ({ line: 'POST /photos', headers: form })],
    ['anonymous DeleteObjects', () => ({ line: 'POST /photos?delete' })],
    [
      'POST Object forms of users without permissions',
      (i) => ({ line: 'POST /photos', headers: { ...asUser(i), ...form } }),
    ],
    ['DeleteObjects of users without permissions', (i) => ({ line: 'POST /photos?delete', headers: asUser(i) })],
    [
      '/v1 forms of users without permissions',
      (i) => ({ line: 'POST /v1/objects', headers: { ...asUser(i), ...form } }),
    ],
  ])('withheld %s', (_name, createCall) => {
    test('take nothing from users, POST policies, STS or a public bucket', async () => {
      const attack = (): Promise<number> => stall(20, (i) => ({ ...createCall(i), body: LARGE, from: 10 + (i % 7) }));
      await attack();
      expect(await send(signSts(ANNA))).toBe(200);
      await attack();
      expect(await send(signForm(ANNA))).toBe(204);
      await attack();
      expect(await send({ line: 'PUT /public/a', body: LARGE })).toBe(200);
      await attack();
      expect(await stall(CAPACITY, () => upload(ANNA))).toBe(UPLOAD_SHARE);
    });
  });

  test('anonymous uploads to a public bucket share one cap', async () => {
    expect(await stall(20, (i) => ({ line: 'PUT /public/a', body: LARGE, from: 10 + i }))).toBe(UPLOAD_SHARE);
    expect(await send(upload(ANNA))).toBe(200);
  });

  test("a signer's presigned URLs and POST policies share one cap, apart from the signer", async () => {
    expect(await stall(CAPACITY, (i) => ({ ...presignUpload(ANNA, `/photos/${i}`), from: 10 + i }))).toBe(UPLOAD_SHARE);
    expect(await send(signForm(ANNAS_OTHER_KEY))).toBe(503);
    expect(await send(signForm(BERT))).toBe(204);
    expect(await send(upload(ANNA))).toBe(200);
  });

  test.each<[string, (link: Call, index: number) => Call]>([
    ['one link at the same address', (link) => link],
    ['one link at many addresses', (link, i) => ({ ...link, from: 10 + i })],
    ['many links at one address', (_link, i) => ({ ...presignUpload(ANNA, `/photos/${i}`), from: 10 })],
  ])('%s cannot block the links of other visitors', async (_name, createCall) => {
    const link = presignUpload(ANNA, '/photos/held');
    await stall(CAPACITY, (i) => createCall(link, i));
    expect(await send(presignUpload(ANNA))).toBe(200);
    expect(await send(signForm(ANNA))).toBe(204);
  });

  test('without authentication, each address has a full share', async () => {
    await fixture.stop();
    await start({});
    const put = (from: number): Call => ({ line: 'PUT /v1/objects/a', body: LARGE, from });
    expect(await stall(CAPACITY, () => put(10))).toBe(UPLOAD_SHARE);
    expect(await send(put(11))).toBe(201);
  });

  test.each([1, 7, 40])('withheld sign-ins from %i addresses do not prevent a sign-in', async (addressCount) => {
    const body = JSON.stringify({ accessKey: ROOT.id, secretKey: ROOT.secret });
    const signIn: Call = { line: 'POST /session', port: 'consolePort', headers: CONSOLE, body };
    await stall(40, (i) => ({ ...signIn, from: 1 + (i % addressCount) }));
    expect(await send(signIn)).toBe(200);
  });
});

test("withheld STS forms from a user's own address do not prevent its STS call", async () => {
  await stall(40, () => signSts(BERT));
  expect(await send(signSts(ANNA))).toBe(200);
});

test('requests that wait for a body before authorization are bounded', async () => {
  await stall(40, () => signSts(BERT));
  expect(await fixture.readMetric('dht_gateway_inflight_requests')).toBeLessThanOrEqual(SHARE);
});

test('all access keys of a user have one share', async () => {
  expect(await stall(CAPACITY, (i) => upload(i % 2 === 0 ? ANNA : ANNAS_OTHER_KEY, 'x'))).toBe(SHARE);
  expect(await send(upload(BERT, 'x'))).toBe(200);
});

test('the fields of a POST policy count toward the memory of its client', async () => {
  const canResize = jest.spyOn(MemoryBudget.prototype, 'canResize');
  const form = signForm(ANNA);
  const padding = `--b\r\nContent-Disposition: form-data; name="x-ignore-a"\r\n\r\n${'a'.repeat(5000)}\r\n`;
  expect(await send({ ...form, body: `${padding}${form.body}` })).toBe(204);
  expect(canResize.mock.calls[1]?.[0].client.groups[0]).toMatch(/^presigned /);
  canResize.mockRestore();
});

test("a request is not charged to its connection's previous user", async () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  await stall(CAPACITY, () => upload(ANNA, 'x'));
  expect(await send({ line: 'GET /photos', headers: bearer(ANNA), agent })).toBe(503);
  expect(await send({ line: 'PUT /public/a', body: 'x', agent })).toBe(200);
  agent.destroy();
});

test('a request is authorized before it needs a slot', async () => {
  await stall(CAPACITY, () => ({ line: 'PUT /public/a', body: 'x' }));
  expect(await send({ line: 'PUT /public/a', body: 'x' })).toBe(503);
  expect(await send({ line: 'PUT /photos/a', body: 'x' })).toBe(403);
});

test.each<[string, Call]>([
  ['DeleteObjects', { line: 'POST /photos?delete', body: '<Delete><Object><Key>a</Key></Object></Delete>' }],
  [
    'a /v1 form',
    { line: 'POST /v1/objects?prefix=photos/', headers: { 'content-type': FORM_TYPE }, body: encodeForm([]) },
  ],
  ['a /v1 listing', { line: 'GET /v1/objects?prefix=photos/' }],
  ['ListBuckets', { line: 'GET /' }],
])('%s needs a slot once it is authorized', async (_name, call) => {
  await stall(CAPACITY, () => upload(ANNA, 'x'));
  expect(await send({ ...call, headers: { ...call.headers, ...bearer(ANNA) } })).toBe(503);
});

test('uploads beyond the share wait, but leave request slots for reads', async () => {
  await stall(UPLOAD_SHARE, () => upload(ANNA));
  const stalled = openRequests.at(-1);
  for (let i = 0; i < 4; i++) expect(await send(upload(ANNA))).toBe(QUEUED);
  const responses = openRequests.slice(-4).map((queued) => once(queued, 'response'));
  expect(await send(upload(ANNA))).toBe(503);
  expect(await send({ line: 'GET /photos', headers: bearer(ANNA) })).toBe(200);
  expect(await send(upload(BERT))).toBe(200);
  stalled?.destroy();
  for (const [response] of await Promise.all(responses)) expect(response).toMatchObject({ statusCode: 200 });
});

test('an upload whose client gave up while it waited is not stored', async () => {
  // A real write syncs the body first, and the socket is read to its end meanwhile.
  fixture.node.registers.interceptUpdate = (_request, apply) => sleep(50).then(apply);
  await stall(UPLOAD_SHARE, () => upload(ANNA));
  const stalled = openRequests.at(-1);
  const head = `PUT /photos/abandoned HTTP/1.1\r\nHost: ${getHost()}\r\nContent-Length: ${LARGE.length}\r\n`;
  const socket = connect(fixture.port, '127.0.0.1').resume();
  await new Promise<void>((resolve) => {
    onQueued = resolve;
    socket.end(`${head}Authorization: Bearer ${ANNA.id}:${ANNA.secret}\r\n\r\n${LARGE}`);
  });
  stalled?.destroy();
  await once(socket, 'close');
  expect(await send({ line: 'HEAD /photos/abandoned', headers: bearer(ANNA) })).toBe(404);
});

test('a copy that has waited finds that its source is gone', async () => {
  await send(upload(ANNA));
  await stall(UPLOAD_SHARE, () => upload(ANNA));
  const stalled = openRequests.at(-1);
  const headers = { ...bearer(ANNA), 'x-amz-copy-source': 'photos/a' };
  expect(await send({ line: 'PUT /photos/b', headers })).toBe(QUEUED);
  const responses = openRequests.slice(-1).map((queued) => once(queued, 'response'));
  await send({ line: 'DELETE /photos/a', headers: bearer(BERT) });
  stalled?.destroy();
  expect(await Promise.all(responses)).toMatchObject([[{ statusCode: 404 }]]);
});

test('a large copy takes an upload slot', async () => {
  await send(upload(ANNA));
  await stall(UPLOAD_SHARE, () => upload(ANNA));
  const copy = (key: Credential): Call => ({
    line: 'PUT /photos/b',
    headers: { ...bearer(key), 'x-amz-copy-source': 'photos/a' },
  });
  expect(await send(copy(ANNA))).toBe(QUEUED);
  expect(await send(copy(BERT))).toBe(200);
});

describe('JSON operations', () => {
  test('take slots per client', async () => {
    expect(await stall(CAPACITY, () => createKey(ANNA))).toBe(SHARE);
    expect(await send(listBuckets(ANNAS_OTHER_KEY))).toBe(503);
    expect(await send(listBuckets(BERT))).toBe(200);
  });

  test('of an administrator, status and probes are served while other users hold every slot', async () => {
    for (const key of UNPRIVILEGED) await stall(CAPACITY, () => createKey(key));
    expect(await send(listBuckets(BERT))).toBe(503);
    expect(await send(listBuckets(ROOT))).toBe(200);
    expect(await send({ line: 'GET /v1/ring', port: 'adminPort', headers: bearer(BERT) })).toBe(200);
    expect(await send({ line: 'GET /minio/health/live' })).toBe(200);
  });

  test('that the console relays take slots too', async () => {
    const body = JSON.stringify({ accessKey: ROOT.id, secretKey: ROOT.secret });
    const url = `http://127.0.0.1:${fixture.consolePort}/session`;
    const response = await fetch(url, { method: 'POST', headers: CONSOLE, body });
    const headers = { ...CONSOLE, cookie: response.headers.get('set-cookie')?.split(';')[0] ?? '' };
    const line = 'PUT /gateway/v1/buckets/photos/quota';
    expect(await stall(CAPACITY, () => ({ line, port: 'consolePort', headers, body: '{}' }))).toBe(SHARE);
  });
});
