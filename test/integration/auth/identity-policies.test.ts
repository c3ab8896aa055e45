/** Identity policies, groups and inline policies, from the /v1 routes to their effect on S3 and /v1 requests. */
import { hash } from 'node:crypto';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { ConfigImportJson } from '../../../src/common/domain/http/configuration-types.ts';
import type { PolicyListJson } from '../../../src/common/domain/http/identity-types.ts';
import type { MonotonicMs } from '../../../src/common/domain/instant.ts';
import { PLACEHOLDER_POLICIES } from '../../../src/common/domain/identity/placeholder-policy.ts';
import { restrictUser } from '../../../src/iam/access/principal.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { toCollectionPrefix } from '../../../src/documents/reserved-names.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { encodeForm, FORM_TYPE } from '../../support/raw-request.ts';
import { putWithoutBucket } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;
let anna: Credential;
let auditLines: string[];

const arn = (name: string): string => `arn:aws:s3:::${name}`;
const toText = (...Statement: object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });
const READ_PHOTOS = { Effect: 'Allow', Action: 's3:GetObject', Resource: arn('photos/*') };
const NO_PHOTOS = { Effect: 'Deny', Action: 's3:*', Resource: [arn('photos'), arn('photos/*')] };

function call(
  method: string,
  path: string,
  body?: object,
  { id, secret } = ROOT_KEY,
  target = gateway,
): Promise<Response> {
  return target.sendWithToken(method, `/v1/${path}`, {
    key: `${id}:${secret}`,
    ...(body && { body: JSON.stringify(body) }),
  });
}

async function getStatus(...request: Parameters<typeof call>): Promise<number> {
  const response = await call(...request);
  await response.arrayBuffer();
  return response.status;
}

async function change(method: string, path: string, body?: object, target = gateway): Promise<void> {
  expect(await getStatus(method, path, body, ROOT_KEY, target)).toBeLessThan(300);
}

async function attach(...statements: object[]): Promise<void> {
  await change('PUT', 'policies/own', { document: toText(...statements) });
  await change('PATCH', 'users/anna', { attach: ['own'] });
}

async function send(method: string, target: string, credential = anna): Promise<number> {
  return (await gateway.send(method, target, { credential })).status;
}

/** Lets the caches age, as they do on a node that did not make a change. */
function skipFiveSeconds(): void {
  const later = (new NodeClock().monotonicNow() + 5000) as MonotonicMs;
  jest.spyOn(NodeClock.prototype, 'monotonicNow').mockReturnValue(later);
}

beforeEach(async () => {
  auditLines = [];
  gateway = await S3Gateway.start(undefined, undefined, (line) => auditLines.push(line));
  anna = await gateway.addUser('anna');
  for (const path of ['/photos', '/photos/a', '/logs']) await send('PUT', path, ROOT_KEY);
});

afterEach(async () => {
  jest.restoreAllMocks();
  await gateway.stop();
});

test("a group's policies apply to its members, and its Deny outlasts disabling it", async () => {
  await change('PUT', 'groups/staff', { policies: ['readonly'] });
  await change('PATCH', 'users/anna', { join: ['staff'] });
  expect([await send('GET', '/photos/a'), await send('PUT', '/photos/a')]).toEqual([200, 403]);
  await change('PUT', 'policies/no-photos', { document: toText(NO_PHOTOS) });
  await change('PATCH', 'groups/staff', { isDisabled: true });
  expect(await send('GET', '/photos/a')).toBe(403);
  await change('PATCH', 'groups/staff', { attach: ['no-photos'] });
  await change('PUT', 'users/anna', { grants: [{ resource: '', permissions: ['write'] }] });
  expect([await send('PUT', '/logs/a'), await send('PUT', '/photos/a')]).toEqual([200, 403]);
  expect(await (await call('GET', 'groups/staff')).json()).toMatchObject({ members: ['anna'], isDisabled: true });
  expect(auditLines.map((line): unknown => JSON.parse(line))).toContainEqual(
    expect.objectContaining({ operation: 'UpdateGroup', targetGroup: 'staff', change: 'attach=no-photos' }),
  );
});

