import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { DeclarationNode, declareUser } from '../../support/declaration-node.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
});
afterAll(() => gateway.stop());

function call(text: string | null, { id, secret } = ROOT_KEY): Promise<Response> {
  const key = `${id}:${secret}`;
  return text === null
    ? gateway.sendWithToken('GET', '/v1/declaration', { key })
    : gateway.sendWithToken('POST', '/v1/declaration/validate', { key, body: JSON.stringify({ text }) });
}

test('only an administrator reads the status or validates a file', async () => {
  const text = '{ revision: 4, buckets: [{ name: photos }] }';
  const user = await gateway.addUser('anna', [{ resource: '', permissions: ['administer'] }], true);
  for (const body of [null, text]) expect([401, 403]).toContain((await call(body, user)).status);
  expect(await (await call(text)).json()).toMatchObject({ order: 'newer', entries: [{ action: 'create' }] });
  expect(await (await call(null)).json()).toMatchObject({ cluster: null, node: { state: 'off' } });
  expect((await call('revision: 1')).status).toBe(400);
});

test('an imported configuration keeps the revision, the managed records and the revoked secrets', async () => {
  const fresh = await S3Gateway.start();
  const connect = ({ registers }: S3Gateway) =>
    new DeclarationNode(registers.connect(), new NodeClock(), new NodeRandom());
  const post = async (to: S3Gateway, path: string, body: object): Promise<unknown> => {
    const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
    return await (await to.sendWithToken('POST', `/v1/config/${path}`, { key, body: JSON.stringify(body) })).json();
  };
  const users = ['bert', 'carl'].map((name) => declareUser(name, { policies: ['readonly'] }));
  const files = { users, secrets: { 'bert-key': 'secret-of-bert', 'carl-key': 'secret-of-carl' } };
  try {
    await connect(gateway).reconcile({ ...files, revision: 2, buckets: [{ name: 'site', anonymous: ['read'] }] });
    await gateway.identities.deleteKey('carl-key');
    await fresh.addUser('dora');
    await post(fresh, 'import', { file: await post(gateway, 'export', {}) });
    const node = connect(fresh);
    expect(await node.reconcile({ ...files, revision: 1 })).toMatchObject({ state: 'older' });
    const { detail } = await node.reconcile({ ...files, revision: 3, buckets: [{ name: 'site' }] });
    expect(detail).toMatch(/^access-key carl-key: .* stays revoked/);
    expect(node.changes).toMatchObject([{ name: 'site', fields: ['policy'] }]);
  } finally {
    await fresh.stop();
  }
});
