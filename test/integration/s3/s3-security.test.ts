/**
 * Privilege escalation and denial-of-service attempts by anonymous clients, restricted users and holders of a signed
 * POST Object form.
 */
import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { UserPermission } from '../../../src/common/domain/identity/permissions.ts';
import { ROOT_KEY, S3Gateway, type BearerRequestInit } from '../../support/s3-gateway.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';

const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const SECRET = 'secret-for-tests';
const WRITER = `writer-key:${SECRET}`;

let gateway: S3Gateway;

async function getStatus(method: string, target: string, init: BearerRequestInit = {}): Promise<number> {
  const response = await gateway.sendWithToken(method, target, init);
  await response.body?.cancel();
  return response.status;
}

async function sendAsRoot(method: string, target: string, init: BearerRequestInit = {}): Promise<Response> {
  const response = await gateway.sendWithToken(method, target, { key: ROOT, ...init });
  expect([200, 204]).toContain(response.status);
  return response;
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  const addUser = async (name: string, permission: UserPermission): Promise<void> => {
    const grants = [{ resource: 'photos/', permissions: [permission] }];
    await gateway.identities.saveUser({ name, grants, mayCreateBuckets: false, roles: [] }, 'create');
    await gateway.identities.createKey(name, { credential: { id: `${name}-key`, secret: SECRET }, expiresMs: null });
  };
  await addUser('writer', 'write');
  await addUser('lister', 'list');
  await sendAsRoot('PUT', '/photos');
});
afterAll(() => gateway.stop());

const buildStatement = (Action: string, bucket: string, extra: object = {}): object => ({
  ...{ Effect: 'Allow', Principal: '*', Action, Resource: `arn:aws:s3:::${bucket}/*` },
  ...extra,
});

async function withPolicy<T>(statement: object, work: () => Promise<T>): Promise<T> {
  await sendAsRoot('PUT', '/photos?policy', { body: JSON.stringify({ Statement: [statement] }) });
  const result = await work();
  await sendAsRoot('DELETE', '/photos?policy');
  return result;
}

test('a policy condition key cannot be spoofed in the query string', async () => {
  await sendAsRoot('PUT', '/photos/policy.txt', { body: 'x' });
  const Condition = { StringEquals: { 'aws:Referer': 'ours' } };
  const read = (): Promise<number> => getStatus('GET', '/photos/policy.txt?aws:Referer=ours');
  expect(await withPolicy(buildStatement('s3:GetObject', 'photos', { Condition }), read)).toBe(403);
});

test('a policy with an unsupported condition key is rejected, and the error names the key', async () => {
  const Condition = { StringNotEquals: { 'aws:SourceVpce': 'ours' } };
  const body = JSON.stringify({ Statement: [buildStatement('s3:*', 'photos', { Effect: 'Deny', Condition })] });
  const response = await gateway.sendWithToken('PUT', '/photos?policy', { key: ROOT, body });
  expect(response.status).toBe(400);
  expect(await response.text()).toMatch(/MalformedPolicy.*aws:SourceVpce/);
});

test('s3:VersionId applies to DeleteObject and DeleteObjects', async () => {
  const Condition = { StringEquals: { 's3:VersionId': 'null' } };
  await sendAsRoot('PUT', '/photos/version.txt', { body: 'x' });
  const body = '<Delete><Object><Key>version.txt</Key><VersionId>null</VersionId></Object></Delete>';
  const rule = buildStatement('s3:DeleteObjectVersion', 'photos', { Condition });
  const deleteObjects = async (): Promise<string> =>
    (await gateway.sendWithToken('POST', '/photos?delete', { body })).text();
  expect(await withPolicy(rule, deleteObjects)).toMatch(/<Deleted>/);
  expect(await withPolicy(rule, () => getStatus('DELETE', '/photos/version.txt?versionId=null'))).toBe(204);
});

