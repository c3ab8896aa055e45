/** Real nodes without a root key. */
import { globSync, mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { EXIT } from '../../../src/common/domain/errors/exit-codes.ts';
import { DEFAULT_ACCESS } from '../../support/node-access.ts';
import { RealCluster, reservePortRange, waitUntil, type RealNode } from '../../support/real-cluster.ts';

const EXPOSED = ['--http-listen', '0.0.0.0'];
const DEVELOPMENT = ['--anonymous', '--until-first-key'];
const ROOT_ENV = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'secret-of-the-root' };
const AS_ROOT = { headers: { authorization: 'Bearer root:secret-of-the-root' } };
const TIMEOUT_MS = 120_000;
let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create();
});
afterEach(() => cluster.stop());

async function start(node: RealNode, flags: readonly string[], environment = {}): Promise<void> {
  if (node.isRunning) {
    node.kill('SIGTERM');
    await node.exited;
  }
  cluster.start(node, flags, null, { ...DEFAULT_ACCESS, ...environment });
}

async function waitForAdvice(node: RealNode, problem: string): Promise<void> {
  const advice = new RegExp(`^(?=.*${problem}).*DHT_ROOT_ACCESS_KEY.*--anonymous`, 'm');
  const isLogged = (): Promise<boolean> => Promise.resolve(advice.test(readFileSync(node.logFile, 'utf8')));
  await waitUntil(isLogged, 30_000, 'the log names both choices');
}

async function expectRefusal(node: RealNode, action: string): Promise<void> {
  expect(await node.exited).toBe(EXIT.USAGE);
  await waitForAdvice(node, `refusing to ${action}`);
}

/** Returns the status of a GET once the node is ready. */
async function getStatus(node: RealNode, init?: RequestInit): Promise<number> {
  await cluster.waitUntilReady(node);
  return (await fetch(node.objectUrl('a'), init)).status;
}

function countOpenWarnings(node: RealNode): number {
  return readFileSync(node.logFile, 'utf8').match(/"warn".*Gateway allows anonymous/g)?.length ?? 0;
}

async function expectOpenWarnings(node: RealNode, logCount: number): Promise<void> {
  await waitUntil(() => Promise.resolve(countOpenWarnings(node) === logCount), 30_000, 'the log has the warning');
  expect((await node.ring()).warnings).toContainEqual(expect.stringContaining('Authentication is disabled'));
}

function waitForRootKey(node: RealNode): Promise<number> {
  return waitUntil(async () => (await getStatus(node, AS_ROOT)) === 200, 30_000, 'the root key is accepted');
}

test.each([
  { setup: 'default settings', getFlags: () => [] },
  { setup: 'itself as the only seed', getFlags: (node: RealNode) => ['--join', node.name] },
  { setup: 'the flags of dht dev on an exposed port', getFlags: () => [...DEVELOPMENT, ...EXPOSED] },
])(
  'a node with $setup exits instead of bootstrapping',
  async ({ getFlags }) => {
    const node = await cluster.add();
    await start(node, getFlags(node));
    await expectRefusal(node, 'bootstrap a cluster');
  },
  TIMEOUT_MS,
);

test.each([1, 2])(
  'a refused start on %i new drives generates no cluster secret, which would later disable encryption',
  async (count) => {
    await cluster.stop();
    cluster = await RealCluster.create({ hasSecretFile: false });
    const drives = ['data', 'second'].slice(0, count).map((name) => path.join(cluster.directory, name));
    for (const drive of drives) mkdirSync(drive);
    const node = await cluster.add('localhost', await reservePortRange(2));
    const flags = drives.slice(1).flatMap((drive) => ['--data-dir', drive]);
    await start(node, flags);
    await expectRefusal(node, 'bootstrap a cluster');
    expect(globSync('*/cluster-secret', { cwd: cluster.directory })).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  'a host with two drives exits, whether it is new or has been open',
  async () => {
    // The first drive is the data directory that RealCluster always passes.
    for (const name of ['data', 'second']) mkdirSync(path.join(cluster.directory, name));
    const node = await cluster.add('localhost', await reservePortRange(2));
    const flags = ['--data-dir', path.join(cluster.directory, 'second')];
    await start(node, flags);
    await expectRefusal(node, 'bootstrap a cluster');
    await start(node, [...flags, '--anonymous']);
    expect(await getStatus(node)).toBe(404);
    await start(node, flags);
    await expectRefusal(node, 'start');
  },
  TIMEOUT_MS,
);

test(
  'a single node exits until it has had a key, and is then opened only by a plain --anonymous',
  async () => {
    const node = await cluster.add();
    await start(node, DEVELOPMENT);
    expect(await getStatus(node, { method: 'PUT', body: 'data' })).toBe(201);
    await expectOpenWarnings(node, 1);
    await start(node, []);
    await expectRefusal(node, 'start');

    // The node creates its buckets after it has stored the key.
    await start(node, ['--buckets', 'photos'], ROOT_ENV);
    await cluster.waitUntilReady(node);
    await waitUntil(
      async () => (await (await fetch(`${node.url}/v1/buckets`, AS_ROOT)).text()).includes('photos'),
      30_000,
      'the key is stored',
    );
    for (const flags of [[], DEVELOPMENT]) {
      await start(node, flags);
      expect([await getStatus(node), await getStatus(node, AS_ROOT)]).toEqual([401, 200]);
    }
    await start(node, ['--anonymous'], ROOT_ENV);
    expect(await node.exited).toBe(EXIT.USAGE);
    expect(readFileSync(node.logFile, 'utf8')).toContain('cannot be combined with a root key');
    const warningCount = countOpenWarnings(node);
    await start(node, ['--anonymous']);
    expect(await getStatus(node)).toBe(200);
    await expectOpenWarnings(node, warningCount + 1);
  },
  TIMEOUT_MS,
);

test(
  'a member of an open cluster requires credentials, and learns the first root key',
  async () => {
    const first = await cluster.startNew([], ['--anonymous']);
    expect(await getStatus(first, { method: 'PUT', body: 'data' })).toBe(201);
    const second = await cluster.add();
    await start(second, ['--join', first.name]);
    expect(await getStatus(second)).toBe(401);
    expect((await fetch(`${second.url}/v1/users/eve`, { method: 'PUT' })).status).toBe(401);
    expect((await fetch(`${second.adminUrl}/v1/ring`)).status).toBe(401);
    await waitForAdvice(second, 'No client can sign in');

    await start(first, [], ROOT_ENV);
    await waitForRootKey(second);
    expect(await getStatus(second)).toBe(401);
  },
  TIMEOUT_MS,
);
