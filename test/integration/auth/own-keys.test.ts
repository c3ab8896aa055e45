/** What a key that users create for themselves can do. access-matrix.test.ts covers who may create one. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { NewKeyJson } from '../../../src/common/domain/http/identity-types.ts';
import { MAX_SELF_SERVICE_KEYS_PER_HOUR, type Credential } from '../../../src/iam/identity/identities.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';

const NO_PERMISSIONS = { grants: [], mayCreateBuckets: false, roles: [] };

let gateway: S3Gateway;
let anna: Credential;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  anna = await gateway.addUser('anna', [{ resource: 'photos/', permissions: ['read'] }]);
  await gateway.send('PUT', '/photos');
  await gateway.send('PUT', '/photos/a', { body: 'a' });
});
afterEach(() => gateway.stop());

const createKey = (body: object) =>
  gateway.send('POST', '/v1/users/anna/keys', { credential: anna, body: JSON.stringify(body) });

test("a key never exceeds its creator's current permissions", async () => {
  const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: '*', Resource: '*' }] });
  const { accessKey: id, secretKey: secret } = JSON.parse((await createKey({ policy })).text) as NewKeyJson;
  const send = async (method: string): Promise<number> =>
    (await gateway.send(method, '/photos/a', { credential: { id, secret } })).status;
  expect([await send('GET'), await send('DELETE')]).toEqual([200, 403]);
  await gateway.identities.saveUser({ name: 'anna', ...NO_PERMISSIONS }, 'any');
  expect(await send('GET')).toBe(403);
});

test('a key cannot take the name of a user', async () => {
  await gateway.identities.saveUser({ name: 'bob', ...NO_PERMISSIONS }, 'any');
  expect((await createKey({ accessKey: 'bob', secretKey: 'chosen-secret' })).status).toBe(409);
});

test('a deleted user, whom another node may still cache, has no access to the keys of a successor', async () => {
  const { identities } = gateway;
  const deleted = assertDefined(await identities.findUser('anna'), 'user');
  await identities.deleteUser('anna');
  const { id } = await gateway.addUser('anna');
  expect([await identities.isCurrentUser(deleted), await identities.isKeyOf(deleted, id)]).toEqual([false, false]);
  const creation = identities.createKey('anna', { credential: null, expiresMs: null, selfServiceUser: deleted });
  await expect(creation).rejects.toMatchObject({ code: 'DHT_ERR_FORBIDDEN' });
});

test.each([
  ['PATCH', '{"expires":null}'],
  ['DELETE', ''],
])("%s spares another user's key that got the ID after the request was authorized", async (method, body) => {
  const { identities } = gateway;
  const credential = { id: 'shared', secret: 'chosen-secret' };
  await gateway.addUser('bob');
  jest.spyOn(identities, 'isKeyOf').mockImplementationOnce(async () => {
    await identities.createKey('bob', { credential, expiresMs: 1 });
    return true;
  });
  expect((await gateway.send(method, '/v1/keys/shared', { credential: anna, body })).status).toBe(403);
  expect(await identities.describeKey('shared')).toMatchObject({ user: 'bob', expiresMs: 1 });
});

test('a user cannot create and delete keys without limit', async () => {
  const { identities } = gateway;
  const key = { credential: null, expiresMs: null, selfServiceUser: await identities.findUser('anna') };
  for (let i = 0; i < MAX_SELF_SERVICE_KEYS_PER_HOUR; i++)
    await identities.deleteKey((await identities.createKey('anna', key)).id);
  expect(await createKey({})).toMatchObject({ status: 409, text: expect.stringContaining('per hour') });
});