test('a query parameter with an empty name does not satisfy s3:VersionId', async () => {
  const Condition = { StringEquals: { 's3:VersionId': 'null' } };
  await sendAsRoot('PUT', '/photos/version.txt', { body: 'x' });
  const read = (): Promise<number> => getStatus('GET', '/photos/version.txt?=null');
  expect(await withPolicy(buildStatement('s3:*', 'photos', { Condition }), read)).toBe(403);
});

test('s3:RequestObjectTag applies to tags from a header, body, form or copy source', async () => {
  const Condition = { StringEquals: { 's3:RequestObjectTag/secret': 'no' } };
  const deny = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::photos/*', Condition };
  const document = '<Tagging><TagSet><Tag><Key>secret</Key><Value>no</Value></Tag></TagSet></Tagging>';
  await sendAsRoot('PUT', '/photos/tagged.txt', { body: 'x' });
  const buildForm = (): FormData => {
    const fields = new FormData();
    for (const [name, value] of [
      ['key', 'tagged.txt'],
      ['tagging', document],
      ['file', 'x'],
    ] as const)
      fields.set(name, value);
    return fields;
  };
  const headers = { 'x-amz-tagging': 'secret=no' };
  await sendAsRoot('PUT', '/photos/source.txt', { headers, body: 'x' });
  const copy = (extra: object): Promise<number> =>
    getStatus('PUT', '/photos/tagged.txt', { headers: { 'x-amz-copy-source': '/photos/source.txt', ...extra } });
  const body = JSON.stringify({ Statement: [buildStatement('s3:*', 'photos'), deny] });
  await sendAsRoot('PUT', '/photos?policy', { body });
  expect(await getStatus('PUT', '/photos/tagged.txt', { body: 'x' })).toBe(200);
  expect(await getStatus('PUT', '/photos/tagged.txt', { headers, body: 'x' })).toBe(403);
  expect(await getStatus('PUT', '/photos/tagged.txt?tagging', { body: document })).toBe(403);
  expect(await getStatus('PUT', '/photos/tagged.txt?tagging', { body: document.replace('no', 'yes') })).toBe(200);
  expect(await getStatus('POST', '/photos', { body: buildForm() })).toBe(403);
  expect(await copy({})).toBe(403);
  expect(await copy({ 'x-amz-tagging': 'secret=yes' })).toBe(403);
  expect(await copy({ 'x-amz-tagging': 'secret=yes', 'x-amz-tagging-directive': 'REPLACE' })).toBe(200);
  await sendAsRoot('DELETE', '/photos?policy');
});

test('reading the tags of a version requires s3:GetObjectVersionTagging', async () => {
  await sendAsRoot('PUT', '/photos/tags.txt', { body: 'x' });
  const createTagReader = (query: string) => (): Promise<number> =>
    getStatus('GET', `/photos/tags.txt?tagging${query}`);
  const rule = buildStatement('s3:GetObjectVersionTagging', 'photos');
  expect(await withPolicy(rule, createTagReader(''))).toBe(403);
  expect(await withPolicy(rule, createTagReader('&versionId=null'))).toBe(200);
});

test('policy conditions apply to headers in the query of a presigned URL', async () => {
  const Condition = { StringEquals: { 's3:x-amz-storage-class': 'GLACIER' } };
  const deny = buildStatement('s3:PutObject', 'photos', { Effect: 'Deny', Condition });
  const [id = '', secret = ''] = WRITER.split(':');
  const target = { method: 'PUT', host: gateway.host, path: '/photos/b.txt' };
  const query = buildPresignedQuery({ id, secret }, target, { 'x-amz-storage-class': 'GLACIER' });
  const put = (): Promise<number> => getStatus('PUT', `/photos/b.txt?${query}`, { body: 'x' });
  expect(await put()).toBe(200);
  expect(await withPolicy(deny, put)).toBe(403);
});

test('a noncurrent version keeps its own ACL, independent of the current version', async () => {
  await sendAsRoot('PUT', '/album');
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  const first = await sendAsRoot('PUT', '/album/a.txt', { body: 'private 1' });
  expect(first.headers.get('x-amz-version-id')).toBeNull();
  await sendAsRoot('PUT', '/album?versioning', { body });
  const second = await sendAsRoot('PUT', '/album/a.txt', { body: 'private 2' });
  const last = await sendAsRoot('PUT', '/album/a.txt', { body: 'public', headers: { 'x-amz-acl': 'public-read' } });
  const read = (version: string | null): Promise<number> => getStatus('GET', `/album/a.txt?versionId=${version ?? ''}`);
  expect(await read('null')).toBe(403);
  expect(await read(second.headers.get('x-amz-version-id'))).toBe(403);
  expect(await read(last.headers.get('x-amz-version-id'))).toBe(200);
});

test('list permission does not allow reading a concurrently created object', async () => {
  const { registers } = gateway;
  let reads = 0;
  registers.beforeOperation = async (operation, name) => {
    if (operation !== 'get' || name !== 'photos/new.txt' || ++reads !== 2) return;
    registers.beforeOperation = () => Promise.resolve();
    await sendAsRoot('PUT', '/photos/new.txt', { body: 'secret' });
  };
  const response = await gateway.sendWithToken('GET', '/photos/new.txt', { key: `lister-key:${SECRET}` });
  expect([response.status, await response.text()]).toEqual([404, expect.not.stringContaining('secret')]);
  expect(reads).toBe(2);
});

test('a read authorized by a public ACL fails if the object is concurrently replaced by a private one', async () => {
  const { registers } = gateway;
  await sendAsRoot('PUT', '/photos/open.txt', { body: 'public', headers: { 'x-amz-acl': 'public-read' } });
  let reads = 0;
  registers.beforeOperation = async (operation, name) => {
    if (operation !== 'get' || name !== 'photos/open.txt' || ++reads !== 2) return;
    registers.beforeOperation = () => Promise.resolve();
    await sendAsRoot('PUT', '/photos/open.txt', { body: 'secret' });
  };
  expect(await getStatus('GET', '/photos/open.txt')).toBe(503);
  expect(await getStatus('GET', '/photos/open.txt')).toBe(403);
});

/** Builds a POST Object form signed by root, with a policy that allows any value in each field. */
function buildSignedForm(fields: Readonly<Record<string, string>>): FormData {
  const conditions = [{ bucket: 'photos' }, ...Object.keys(fields).map((name) => ['starts-with', `$${name}`, ''])];
  const policy = Buffer.from(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions })).toString('base64');
  const signature = createHmac('sha1', ROOT_KEY.secret).update(policy).digest('base64');
  const form = new FormData();
  const allFields = { ...fields, policy, AWSAccessKeyId: ROOT_KEY.id, signature };
  for (const [name, value] of Object.entries(allFields)) form.set(name, value);
  form.set('file', new Blob(['hello']), 'a.txt');
  return form;
}

