/** The STS API, and temporary credentials in every kind of request. */
import { createHmac } from 'node:crypto';
import { request } from 'node:http';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import aws4 from 'aws4';
import { runCommandLine } from '../../../src/cli/commands/command-line.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { generateStsForm } from '../../support/fuzz-requests.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildPresignedQuery, buildSignedHeaders } from '../../support/sign-request.ts';
import { FakeAdapters, PROGRAM_OPTIONS } from '../../unit/cli/commands/fake-adapters.ts';

type Key = Credential & { readonly token?: string };
type Session = Required<Key>;

interface Result {
  readonly status: number;
  readonly text: string;
  /** "200", or the error code. */
  readonly outcome: string;
}

const FORM = { 'content-type': 'application/x-www-form-urlencoded' };
const ASSUME_ROLE = 'Action=AssumeRole&Version=2011-06-15';
const GET_IDENTITY = 'Action=GetCallerIdentity&Version=2011-06-15';
const auditLines: string[] = [];
let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start(undefined, undefined, (line) => auditLines.push(line));
  await gateway.send('PUT', '/data');
  for (const key of ['in/a', 'out/a']) await gateway.send('PUT', `/data/${key}`, { body: 'text' });
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => gateway.stop());

const getElement = (text: string, name: string): string => new RegExp(`<${name}>([^<]*)`).exec(text)?.[1] ?? '';
const buildPolicy = (Action: string, resource: string, Effect = 'Allow'): string =>
  JSON.stringify({ Statement: { Effect, Action, Resource: `arn:aws:s3:::${resource}` } });
const toTokenHeader = ({ token }: Key): Record<string, string> =>
  token === undefined ? {} : { 'x-amz-security-token': token };

async function send(target: string, init: RequestInit = {}): Promise<Result> {
  const response = await fetch(`http://${gateway.host}${target}`, init);
  const [{ status }, text] = [response, await response.text()];
  return { status, text, outcome: response.ok ? '200' : getElement(text, 'Code') || String(status) };
}

function sign({ id, secret, token }: Key, options: aws4.Request): { path: string; headers: Record<string, string> } {
  const credentials = { accessKeyId: id, secretAccessKey: secret, ...(token && { sessionToken: token }) };
  const { path = '', headers } = aws4.sign({ service: 'sts', host: gateway.host, path: '/', ...options }, credentials);
  return { path, headers: headers as Record<string, string> };
}

function callSts(key: Key, body: string): Promise<Result> {
  return send('/', { method: 'POST', body, headers: sign(key, { method: 'POST', body, headers: FORM }).headers });
}

async function assumeRole(key: Key, parameters: Record<string, string> = {}): Promise<Session> {
  const { text, outcome } = await callSts(key, `${ASSUME_ROLE}&${new URLSearchParams(parameters).toString()}`);
  expect(outcome).toBe('200');
  const [id = '', secret = '', token = ''] = ['AccessKeyId', 'SecretAccessKey', 'SessionToken'].map((name) =>
    getElement(text, name),
  );
  return { id, secret, token };
}

async function sendS3(key: Key, method: string, target: string, body = ''): Promise<string> {
  const { status, code } = await gateway.send(method, target, { credential: key, headers: toTokenHeader(key), body });
  return status < 300 ? '200' : (code ?? String(status));
}

function buildForm({ id, secret, token = '' }: Key, key: string): string {
  const conditions = [{ bucket: 'data' }, { key }, { 'x-amz-security-token': token }];
  const policy = btoa(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions }));
  const signature = createHmac('sha1', secret).update(policy).digest('base64');
  const fields = Object.entries({ key, AWSAccessKeyId: id, 'x-amz-security-token': token, policy, signature });
  const parts = fields.map(([name, value]) => `name="${name}"\r\n\r\n${value}`);
  parts.push(`name="file"; filename="a"\r\n\r\n${'x'.repeat(300_000)}`);
  return `${parts.map((part) => `--b\r\nContent-Disposition: form-data; ${part}\r\n`).join('')}--b--`;
}

type Upload = readonly [method: string, target: string, headers: Record<string, string>, body: string];

