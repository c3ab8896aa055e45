/** What somebody with few rights, or with a form that another signed, could try; before registers in memory. */
import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Right } from '../../src/model/access/actions.ts';
import { ROOT_KEY, S3Gateway, type Asking } from '../support/s3-gateway.ts';
import { signedQuery } from '../support/sign-request.ts';

const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const SECRET = 'secret-for-tests';
const WRITER = `writer-key:${SECRET}`;

let gateway: S3Gateway;

async function status(method: string, target: string, init: Asking = {}): Promise<number> {
  const response = await gateway.ask(method, target, init);
  await response.body?.cancel();
  return response.status;
}

async function asRoot(method: string, target: string, init: Asking = {}): Promise<Response> {
  const response = await gateway.ask(method, target, { key: ROOT, ...init });
  expect([200, 204]).toContain(response.status);
  return response;
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  const addUser = async (name: string, right: Right): Promise<void> => {
    const grants = [{ resource: 'photos/', rights: [right] }];
    await gateway.identities.saveUser({ name, grants, mayCreateBuckets: false, roles: [] }, 'create');
    await gateway.identities.createKey(name, { credential: { id: `${name}-key`, secret: SECRET }, expiresMs: null });
  };
  await addUser('writer', 'write');
  await addUser('lister', 'list');
  await asRoot('PUT', '/photos');
});
afterAll(() => gateway.stop());

const allow = (Action: string, bucket: string, more: object = {}): object => ({
  ...{ Effect: 'Allow', Principal: '*', Action, Resource: `arn:aws:s3:::${bucket}/*` },
  ...more,
});

async function withPolicy<T>(statement: object, work: () => Promise<T>): Promise<T> {
  await asRoot('PUT', '/photos?policy', { body: JSON.stringify({ Statement: [statement] }) });
  const result = await work();
  await asRoot('DELETE', '/photos?policy');
  return result;
}

test('what a policy asks of a request can not be made up in its query', async () => {
  await asRoot('PUT', '/photos/policy.txt', { body: 'x' });
  const Condition = { StringEquals: { 'aws:Referer': 'ours' } };
  const read = (): Promise<number> => status('GET', '/photos/policy.txt?aws:Referer=ours');
  expect(await withPolicy(allow('s3:GetObject', 'photos', { Condition }), read)).toBe(403);
});

test('a policy that asks for what nobody here can judge is refused, and told why', async () => {
  const Condition = { StringNotEquals: { 'aws:SourceVpce': 'ours' } };
  const body = JSON.stringify({ Statement: [allow('s3:*', 'photos', { Effect: 'Deny', Condition })] });
  const response = await gateway.ask('PUT', '/photos?policy', { key: ROOT, body });
  expect(response.status).toBe(400);
  expect(await response.text()).toMatch(/MalformedPolicy.*aws:SourceVpce/);
});

test('a policy sees which version is deleted, alone and among many', async () => {
  const Condition = { StringEquals: { 's3:VersionId': 'null' } };
  await asRoot('PUT', '/photos/version.txt', { body: 'x' });
  const body = '<Delete><Object><Key>version.txt</Key><VersionId>null</VersionId></Object></Delete>';
  const rule = allow('s3:DeleteObjectVersion', 'photos', { Condition });
  const many = async (): Promise<string> => (await gateway.ask('POST', '/photos?delete', { body })).text();
  expect(await withPolicy(rule, many)).toMatch(/<Deleted>/);
  expect(await withPolicy(rule, () => status('DELETE', '/photos/version.txt?versionId=null'))).toBe(204);
});

test('a version that is shared alone can not be named in a parameter without a name', async () => {
  const Condition = { StringEquals: { 's3:VersionId': 'null' } };
  await asRoot('PUT', '/photos/version.txt', { body: 'x' });
  const read = (): Promise<number> => status('GET', '/photos/version.txt?=null');
  expect(await withPolicy(allow('s3:*', 'photos', { Condition }), read)).toBe(403);
});