test('s3:PutObject covers a multipart upload, and its conditions see the headers of the first request', async () => {
  const Condition = { StringEquals: { 's3:x-amz-server-side-encryption': 'AES256' } };
  await attach({ Effect: 'Allow', Action: 's3:PutObject', Resource: arn('photos/*'), Condition });
  expect(await send('POST', '/photos/big?uploads')).toBe(403);
  const headers = { 'x-amz-server-side-encryption': 'AES256' };
  const { text } = await gateway.send('POST', '/photos/big?uploads', { credential: anna, headers });
  const target = `/photos/big?uploadId=${/<UploadId>(.*?)</.exec(text)?.[1]}`;
  const part = await gateway.send('PUT', `${target}&partNumber=1`, { credential: anna, body: 'data' });
  const entry = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.etag}</ETag></Part>`;
  const body = `<CompleteMultipartUpload>${entry}</CompleteMultipartUpload>`;
  expect(await gateway.send('POST', target, { credential: anna, body })).toMatchObject({ status: 200, code: null });
});

test('s3:x-amz-content-sha256 has the value that the signature covers, on every API', async () => {
  const Condition = { StringEquals: { 's3:x-amz-content-sha256': 'UNSIGNED-PAYLOAD' } };
  await attach({ Effect: 'Allow', Action: 's3:*', Resource: '*' }, { ...NO_PHOTOS, Condition });
  const unsigned = { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' };
  const getSignedStatus = async (method: string, target: string, init: object): Promise<number> =>
    (await gateway.send(method, target, { credential: anna, ...init })).status;
  for (const path of ['/photos/a', '/v1/objects/photos/a']) {
    expect(await getSignedStatus('PUT', path, { body: 'data' })).toBe(200);
    expect(await getSignedStatus('PUT', path, { body: 'data', headers: unsigned })).toBe(403);
  }
  for (const target of ['/v1/objects/photos/a', '/v1/objects?prefix=photos%2F', '/v1/buckets/photos/quota']) {
    expect(await getSignedStatus('GET', target, {})).toBe(200);
    expect(await getSignedStatus('GET', target, { headers: unsigned })).toBe(403);
  }
  expect(await getStatus('GET', 'objects/photos/a', undefined, anna)).toBe(200);
  expect(await getStatus('PUT', 'objects/photos/a', {}, anna)).toBe(403);
  const form = encodeForm(Object.entries({ key: 'a', 'x-amz-content-sha256': hash('sha256', 'x') }));
  const headers = { ...unsigned, 'content-type': FORM_TYPE };
  expect(await getSignedStatus('POST', '/logs', { body: form, headers })).toBe(204);
  expect(await getSignedStatus('POST', '/photos', { body: form, headers })).toBe(403);
});

test('an unsigned x-amz-content-sha256 header satisfies no condition', async () => {
  const headers = { 'x-amz-content-sha256': hash('sha256', 'approved') };
  const Condition = { StringEquals: { 's3:x-amz-content-sha256': headers['x-amz-content-sha256'] } };
  const body = toText({
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:PutObject',
    Resource: arn('photos/*'),
    Condition,
  });
  await gateway.send('DELETE', '/photos?publicAccessBlock');
  expect((await gateway.send('PUT', '/photos?policy', { body })).status).toBe(204);
  for (const path of ['/photos/a', '/v1/objects/photos/a']) {
    expect((await gateway.send('PUT', path, { credential: anna, body: 'approved' })).status).toBe(200);
    for (const data of ['other', 'approved'])
      expect((await fetch(`http://${gateway.host}${path}`, { method: 'PUT', headers, body: data })).ok).toBe(false);
  }
});

test('CreateBucket is authorized by name, and ListBuckets can be denied', async () => {
  const Action = ['s3:CreateBucket', 's3:ListBucket'];
  await attach({ Effect: 'Allow', Action, Resource: arn('${aws:username}-*') }, READ_PHOTOS);
  expect([await send('PUT', '/anna-1'), await send('PUT', '/bert-1')]).toEqual([200, 403]);
  const { text } = await gateway.send('GET', '/', { credential: anna });
  expect([...text.matchAll(/<Name>(.*?)</g)].map(([, name]) => name)).toEqual(['anna-1', 'photos']);
  await attach({ Effect: 'Deny', Action: 's3:ListAllMyBuckets', Resource: '*' });
  expect([await send('GET', '/'), await getStatus('GET', 'buckets', undefined, anna)]).toEqual([403, 403]);
});

test('creating a bucket under a policy gives no access beyond that policy', async () => {
  await attach({ Effect: 'Allow', Action: ['s3:CreateBucket', 's3:PutObject'], Resource: '*' });
  expect([await send('PUT', '/inbox'), await send('PUT', '/inbox'), await send('PUT', '/inbox/a')]).toEqual([
    200, 200, 200,
  ]);
  expect([await send('GET', '/inbox/a'), await send('DELETE', '/inbox?policy')]).toEqual([403, 403]);
  const options = { credential: anna, headers: { 'x-amz-acl': 'public-read' } };
  expect((await gateway.send('PUT', '/public', options)).status).toBe(403);
});