/** Each builds an upload to the bucket "data". */
const UPLOADS = {
  'Signature Version 4': (key, name) => {
    const fields = { method: 'PUT', host: gateway.host, path: `/data/${name}`, body: 'text' };
    return ['PUT', fields.path, buildSignedHeaders(key, { ...fields, headers: toTokenHeader(key) }), 'text'];
  },
  'a presigned URL': (key, name) => {
    const fields = { method: 'PUT', host: gateway.host, path: `/data/${name}` };
    const query = buildPresignedQuery(key, fields, { 'X-Amz-Security-Token': key.token });
    return ['PUT', `${fields.path}?${query}`, {}, 'text'];
  },
  'a Version 2 presigned URL': ({ id, secret, token }, name) => {
    const text = `PUT\n\n\n4000000000\nx-amz-security-token:${token}\n/data/${name}`;
    const Signature = createHmac('sha1', secret).update(text).digest('base64');
    const query = { AWSAccessKeyId: id, Expires: '4000000000', 'x-amz-security-token': token, Signature };
    return ['PUT', `/data/${name}?${new URLSearchParams(query).toString()}`, {}, 'text'];
  },
  'a POST form': (key, name) => [
    'POST',
    '/data',
    { 'content-type': 'multipart/form-data; boundary=b' },
    buildForm(key, name),
  ],
  'a /v1 bearer token': (key, name) => [
    'PUT',
    `/v1/objects/data/${name}`,
    { authorization: `Bearer ${key.id}:${key.secret}`, ...toTokenHeader(key) },
    'text',
  ],
} satisfies Record<string, (key: Session, name: string) => Upload>;

/** Sends three quarters of the body. */
function startUpload([method, target, headers, body]: Upload): { outcome: Promise<string>; finish: () => void } {
  const options = { method, headers: { ...headers, 'content-length': body.length }, agent: false };
  const pending = request(`http://${gateway.host}${target}`, options);
  const sentLength = Math.floor(body.length * 0.75);
  pending.write(body.slice(0, sentLength));
  const outcome = new Promise<string>((resolve) => {
    pending.on('error', () => resolve('closed'));
    pending.on('response', (response) => resolve((response.resume().statusCode ?? 500) < 300 ? 'stored' : 'rejected'));
    pending.setTimeout(15_000, () => resolve('open'));
  });
  return { outcome: outcome.finally(() => pending.destroy()), finish: () => pending.end(body.slice(sentLength)) };
}

function advanceServerClock(ms: number): void {
  jest.spyOn(NodeClock.prototype, 'wallNow').mockImplementation(() => (Date.now() + ms) as WallMs);
}

test.each(Object.entries(UPLOADS))('%s accepts a session within its policy and lifetime', async (kind, build) => {
  const upload = async (key: Session, name: string): Promise<string> => {
    const [method, target, headers, body] = build(key, name);
    return (await send(target, { method, headers, body: Buffer.from(body) })).outcome;
  };
  const expectError = (code: string, status = '401'): string => (kind.includes('/v1') ? status : code);
  const session = await assumeRole(ROOT_KEY, { Policy: buildPolicy('s3:PutObject', 'data/in/*') });
  expect(await upload(session, 'in/b')).toBe('200');
  expect(await upload(session, 'out/b')).toBe(expectError('AccessDenied', '403'));
  expect(await upload({ ...session, secret: 'wrong' }, 'in/b')).toBe(expectError('SignatureDoesNotMatch'));
  expect(await upload({ ...session, token: '' }, 'in/b')).toBe(expectError('InvalidAccessKeyId'));
  const { token } = await assumeRole(ROOT_KEY);
  expect(await upload({ ...session, token }, 'out/b')).toBe(expectError('InvalidToken'));
  expect(await upload({ ...ROOT_KEY, token }, 'in/b')).toBe(expectError('InvalidToken'));
  advanceServerClock(-880_000);
  const shortSession = await assumeRole(ROOT_KEY, { DurationSeconds: '900' });
  advanceServerClock(21_000);
  expect(await upload(shortSession, 'in/b')).toBe(expectError('ExpiredToken'));
  for (const secret of [session.token, session.secret, token]) expect(auditLines.join('')).not.toContain(secret);
});

test('the AWS SDK streams an upload with a session', async () => {
  const { id, secret, token } = await assumeRole(ROOT_KEY);
  const client = gateway.client(ROOT_KEY, {
    credentials: { accessKeyId: id, secretAccessKey: secret, sessionToken: token },
  });
  const Body = Readable.from([Buffer.from('text')]);
  await client.send(new PutObjectCommand({ Bucket: 'data', Key: 'streamed', Body, ContentLength: 4 }));
  client.destroy();
  expect((await gateway.send('GET', '/data/streamed')).text).toBe('text');
});

