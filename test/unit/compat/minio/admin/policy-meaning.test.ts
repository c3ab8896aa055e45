/** test/e2e/minio-volume/policies.release.ts checks the same rules against a real MinIO. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { NO_PERMISSIONS } from '../../../../../src/compat/minio/admin/accounts.ts';
import type { Action } from '../../../../../src/iam/access/actions.ts';
import { decide } from '../../../../../src/iam/access/decision.ts';
import { parseStoredIdentityPolicy } from '../../../../../src/iam/access/identity-policy.ts';
import { pairWithText, translateWrite, type StoredPolicy } from '../../../../../src/iam/access/minio/stored-policy.ts';
import type { Credential } from '../../../../../src/iam/identity/identities.ts';
import { createPolicy, createStatement, startAdminApi, type AdminFixture } from './admin-fixture.ts';

type Probe = readonly [line: string, headers?: Readonly<Record<string, string>>];

const OBJECTS = { Resource: ['arn:aws:s3:::photos/*'] };
const PUBLIC_READ = { 'x-amz-acl': 'public-read' };
const IGNORE_PUBLIC_ACLS =
  '<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>';
const allow = (...actions: string[]): object => createStatement('Allow', actions, OBJECTS);
const deny = (action: string): object => createStatement('Deny', [action], OBJECTS);

let api: AdminFixture;
let userCount = 0;

beforeAll(async () => {
  api = await startAdminApi();
  await api.gateway.send('PUT', '/photos');
  await api.gateway.send('PUT', '/photos/a', { body: 'a', headers: { 'x-amz-tagging': 'k=v' } });
});
afterAll(() => api.stop());

/** Returns the key of a new user with the policy, which arrives as from `mc admin` or from `dht policy`. */
async function addUser(policy: object, semantics: 'minio' | 'aws' = 'minio'): Promise<Credential> {
  const name = `user-${userCount++}`;
  if (semantics === 'aws') await api.identities.policies.save({ name, document: JSON.stringify(policy) });
  else expect((await api.call(`PUT add-canned-policy?name=${name}`, { body: policy })).status).toBe(200);
  await api.identities.saveUser({ name, ...NO_PERMISSIONS, policies: [name] }, 'create');
  return await api.identities.createKey(name, { credential: { id: name, secret: `${name}-secret` }, expiresMs: null });
}

async function addServiceAccount(parent: Credential, policy: object): Promise<Credential> {
  const [id, secret] = [`key-${userCount++}`, 'secret-of-the-key'];
  const body = { targetUser: parent.id, accessKey: id, secretKey: secret, policy };
  expect((await api.call('PUT add-service-account', { body })).status).toBe(200);
  return { id, secret };
}

async function isAllowed(credential: Credential, [line, headers = {}]: Probe): Promise<boolean> {
  const [method = '', target = ''] = line.split(' ');
  return (await api.gateway.send(method, target, { credential, headers })).status !== 403;
}