test('the creator of a bucket loses access with the admin role', async () => {
  await change('PATCH', 'users/anna', { attach: ['consoleAdmin'] });
  expect(await send('PUT', '/reports')).toBe(200);
  await change('PATCH', 'users/anna', { detach: ['consoleAdmin'] });
  expect(await send('GET', '/reports')).toBe(403);
});

test('a /v1 listing omits what a policy denies, even to an administrator', async () => {
  for (const name of ['logs/a', 'loose/a']) await putWithoutBucket(gateway.store, name, 'data');
  await attach(NO_PHOTOS, { ...NO_PHOTOS, Resource: arn('loose') });
  await change('PATCH', 'users/anna', { attach: ['consoleAdmin'] });
  expect(await getStatus('GET', 'users', undefined, anna)).toBe(200);
  expect(await (await call('GET', 'objects', undefined, anna)).json()).toMatchObject({ objects: [{ name: 'logs/a' }] });
});

test("an inline policy limits an administrator's key", async () => {
  await change('PUT', 'users/anna', { roles: ['admin'] });
  const key = { id: 'limited', secret: 'secret-of-limited' };
  await change('POST', 'users/anna/keys', { accessKey: key.id, secretKey: key.secret, policy: toText(READ_PHOTOS) });
  await change('PATCH', 'keys/limited', { name: 'renamed' });
  expect([await send('GET', '/photos/a', key), await send('PUT', '/photos/a', key)]).toEqual([200, 403]);
  expect(await getStatus('POST', 'users/anna/keys', {}, key)).toBe(401);
  await change('PATCH', 'keys/limited', { policy: null });
  expect(await send('PUT', '/photos/a', key)).toBe(200);
});

test.each(['users/anna', 'keys/anna-key'])('disabling %s rejects the key', async (path) => {
  await change('PATCH', path, { isDisabled: true });
  await change('PUT', 'users/anna', { policies: ['readonly'] });
  expect(await gateway.send('GET', '/photos/a', { credential: anna })).toMatchObject({ code: 'InvalidAccessKeyId' });
  expect((await gateway.identities.findUser('anna')) === null).toBe(path === 'users/anna');
  await change('PATCH', path, { isDisabled: false });
  expect(await send('GET', '/photos/a')).toBe(200);
});

test('invalid changes are rejected and change nothing', async () => {
  await attach(READ_PHOTOS);
  await change('PUT', 'policies/shared', { document: toText(READ_PHOTOS) });
  await change('PUT', 'groups/staff', { policies: ['shared'] });
  await change('PATCH', 'users/anna', { join: ['staff'] });
  const before = JSON.stringify([...gateway.registers.entries.keys()]) + (await (await call('GET', 'users')).text());
  const cases: [number, ...Parameters<typeof call>][] = [
    [409, 'DELETE', 'policies/own'],
    [409, 'DELETE', 'policies/shared?dryRun=true'],
    [409, 'DELETE', 'groups/staff'],
    [400, 'DELETE', 'policies/readonly'],
    [400, 'PUT', 'policies/readonly', { document: toText(READ_PHOTOS) }],
    [400, 'PUT', 'policies/a,b', { document: toText(READ_PHOTOS) }],
    [400, 'PUT', 'policies/new', { document: '{}' }],
    [409, 'PUT', 'policies/own', { document: toText(NO_PHOTOS), mode: 'create' }],
    [404, 'PUT', 'groups/new', { policies: ['missing'] }],
    [404, 'PATCH', 'groups/staff', { attach: ['missing'] }],
    [404, 'PUT', 'users/new', { groups: ['missing'] }],
    [404, 'PATCH', 'users/anna', { attach: ['readwrite', 'missing'] }],
    [400, 'PATCH', 'users/anna', { attach: Array.from({ length: 21 }, (_, i) => `p${i}`) }],
    [400, 'PATCH', 'users/anna', { disabled: true }],
    [400, 'POST', 'users/anna/keys', { policy: '' }],
    [400, 'POST', 'users/anna/keys', { Policy: toText(READ_PHOTOS) }],
  ];
  for (const [status, ...request] of cases) expect([await getStatus(...request), request]).toEqual([status, request]);
  expect(JSON.stringify([...gateway.registers.entries.keys()]) + (await (await call('GET', 'users')).text())).toBe(
    before,
  );
  await change('PATCH', 'users/anna', { detach: ['own'], leave: ['staff'] });
  for (const path of ['policies/own', 'groups/staff']) {
    await change('DELETE', `${path}?dryRun=true`);
    await change('GET', path);
    await change('DELETE', path);
    expect(await getStatus('GET', path)).toBe(404);
  }
});

