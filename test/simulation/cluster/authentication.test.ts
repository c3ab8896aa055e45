/** A node started without the root key still enforces the cluster's authentication, and accepts the root key. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';

const ROOT_ENV = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'secret-of-the-root' };
const ROOT_AUTH = { headers: { authorization: 'Bearer root:secret-of-the-root' } };
let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create();
});
afterEach(() => cluster.stop());

async function startNode(flags: readonly string[], environment: Readonly<Record<string, string>>): Promise<RealNode> {
  const node = await cluster.add();
  cluster.start(node, flags, null, environment);
  await cluster.waitUntilReady(node);
  return node;
}

test('a node started without the root key requires authentication unless --anonymous is set', async () => {
  const first = await startNode([], ROOT_ENV);
  const url = first.objectUrl('secret');
  await waitUntil(
    async () => (await fetch(url, { method: 'PUT', body: 'x', ...ROOT_AUTH })).ok,
    10_000,
    'the first write',
  );
  await waitUntil(async () => (await fetch(url)).status === 401, 10_000, 'authentication is enabled');

  const nodeWithoutKey = await startNode(['--join', first.name], {});
  for (const method of ['GET', 'PUT', 'DELETE'])
    expect((await fetch(nodeWithoutKey.objectUrl('secret'), { method })).status).toBe(401);
  expect((await fetch(`${nodeWithoutKey.url}/v1/users`)).status).toBe(401);
  expect((await fetch(`${nodeWithoutKey.url}/photos`, { method: 'PUT' })).status).toBe(403);

  await waitUntil(
    async () => (await fetch(nodeWithoutKey.objectUrl('secret'), ROOT_AUTH)).ok,
    10_000,
    'the root key is accepted',
  );

  const anonymousNode = await startNode(['--join', first.name, '--anonymous'], {});
  expect(await (await fetch(anonymousNode.objectUrl('secret'))).text()).toBe('x');
}, 60_000);
