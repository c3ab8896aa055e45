import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { QuotaResponder } from '../../../../src/common/ports/quota-peers.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { NO_STORAGE } from '../../../../src/model/buckets/usage.ts';
import { runAtScale } from '../../scale/scale-cluster.ts';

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
      const peers = assertDefined(cluster.getNode(0).node.getQuotaPeers(), 'peers');
      const { reports, downNodes } = await peers.fetchReports('team/1', { countedMs: 0, publishedMs: 0 });
      const freed = await peers.cancelUpload('team/1', 'upload');
      return [
        [downNodes.length, peers.countMembers()],
        [...reports.values()].map(({ net }) => net.bytes),
        freed.map(({ bytes }) => bytes),
      ];
    },
    { getQuotas, getVersions: (name) => (name === 'node:4' ? { min, max: min } : PROTOCOL_VERSIONS) },
  );
  expect(results.map((numbers) => numbers.sort((a, b) => a - b))).toEqual([
    [2, 5],
    [-3, -2],
    [2, 3],
  ]);
});