test.each<[string, (documents: Documents) => Promise<unknown>]>([
  [
    'a policy is replaced',
    (documents) =>
      documents.write(`${toCollectionPrefix('policy')}own`, { document: toText(NO_PHOTOS) }, { kind: 'none' }),
  ],
  [
    'a policy is unreadable',
    (documents) => documents.write(`${toCollectionPrefix('policy')}own`, { document: '{}' }, { kind: 'none' }),
  ],
  ['a policy is missing', (documents) => documents.remove(`${toCollectionPrefix('policy')}own`, { kind: 'none' })],
  ['a group is missing', (documents) => documents.remove(`${toCollectionPrefix('group')}staff`, { kind: 'none' })],
])('access ends within five seconds if %s', async (_, damage) => {
  await attach(READ_PHOTOS);
  await change('PUT', 'groups/staff', {});
  await change('PUT', 'users/anna', { roles: ['admin'], groups: ['staff'] });
  expect(await send('GET', '/photos/a')).toBe(200);
  await damage(new Documents(gateway.registers));
  skipFiveSeconds();
  expect(await send('GET', '/photos/a')).toBe(403);
});

test('a declaration cannot take over a record, and API writes keep its mark', async () => {
  const { policies } = gateway.identities;
  const [document, managedBy] = [toText(READ_PHOTOS), 'declaration' as const];
  await attach(NO_PHOTOS);
  await expect(policies.save({ name: 'own', document, managedBy })).rejects.toThrow('not created by a declaration');
  await policies.save({ name: 'declared', document, managedBy });
  expect(await (await call('PUT', 'policies/declared', { document })).json()).toMatchObject({ managedBy });
});

test('only a permanent administrator changes permissions', async () => {
  const reads = ['policies', 'policies/readonly', 'groups', 'groups/staff'].map((path) => ['GET', path] as const);
  const writes = [
    ...['policies/a', 'groups/a', 'users/a', 'targets/a'].map((path) => ['PUT', path] as const),
    ...['groups/a', 'users/a'].map((path) => ['PATCH', path] as const),
    ...['policies/a', 'groups/a'].map((path) => ['DELETE', path] as const),
    ...['config/export', 'config/import'].map((path) => ['POST', path] as const),
  ];
  const keyWrites = [
    ['PATCH', 'keys/a'],
    ['POST', 'users/anna/keys'],
  ] as const;
  const sendAll = async (requests: readonly (readonly [string, string])[]): Promise<Set<number>> =>
    new Set(await Promise.all(requests.map(([method, path]) => getStatus(method, path, undefined, anna))));
  await change('PUT', 'groups/staff', {});
  await change('PUT', 'users/anna', { roles: ['viewer', 'operator'], policies: ['readwrite', 'diagnostics'] });
  expect(await sendAll([...reads, ...writes])).toEqual(new Set([401]));
  await change('PUT', 'users/anna', { roles: ['admin'] });
  const key = await gateway.identities.findKey(anna.id);
  const temporary = key && { ...key, user: restrictUser(key.user, { expiresMs: Date.now() + 60_000 }) };
  jest.spyOn(gateway.identities, 'findKey').mockResolvedValue(temporary);
  expect([await sendAll(reads), await sendAll([...writes, ...keyWrites])]).toEqual([new Set([200]), new Set([403])]);
});

test('pages of policies include each built-in one once', async () => {
  for (const name of ['a', 'e', 'f', 'z']) await change('PUT', `policies/${name}`, { document: toText(READ_PHOTOS) });
  const names: string[] = [];
  for (let cursor: string | null = ''; cursor !== null;) {
    const page = (await (await call('GET', `policies?limit=2&cursor=${cursor}`)).json()) as PolicyListJson;
    names.push(...page.policies.map(({ name }) => name));
    cursor = page.cursor;
  }
  expect(names.join(' ')).toBe('a consoleAdmin diagnostics e f readonly readwrite writeonly z');
});

