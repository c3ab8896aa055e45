/** The expectations were observed on MinIO RELEASE.2025-01-20. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { addBucketResources } from '../../../../../src/compat/minio/admin/bucket-resources.ts';
import { translatePolicy } from '../../../../../src/compat/minio/admin/policy-translation.ts';
import { createPolicy, createStatement, startAdminApi, type AdminFixture } from './admin-fixture.ts';

const ARN = 'arn:aws:s3:::';
const ALLOW_ALL = createStatement('Allow', ['s3:*']);
const on = (effect: string, resource: string): object =>
  createStatement(effect, ['s3:*'], { Resource: ARN + resource });

let api: AdminFixture;
let count = 0;

beforeAll(async () => {
  api = await startAdminApi();
  for (const path of ['/photos', '/photos/a', '/other', '/other/photos']) await api.gateway.send('PUT', path);
});
afterAll(() => api.stop());

/** Returns the paths that a key with this inline policy may get. */
async function listAllowed(policy: unknown): Promise<string[]> {
  const credential = { id: `robot-${count++}`, secret: 'secret-of-robot' };
  const body = { accessKey: credential.id, secretKey: credential.secret, policy };
  expect((await api.call('PUT add-service-account', { body })).status).toBe(200);
  const allowed: string[] = [];
  for (const path of ['/photos', '/photos/a', '/other', '/other/photos'])
    if ((await api.gateway.send('GET', path, { credential })).status === 200) allowed.push(path);
  return allowed;
}

test.each([
  ['photos/*', ['/photos', '/photos/a']],
  ['photos/**', ['/photos', '/photos/a']],
  ['*tos/*', ['/photos', '/photos/a']],
  ['photos/', ['/photos']],
  ['photos?', ['/photos']],
  ['photos/?*', ['/photos/a']],
  ['photos/a*', ['/photos/a']],
])('an Allow or a Deny on %s covers %j', async (resource, covered) => {
  expect(await listAllowed(createPolicy(on('Allow', resource)))).toEqual(covered);
  const remaining = await listAllowed(createPolicy(ALLOW_ALL, on('Deny', resource)));
  expect(remaining).toEqual(['/photos', '/photos/a', '/other', '/other/photos'].filter((p) => !covered.includes(p)));
});

test.each([
  ['Allow', 'photos/*', ['/other', '/other/photos']],
  ['Deny', 'photos/*', ['/photos', '/photos/a']],
  // These allow less than MinIO does.
  ['Allow', '*tos/*', ['/other']],
  ['Deny', '*tos/*', ['/photos/a']],
])('%s with the NotResource %s leaves %j', async (Effect, resource, allowed) => {
  const statement = { Effect, Action: 's3:*', NotResource: [ARN + resource] };
  expect(await listAllowed(createPolicy(statement, ...(Effect === 'Deny' ? [ALLOW_ALL] : [])))).toEqual(allowed);
});

test('named and imported policies are translated too', async () => {
  const body = createPolicy(on('Deny', 'photos/*'));
  const translated = { Statement: [{ Resource: [`${ARN}photos/*`, `${ARN}photos`] }] };
  await api.call('PUT add-canned-policy?name=deny', { body });
  expect((await api.call('GET info-canned-policy?name=deny')).result).toMatchObject(translated);
  expect(JSON.parse(translatePolicy(body).document ?? '')).toMatchObject(translated);
});

test('leaves a policy alone that is invalid, has no bucket action, or is already translated', () => {
  const texts = [
    '{',
    JSON.stringify(createPolicy(on('Allow', 'photos/*'))).replace('"Effect"', '"Effect":"Deny","Effect"'),
    JSON.stringify({ Statement: { Effect: 'Allow', Action: 's3:GetObject', Resource: `${ARN}photos/*` } }, null, 2),
    addBucketResources(JSON.stringify(createPolicy(on('Allow', 'photos/*'), on('Deny', '*tos/*')))),
  ];
  expect(texts.map(addBucketResources)).toEqual(texts);
});
