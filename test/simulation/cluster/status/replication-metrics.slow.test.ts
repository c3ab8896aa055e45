/** Replication, rebalance and storage metrics of simulated nodes. */
import { expect, test } from '@jest/globals';
import { METERED_NODE_NAMES, MeteredCluster } from '../../../support/metered-cluster.ts';

const UNDER_REPLICATED_SECONDS = 'dht_time_below_replication_factor_seconds_total';
const WRITES = 'dht_replication_writes_total';
const OPERATIONS = 'dht_storage_operations_total';
const WRITE_RESULTS = ['full', 'quorum', 'not_applied', 'unknown'];

test('counts writes by how many replicas acknowledged them, and measures the time spent under-replicated', async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async ([a, b, c]) => {
    const { scenario } = cluster;
    const writes = (): readonly number[] => WRITE_RESULTS.map((result) => cluster.readMetric(a, WRITES, { result }));
    await scenario.sleep(3_000);
    const baseline = cluster.readMetric(a, UNDER_REPLICATED_SECONDS);
    expect(await scenario.put(a, 'one', 'x')).toBe('stored');
    await scenario.sleep(10_000);
    expect(writes()).toEqual([1, 0, 0, 0]);
    for (const op of ['read', 'write']) expect(cluster.readMetric(a, 'dht_replication_quorum', { op })).toBe(2);
    expect(cluster.readMetric(a, UNDER_REPLICATED_SECONDS)).toBe(baseline);

    c.crash();
    await scenario.sleep(5_000);
    expect(await scenario.put(a, 'two', 'x')).toBe('stored');
    await scenario.sleep(15_000);
    expect(writes()).toEqual([1, 1, 0, 0]);
    for (const node of [a, b]) {
      expect(cluster.readMetric(node, UNDER_REPLICATED_SECONDS) - baseline).toBeGreaterThan(15);
      expect(cluster.readMetric(node, UNDER_REPLICATED_SECONDS) - baseline).toBeLessThanOrEqual(20);
    }

    c.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilHealthy(a);
    await scenario.sleep(2_000);
    const afterRepair = cluster.readMetric(a, UNDER_REPLICATED_SECONDS);
    await scenario.sleep(10_000);
    expect(cluster.readMetric(a, UNDER_REPLICATED_SECONDS)).toBe(afterRepair);

    b.crash();
    c.crash();
    expect(['unknown', 'not-applied']).toContain(await scenario.put(a, 'three', 'x'));
    expect(writes().slice(0, 2)).toEqual([1, 1]);
    expect(
      writes()
        .slice(2)
        .reduce((sum, count) => sum + count),
    ).toBe(1);
  });
});

test('a rebalance counts its range transfers, and both sender and receiver count the bytes', async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async (nodes) => {
    const { scenario } = cluster;
    for (let i = 0; i < 20; i++) expect(await scenario.put(nodes[0], `object ${i}`, 'x'.repeat(100))).toBe('stored');
    const d = scenario.addNode('d:1', METERED_NODE_NAMES, 1);
    await scenario.waitUntilQuiescent();
    const receivedBytes = cluster.readMetric(d, 'dht_rebalance_transferred_bytes_total', { direction: 'in' });
    const sentBytes = nodes.reduce(
      (sum, node) => sum + cluster.readMetric(node, 'dht_rebalance_transferred_bytes_total', { direction: 'out' }),
      0,
    );
    expect(receivedBytes).toBeGreaterThan(0);
    expect(sentBytes).toBeGreaterThanOrEqual(receivedBytes);
    expect(cluster.readMetric(d, 'dht_rebalance_transfers_total', { result: 'ok' })).toBeGreaterThan(0);
  });
});

test('reports storage operation counts, durations and disk usage on each replica', async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async (nodes) => {
    const { scenario } = cluster;
    const [a] = nodes;
    const counts = (op: string): readonly number[] =>
      nodes.map((node) => cluster.readMetric(node, OPERATIONS, { op, result: 'ok' }));
    const usedBytes = cluster.readMetric(a, 'dht_storage_disk_used_bytes');
    expect(await scenario.put(a, 'one', 'x'.repeat(1000))).toBe('stored');
    await scenario.sleep(1_000);
    expect(counts('write')).toEqual([1, 1, 1]);
    expect(cluster.readMetric(a, 'dht_storage_disk_used_bytes')).toBeGreaterThanOrEqual(usedBytes + 1000);
    expect(counts('read')).toEqual([0, 0, 0]);
    await scenario.getInstance(a).service.objects.get({ name: 'one', wantBody: true });
    expect(counts('read').reduce((sum, count) => sum + count)).toBe(1);
    await scenario.remove(a, 'one');
    await scenario.sleep(1_000);
    expect(counts('delete')).toEqual([1, 1, 1]);
    expect(counts('write')).toEqual([1, 1, 1]);
    await scenario.getInstance(a).service.objects.list({ prefix: '', delimiter: null, limit: 10, cursor: null });
    expect(counts('list').reduce((sum, count) => sum + count)).toBeGreaterThanOrEqual(2);
    for (const op of ['read', 'write', 'delete', 'list', 'fsync']) {
      expect(cluster.readMetric(a, 'dht_storage_operation_duration_seconds', { op })).toBe(
        cluster.readMetric(a, OPERATIONS, { op, result: 'ok' }),
      );
      expect(cluster.readMetric(a, OPERATIONS, { op, result: 'error' })).toBe(0);
    }
    expect(cluster.readMetric(a, OPERATIONS, { op: 'fsync', result: 'ok' })).toBeGreaterThan(2);
  });
});