test('an import restores policies and groups, but attaches no namesake and revives no deleted group', async () => {
  await change('PUT', 'policies/own', { document: toText(NO_PHOTOS) });
  await change('PUT', 'groups/staff', { policies: ['own'] });
  await change('PUT', 'groups/former', {});
  await change('PATCH', 'users/anna', { join: ['staff'], attach: ['readwrite'] });
  await change('PATCH', 'keys/anna-key', { policy: toText(READ_PHOTOS) });
  await change('PUT', 'users/bert', { policies: ['own'], isDisabled: true });
  const file: unknown = await (await call('POST', 'config/export')).json();
  const importFile = async (target: S3Gateway): Promise<string> => {
    const { entries } = (await (
      await call('POST', 'config/import', { file }, ROOT_KEY, target)
    ).json()) as ConfigImportJson;
    const relevant = entries.filter(({ kind }) => ['policy', 'group', 'user'].includes(kind));
    return relevant.map(({ name, outcome }) => `${name} ${outcome}`).join(', ');
  };
  const [fresh, other] = [await S3Gateway.start(), await S3Gateway.start()];
  try {
    expect(await importFile(fresh)).toBe('own created, former created, staff created, anna created, bert created');
    expect(await fresh.identities.listUsers()).toEqual(await gateway.identities.listUsers());
    expect(await fresh.identities.describeKey(anna.id)).toMatchObject({ policy: toText(READ_PHOTOS) });
    await change('DELETE', 'groups/former', undefined, fresh);
    expect(await importFile(fresh)).toContain('former revoked');
    await change('PUT', 'policies/own', { document: toText(READ_PHOTOS) }, other);
    await change('PUT', 'groups/staff', { policies: ['own'] }, other);
    expect(await importFile(other)).toBe('own conflict, former created, staff unchanged, anna conflict, bert conflict');
  } finally {
    await Promise.all([fresh.stop(), other.stop()]);
  }
});

test('an import replaces the placeholder of a discarded policy', async () => {
  await attach(NO_PHOTOS);
  const file: unknown = await (await call('POST', 'config/export')).json();
  await change('PUT', 'policies/own', { document: PLACEHOLDER_POLICIES.lost });
  await change('POST', 'config/import', { file });
  expect(await gateway.identities.policies.read('own')).toMatchObject({ document: toText(NO_PHOTOS) });
});

test.each([
  ['s3:PutBucketAcl', { 'x-amz-acl': 'public-read-write' }],
  ['s3:PutBucketAcl', { 'x-amz-grant-read': 'id=anna' }],
  ['s3:PutBucketVersioning', { 'x-amz-bucket-object-lock-enabled': 'true' }],
  ['s3:PutBucketObjectLockConfiguration', { 'x-amz-bucket-object-lock-enabled': 'true' }],
  ['s3:PutBucketOwnershipControls', { 'x-amz-object-ownership': 'ObjectWriter' }],
])('a Deny of %s and an inline policy apply to CreateBucket with %j', async (action, headers) => {
  const create = async (name: string, credential: Credential, options: object = headers): Promise<number> =>
    (await gateway.send('PUT', `/${name}`, { credential, headers: { ...options } })).status;
  const mayCreate = { Effect: 'Allow', Action: 's3:CreateBucket', Resource: '*' };
  await attach({ ...mayCreate, Action: 's3:*' }, { Effect: 'Deny', Action: action, Resource: arn('denied') });
  const limited = { id: 'limited', secret: 'secret-of-limited' };
  await change('POST', 'users/anna/keys', {
    accessKey: limited.id,
    secretKey: limited.secret,
    policy: toText(mayCreate),
  });
  expect([await create('denied', anna), await create('other', limited)]).toEqual([403, 403]);
  expect(await send('HEAD', '/denied', ROOT_KEY)).toBe(404);
  expect([await create('other', anna), await create('denied', limited, { 'x-amz-acl': 'private' })]).toEqual([
    200, 200,
  ]);
});

test('a Deny of s3:PutBucketTagging applies to CreateBucket with tags', async () => {
  const body =
    '<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>';
  const create = async (name: string): Promise<number> =>
    (await gateway.send('PUT', `/${name}`, { credential: anna, body })).status;
  await attach(
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:PutBucketTagging', Resource: arn('denied') },
  );
  expect([await create('denied'), await create('other'), await send('PUT', '/denied')]).toEqual([403, 200, 200]);
});

test('a condition on the ACL applies to CreateBucket', async () => {
  const statement = { Action: 's3:CreateBucket', Resource: '*' };
  const Condition = { StringLike: { 's3:x-amz-acl': 'public-*' } };
  await attach({ ...statement, Effect: 'Allow', Action: 's3:*' }, { ...statement, Effect: 'Deny', Condition });
  const options = { credential: anna, headers: { 'x-amz-acl': 'public-read' } };
  expect([(await gateway.send('PUT', '/new', options)).status, await send('PUT', '/new')]).toEqual([403, 200]);
});