test('a policy sees the tags that an object is to get, however they come', async () => {
  const Condition = { StringEquals: { 's3:RequestObjectTag/secret': 'no' } };
  const deny = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::photos/*', Condition };
  const document = '<Tagging><TagSet><Tag><Key>secret</Key><Value>no</Value></Tag></TagSet></Tagging>';
  await asRoot('PUT', '/photos/tagged.txt', { body: 'x' });
  const form = (): FormData => {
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
  await asRoot('PUT', '/photos/source.txt', { headers, body: 'x' });
  const copy = (more: object): Promise<number> =>
    status('PUT', '/photos/tagged.txt', { headers: { 'x-amz-copy-source': '/photos/source.txt', ...more } });
  const body = JSON.stringify({ Statement: [allow('s3:*', 'photos'), deny] });
  await asRoot('PUT', '/photos?policy', { body });
  expect(await status('PUT', '/photos/tagged.txt', { body: 'x' })).toBe(200);
  expect(await status('PUT', '/photos/tagged.txt', { headers, body: 'x' })).toBe(403);
  expect(await status('PUT', '/photos/tagged.txt?tagging', { body: document })).toBe(403);
  expect(await status('PUT', '/photos/tagged.txt?tagging', { body: document.replace('no', 'yes') })).toBe(200);
  expect(await status('POST', '/photos', { body: form() })).toBe(403);
  expect(await copy({})).toBe(403);
  expect(await copy({ 'x-amz-tagging': 'secret=yes' })).toBe(403);
  expect(await copy({ 'x-amz-tagging': 'secret=yes', 'x-amz-tagging-directive': 'REPLACE' })).toBe(200);
  await asRoot('DELETE', '/photos?policy');
});

test('tags of a version need a right of their own', async () => {
  await asRoot('PUT', '/photos/tags.txt', { body: 'x' });
  const tags = (query: string) => (): Promise<number> => status('GET', `/photos/tags.txt?tagging${query}`);
  const rule = allow('s3:GetObjectVersionTagging', 'photos');
  expect(await withPolicy(rule, tags(''))).toBe(403);
  expect(await withPolicy(rule, tags('&versionId=null'))).toBe(200);
});

test('a policy sees headers that the client put into the query', async () => {
  const Condition = { StringEquals: { 's3:x-amz-storage-class': 'GLACIER' } };
  const deny = allow('s3:PutObject', 'photos', { Effect: 'Deny', Condition });
  // Written so, it is no signature.
  const [id = '', secret = ''] = WRITER.split(':');
  const target = { method: 'PUT', host: gateway.host, path: '/photos/b.txt' };
  const query = signedQuery({ id, secret }, target, { 'x-amz-storage-class': 'GLACIER' });
  const put = (): Promise<number> => status('PUT', `/photos/b.txt?${query}`, { body: 'x' });
  expect(await put()).toBe(200);
  expect(await withPolicy(deny, put)).toBe(403);
});

test('an earlier version has an access list of its own, whoever wrote the latest', async () => {
  await asRoot('PUT', '/album');
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  const first = await asRoot('PUT', '/album/a.txt', { body: 'of root' });
  expect(first.headers.get('x-amz-version-id')).toBeNull();
  await asRoot('PUT', '/album?versioning', { body });
  const second = await asRoot('PUT', '/album/a.txt', { body: 'of root too' });
  const last = await asRoot('PUT', '/album/a.txt', { body: 'for all', headers: { 'x-amz-acl': 'public-read' } });
  const read = (version: string | null): Promise<number> => status('GET', `/album/a.txt?versionId=${version ?? ''}`);
  expect(await read('null')).toBe(403);
  expect(await read(second.headers.get('x-amz-version-id'))).toBe(403);
  expect(await read(last.headers.get('x-amz-version-id'))).toBe(200);
});

test('who may know that there is no object does not get the one that is written at that moment', async () => {
  const { registers } = gateway;
  let reads = 0;
  registers.before = async (operation, name) => {
    if (operation !== 'get' || name !== 'photos/new.txt' || ++reads !== 2) return;
    registers.before = () => Promise.resolve();
    await asRoot('PUT', '/photos/new.txt', { body: 'secret' });
  };
  const response = await gateway.ask('GET', '/photos/new.txt', { key: `lister-key:${SECRET}` });
  expect([response.status, await response.text()]).toEqual([404, expect.not.stringContaining('secret')]);
  expect(reads).toBe(2);
});

test('who may read an object does not get the private one that takes its place at that moment', async () => {
  const { registers } = gateway;
  await asRoot('PUT', '/photos/open.txt', { body: 'for all', headers: { 'x-amz-acl': 'public-read' } });
  let reads = 0;
  registers.before = async (operation, name) => {
    if (operation !== 'get' || name !== 'photos/open.txt' || ++reads !== 2) return;
    registers.before = () => Promise.resolve();
    await asRoot('PUT', '/photos/open.txt', { body: 'secret' });
  };
  expect(await status('GET', '/photos/open.txt')).toBe(503);
  expect(await status('GET', '/photos/open.txt')).toBe(403);
});

/** As a page sends it that somebody gave a signed policy. */
function signedForm(fields: Readonly<Record<string, string>>): FormData {
  const conditions = [{ bucket: 'photos' }, ...Object.keys(fields).map((name) => ['starts-with', `$${name}`, ''])];
  const policy = Buffer.from(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions })).toString('base64');
  const signature = createHmac('sha1', ROOT_KEY.secret).update(policy).digest('base64');
  const form = new FormData();
  const all = { ...fields, policy, AWSAccessKeyId: ROOT_KEY.id, signature };
  for (const [name, value] of Object.entries(all)) form.set(name, value);
  form.set('file', new Blob(['hello']), 'a.txt');
  return form;
}

