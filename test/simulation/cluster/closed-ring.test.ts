/** A node that was started without the ring's root key: it lets in only who has a key, the root key too. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RealRing, until, type RealNode } from '../../support/real-ring.ts';

const ROOT = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'secret-of-the-root' };
const KEY = { headers: { authorization: 'Bearer root:secret-of-the-root' } };
let ring: RealRing;

beforeEach(async () => {
  ring = await RealRing.create();
});
afterEach(() => ring.stop());

async function started(flags: readonly string[], environment: Readonly<Record<string, string>>): Promise<RealNode> {
  const node = await ring.add();
  ring.start(node, flags, null, environment);
  await ring.untilReady(node);
  return node;
}

test('a node without the root key does not open a ring that has one, unless it is told to', async () => {
  const first = await started([], ROOT);
  const url = first.objectUrl('secret');
  await until(async () => (await fetch(url, { method: 'PUT', body: 'x', ...KEY })).ok, 10_000, 'the first write');
  await until(async () => (await fetch(url)).status === 401, 10_000, 'the ring is closed');

  const forgetful = await started(['--join', first.name], {});
  for (const method of ['GET', 'PUT', 'DELETE'])
    expect((await fetch(forgetful.objectUrl('secret'), { method })).status).toBe(401);
  expect((await fetch(`${forgetful.url}/v1/users`)).status).toBe(401);
  expect((await fetch(`${forgetful.url}/photos`, { method: 'PUT' })).status).toBe(403);

  await until(async () => (await fetch(forgetful.objectUrl('secret'), KEY)).ok, 10_000, 'the root key is known');

  const open = await started(['--join', first.name, '--anonymous'], {});
  expect(await (await fetch(open.objectUrl('secret'))).text()).toBe('x');
}, 60_000);
