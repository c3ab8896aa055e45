import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { QuotaResponder } from '../../../../src/common/ports/quota-peers.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { NO_STORAGE } from '../../../../src/model/buckets/usage.ts';
import { runAtScale } from '../../scale/scale-cluster.ts';

const REQUEST = { countedMs: 0, publishedMs: 0, isExchange: true };

test('an exchange reaches the other members, except for those that are down or run the previous release', async () => {
  const getQuotas = (port: number): QuotaResponder => {
    const net = { ...NO_STORAGE, bytes: -port };
    const report = { startedMs: 1.5, openedMs: 2, net, base: null, minCounted: net, maxCounted: NO_STORAGE };
    return { report: () => report, cancelUpload: () => ({ ...NO_STORAGE, bytes: port }) };
  };
  const { min } = PROTOCOL_VERSIONS;
  const results = await runAtScale(
    5,
    async (cluster) => {
      await cluster.getNode(4).node.stop();
      const peers = assertDefined(cluster.getNode(3).node.getQuotaPeers(), 'peers');
      const { reports, downSince } = await peers.fetchReports('team/1', REQUEST);
      const freed = await peers.cancelUpload('team/1', 'upload');
      return [
        [downSince.length, peers.countMembers()],
        [...reports.values()].map(({ net }) => net.bytes),
        freed.map(({ bytes }) => bytes),
      ];
    },
    { getQuotas, getVersions: (name) => (name === 'node:1' ? { min, max: min } : PROTOCOL_VERSIONS) },
  );
  expect(results.map((numbers) => numbers.sort((a, b) => a - b))).toEqual([
    [2, 5],
    [-3, -2],
    [2, 3],
  ]);
});

test('a member that is cut off from this node alone is missing at once, and never known to be down', async () => {
  const report = { startedMs: 1, openedMs: 2, net: NO_STORAGE, base: null };
  const quotas: QuotaResponder = {
    report: () => ({ ...report, minCounted: NO_STORAGE, maxCounted: NO_STORAGE }),
    cancelUpload: () => NO_STORAGE,
  };
  const counts = await runAtScale(
    3,
    async (cluster) => {
      const peers = assertDefined(cluster.getNode(0).node.getQuotaPeers(), 'peers');
      await peers.fetchReports('team/1', REQUEST);
      cluster.network.partition(['node:1'], ['node:3']);
      const { reports, downSince } = await peers.fetchReports('team/1', REQUEST);
      await cluster.sim.clock.sleep(60_000);
      const later = await cluster.getNode(0).node.getQuotaPeers()?.fetchReports('team/1', REQUEST);
      return [reports.size, downSince, later?.downSince];
    },
    { getQuotas: () => quotas },
  );
  expect(counts).toEqual([1, [null], [null]]);
});

test('a member that stops is down since its announcement, however its state changes afterward', async () => {
  const [first, later] = await runAtScale(3, async (cluster) => {
    const fetchDownSince = async (): Promise<unknown> => {
      const peers = assertDefined(cluster.getNode(0).node.getQuotaPeers(), 'peers');
      const { downSince } = await peers.fetchReports('team/1', REQUEST);
      return downSince.filter((at) => at !== null);
    };
    await cluster.getNode(2).node.stop();
    const announced = await fetchDownSince();
    await cluster.sim.clock.sleep(120_000);
    return [announced, await fetchDownSince()];
  });
  expect(first).toEqual([expect.any(Number)]);
  expect(later).toEqual(first);
});
