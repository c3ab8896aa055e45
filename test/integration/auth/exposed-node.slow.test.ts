/** Real nodes without a root key on a non-loopback address. */
import { mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { RealCluster, reservePortRange, waitUntil, type RealNode } from '../../support/real-cluster.ts';

const EXPOSED = ['--http-listen', '0.0.0.0'];
const ROOT_ENV = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'secret-of-the-root' };
const AS_ROOT = { headers: { authorization: 'Bearer root:secret-of-the-root' } };
const TIMEOUT_MS = 120_000;
let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create();
});
afterEach(() => cluster.stop());

async function expectRefusal(node: RealNode, situation: string): Promise<void> {
  expect(await node.exited).toBe(EXIT.USAGE);
  const advice = new RegExp(`refusing to ${situation}.*DHT_ROOT_ACCESS_KEY.*--anonymous`);
  await waitUntil(() => Promise.resolve(advice.test(readFileSync(node.logFile, 'utf8'))), 5_000, 'it names a way out');
}

test.each([
  { setup: 'an exposed gateway', getFlags: () => EXPOSED },
  { setup: 'an exposed admin port', getFlags: () => ['--admin-listen', '0.0.0.0'] },
  { setup: 'itself as the first seed', getFlags: (node: RealNode) => [...EXPOSED, '--join', node.name] },
])(
  'a node with $setup exits instead of bootstrapping',
  async ({ getFlags }) => {
    const node = await cluster.add();
    cluster.start(node, getFlags(node));
    await expectRefusal(node, 'bootstrap a cluster');
  },
  TIMEOUT_MS,
);

test(
  'the drive supervisor exits instead of restarting such a node',
  async () => {
    // The first drive is the data directory that RealCluster always passes.
    for (const name of ['data', 'second']) mkdirSync(path.join(cluster.directory, name));
    const node = await cluster.add('localhost', await reservePortRange(2));
    cluster.start(node, [...EXPOSED, '--data-dir', path.join(cluster.directory, 'second')]);
    await expectRefusal(node, 'bootstrap a cluster');
  },
  TIMEOUT_MS,
);

test(
  'a node exits instead of serving an open cluster, serves data with --anonymous, and learns a root key',
  async () => {
    const first = await cluster.startNew([]);
    const second = await cluster.add();
    const flags = [...EXPOSED, '--join', first.name];
    const restart = async (node: RealNode, nodeFlags: readonly string[], environment = {}): Promise<void> => {
      node.kill('SIGTERM');
      await node.exited;
      cluster.start(node, nodeFlags, null, environment);
      await cluster.waitUntilReady(node);
    };
    const waitForStatus = (status: number, init?: RequestInit): Promise<number> =>
      waitUntil(async () => (await fetch(second.objectUrl('a'), init)).status === status, 30_000, `status ${status}`);
    cluster.start(second, flags);
    await expectRefusal(second, 'serve an open cluster');

    await restart(second, [...flags, '--anonymous']);
    await waitForStatus(404);
    expect((await fetch(`${second.url}/v1/users/eve`, { method: 'PUT' })).status).toBe(401);

    await restart(first, [], ROOT_ENV);
    expect((await fetch(first.objectUrl('a'), { ...AS_ROOT, method: 'PUT', body: 'private' })).status).toBe(201);
    await restart(second, flags);
    await waitForStatus(200, AS_ROOT);
    expect((await fetch(second.objectUrl('a'))).status).toBe(401);
  },
  TIMEOUT_MS,
);
