import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { HttpFixture } from '../http-fixture.ts';

const ROOT = { id: 'rootkey', secret: 'root-secret' };
const METRICS = '/minio/v2/metrics/cluster';
let fixture: HttpFixture;

function sign({ id, secret }: typeof ROOT, claims = {}, alg = 'HS512'): string {
  const parts = [{ alg }, { iss: 'prometheus', sub: id, exp: 5e9, ...claims }];
  const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${text}.${createHmac('sha512', secret).update(text).digest('base64url')}`;
}

async function send(token: string, path = METRICS, port = fixture.port): Promise<number> {
  return (await fetch(`http://127.0.0.1:${port}${path}`, { headers: { authorization: `Bearer ${token}` } })).status;
}

async function createKey(name: string, policy: string): Promise<typeof ROOT> {
  const credential = { id: `${name}-key`, secret: `secret-of-${name}` };
  await fixture.identities.saveUser(
    { name, grants: [], mayCreateBuckets: false, roles: [], policies: [policy] },
    'any',
  );
  await fixture.identities.createKey(name, { credential, expiresMs: null });
  return credential;
}

beforeAll(async () => {
  fixture = await HttpFixture.start({ rootKey: ROOT });
});

afterAll(() => fixture.stop());

test.each([METRICS, '/minio/v2/metrics/bucket', '/minio/metrics/v3', '/minio/metrics/v3/api/requests?list'])(
  'the token is accepted at %s',
  async (path) => expect(await send(sign(ROOT), path)).toBe(200),
);

test.each([
  ['another secret', sign({ ...ROOT, secret: 'wrong' })],
  ['an unknown key', sign({ ...ROOT, id: 'unknown' })],
  ['another issuer', sign(ROOT, { iss: 'other' })],
  ['a past expiry', sign(ROOT, { exp: 1 })],
  ['a future start', sign(ROOT, { nbf: 4e9 })],
  ['another algorithm', sign(ROOT, {}, 'none')],
])('a token with %s is rejected', async (_case, token) => {
  expect(await send(token)).toBe(401);
});

test('the token needs the viewer role, and ends with its key', async () => {
  expect(await send(sign(await createKey('writer', 'readwrite')))).toBe(401);
  const key = await createKey('monitor', 'diagnostics');
  expect(await send(sign(key))).toBe(200);
  const init = { method: 'DELETE', headers: { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` } };
  await fetch(`http://127.0.0.1:${fixture.port}/v1/keys/${key.id}`, init);
  expect(await send(sign(key))).toBe(401);
});

test('the token is no credential anywhere else', async () => {
  for (const path of ['/', '/v1/users', '/minio/admin/v3/info', '/minio/v2/metrics/other'])
    expect([401, 403]).toContain(await send(sign(ROOT), path));
  expect(await send(sign(ROOT), '/v1/ring', fixture.adminPort)).toBe(401);
});
