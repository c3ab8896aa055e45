/** Lifecycle rules and usage on real processes, each of which scans only its own token ranges. */
import { hash } from 'node:crypto';
import { afterEach, expect, test } from '@jest/globals';
import type { QuotaJson } from '../../../src/common/domain/http/bucket-types.ts';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';

const TEST_TIMEOUT_MS = 240_000;
const WAIT_MS = 60_000;
const EXPIRE_TEMPORARY =
  '<LifecycleConfiguration><Rule><ID>tmp</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter>' +
  '<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>';

let cluster: RealCluster;
afterEach(() => cluster.stop(), 30_000);

async function put(node: RealNode, target: string, body = ''): Promise<void> {
  const headers = { 'content-md5': hash('md5', body, 'base64') };
  const response = await fetch(`${node.url}/data${target}`, { method: 'PUT', body, headers });
  expect([response.status, await response.text()]).toEqual([200, '']);
}

/** Waits for the usage of ten-byte objects, and checks that no measurement on the way exceeds `max`. */
async function waitForUsage(node: RealNode, objects: number, max = objects): Promise<void> {
  const isMeasured = async (): Promise<boolean> => {
    const { used } = (await (await fetch(`${node.url}/v1/buckets/data/quota`)).json()) as QuotaJson;
    peak = Math.max(peak, used?.objects ?? 0);
    return used?.objects === objects && used.bytes === 10 * objects;
  };
  let peak = 0;
  await waitUntil(isMeasured, WAIT_MS, `the usage is ${objects} objects`);
  expect(peak).toBeLessThanOrEqual(max);
}

test(
  'usage stays right and objects expire while nodes join and fail',
  async () => {
    cluster = await RealCluster.create({ flags: ['--tokens', '4', '--candidates', '2', '--lifecycle-day', '4'] });
    await cluster.startStable(3);
    const [first, , node] = cluster.nodes as [RealNode, RealNode, RealNode];
    await put(node, '');
    for (let i = 0; i < 30; i++) await put(node, `/kept/${i}`, 'ten bytes.');
    await waitForUsage(node, 30);

    await cluster.startNew([node]);
    for (let i = 0; i < 30; i++) await put(node, `/tmp/${i}`, 'ten bytes.');
    await cluster.waitUntilStable();
    await waitForUsage(node, 60);

    first.kill('SIGKILL');
    await put(node, '?lifecycle', EXPIRE_TEMPORARY);
    await waitForUsage(node, 30, 60);
    expect((await (await fetch(`${node.url}/data?list-type=2`)).text()).match(/<Key>\w+/g)).toEqual(
      Array.from({ length: 30 }, () => '<Key>kept'),
    );
  },
  TEST_TIMEOUT_MS,
);