describe.each<[title: string, inMinio: string[], onAws: string, probe: Probe]>([
  ['listing', ['s3:ListBucket'], 's3:ListBucket', ['GET /photos']],
  ['listing versions', ['s3:ListBucket'], 's3:ListBucketVersions', ['GET /photos?versions']],
  ['reading by version ID', ['s3:GetObject'], 's3:GetObjectVersion', ['GET /photos/a?versionId=null']],
  ['reading the current version', ['s3:GetObjectVersion'], 's3:GetObject', ['GET /photos/a']],
  [
    'reading tags by version ID',
    ['s3:GetObjectTagging'],
    's3:GetObjectVersionTagging',
    ['GET /photos/a?tagging&versionId=null'],
  ],
  ['uploading with tags', ['s3:PutObject'], 's3:PutObjectTagging', ['PUT /photos/b', { 'x-amz-tagging': 'k=v' }]],
  ['uploading with If-Match', ['s3:PutObject'], 's3:GetObject', ['PUT /photos/a', { 'if-match': '"other"' }]],
  [
    'copying a tagged object',
    ['s3:GetObject', 's3:PutObject'],
    's3:GetObjectTagging',
    ['PUT /photos/b', { 'x-amz-copy-source': 'photos/a' }],
  ],
  ["reading the bucket's ACL", ['s3:GetBucketPolicy'], 's3:GetBucketAcl', ['GET /photos?acl']],
])('%s with %j on BUCKET/*', (_title, inMinio, onAws, probe) => {
  const policy = createPolicy(allow(...inMinio));
  const everything = createPolicy(createStatement('Allow', ['s3:*']));

  test("is allowed by a user's or key's MinIO policy", async () => {
    expect(await isAllowed(await addUser(policy), probe)).toBe(true);
    expect(await isAllowed(await addServiceAccount(await addUser(everything), policy), probe)).toBe(true);
  });

  test("is not allowed by a policy with AWS's semantics, even through a key with a MinIO policy", async () => {
    const user = await addUser(policy, 'aws');
    expect(await isAllowed(user, probe)).toBe(false);
    expect(await isAllowed(await addServiceAccount(user, everything), probe)).toBe(false);
  });

  test.each([...new Set([...inMinio, onAws])])('is denied by a Deny of %s', async (action) => {
    expect(await isAllowed(await addUser(createPolicy(allow(...inMinio), deny(action))), probe)).toBe(false);
  });

  test('is not allowed if the condition of the Allow is not met', async () => {
    const Condition = { StringEquals: { 'aws:username': 'other' } };
    expect(await isAllowed(await addUser(createPolicy({ ...allow(...inMinio), Condition })), probe)).toBe(false);
  });
});

test('a Deny of the action that MinIO checks also holds if another policy has it', async () => {
  const user = await addUser(createPolicy(allow('s3:*Object'), deny('s3:GetObject')), 'aws');
  await api.call('PUT add-canned-policy?name=reader', { body: createPolicy(allow('s3:GetObject')) });
  await api.call('POST idp/builtin/policy/attach', { body: { policies: ['reader'], user: user.id } });
  expect(await isAllowed(user, ['GET /photos/a?versionId=null'])).toBe(false);
});

test.each<[string, Probe]>([
  ['s3:DeleteObject', ['DELETE /photos/a?versionId=null']],
  ['s3:PutObject', ['PUT /photos/a?tagging']],
  ['s3:PutObject', ['PUT /photos/b', PUBLIC_READ]],
  ['s3:GetObject', ['GET /photos/a?tagging']],
  ['s3:*', ['DELETE /photos']],
  ['s3:*', ['PUT /photos?policy']],
  ['s3:*', ['DELETE /photos?publicAccessBlock']],
  ['s3:*', ['PUT /photos?versioning']],
])('%s on BUCKET/* does not allow %j', async (action, probe) => {
  expect(await isAllowed(await addUser(createPolicy(allow(action))), probe)).toBe(false);
});

test('an ACL header that has no effect needs no permission, and never takes effect', async () => {
  const user = await addUser(createPolicy(allow('s3:PutObject')));
  await api.gateway.send('PUT', '/photos?publicAccessBlock', { body: IGNORE_PUBLIC_ACLS });
  expect(await isAllowed(user, ['PUT /photos/c', PUBLIC_READ])).toBe(true);
  expect(await isAllowed(user, ['PUT /photos/c', { 'x-amz-grant-read': `id=${user.id}` }])).toBe(false);
  await api.gateway.send('DELETE', '/photos?publicAccessBlock');
  expect((await fetch(`http://${api.gateway.host}/photos/c`)).status).toBe(403);
});

test('a wildcard for the objects of all buckets reveals neither a quota nor the built-in bucket', () => {
  const policy = createPolicy(createStatement('Allow', ['s3:*'], { Resource: ['arn:aws:s3:::*/*'] }));
  const { document } = translateWrite(JSON.stringify(policy), null) as StoredPolicy;
  const principal = {
    ...NO_PERMISSIONS,
    kind: 'user',
    name: 'anna',
    policy: parseStoredIdentityPolicy(document),
  } as const;
  const decideOn = (action: Action, bucket: string): string =>
    decide({ principal, action, bucket, key: null, settings: null, conditionValues: () => [] }).kind;
  expect(decideOn('s3:ListBucket', 'photos')).toBe('granted');
  expect([decideOn('s3:GetBucketQuota', 'photos'), decideOn('s3:ListBucket', '')]).toEqual(['denied', 'denied']);
});

