import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { encodeCursor, parseCursor } from '../../../src/common/domain/registers/list-cursor.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
});

afterEach(() => gateway.stop());

test.each([
  ['name', ''],
  ['name', '\0'],
  ['prefix', '\0bucket/'],
] as const)('a forged cursor (%s %j) does not disclose internal keys, which start with NUL', async (kind, text) => {
  await gateway.send('PUT', '/files');
  for (const key of ['a', 'b']) await gateway.send('PUT', `/files/${key}`, { body: 'x' });
  const { id, secret } = await gateway.addUser('lister', [{ resource: '', permissions: ['list'] }]);
  const target = `/v1/objects?limit=1&cursor=${encodeCursor({ kind, text })}`;
  const page = (await (await gateway.sendWithToken('GET', target, { key: `${id}:${secret}` })).json()) as {
    cursor: string;
  };
  expect(parseCursor(page.cursor)?.text).toBe('files/a');
});

async function addUserWithPolicy(...Statement: object[]): Promise<Credential> {
  await gateway.identities.policies.save({ name: 'p', document: JSON.stringify({ Statement }) }, 'create');
  const credential = await gateway.addUser('anna');
  await gateway.identities.updateUser('anna', { attach: ['p'] });
  return credential;
}

async function list({ id, secret }: Credential, query: string): Promise<unknown> {
  return await (await gateway.sendWithToken('GET', `/v1/objects?${query}`, { key: `${id}:${secret}` })).json();
}

test('a listing that spans buckets does not depend on the keys of a denied bucket', async () => {
  for (const path of ['/files', '/files/a', '/payroll', '/shared', '/shared/b', '/vault'])
    await gateway.send('PUT', path);
  const anna = await addUserWithPolicy(
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:ListBucket', Resource: ['arn:aws:s3:::payroll', 'arn:aws:s3:::vault'] },
  );
  const cursors = ['', 'files/a', 'payroll/a', 'payroll/z', 'shared/b', 'vault/a'].map((text) =>
    encodeCursor({ kind: 'name', text }),
  );
  const queries = ['limit=1', 'limit=2', 'limit=1&delimiter=/', 'delimiter=l', 'delimiter=m', 'prefix=pay&limit=1'];
  const listAll = (): Promise<unknown[]> =>
    Promise.all(queries.flatMap((query) => cursors.map((cursor) => list(anna, `${query}&cursor=${cursor}`))));
  const before = await listAll();
  expect(before.slice(0, 2)).toMatchObject([{ objects: [{ name: 'files/a' }] }, { objects: [{ name: 'shared/b' }] }]);
  for (const path of ['/payroll/m1', '/payroll/m2', '/payroll/m3', '/vault/m']) await gateway.send('PUT', path);
  expect(await listAll()).toEqual(before);
});

test('a listing that spans buckets names none to a user who is denied s3:ListAllMyBuckets', async () => {
  for (const path of ['/files', '/files/a']) await gateway.send('PUT', path);
  const anna = await addUserWithPolicy(
    { Effect: 'Allow', Action: 's3:*', Resource: '*' },
    { Effect: 'Deny', Action: 's3:ListAllMyBuckets', Resource: '*' },
  );
  for (const query of ['', 'delimiter=/', 'delimiter=l', 'prefix=f'])
    expect(await list(anna, query)).toEqual({ objects: [], commonPrefixes: [] });
  expect(await list(anna, 'prefix=files/')).toMatchObject({ objects: [{ name: 'files/a' }] });
});

test('forged cursors cannot search behind a common prefix if a policy requires the delimiter', async () => {
  for (const path of ['/home', '/home/bert/m']) await gateway.send('PUT', path);
  const Condition = { StringEquals: { 's3:prefix': '', 's3:delimiter': '/' } };
  const credential = await addUserWithPolicy({ Effect: 'Allow', Action: 's3:ListBucket', Resource: '*', Condition });
  const probe = async (key: string): Promise<unknown> => {
    const token = Buffer.from(`k${key}`).toString('base64url');
    const target = `/home?list-type=2&prefix=&delimiter=%2F&continuation-token=${token}`;
    const { status, text } = await gateway.send('GET', target, { credential });
    const cursor = encodeCursor({ kind: 'name', text: `home/${key}` });
    return [
      status,
      text.includes('<CommonPrefixes>'),
      await list(credential, `prefix=home/&delimiter=/&cursor=${cursor}`),
    ];
  };
  expect(await probe('a')).toEqual([200, true, { objects: [], commonPrefixes: ['home/bert/'] }]);
  expect(await probe('bert/a')).toEqual(await probe('bert/z'));
});

test('a cursor does not name a deleted key', async () => {
  await gateway.send('PUT', '/files', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  for (const key of ['a', 'b', 'c']) await gateway.send('PUT', `/files/${key}`);
  await gateway.send('DELETE', '/files/b');
  const cursor = encodeCursor({ kind: 'name', text: 'files/a' });
  expect(await list(ROOT_KEY, 'prefix=files/&limit=1')).toMatchObject({ cursor });
});

test('a version marker outside the prefix does not reveal an imported key', async () => {
  await gateway.send('PUT', '/files', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const headers = { 'x-amz-dht-last-modified': '2020-01-01T00:00:00Z', 'x-amz-dht-etag': 'etag' };
  await gateway.send('PUT', '/files/secret?dht-import&versionId=v', { headers });
  const probe = async (prefix: string, key: string): Promise<number> =>
    (await gateway.send('GET', `/files?versions&prefix=${prefix}&key-marker=${key}&version-id-marker=x`)).status;
  expect([await probe('s', 'secret'), await probe('a', 'secret'), await probe('a', 'other')]).toEqual([200, 400, 400]);
});