test('an upload in flight survives a recheck of its session', async () => {
  const policy = {
    Policy: buildPolicy('s3:PutObject', 'data/in/*'),
    'PolicyArns.member.1.arn': 'arn:aws:iam:::policy/readonly',
  };
  const session = await assumeRole(ROOT_KEY, policy);
  const find = jest.spyOn(gateway.sessions, 'find');
  const uploads = Object.values(UPLOADS).map((build) => startUpload(build(session, 'in/slow')));
  while (find.mock.calls.length < 2 * uploads.length) await sleep(20);
  await sleep(50);
  for (const { finish } of uploads) finish();
  expect(new Set(await Promise.all(uploads.map(({ outcome }) => outcome)))).toEqual(new Set(['stored']));
});

test('an upload in flight is rejected when its session expires or is revoked', async () => {
  const parent = await gateway.addUser('leaver', [{ resource: 'data/', permissions: ['write'] }]);
  const sessions = [await assumeRole(ROOT_KEY, { DurationSeconds: '900' }), await assumeRole(parent)];
  const find = jest.spyOn(gateway.sessions, 'find');
  const outcomes = sessions.flatMap((session) =>
    Object.values(UPLOADS).map((build) => startUpload(build(session, 'slow')).outcome),
  );
  while (find.mock.calls.length < outcomes.length) await sleep(20);
  await Promise.all(find.mock.results.map(({ value }) => value));
  await gateway.identities.deleteKey(parent.id);
  advanceServerClock(901_000);
  expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['rejected']));
});

test("a session has at most its parent's current permissions, including the limit of the parent key", async () => {
  await gateway.addUser('ann', [{ resource: 'data/', permissions: ['read'] }]);
  const limit = buildPolicy('s3:*', 'data/in/*');
  const parent = await gateway.identities.createKey('ann', { credential: null, expiresMs: null, policy: limit });
  const sessions = [await assumeRole(parent), await assumeRole(parent, { Policy: buildPolicy('s3:*', '*') })];
  for (const session of sessions) {
    expect(await sendS3(session, 'GET', '/data/in/a')).toBe('200');
    expect(await sendS3(session, 'PUT', '/data/in/a')).toBe('AccessDenied');
    expect(await sendS3(session, 'GET', '/data/out/a')).toBe('AccessDenied');
  }
  await gateway.identities.saveUser({ name: 'ann', grants: [], mayCreateBuckets: false, roles: [] }, 'any');
  for (const session of sessions) expect(await sendS3(session, 'GET', '/data/in/a')).toBe('AccessDenied');
});

test('PolicyArns and Policy form one limit, which denies everything once a named policy is deleted', async () => {
  await gateway.identities.policies.save({ name: 'outbox', document: buildPolicy('s3:GetObject', 'data/out/*') });
  const arns = { 'PolicyArns.member.1.arn': 'arn:aws:iam::000000000000:policy/outbox' };
  expect(await sendS3(await assumeRole(ROOT_KEY, arns), 'GET', '/data/in/a')).toBe('AccessDenied');
  const session = await assumeRole(ROOT_KEY, { ...arns, Policy: buildPolicy('s3:GetObject', 'data/in/*') });
  for (const key of ['in/a', 'out/a']) expect(await sendS3(session, 'GET', `/data/${key}`)).toBe('200');
  await gateway.identities.policies.delete('outbox');
  expect(await sendS3(session, 'GET', '/data/in/a')).toBe('AccessDenied');
});

test("even an administrator's session without a policy cannot create or export credentials", async () => {
  const session = await assumeRole(ROOT_KEY);
  await gateway.addUser('victim');
  expect((await callSts(session, ASSUME_ROLE)).outcome).toBe('AccessDenied');
  for (const [method, path] of [
    ['PUT', '/v1/users/mallory'],
    ['POST', '/v1/users/victim/keys'],
    ['POST', '/v1/config/export'],
    ['POST', '/v1/config/import'],
    ['PUT', '/v1/targets/elsewhere'],
  ] as const)
    expect([path, await sendS3(session, method, path, '{}')]).toEqual([path, '403']);
});