test('the built-in policy writeonly uploads with tags', async () => {
  const user = await addUser(createPolicy(allow('s3:ListBucket')));
  await api.call('POST idp/builtin/policy/attach', { body: { policies: ['writeonly'], user: user.id } });
  expect(await isAllowed(user, ['PUT /photos/b', { 'x-amz-tagging': 'k=v' }])).toBe(true);
});

test('a policy is accepted although its translation exceeds the size limit', async () => {
  const Resource = [...OBJECTS.Resource, ...Array.from({ length: 700 }, (_, i) => `arn:aws:s3:::team-${i}/*`)];
  const denial = createStatement('Deny', ['s3:*'], { Resource: Resource.slice(1) });
  const policy = createPolicy(allow('s3:*'), denial);
  const user = await addUser(policy);
  expect(await isAllowed(await addServiceAccount(user, policy), ['GET /photos'])).toBe(true);
});

describe('writing a policy that release 0.6.0 stored again', () => {
  /** Returns the key of a user who has the stored policy. */
  async function rewrite(written: object, stored: object): Promise<Credential> {
    const user = await addUser(written);
    await api.identities.policies.save({
      name: user.id,
      ...pairWithText(JSON.stringify(stored), JSON.stringify(written)),
    });
    expect((await api.call(`PUT add-canned-policy?name=${user.id}`, { body: written })).status).toBe(200);
    return user;
  }
  const onSuffix = createStatement('Allow', ['s3:DeleteBucketPolicy'], { Resource: ['arn:aws:s3:::*tos'] });

  test("adds MinIO's meaning, and keeps what it allowed", async () => {
    const policy = createPolicy(allow('s3:ListBucket'), onSuffix);
    const user = await rewrite(policy, policy);
    expect(await isAllowed(user, ['GET /photos?versions'])).toBe(true);
    expect(await isAllowed(user, ['DELETE /photos?policy'])).toBe(true);
  });

  test('does not restore what its conversion removed', async () => {
    const listing = allow('s3:ListBucket');
    const user = await rewrite(createPolicy(listing, onSuffix, allow('s3:DeleteObjectVersion')), createPolicy(listing));
    expect(await isAllowed(user, ['GET /photos?versions'])).toBe(true);
    expect(await isAllowed(user, ['DELETE /photos?policy'])).toBe(false);
    expect(await isAllowed(user, ['DELETE /photos/absent?versionId=null'])).toBe(false);
  });
});

test.each<[allowed: string, denied: string, resource: string, probe: string]>([
  ['s3:*', 's3:*', 'photos/*', 'GET /photos'],
  ['s3:*', 's3:*', 'photos/*', 'GET /photos?uploads'],
  ['s3:ListBucket', 's3:ListBucket', 'photos/*', 'GET /photos?versions'],
  ['s3:GetObjectVersion', 's3:GetObjectVersion', 'photos/a', 'GET /photos/a'],
  ['s3:*', 's3:GetBucketPolicy', 'photos', 'GET /photos?acl'],
])("what %s gains from MinIO's meaning obeys any Deny of %s on %s: %s", async (allowed, denied, resource, probe) => {
  const user = await addUser(createPolicy(allow(allowed)));
  expect(await isAllowed(user, [probe])).toBe(true);
  const name = `deny-${user.id}`;
  const denial = createStatement('Deny', [denied], { Resource: [`arn:aws:s3:::${resource}`] });
  await api.identities.policies.save({ name, document: JSON.stringify(createPolicy(denial)) });
  await api.call('POST idp/builtin/policy/attach', { body: { policies: [name], user: user.id } });
  expect(await isAllowed(user, [probe])).toBe(false);
});