test('query parameters cannot add an ACL to a signed form', async () => {
  const grantee = encodeURIComponent('uri="http://acs.amazonaws.com/groups/global/AllUsers"');
  const target = `/photos?x-amz-grant-read=${grantee}`;
  expect(await getStatus('POST', target, { body: buildSignedForm({ key: 'form.txt' }) })).toBe(204);
  expect(await getStatus('GET', '/photos/form.txt')).toBe(403);
});

test('a form key cannot contain NUL, which separates a key from its version ID', async () => {
  expect(await getStatus('POST', '/photos', { body: buildSignedForm({ key: 'a\0b' }) })).toBe(400);
});

test('form fields and query parameters are validated and encoded before use as response headers', async () => {
  const form = buildSignedForm({ key: 'text.txt', 'x-amz-meta-place': 'Zürich 東京' });
  expect(await getStatus('POST', '/photos', { body: form })).toBe(204);
  const place = (await sendAsRoot('GET', '/photos/text.txt')).headers.get('x-amz-meta-place') ?? '';
  expect(Buffer.from(place, 'latin1').toString()).toBe('Zürich 東京');
  const injectedForm = buildSignedForm({ key: 'text.txt', 'x-amz-meta-place': 'a\r\nb: c' });
  expect(await getStatus('POST', '/photos', { body: injectedForm })).toBe(400);
  for (const type of ['東京', 'a\r\nb: c'])
    expect(
      await getStatus('GET', `/photos/text.txt?response-content-type=${encodeURIComponent(type)}`, { key: ROOT }),
    ).toBe(400);
});

