import { expect, test } from '@jest/globals';
import { NO_TOLERANCE } from '../../../../../src/node/status/health/tolerance.ts';
import { PromMeter } from '../../../../../src/platform/metrics/prom-meter.ts';
import type { RingView } from '../../../../../src/node/status/node-service.ts';
import { registerClusterHealthMetrics } from '../../../../../src/node/status/health/cluster-health-metrics.ts';

interface ClusterHealthSnapshot {
  readonly nodeId: string;
  readonly ring: RingView;
}

const NO_REBALANCE = { ranges: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null };
const buildSnapshot = (ring: Partial<RingView>, nodeId = 'n1'): ClusterHealthSnapshot => ({
  nodeId,
  ring: {
    clusterId: 'c1',
    health: 'healthy',
    causes: [],
    isSafe: true,
    tolerance: NO_TOLERANCE,
    lostItems: 0,
    isRemovable: false,
    // `moves` is the API's field name for rebalance progress.
    moves: NO_REBALANCE,
    hosts: [],
    repair: { underReplicatedObjects: 0 },
    members: [{ nodeId, zone: 'a' }],
    ...ring,
  } as unknown as RingView,
});

async function scrape(snapshots: readonly (ClusterHealthSnapshot | null)[]): Promise<Readonly<Record<string, string>>> {
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  const refresh = registerClusterHealthMetrics(meter);
  let text = '';
  for (const next of snapshots) {
    if (next !== null) refresh(next.nodeId, next.ring);
    text = await meter.text();
  }
  return Object.fromEntries(
    [...text.matchAll(/^(dht_(?:node|ring|rebalance)_\S+) (\S+)$/gm)].map(([, name, value]) => [
      name ?? '',
      value ?? '',
    ]),
  );
}

test('before joining a cluster, omits dht_node_info and sets dht_ring_safe (fully replicated) to 0', async () => {
  const values = await scrape([
    null,
    buildSnapshot({ clusterId: null, isSafe: false, isRemovable: true, members: [] }),
  ]);
  expect(Object.keys(values).filter((name) => name.startsWith('dht_node_info'))).toEqual([]);
  expect([values['dht_ring_safe'], values['dht_node_safe_to_remove']]).toEqual(['0', '1']);
});

test('reports the node identity, cluster health, and whether the node is safe to remove', async () => {
  expect(await scrape([buildSnapshot({})])).toEqual({
    'dht_node_info{cluster_id="c1",node_id="n1",zone="a"}': '1',
    dht_ring_safe: '1',
    dht_node_safe_to_remove: '0',
    dht_rebalance_pending_ranges: '0',
    dht_rebalance_pending_bytes: '0',
    dht_rebalance_remaining_seconds: '0',
  });
});

test('reports rebalance progress, with NaN until there is a time estimate', async () => {
  expect(
    await scrape([buildSnapshot({ moves: { ranges: 4, keysLeft: 9, bytesLeft: 0, estimatedSeconds: null } })]),
  ).toMatchObject({
    dht_rebalance_pending_ranges: '4',
    dht_rebalance_remaining_seconds: 'NaN',
  });
  expect(
    await scrape([buildSnapshot({ moves: { ranges: 3, keysLeft: 9, bytesLeft: 700, estimatedSeconds: 12.5 } })]),
  ).toMatchObject({ dht_rebalance_pending_bytes: '700', dht_rebalance_remaining_seconds: '12.5' });
});

test('resets the old dht_node_info series when the identity changes', async () => {
  const values = await scrape([buildSnapshot({}), buildSnapshot({}, 'n2')]);
  expect(values).toMatchObject({
    'dht_node_info{cluster_id="c1",node_id="n1",zone="a"}': '0',
    'dht_node_info{cluster_id="c1",node_id="n2",zone="a"}': '1',
  });
});