test('whoever has a form can add nothing to it in the address', async () => {
  const grantee = encodeURIComponent('uri="http://acs.amazonaws.com/groups/global/AllUsers"');
  const target = `/photos?x-amz-grant-read=${grantee}`;
  expect(await status('POST', target, { body: signedForm({ key: 'form.txt' }) })).toBe(204);
  expect(await status('GET', '/photos/form.txt')).toBe(403);
});

test('a form can not name what lies beside the versions of another object', async () => {
  expect(await status('POST', '/photos', { body: signedForm({ key: 'a\0b' }) })).toBe(400);
});

test('what comes as text and leaves as a header is one', async () => {
  const form = signedForm({ key: 'text.txt', 'x-amz-meta-place': 'Zürich 東京' });
  expect(await status('POST', '/photos', { body: form })).toBe(204);
  const place = (await asRoot('GET', '/photos/text.txt')).headers.get('x-amz-meta-place') ?? '';
  expect(Buffer.from(place, 'latin1').toString()).toBe('Zürich 東京');
  const broken = signedForm({ key: 'text.txt', 'x-amz-meta-place': 'a\r\nb: c' });
  expect(await status('POST', '/photos', { body: broken })).toBe(400);
  for (const type of ['東京', 'a\r\nb: c'])
    expect(
      await status('GET', `/photos/text.txt?response-content-type=${encodeURIComponent(type)}`, { key: ROOT }),
    ).toBe(400);
});

test('nobody locks an object who may only write it, however that was allowed', async () => {
  await asRoot('PUT', '/locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  await asRoot('PUT', '/locked?policy', { body: JSON.stringify({ Statement: [allow('s3:PutObject', 'locked')] }) });
  const lock = {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z',
  };
  expect(await status('PUT', '/locked/a.txt', { body: 'x', headers: lock })).toBe(403);
  expect(await status('PUT', '/locked/a.txt', { body: 'x' })).toBe(200);
});

test('a long grantee that is none costs no time', async () => {
  const started = performance.now();
  const headers = { 'x-amz-grant-read': `id=${' '.repeat(12_000)}"y"z` };
  expect(await status('PUT', '/photos/a.txt', { key: ROOT, body: 'x', headers })).toBe(400);
  await asRoot('PUT', '/photos/a.txt', { body: 'x' });
  const grantee = `<Grantee><EmailAddress>${'@'.repeat(200_000)}\nx</EmailAddress></Grantee>`;
  const grant = `<Grant>${grantee}<Permission>READ</Permission></Grant>`;
  const body = `<AccessControlPolicy><Owner/><AccessControlList>${grant}</AccessControlList></AccessControlPolicy>`;
  expect(await status('PUT', '/photos/a.txt?acl', { key: ROOT, body })).toBe(400);
  expect(performance.now() - started).toBeLessThan(5_000);
});

test('headers and lists that no replica could take are refused at once', async () => {
  await asRoot('PUT', '/photos/long.txt', { body: 'x' });
  const put = (name: string, value: string): Promise<number> =>
    status('PUT', '/photos/long.txt', { key: ROOT, body: 'x', headers: { [name]: value } });
  expect(await put('content-type', 'x'.repeat(2_000))).toBe(400);
  expect(await put('x-amz-meta-a', 'é'.repeat(1_500))).toBe(400);
  const grantee = '<Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>';
  const grants = `<Grant>${grantee}<Permission>READ</Permission></Grant>`.repeat(1_500);
  const body = `<AccessControlPolicy><Owner/><AccessControlList>${grants}</AccessControlList></AccessControlPolicy>`;
  expect(await status('PUT', '/photos/long.txt?acl', { key: ROOT, body })).toBe(400);
  expect(
    await status('POST', '/photos/long.txt?uploads', { key: ROOT, headers: { 'content-type': 'x'.repeat(2_000) } }),
  ).toBe(400);
});

test('a stranger does not keep the node busy with a long document', async () => {
  const body = `<Delete>${'<![CDATA[x]]>'.repeat(300_000)}</Delete>`;
  const before = performance.now();
  expect(await status('POST', '/photos?delete', { body })).toBe(400);
  expect(await status('POST', '/photos?delete', { key: ROOT, body })).toBe(400);
  expect(performance.now() - before).toBeLessThan(2_000);
});

test('nobody stores a thing beside the keys of a bucket, where its owner could not delete it', async () => {
  expect(await status('PUT', '/v1/objects/photos/', { key: WRITER, body: 'x' })).toBe(403);
});