test('a policy that denies STS blocks AssumeRole', async () => {
  await gateway.addUser('bob');
  const policy = JSON.stringify({ Statement: { Effect: 'Deny', Action: 'sts:AssumeRole' } });
  const key = await gateway.identities.createKey('bob', { credential: null, expiresMs: null, policy });
  expect((await callSts(key, ASSUME_ROLE)).outcome).toBe('AccessDenied');
});

test('GetCallerIdentity names the user or the session, also in a presigned URL', async () => {
  const { text } = await callSts(ROOT_KEY, GET_IDENTITY);
  expect(text).toContain('<GetCallerIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">');
  expect(getElement(text, 'Arn')).toBe('arn:aws:iam::000000000000:user/root');
  const session = await assumeRole(ROOT_KEY, {
    RoleSessionName: 'job',
    RoleArn: 'any',
    PolicyArns: '',
    ExternalId: 'x',
    DurationSeconds: '',
    Tags: '',
  });
  const { path } = sign(session, { path: `/?${GET_IDENTITY}&X-Amz-Expires=60`, signQuery: true });
  expect(getElement((await send(path)).text, 'Arn')).toBe('arn:aws:sts::000000000000:assumed-role/root/job');
});

test('a presigned URL cannot be exchanged for credentials', async () => {
  const { path } = sign(ROOT_KEY, { path: `/?${ASSUME_ROLE}&X-Amz-Expires=60`, signQuery: true });
  expect((await send(path)).outcome).toBe('AccessDenied');
});

test('the signature must be for STS and must cover the body', async () => {
  const post = async (options: aws4.Request): Promise<string> => {
    const { headers } = sign(ROOT_KEY, { method: 'POST', body: ASSUME_ROLE, headers: FORM, ...options });
    return (await send('/', { method: 'POST', body: ASSUME_ROLE, headers })).outcome;
  };
  expect(await post({})).toBe('200');
  expect(await post({ service: 's3' })).toBe('IncompleteSignature');
  expect(await post({ body: ASSUME_ROLE.replace('Role', 'Rule') })).toBe('SignatureDoesNotMatch');
  const unsignedPayload = { ...FORM, 'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD' };
  expect(await post({ headers: unsignedPayload })).toBe('SignatureDoesNotMatch');
  const signedFor = (service: string, path: string): RequestInit =>
    sign(ROOT_KEY, { service, path, headers: unsignedPayload });
  expect((await send('/data/in/a', signedFor('sts', '/data/in/a'))).outcome).toBe('AuthorizationHeaderMalformed');
  const presignedForS3 = sign(ROOT_KEY, { service: 's3', path: `/?${ASSUME_ROLE}`, signQuery: true }).path;
  expect((await send(presignedForS3)).outcome).toBe('IncompleteSignature');
  // Version 2 covers no parameter, so this is also the signature of ListBuckets.
  const signature = createHmac('sha1', ROOT_KEY.secret).update('GET\n\n\n4000000000\n/').digest('base64');
  const query = `AWSAccessKeyId=${ROOT_KEY.id}&Expires=4000000000&Signature=${encodeURIComponent(signature)}`;
  expect((await send(`/?${query}`)).outcome).toBe('200');
  expect((await send(`/?${query}&${ASSUME_ROLE}`)).outcome).toBe('ValidationError');
  const date = new Date().toUTCString();
  const headerSignature = createHmac('sha1', ROOT_KEY.secret).update(`GET\n\n\n${date}\n/`).digest('base64');
  const headers = { date, authorization: `AWS ${ROOT_KEY.id}:${headerSignature}` };
  expect((await send(`/?${ASSUME_ROLE}`, { headers })).outcome).toBe('IncompleteSignature');
  expect((await send(`/?${ASSUME_ROLE}`)).outcome).toBe('MissingAuthenticationToken');
  expect((await callSts({ id: 'nobody', secret: 'x' }, ASSUME_ROLE)).outcome).toBe('InvalidClientTokenId');
});

