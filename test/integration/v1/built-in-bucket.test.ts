/** Every /v1 name has a bucket: its first segment, or the built-in bucket. */
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { putWithoutBucket } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

const ROOT = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const NO_SUCH_BUCKET = { status: 404, detail: expect.stringContaining('NoSuchBucket') };
const NAMES_WITHOUT_BUCKET = ['dmeo/a.txt', 'Not_A_Bucket/a', 'dmeo/', '/a'];

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
});
afterEach(() => gateway.stop());

function send(method: string, name: string, key = ROOT): Promise<Response> {
  return gateway.sendWithToken(method, `/v1/objects/${name}`, { key, ...(method === 'PUT' && { body: 'new' }) });
}

async function configure(method: string, path: string, body: object): Promise<void> {
  expect((await gateway.sendWithToken(method, path, { key: ROOT, body: JSON.stringify(body) })).ok).toBe(true);
}

/** Returns the user's bearer token. */
async function createUser(name: string, access: object): Promise<string> {
  await configure('PUT', `/v1/users/${name}`, access);
  await configure('POST', `/v1/users/${name}/keys`, { accessKey: `${name}-key`, secretKey: `secret-of-${name}` });
  return `${name}-key:secret-of-${name}`;
}

describe.each(NAMES_WITHOUT_BUCKET)('the name %s, whose bucket does not exist', (name) => {
  test('gets NoSuchBucket from every route, but only with access', async () => {
    const withoutAccess = await createUser('bob', {});
    for (const method of ['PUT', 'GET', 'DELETE']) {
      expect(await (await send(method, name)).json()).toMatchObject(NO_SUCH_BUCKET);
      expect((await send(method, name, withoutAccess)).status).toBe(403);
    }
    const body = new FormData();
    body.append('file', new Blob(['new']), 'x');
    const response = await gateway.sendWithToken('POST', `/v1/objects?prefix=${name}`, { key: ROOT, body });
    expect(await response.json()).toMatchObject({ status: 404, parts: [NO_SUCH_BUCKET] });
    expect(gateway.registers.listLiveKeys().filter((key) => !key.startsWith('\0'))).toEqual([]);
  });

  test('can be listed, read and deleted, but not replaced, if release 0.3.0 stored it', async () => {
    await putWithoutBucket(gateway.store, name, 'old');
    expect(await (await send('PUT', name)).json()).toMatchObject(NO_SUCH_BUCKET);
    expect(await (await gateway.sendWithToken('GET', '/v1/objects', { key: ROOT })).json()).toMatchObject({
      objects: [{ name }],
    });
    expect(await (await send('GET', name)).text()).toBe('old');
    expect((await send('DELETE', name)).status).toBe(204);
    expect(await (await send('GET', name)).json()).toMatchObject(NO_SUCH_BUCKET);
  });
});

test('only an administrator can create a bucket over the objects of release 0.3.0', async () => {
  await putWithoutBucket(gateway.store, 'dmeo/a', 'old');
  const creator = await createUser('bob', { mayCreateBuckets: true });
  const reader = await createUser('anna', { grants: [{ resource: 'dmeo/', permissions: ['read'] }] });
  expect((await gateway.sendWithToken('PUT', '/dmeo', { key: creator })).status).toBe(409);
  expect([(await send('GET', 'dmeo/a', creator)).status, (await send('GET', 'dmeo/a', reader)).status]).toEqual([
    403, 200,
  ]);
  expect((await gateway.send('PUT', '/dmeo')).status).toBe(200);
  expect((await gateway.send('GET', '/dmeo/a')).text).toBe('old');
  expect((await send('PUT', 'dmeo/a')).status).toBe(200);
});

test('a name without a slash is stored under that name, with a head that names no bucket, as in 0.3.0', async () => {
  expect((await send('PUT', 'a.txt')).status).toBe(201);
  expect(await (await send('GET', 'a.txt')).text()).toBe('new');
  expect(gateway.registers.entries.get('a.txt')?.record).toMatchObject({
    value: expect.not.stringContaining('bucket'),
  });
  expect([(await send('DELETE', 'a.txt')).status, (await send('DELETE', 'a.txt')).status]).toEqual([204, 204]);
  expect(await (await send('GET', 'a.txt')).text()).not.toContain('NoSuchBucket');
});

test('the built-in bucket needs access to all buckets, and a policy can deny it', async () => {
  const Statement = [{ Effect: 'Deny', Action: 's3:PutObject', Resource: 'arn:aws:s3:::/*' }];
  await configure('PUT', '/v1/policies/buckets-only', {
    document: JSON.stringify({ Version: '2012-10-17', Statement }),
  });
  await gateway.send('PUT', '/photos');
  const getStatuses = async (name: string, access: object): Promise<number[]> => {
    const key = await createUser(name, access);
    return [(await send('PUT', `photos/${name}`, key)).status, (await send('PUT', `photos-${name}`, key)).status];
  };
  expect(await getStatuses('anna', { grants: [{ resource: 'photos/', permissions: ['write'] }] })).toEqual([201, 403]);
  expect(await getStatuses('bert', { policies: ['readwrite'] })).toEqual([201, 201]);
  expect(await getStatuses('carl', { policies: ['readwrite', 'buckets-only'] })).toEqual([201, 403]);
});
