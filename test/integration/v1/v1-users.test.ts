/** Conditional updates and input validation of users and policies in /v1. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { PolicyJson, UserJson } from '../../../src/common/domain/http/identity-types.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';

const PATH = '/v1/users/anna';
let gateway: S3Gateway;

const send = async (method: string, body?: object, path = PATH): Promise<number> =>
  (await gateway.send(method, path, body && { body: JSON.stringify(body) })).status;
const getUser = async (): Promise<UserJson> => JSON.parse((await gateway.send('GET', PATH)).text) as UserJson;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await send('PUT', {}, '/v1/groups/staff');
  const grants = [{ resource: 'photos/', permissions: ['read'] }];
  await send('PUT', { grants, mayCreateBuckets: true, roles: ['admin'], policies: ['readwrite'], groups: ['staff'] });
});
afterEach(() => gateway.stop());

test('PUT with a version does not undo a later revocation', async () => {
  const revocations = [
    { grants: [] },
    { mayCreateBuckets: false },
    { roles: [] },
    { policies: [] },
    { groups: [] },
    { isDisabled: true },
  ];
  for (const revocation of revocations) {
    const loaded = await getUser();
    expect(await send('PUT', { ...loaded, ...revocation })).toBe(200);
    expect(await send('PUT', loaded)).toBe(409);
    expect(await getUser()).toMatchObject(revocation);
  }
});

test('PUT with a version neither recreates a deleted user nor changes a new user of that name', async () => {
  const loaded = await getUser();
  await send('DELETE');
  expect(await send('PUT', loaded)).toBe(404);
  expect(await send('PUT', { ...loaded, mode: 'create' })).toBe(400);
  expect(await send('PUT', { ...loaded, version: undefined })).toBe(200);
  expect(await send('PUT', loaded)).toBe(409);
});

test('PUT rejects a field that it would ignore, and changes nothing', async () => {
  const loaded = await getUser();
  const bodies = [
    { disabled: true },
    { mode: 'Create' },
    { grants: [{ resource: 'photos/', prefix: 'public/', permissions: ['read'] }] },
    { webIdentities: [{ provider: 'corp', subject: 'anna' }] },
  ];
  for (const body of bodies) expect([body, await send('PUT', body)]).toEqual([body, 400]);
  expect(await getUser()).toEqual(loaded);
});

test('PUT accepts the web identities that GET returned, but does not pretend to remove them', async () => {
  await gateway.identities.updateUser('anna', { trust: { provider: 'corp', subject: 'anna' } });
  const loaded = await getUser();
  expect(await send('PUT', { ...loaded, webIdentities: [] })).toBe(400);
  expect(await send('PUT', loaded)).toBe(200);
});

test('the owner and the quota of a bucket reject unknown fields', async () => {
  await send('PUT', undefined, '/photos');
  expect(await send('PUT', { user: 'anna', dryRun: true }, '/v1/buckets/photos/owner')).toBe(400);
  expect(await send('PUT', { size: 1, objects: 1 }, '/v1/buckets/photos/quota')).toBe(400);
  expect(await send('PUT', { bytes: 1, objects: null, used: null }, '/v1/buckets/photos/quota')).toBe(200);
});

test('PUT of a policy with a version undoes neither a later edit nor a deletion', async () => {
  const path = '/v1/policies/own';
  const toText = (Action: string): string =>
    JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action, Resource: '*' }] });
  await send('PUT', { document: toText('s3:*') }, path);
  const { document, version } = JSON.parse((await gateway.send('GET', path)).text) as PolicyJson;
  expect(await send('PUT', { document: toText('s3:GetObject'), version }, path)).toBe(200);
  expect(await send('PUT', { document, version }, path)).toBe(409);
  expect(await gateway.identities.policies.read('own')).toMatchObject({ document: toText('s3:GetObject') });
  await send('DELETE', undefined, path);
  expect(await send('PUT', { document, version }, path)).toBe(404);
  expect(await send('PUT', { document, version, mode: 'create' }, path)).toBe(400);
});

test('DELETE rejects a dry run that it does not support, or that is misspelled', async () => {
  const { id } = await gateway.identities.createKey('anna', { credential: null, expiresMs: null });
  await send('PUT', {}, '/v1/groups/empty');
  for (const path of [`/v1/keys/${id}?dryRun=true`, `${PATH}?dryRun=true`, '/v1/groups/empty?dry-run=true'])
    expect([path, await send('DELETE', undefined, path)]).toEqual([path, 400]);
  expect(await gateway.identities.findKey(id)).not.toBeNull();
});

test('DELETE /v1/buckets/photos/quota rejects a dry run', async () => {
  await gateway.send('PUT', '/photos');
  expect(await send('DELETE', undefined, '/v1/buckets/photos/quota?dryRun=true')).toBe(400);
});

test('a dry run of deleting a webhook checks that it exists, and keeps it', async () => {
  expect(await send('DELETE', undefined, '/v1/webhooks/audit?dryRun=true')).toBe(404);
  expect(await send('PUT', { endpoint: 'https://hooks.example/audit' }, '/v1/webhooks/audit')).toBe(200);
  expect(await send('DELETE', undefined, '/v1/webhooks/audit?dryRun=true')).toBe(204);
  expect(await send('DELETE', undefined, '/v1/webhooks/audit')).toBe(204);
  expect(await send('DELETE', undefined, '/v1/webhooks/audit')).toBe(404);
});
