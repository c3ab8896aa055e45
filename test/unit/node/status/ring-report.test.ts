/** Tests the cluster health summary behind `dht status`, the console and `dht_ring_safe`. */
import { expect, test } from '@jest/globals';
import type { Liveness, RingView } from '../../../../src/node/status/node-service.ts';
import { indexReports } from '../../../../src/node/status/report-collector.ts';
import { buildRingReport } from '../../../../src/node/status/ring-report.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../cluster/ring/ring-fixture.ts';
import { buildMemberReport } from './member-report-fixture.ts';

function buildReport(memberCount: number, replicas: number, downCount = 0, downState: Liveness = 'down'): RingView {
  const downIds = Array.from({ length: downCount }, (_, i) => toHashedNodeId(`n${i + 1}:1`));
  const layout = buildInitialLayout(
    Array.from({ length: memberCount }, (_, i) => buildJoiningNode(`n${i}:1`)),
    { replicas },
  );
  const reports = layout.members.flatMap(({ nodeId }) => (downIds.includes(nodeId) ? [] : [buildMemberReport(nodeId)]));
  return buildRingReport({
    layout,
    reports: indexReports(reports),
    maintenanceReason: null,
    hasSecretMismatch: false,
    expectsPeers: true,
    keyBits: 16,
    self: toHashedNodeId('n0:1'),
    liveness: (nodeId) => (downIds.includes(nodeId) ? downState : 'alive'),
    down: new Map(),
    fork: null,
    overload: { full: new Set(), slow: new Set(), low: new Set() },
    storageProblem: null,
    moves: { ranges: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null },
    // `comparisonsLeft` is the API's field name for pending anti-entropy comparisons.
    repair: { underReplicatedObjects: 0, comparisonsLeft: 0, summary: '' } as unknown as RingView['repair'],
  });
}

test.each([
  [1, 3, false, 'Degraded: Each object has only one replica. A single disk failure can lose data.'],
  [3, 1, false, 'Degraded: Each object has only one replica. A single disk failure can lose data.'],
  [2, 3, false, 'Degraded: Each object has only 2 of 3 replicas.'],
  [2, 2, true, 'Healthy: all nodes are up and all data is fully replicated.'],
  [3, 3, true, 'Healthy: all nodes are up and all data is fully replicated.'],
])('with %i live nodes and replication factor %i, isSafe is %j', (memberCount, replicas, isSafe, safety) => {
  expect(buildReport(memberCount, replicas)).toMatchObject({ isSafe, safety });
});

test.each([
  [1, 3, true],
  [2, 2, true],
  [3, 1, false],
  [3, 2, false],
])('with %i nodes and replication factor %i, a warning asks for more nodes: %j', (memberCount, replicas, asks) => {
  expect(/Add (a node|two nodes)/.test(buildReport(memberCount, replicas).warnings.join())).toBe(asks);
});

test.each([
  [1, 3, 3, 'Degraded: 1 of 3 nodes is down. All data is available with 2 of 3 replicas.'],
  [1, 6, 3, 'Degraded: 1 of 6 nodes is down. All data is available with at least 2 of 3 replicas.'],
  [2, 5, 5, 'Degraded: 2 of 5 nodes are down. All data is available with 3 of 5 replicas.'],
])('reports all data as available with %i of %i nodes down', (downCount, memberCount, replicas, safety) => {
  expect(buildReport(memberCount, replicas, downCount)).toMatchObject({ isSafe: false, safety });
});

test.each([
  [2, 3, true, 'Buckets and users are affected, so almost all requests fail with 503.'],
  [2, 6, false, 'Requests for the affected objects fail with 503.'],
])(
  'counts the token ranges without a quorum with %i of %i nodes down',
  (downCount, memberCount, isTotalOutage, impact) => {
    const { isSafe, safety, ranges } = buildReport(memberCount, 3, downCount);
    expect(isSafe).toBe(false);
    expect(ranges.unavailable === ranges.total).toBe(isTotalOutage);
    expect(safety).toBe(
      `Unavailable: ${downCount} of ${memberCount} nodes are down. ${ranges.unavailable} of ${ranges.total} token ` +
        `ranges have no quorum. ${impact}`,
    );
  },
);

test('counts the token ranges of a stopped node as degraded, and advises against another removal', () => {
  const { ranges, isRemovable, removal } = buildReport(3, 3, 1, 'restarting');
  expect(ranges).toMatchObject({ healthy: 0, degraded: ranges.total });
  expect([isRemovable, removal]).toEqual([false, expect.stringContaining('n1:1 is not up')]);
});
