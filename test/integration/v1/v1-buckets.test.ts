/** Bucket usage and ownership transfer through /v1. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { BucketListJson } from '../../../src/common/domain/http/bucket-types.ts';
import type { UserJson } from '../../../src/common/domain/http/identity-types.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;
let anna: Credential;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  anna = await gateway.addUser('anna', [], true);
  await gateway.send('PUT', '/photos', { credential: anna });
  await gateway.send('PUT', '/photos/in/a', { credential: anna, body: 'hello' });
});
afterEach(() => gateway.stop());

async function listUsage(credential: Credential): Promise<unknown> {
  const { buckets } = JSON.parse((await gateway.send('GET', '/v1/buckets', { credential })).text) as BucketListJson;
  return Object.fromEntries(buckets.map(({ name, used }) => [name, used && [used.bytes, used.objects]]));
}

async function transfer(credential: Credential, user: string, bucket = 'photos'): Promise<number> {
  const body = JSON.stringify({ user });
  return (await gateway.send('PUT', `/v1/buckets/${bucket}/owner`, { credential, body })).status;
}

const getReadStatus = async (credential: Credential): Promise<number> =>
  (await gateway.send('GET', '/photos/in/a', { credential })).status;

test('the bucket list has the usage of buckets without a quota', async () => {
  await gateway.send('PUT', '/empty');
  expect(await listUsage(ROOT_KEY)).toEqual({ empty: null, photos: null });
  await gateway.store.jobs.runScan();
  expect(await listUsage(ROOT_KEY)).toEqual({ empty: [0, 0], photos: [5, 1] });
});

test('the usage of a small bucket is current, and hidden from a user who may list only a prefix', async () => {
  const getUsage = async (credential: Credential, bucket = 'photos'): Promise<unknown> =>
    JSON.parse((await gateway.send('GET', `/v1/buckets/${bucket}/usage`, { credential })).text);
  await gateway.store.jobs.runScan();
  await gateway.send('PUT', '/photos/b', { body: 'abc' });
  expect(await getUsage(anna)).toMatchObject({ used: { bytes: 8, objects: 2 }, isCounting: false });
  const limited = await gateway.addUser('limited', [{ resource: 'photos/in/', permissions: ['list'] }]);
  for (const bucket of ['photos', 'missing'])
    expect(await getUsage(limited, bucket)).toEqual({ used: null, isCounting: false });
});

test('a count stops once the client has disconnected', async () => {
  const { jobs, buckets } = gateway.store;
  await expect(jobs.getCurrentUsage(await buckets.get('photos'), () => false)).rejects.toThrow('disconnected');
});

test('a bucket that is too costly for a request is counted in the background', async () => {
  for (let i = 0; i < 110; i++) await gateway.send('POST', `/photos/open-${i}?uploads`);
  const { jobs, buckets } = gateway.store;
  const bucket = await buckets.get('photos');
  expect(await jobs.getCurrentUsage(bucket)).toEqual({ usage: null, isCounting: true });
  while ((await jobs.getCurrentUsage(bucket)).isCounting) await new Promise((resolve) => setTimeout(resolve, 10));
  expect((await jobs.getCurrentUsage(bucket)).usage).toMatchObject({ bytes: 5, objects: 1 });
  expect(await jobs.getUsage(bucket)).toBeNull();
});

test('the bucket list has the features that are in effect, and that the caller may read', async () => {
  const listFeatures = async (credential: Credential): Promise<unknown> =>
    (JSON.parse((await gateway.send('GET', '/v1/buckets', { credential })).text) as BucketListJson).buckets[0]
      ?.features;
  expect(await listFeatures(anna)).toEqual([]);
  await gateway.store.buckets.update('photos', () => ({
    acl: [{ grantee: { group: 'all' }, permission: 'READ' }],
    versioning: 'enabled',
    objectLock: { default: null },
    encryption: { kind: 'sse-s3' },
  }));
  expect(await listFeatures(anna)).toEqual(['public', 'locked', 'versioned', 'encrypted']);
  const lister = await gateway.addUser('lister', [{ resource: 'photos/', permissions: ['list'] }]);
  expect(await listFeatures(lister)).toEqual(['locked', 'versioned']);
  await gateway.store.buckets.update('photos', () => ({ ownership: 'BucketOwnerEnforced' }));
  expect(await listFeatures(anna)).not.toContain('public');
});

test('the bucket list shows the owner only to an administrator', async () => {
  const get = async (path: string, credential: Credential): Promise<unknown> =>
    JSON.parse((await gateway.send('GET', path, { credential })).text);
  const { id } = (await get('/v1/users/anna', ROOT_KEY)) as UserJson;
  expect(await get('/v1/buckets', ROOT_KEY)).toMatchObject({ buckets: [{ owner: id }] });
  expect(await get('/v1/buckets', anna)).toMatchObject({ buckets: [{ owner: null }] });
});

test('the bucket list hides usage from a user who may list only a prefix', async () => {
  const limited = await gateway.addUser('limited', [{ resource: 'photos/in/', permissions: ['list'] }]);
  const lister = await gateway.addUser('lister', [{ resource: 'photos/', permissions: ['list'] }]);
  await gateway.store.jobs.runScan();
  expect(await listUsage(limited)).toEqual({ photos: null });
  for (const credential of [lister, anna]) expect(await listUsage(credential)).toEqual({ photos: [5, 1] });
});

test('the bucket list hides usage from a user whom a policy allows to list only a prefix', async () => {
  const limited = await gateway.addUser('limited', [{ resource: 'photos/in/', permissions: ['read'] }]);
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:ListBucketVersions',
    Resource: 'arn:aws:s3:::photos',
    Condition: { StringLike: { 's3:prefix': 'in/*' } },
  };
  const body = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  expect((await gateway.send('PUT', '/photos?policy', { body })).status).toBe(204);
  await gateway.store.jobs.runScan();
  expect(await listUsage(limited)).toEqual({ photos: null });
  expect(await listUsage(anna)).toEqual({ photos: [5, 1] });
});

test.each([
  { permissions: ['administer'], denied: 's3:DeleteBucket' },
  { permissions: ['administer', 'list'], denied: 's3:ListBucket' },
] as const)('usage is hidden from a user with $permissions and a Deny of $denied', async ({ permissions, denied }) => {
  const credential = await gateway.addUser('limited', [{ resource: 'photos/', permissions }]);
  const Statement = [{ Effect: 'Deny', Principal: '*', Action: denied, Resource: 'arn:aws:s3:::photos' }];
  await gateway.send('PUT', '/photos?policy', { body: JSON.stringify({ Statement }) });
  await gateway.store.jobs.runScan();
  expect(await listUsage(credential)).toEqual({ photos: null });
  const { text } = await gateway.send('GET', '/v1/buckets/photos/quota', { credential });
  expect(JSON.parse(text)).toMatchObject({ used: null });
});

async function readQuota(credential: Credential): Promise<unknown> {
  await gateway.store.buckets.update('photos', () => ({ quota: { bytes: 100, objects: null } }));
  await gateway.store.jobs.runScan();
  const { status, text } = await gateway.send('GET', '/v1/buckets/photos/quota', { credential });
  const { buckets } = JSON.parse((await gateway.send('GET', '/v1/buckets', { credential })).text) as BucketListJson;
  expect(buckets[0]?.quota).toEqual(status === 200 ? { bytes: 100, objects: null } : undefined);
  return status === 200 ? JSON.parse(text) : status;
}

const LIMITS_ONLY = { bytes: 100, objects: null, used: null, isUsageDenied: true };

test.each([
  ['photos/', ['write'], LIMITS_ONLY],
  ['photos/in/', ['write', 'list'], LIMITS_ONLY],
  ['photos/', ['administer'], LIMITS_ONLY],
  ['photos/', ['write', 'list'], { bytes: 100, objects: null, used: expect.objectContaining({ bytes: 5 }) }],
  ['photos/', ['read', 'list', 'delete'], 403],
  ['other/', ['write'], 403],
] as const)('a user of %s with %j reads the quota as %j', async (resource, permissions, expected) => {
  expect(await readQuota(await gateway.addUser('member', [{ resource, permissions }]))).toEqual(expected);
});

test.each([
  ['s3:DeleteObject', 'photos/*', LIMITS_ONLY],
  ['s3:GetBucketQuota', 'photos', 403],
  ['s3:PutObject', 'photos/*', 403],
])('a writer with a Deny of %s on %s reads the quota as %j', async (Action, resource, expected) => {
  const writer = await gateway.addUser('writer', [{ resource: 'photos/in/', permissions: ['write'] }]);
  const Statement = [{ Effect: 'Deny', Principal: '*', Action, Resource: `arn:aws:s3:::${resource}` }];
  expect((await gateway.send('PUT', '/photos?policy', { body: JSON.stringify({ Statement }) })).status).toBe(204);
  expect(await readQuota(writer)).toEqual(expected);
});

test('a reader is told that write permission reveals the quota', async () => {
  const credential = await gateway.addUser('reader', [{ resource: 'photos/', permissions: ['read'] }]);
  const { text } = await gateway.send('GET', '/v1/buckets/photos/quota', { credential });
  expect(text).toContain('requires write or administer permission');
});

test('the usage of a quota includes the writes since the count', async () => {
  await gateway.send('PUT', '/v1/buckets/photos/quota', { body: '{"bytes":2048}' });
  await gateway.send('PUT', '/photos/b', { body: 'x'.repeat(2000) });
  const { text } = await gateway.send('GET', '/v1/buckets/photos/quota');
  expect(JSON.parse(text)).toMatchObject({ used: { bytes: 2005, objects: 2 } });
});

test('a quota refusal starts with its title, which the CLI then omits, and gives the limit in units', async () => {
  await gateway.send('PUT', '/v1/buckets/photos/quota', { body: '{"bytes":2048}' });
  const { text } = await gateway.send('PUT', '/v1/objects/photos/b', { body: 'x'.repeat(3000) });
  const title = 'The bucket quota is exceeded';
  expect(JSON.parse(text)).toMatchObject({ title, detail: `${title} (limit 2.0 KiB).` });
});

test('a transfer moves access from the previous owner to the new one', async () => {
  const bert = await gateway.addUser('bert');
  expect([await getReadStatus(anna), await getReadStatus(bert)]).toEqual([200, 403]);
  expect(await transfer(ROOT_KEY, 'bert')).toBe(204);
  expect([await getReadStatus(anna), await getReadStatus(bert)]).toEqual([403, 200]);
  expect((await gateway.send('GET', '/photos?acl', { credential: bert })).text).toContain('<DisplayName>bert<');
  expect(await transfer(ROOT_KEY, 'root')).toBe(204);
  expect(await getReadStatus(bert)).toBe(403);
});

test('a transfer requires an administrator, and a bucket and user that exist', async () => {
  expect(await transfer(anna, 'root')).toBe(401);
  await gateway.identities.saveUser(
    { name: 'anna', grants: [], mayCreateBuckets: true, roles: ['viewer', 'operator'] },
    'any',
  );
  expect(await transfer(anna, 'root')).toBe(401);
  expect(await transfer(ROOT_KEY, 'missing')).toBe(404);
  expect(await transfer(ROOT_KEY, 'anna', 'missing')).toBe(404);
  expect(await getReadStatus(anna)).toBe(200);
});

test.each(['PUT', 'DELETE'])('the owner of a bucket cannot %s its quota', async (method) => {
  const quota = { bytes: 100, objects: null };
  await gateway.store.buckets.update('photos', () => ({ quota }));
  const body = method === 'PUT' ? '{"bytes":1000}' : '';
  expect((await gateway.send('GET', '/v1/buckets/photos/quota', { credential: anna })).status).toBe(200);
  const { status, text } = await gateway.send(method, '/v1/buckets/photos/quota', { credential: anna, body });
  expect([status, text]).toEqual([403, expect.stringContaining('admin role')]);
  expect(await gateway.store.buckets.get('photos')).toMatchObject({ quota });
});

test.each(['PUT', 'DELETE'])(
  '%s of a quota does not apply to a bucket that is re-created meanwhile',
  async (method) => {
    const { store } = gateway;
    const quota = { bytes: 100, objects: null };
    await gateway.send('DELETE', '/photos/in/a');
    const update = store.buckets.update.bind(store.buckets);
    store.buckets.update = async (target, change) => {
      store.buckets.update = update;
      await store.buckets.delete('photos');
      await store.buckets.create('photos', { owner: 'root', quota }, false);
      await update(target, change);
    };
    const body = method === 'PUT' ? '{"bytes":1}' : '';
    expect((await gateway.send(method, '/v1/buckets/photos/quota', { body })).status).toBe(404);
    expect(await store.buckets.get('photos')).toMatchObject({ quota });
  },
);

test('the bucket list omits a bucket whose name only starts that of a granted one', async () => {
  expect(await listUsage(await gateway.addUser('bert', [{ resource: 'photos2/', permissions: ['list'] }]))).toEqual({});
});