test('s3:PutObject in a bucket policy does not allow setting retention', async () => {
  await sendAsRoot('PUT', '/locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  await sendAsRoot('PUT', '/locked?policy', {
    body: JSON.stringify({ Statement: [buildStatement('s3:PutObject', 'locked')] }),
  });
  const lock = {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z',
  };
  expect(await getStatus('PUT', '/locked/a.txt', { body: 'x', headers: lock })).toBe(403);
  expect(await getStatus('PUT', '/locked/a.txt', { body: 'x' })).toBe(200);
});

test('a long invalid grantee is rejected quickly', async () => {
  const startMs = performance.now();
  const headers = { 'x-amz-grant-read': `id=${' '.repeat(12_000)}"y"z` };
  expect(await getStatus('PUT', '/photos/a.txt', { key: ROOT, body: 'x', headers })).toBe(400);
  await sendAsRoot('PUT', '/photos/a.txt', { body: 'x' });
  const grantee = `<Grantee><EmailAddress>${'@'.repeat(200_000)}\nx</EmailAddress></Grantee>`;
  const grant = `<Grant>${grantee}<Permission>READ</Permission></Grant>`;
  const body = `<AccessControlPolicy><Owner/><AccessControlList>${grant}</AccessControlList></AccessControlPolicy>`;
  expect(await getStatus('PUT', '/photos/a.txt?acl', { key: ROOT, body })).toBe(400);
  expect(performance.now() - startMs).toBeLessThan(5_000);
});

test('headers and ACLs that are too large to store are rejected', async () => {
  await sendAsRoot('PUT', '/photos/long.txt', { body: 'x' });
  const put = (name: string, value: string): Promise<number> =>
    getStatus('PUT', '/photos/long.txt', { key: ROOT, body: 'x', headers: { [name]: value } });
  expect(await put('content-type', 'x'.repeat(2_000))).toBe(400);
  expect(await put('x-amz-meta-a', 'é'.repeat(1_500))).toBe(400);
  const grantee = '<Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>';
  const grants = `<Grant>${grantee}<Permission>READ</Permission></Grant>`.repeat(1_500);
  const body = `<AccessControlPolicy><Owner/><AccessControlList>${grants}</AccessControlList></AccessControlPolicy>`;
  expect(await getStatus('PUT', '/photos/long.txt?acl', { key: ROOT, body })).toBe(400);
  expect(
    await getStatus('POST', '/photos/long.txt?uploads', { key: ROOT, headers: { 'content-type': 'x'.repeat(2_000) } }),
  ).toBe(400);
});

test('an oversized XML body is rejected quickly', async () => {
  const body = `<Delete>${'<![CDATA[x]]>'.repeat(300_000)}</Delete>`;
  const before = process.cpuUsage();
  expect(await getStatus('POST', '/photos?delete', { body })).toBe(400);
  expect(await getStatus('POST', '/photos?delete', { key: ROOT, body })).toBe(400);
  expect(process.cpuUsage(before).user / 1000).toBeLessThan(2_000);
});

test('/v1 cannot create an object with an empty key, which the bucket owner could not delete', async () => {
  expect(await getStatus('PUT', '/v1/objects/photos/', { key: WRITER, body: 'x' })).toBe(403);
});