test.each([
  ['Version=2011-06-15', 'MissingAction'],
  ['Action=GetSessionToken&Version=2011-06-15', 'InvalidAction'],
  ['Action=AssumeRole', 'ValidationError'],
  [`${ASSUME_ROLE}&Action=GetCallerIdentity`, 'ValidationError'],
  [`${ASSUME_ROLE}&SerialNumber=x`, 'ValidationError'],
  [`${ASSUME_ROLE}&policy=x`, 'ValidationError'],
  [`${ASSUME_ROLE}&DurationSeconds=1e3`, 'ValidationError'],
  [`${ASSUME_ROLE}&RoleSessionName=a/b`, 'ValidationError'],
  [`${ASSUME_ROLE}&Policy=%ff`, 'ValidationError'],
  [`${ASSUME_ROLE}&Policy=`, 'MalformedPolicyDocument'],
  [`${ASSUME_ROLE}&Policy=${buildPolicy('s3:Typo', '*')}`, 'MalformedPolicyDocument'],
  [`${ASSUME_ROLE}&PolicyArns=readonly`, 'ValidationError'],
  [`${ASSUME_ROLE}&PolicyArns.member.1.arn=readonly`, 'ValidationError'],
  [`${ASSUME_ROLE}&PolicyArns.member.11.arn=arn:aws:iam:::policy/readonly`, 'ValidationError'],
  [`${ASSUME_ROLE}&PolicyArns.member.1.arn=arn:aws:iam:::policy/missing`, 'MalformedPolicyDocument'],
])('%s is rejected with %s', async (body, code) => {
  expect(await callSts(ROOT_KEY, body)).toMatchObject({ status: 400, outcome: code });
});

test('the longest policy fits in a token, and longer inputs are rejected', async () => {
  const Policy = buildPolicy('s3:GetObject', 'data/in/*').padEnd(2048, '\n');
  expect(await sendS3(await assumeRole(ROOT_KEY, { Policy }), 'GET', '/data/in/a')).toBe('200');
  for (const suffix of [`Policy=${encodeURIComponent(Policy)}+`, `RoleArn=${'x'.repeat(90_000)}`])
    expect((await callSts(ROOT_KEY, `${ASSUME_ROLE}&${suffix}`)).outcome).toBe('ValidationError');
});

test('fuzzed parameters never cause a server error', async () => {
  const random = new SimRandom('sts');
  for (let i = 0; i < 100; i++) {
    const body = generateStsForm(random);
    expect([body, (await callSts(ROOT_KEY, body)).status < 500]).toEqual([body, true]);
  }
});

test('the CLI creates and uses a session, and the audit log names its parent', async () => {
  const run = async (token: string, ...args: string[]): Promise<string> => {
    const adapters = new FakeAdapters();
    const deps = { ...adapters.createDeps(), http: new NodeHttpClient({ bytesMax: 2 ** 20 }), clock: new NodeClock() };
    const environment = { DHT_URL: `http://${gateway.host}`, DHT_TOKEN: token };
    await runCommandLine(args, deps, { ...PROGRAM_OPTIONS, environment });
    return adapters.stdout + adapters.stderr;
  };
  auditLines.length = 0;
  const flags = ['--session-name', 'cli', '--policy', 'readonly', '--duration', '900', '--json'];
  const output = await run(`${ROOT_KEY.id}:${ROOT_KEY.secret}`, 'sts', 'assume-role', ...flags);
  const { AccessKeyId, SecretAccessKey, SessionToken, Expiration } = JSON.parse(output) as Record<string, string>;
  const token = [AccessKeyId, SecretAccessKey, SessionToken].join(':');
  expect(await run(token, 'sts', 'whoami')).toBe('arn:aws:sts::000000000000:assumed-role/root/cli\n');
  expect(await run(token, 'sts', 'assume-role')).toContain('cannot call AssumeRole. (AccessDenied)');
  expect(await run(token, 'rm', 'data/in/a')).toContain('DHT_ERR_FORBIDDEN');
  const session = { user: 'root', sessionName: 'cli', parentAccessKeyId: ROOT_KEY.id };
  expect(auditLines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
    { ...session, operation: 'AssumeRole', decision: 'allow', targetAccessKeyId: AccessKeyId, expiration: Expiration },
    { ...session, operation: 'AssumeRole', decision: 'deny', accessKeyId: AccessKeyId },
    { ...session, operation: 'DeleteObject', decision: 'deny', accessKeyId: AccessKeyId },
  ]);
  await gateway.addUser('eve');
  await gateway.identities.createKey('eve', { credential: { id: 'eve@x', secret: 'a:secret:key' }, expiresMs: null });
  expect(await run('eve@x:a:secret:key', 'sts', 'whoami')).toBe('arn:aws:iam::000000000000:user/eve\n');
});
