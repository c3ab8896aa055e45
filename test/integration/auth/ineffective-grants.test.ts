/** A request cannot add a grant that never matches. One that arrives another way is reported, and blocks nothing. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { DeclarationNode } from '../../support/declaration-node.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

const INEFFECTIVE = [
  'photos/*',
  'photos/2026*',
  'photos/*.jpg',
  'photos /',
  'Photos/',
  's3://photos',
  'arn:aws:s3:::photos/',
  '/photos',
  '*/',
  'a..b/',
];
const toGrants = (resources: readonly string[]) =>
  resources.map((resource) => ({ resource, permissions: ['read' as const] }));

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/photos');
  await gateway.send('PUT', '/photos/a.jpg');
});
afterAll(() => gateway.stop());

function call(method: string, path: string, body: object, to = gateway): Promise<Response> {
  return to.sendWithToken(method, `/v1/${path}`, {
    key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`,
    body: JSON.stringify(body),
  });
}

test.each([...INEFFECTIVE, 'photos', `photos/${'é'.repeat(513)}`])('PutUser rejects grant %#', async (resource) => {
  for (const mode of ['create', undefined]) {
    const response = await call('PUT', 'users/anna', { grants: toGrants(['photos/', resource]), mode });
    expect(response.status).toBe(400);
    expect(await response.text()).toMatch(/has no effect|Expected BUCKET/);
  }
  expect(await gateway.identities.readUser('anna')).toBeNull();
});

test('PutUser accepts every grant that can match, also on a bucket that does not exist', async () => {
  const grants = toGrants(['', 'photos/', 'photos/A b ', 'photos/a*b/', 'later/', `photos/${'é'.repeat(512)}`]);
  expect(await (await call('PUT', 'users/bert', { grants })).json()).toMatchObject({ grants });
});

test('a stored grant gives no access, blocks no other edit, and cannot be added again', async () => {
  const grants = toGrants([...INEFFECTIVE, 'legacy']);
  const { id, secret } = await gateway.addUser('carl', grants);
  const read = await gateway.sendWithToken('GET', '/v1/objects/photos/a.jpg', { key: `${id}:${secret}` });
  expect(read.status).toBe(403);
  const edited = { grants: [...grants, ...toGrants(['logs/'])], roles: ['viewer'] };
  expect(await (await call('PUT', 'users/carl', edited)).json()).toMatchObject(edited);
  expect((await call('PATCH', 'users/carl', { isDisabled: true })).status).toBe(200);
  expect((await call('PUT', 'users/carl', { grants: [...grants, ...toGrants(['logs/*'])] })).status).toBe(400);
  expect((await call('PUT', 'users/carl', { grants: [] })).status).toBe(200);
  expect((await call('PUT', 'users/carl', { grants })).status).toBe(400);
});

test('a declared or imported grant is reported, and stored unchanged with the rest of its user', async () => {
  const grants = toGrants(['photos/*', 'logs/', 'Logs/']);
  const declaration = { revision: 1, users: [{ name: 'dora', grants }] };
  const warnings = ['photos/*', 'Logs/'].map((text) => expect.stringContaining(`grant on "${text}" has no effect`));
  const plan = await call('POST', 'declaration/validate', { text: JSON.stringify(declaration) });
  expect(await plan.json()).toMatchObject({ entries: [{ action: 'create' }], warnings });
  const node = new DeclarationNode(gateway.registers.connect(), new NodeClock(), new NodeRandom());
  expect(await node.reconcile(declaration)).toMatchObject({ state: 'applied' });

  const fresh = await S3Gateway.start();
  try {
    const file: unknown = await (await call('POST', 'config/export', {})).json();
    const { entries } = (await (await call('POST', 'config/import', { file }, fresh)).json()) as { entries: object[] };
    for (const detail of warnings)
      expect(entries).toContainEqual({ kind: 'user', name: 'dora', outcome: 'created', detail });
    expect(await fresh.identities.readUser('dora')).toMatchObject({ grants });
  } finally {
    await fresh.stop();
  }
});

test('a declared grant on an invalid bucket name without a slash is reported, and matches no name', async () => {
  const resources = ['Photos', 'photos ', 'ph', '*'];
  const declaration = { revision: 2, users: [{ name: 'emil', grants: toGrants(resources) }] };
  const plan = await call('POST', 'declaration/validate', { text: JSON.stringify(declaration) });
  expect(await plan.json()).toMatchObject({ warnings: resources.map(() => expect.stringContaining('has no effect')) });
  const node = new DeclarationNode(gateway.registers.connect(), new NodeClock(), new NodeRandom());
  expect(await node.reconcile(declaration)).toMatchObject({ state: 'applied' });

  const { id, secret } = await gateway.addUser('fred', (await node.deps.identities.readUser('emil'))?.grants ?? []);
  for (const name of ['photos/a.jpg', 'Photos', 'Photos.txt', 'photos%20a', 'phone']) {
    expect((await call('PUT', `objects/${name}`, {})).ok).toBe(true);
    expect((await gateway.sendWithToken('GET', `/v1/objects/${name}`, { key: `${id}:${secret}` })).status).toBe(403);
  }
});
