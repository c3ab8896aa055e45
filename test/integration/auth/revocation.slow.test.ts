/** Revocation of access while a request is in flight or queued. */
import { createHmac } from 'node:crypto';
import { request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { UserPermission, Role } from '../../../src/common/domain/identity/permissions.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';

type Request = readonly [method: string, target: string, body: string];
type Revocation = 'key' | 'grant' | 'role' | 'policy' | 'deny' | 'none';

let gateway: S3Gateway;
beforeAll(async () => {
  gateway = await S3Gateway.start();
});
afterAll(() => gateway.stop());

const buildForm = (fields: Readonly<Record<string, string>>, filename: string): string =>
  Object.entries(fields)
    .map(([name, value]) => `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`)
    .join('') +
  `--b\r\nContent-Disposition: form-data; name="file"; filename="${filename}"\r\n\r\n${'x'.repeat(99)}\r\n--b--`;

function buildSignedForm(name: string): string {
  const conditions = [{ bucket: name }, { key: 'a' }];
  const policy = btoa(JSON.stringify({ expiration: '2099-01-01T00:00:00Z', conditions }));
  const signature = createHmac('sha1', `secret-of-the-${name}-key`).update(policy).digest('base64');
  return buildForm({ key: 'a', AWSAccessKeyId: `${name}-key`, policy, signature }, 'a');
}

/** `name` is used for both the bucket and the user. */
const REQUESTS = {
  PutObject: (name) => ['PUT', `/${name}/a`, 'replaced'],
  PutBucketPolicy: (name) => ['PUT', `/${name}?policy=`, buildPolicy('*', name)],
  DeleteObjects: (name) => ['POST', `/${name}?delete=`, '<Delete><Object><Key>a</Key></Object></Delete>'],
  PostObject: (name) => ['POST', `/${name}`, buildSignedForm(name)],
  'a /v1 PUT': (name) => ['PUT', `/v1/objects/${name}/a`, 'replaced'],
  'a /v1 form': (name) => ['POST', '/v1/objects', buildForm({}, `${name}/a`)],
  PutUser: (name) => ['PUT', `/v1/users/${name}`, '{"roles":["admin"]}'],
} satisfies Record<string, (name: string) => Request>;

function buildPolicy(Principal: string, bucket: string): string {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  return JSON.stringify({ Statement: { Effect: 'Allow', Principal, Action: 's3:*', Resource } });
}

/** Sends all but the last byte, revokes access, sends the rest, and returns the status, or 0 if there is none. */
async function sendWithRevocation(
  name: string,
  operation: keyof typeof REQUESTS,
  revocation: Revocation,
): Promise<number> {
  const saveUser = (permissions: readonly UserPermission[], roles: readonly Role[] = []): Promise<unknown> =>
    gateway.identities.saveUser(
      { name, grants: [{ resource: `${name}/`, permissions }], mayCreateBuckets: false, roles },
      'any',
    );
  const initialPermissions = ['write', 'delete', 'administer'] as const;
  const credential = await gateway.addUser(name);
  await gateway.send('PUT', `/${name}`);
  await gateway.send('PUT', `/${name}/a`, { body: 'original' });
  if (revocation === 'policy') await gateway.send('PUT', `/${name}?policy`, { body: buildPolicy(name, name) });
  else await saveUser(initialPermissions, revocation === 'role' ? ['admin'] : []);

  const [method, target, body] = REQUESTS[operation](name);
  const [path = '', query = ''] = target.split('?');
  const headers = {
    'content-length': String(body.length),
    ...(body.startsWith('--b') && { 'content-type': 'multipart/form-data; boundary=b' }),
    ...(path.startsWith('/v1')
      ? { authorization: `Bearer ${credential.id}:${credential.secret}` }
      : operation !== 'PostObject' &&
        buildSignedHeaders(credential, { method, host: gateway.host, path, query, body, headers: {} })),
  };
  const pendingRequest = request(`http://${gateway.host}${target}`, { method, headers, agent: false });
  const outcome = new Promise<number>((resolve) => {
    pendingRequest.on('error', () => resolve(0));
    pendingRequest.on('response', (response) => {
      response.toArray().then(
        // DeleteObjects reports a denial in its body.
        (chunks) => resolve(chunks.join('').includes('AccessDenied') ? 403 : (response.statusCode ?? 0)),
        () => resolve(0),
      );
    });
  });
  pendingRequest.write(body.slice(0, -1));
  await sleep(500);
  if (revocation === 'key') await gateway.identities.deleteKey(credential.id);
  else if (revocation === 'deny') await gateway.identities.updateUser(name, { attach: ['deny-all'] });
  else if (revocation === 'policy') await gateway.send('DELETE', `/${name}?policy`);
  else await saveUser(revocation === 'grant' ? ['read'] : [...initialPermissions, 'read']);
  await Promise.race([outcome, sleep(5_000)]);
  pendingRequest.end(body.slice(-1));
  return await outcome;
}

test('an in-flight request gets 403 if its access is revoked', async () => {
  const document = JSON.stringify({ Statement: { Effect: 'Deny', Action: 's3:*', Resource: '*' } });
  await gateway.identities.policies.save({ name: 'deny-all', document });
  const operations = (Object.keys(REQUESTS) as (keyof typeof REQUESTS)[]).filter((name) => name !== 'PutUser');
  const cases = [
    ...operations.flatMap((operation) =>
      (['key', 'grant', 'policy', 'deny', 'none'] as const).map((revocation) => [operation, revocation] as const),
    ),
    ['PutUser', 'role'] as const,
  ];
  const outcomes = await Promise.all(
    cases.map(([operation, revocation], i) => sendWithRevocation(`case${i}`, operation, revocation)),
  );
  expect(cases.filter(([, revocation], i) => !(revocation === 'none' ? /20\d/ : /403/).test(`${outcomes[i]}`))).toEqual(
    [],
  );
}, 30_000);

test('a queued DeleteObjects does not block other users, and fails if its grant is revoked', async () => {
  const user = { name: 'queued', mayCreateBuckets: false, roles: [] };
  const credential = await gateway.addUser(user.name);
  await gateway.identities.saveUser({ ...user, grants: [{ resource: 'queue/', permissions: ['delete'] }] }, 'any');
  await gateway.send('PUT', '/queue');
  await gateway.send('PUT', '/queue/kept', { body: 'original' });
  const gate = Promise.withResolvers<void>();
  const { authorizer } = gateway.store;
  const authorize = authorizer.authorize.bind(authorizer);
  const spy = jest.spyOn(authorizer, 'authorize').mockImplementation(async (authRequest, bucket, key) => {
    if (key === 'slow') await gate.promise;
    return await authorize(authRequest, bucket, key);
  });
  const buildDeleteBody = (key: string): string => `<Delete><Object><Key>${key}</Key></Object></Delete>`;
  const deleteKey = (key: string): Promise<unknown> =>
    gateway.send('POST', '/queue?delete', { body: buildDeleteBody(key), credential }).catch(() => null);
  const requests = Array.from({ length: 31 }, () => deleteKey('slow'));
  while (spy.mock.calls.filter(([, , key]) => key === 'slow').length < 31) await sleep(10);
  requests.push(deleteKey('kept'));
  await sleep(2_500);

  expect((await gateway.send('POST', '/queue?delete', { body: buildDeleteBody('other') })).status).toBe(200);
  await gateway.identities.saveUser({ ...user, grants: [] }, 'any');
  gate.resolve();
  await Promise.all(requests);
  spy.mockRestore();
  expect((await gateway.send('HEAD', '/queue/kept')).status).toBe(200);
}, 30_000);

test.each(['grant', 'policy'])('a running DeleteObjects stops when its %s is revoked', async (name) => {
  const user = { name, mayCreateBuckets: false, roles: [] };
  const credential = await gateway.addUser(name);
  await gateway.send('PUT', `/${name}`);
  await gateway.send('PUT', `/${name}/a`, { body: 'original' });
  if (name === 'policy') await gateway.send('PUT', `/${name}?policy`, { body: buildPolicy(name, name) });
  else
    await gateway.identities.saveUser({ ...user, grants: [{ resource: `${name}/`, permissions: ['delete'] }] }, 'any');
  const { authorizer } = gateway.store;
  const authorize = authorizer.authorize.bind(authorizer);
  let isRevoked = false;
  const spy = jest.spyOn(authorizer, 'authorize').mockImplementation(async (authRequest, bucket, key) => {
    if (key === 'a' && !isRevoked) {
      isRevoked = true;
      if (name === 'policy') await gateway.send('DELETE', `/${name}?policy`);
      else await gateway.identities.saveUser({ ...user, grants: [] }, 'any').then(() => sleep(2_100));
    }
    return await authorize(authRequest, bucket, key);
  });
  const body = '<Delete><Object><Key>a</Key><ETag>"0"</ETag></Object><Object><Key>a</Key></Object></Delete>';
  await gateway.send('POST', `/${name}?delete`, { body, credential }).catch(() => null);
  spy.mockRestore();
  expect(isRevoked).toBe(true);
  expect((await gateway.send('HEAD', `/${name}/a`)).status).toBe(200);
});

test('a queued listing fails if its access key, grant or bucket policy is revoked', async () => {
  const acquire = jest.spyOn(gateway.memoryBudget, 'acquire');
  const prepareListing = async (
    name: string,
    target: string,
    revocation: Revocation,
  ): Promise<() => Promise<boolean>> => {
    const saveUser = (permissions: readonly UserPermission[]): Promise<unknown> =>
      gateway.identities.saveUser(
        { name, grants: [{ resource: `${name}/`, permissions }], mayCreateBuckets: false, roles: [] },
        'any',
      );
    const credential = await gateway.addUser(name);
    await gateway.send('PUT', `/${name}`);
    await gateway.send('POST', `/${name}/a?uploads`);
    if (revocation === 'policy') await gateway.send('PUT', `/${name}?policy`, { body: buildPolicy(name, name) });
    else await saveUser(['list', 'read']);
    return async () => {
      const response = gateway.send('GET', target.replace('NAME', name), { credential }).catch(() => null);
      while (acquire.mock.calls.length < cases.length) await sleep(10);
      if (revocation === 'key') await gateway.identities.deleteKey(credential.id);
      if (revocation === 'grant') await saveUser(['read']);
      if (revocation === 'policy') await gateway.send('DELETE', `/${name}?policy`);
      return (await response)?.status === 200;
    };
  };
  const cases = ['/NAME', '/NAME?versions', '/NAME?uploads', '/v1/objects?prefix=NAME%2F', '/', '/v1/buckets']
    .flatMap((target) => (['none', 'key', 'grant', 'policy'] as const).map((revocation) => ({ target, revocation })))
    .filter(({ target, revocation }) => target.includes('NAME') || revocation !== 'policy');
  const listingStarters = await Promise.all(
    cases.map(({ target, revocation }, i) => prepareListing(`listing${i}`, target, revocation)),
  );
  acquire.mockClear();
  const release = gateway.exhaustMemory();
  const outcomes = Promise.all(listingStarters.map((start) => start()));
  while (acquire.mock.calls.length < cases.length) await sleep(10);
  await sleep(2_500);
  acquire.mockRestore();
  release();
  const succeeded = await outcomes;
  expect(cases.filter((_, i) => succeeded[i])).toEqual(cases.filter(({ revocation }) => revocation === 'none'));
}, 30_000);

test('a running /v1 bucket listing fails if its access key is revoked', async () => {
  const credential = await gateway.addUser('bucket-lister');
  expect((await gateway.send('GET', '/v1/buckets', { credential })).status).toBe(200);
  const listNames = jest.spyOn(gateway.store.buckets, 'listNames').mockImplementationOnce(async () => {
    await gateway.identities.deleteKey(credential.id);
    return [];
  });
  await expect(gateway.send('GET', '/v1/buckets', { credential })).rejects.toThrow('socket hang up');
  listNames.mockRestore();
});
