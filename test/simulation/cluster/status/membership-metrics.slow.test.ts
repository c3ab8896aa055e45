/** Failure detector, gossip and ring metrics of simulated nodes. */
import { describe, expect, test } from '@jest/globals';
import type { Labels } from '../../../../src/common/ports/meter.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { METERED_NODE_NAMES, MeteredCluster } from '../../../support/metered-cluster.ts';

/** Time for a failed node to become suspect (`SUSPECT_MS`) and then be declared down (`DOWN_MS`). */
const SUSPECT_MS = 4_000;
const DOWN_MS = 12_000;
const DETECTOR_PREFIX = 'dht_failure_detector';

describe('a healthy cluster', () => {
  test('counts acknowledged probes and gossip traffic, and raises no suspicions', async () => {
    const cluster = new MeteredCluster();
    await cluster.run(async ([a]) => {
      const readMetric = (name: string, labels: Labels = {}): number => cluster.readMetric(a, name, labels);
      const before = {
        acks: readMetric(`${DETECTOR_PREFIX}_probes_total`, { kind: 'direct', result: 'ack' }),
        bytes: readMetric('dht_gossip_bytes_total', { direction: 'in' }),
      };
      await cluster.scenario.sleep(5_000);
      const acks = readMetric(`${DETECTOR_PREFIX}_probes_total`, { kind: 'direct', result: 'ack' });
      // Two peers, each pinged every 500 ms.
      expect(acks - before.acks).toBeGreaterThanOrEqual(18);
      expect(acks - before.acks).toBeLessThanOrEqual(22);
      expect(readMetric(`${DETECTOR_PREFIX}_probe_duration_seconds`, { kind: 'direct' })).toBe(acks);
      for (const direction of ['in', 'out']) {
        for (const type of ['ping', 'ping-reply'])
          expect(readMetric('dht_gossip_messages_total', { direction, type })).toBeGreaterThanOrEqual(acks - 2);
        expect(readMetric('dht_gossip_messages_total', { direction, type: 'prepare' })).toBe(0);
      }
      expect(readMetric('dht_gossip_bytes_total', { direction: 'in' }) - before.bytes).toBeGreaterThan(20 * 100);
      for (const name of [
        'suspicions_total',
        'refutations_total',
        'down_total',
        'detection_duration_seconds',
        'local_health_score',
      ])
        expect([name, readMetric(`${DETECTOR_PREFIX}_${name}`)]).toEqual([name, 0]);
      expect(readMetric('dht_gossip_queue_messages')).toBe(0);
    });
  });

  test('reports the same ring checksum on all nodes, and a new one after a layout change', async () => {
    const cluster = new MeteredCluster();
    await cluster.run(async (nodes) => {
      const readChecksums = (): readonly number[] => nodes.map((node) => cluster.readMetric(node, 'dht_ring_checksum'));
      const [first = 0, ...others] = readChecksums();
      expect(first).toBeGreaterThan(0);
      expect(others).toEqual([first, first]);
      expect(cluster.readMetric(nodes[0], 'dht_ring_tokens')).toBe(1);
      expect(cluster.readMetric(nodes[0], 'dht_ring_expected_members')).toBe(0);
      const changedAt = cluster.readMetric(nodes[0], 'dht_ring_last_change_timestamp_seconds');
      await cluster.scenario.sleep(5_000);
      expect(cluster.readMetric(nodes[0], 'dht_ring_last_change_timestamp_seconds')).toBe(changedAt);
      cluster.scenario.addNode('d:1', METERED_NODE_NAMES, 1);
      await cluster.scenario.waitUntilQuiescent();
      const [second, ...rest] = readChecksums();
      expect(second).not.toBe(first);
      expect(rest).toEqual([second, second]);
      expect(cluster.readMetric(nodes[0], 'dht_ring_last_change_timestamp_seconds')).toBeGreaterThan(changedAt + 5);
    });
  });

  test('counts join attempts by result', async () => {
    const cluster = new MeteredCluster();
    await cluster.run(async ([a]) => {
      const readJoinAttempts = (node: SimNode): readonly number[] =>
        ['ok', 'no_ring', 'rejected', 'unreachable'].map((result) =>
          cluster.readMetric(node, 'dht_ring_join_attempts_total', { result }),
        );
      expect(readJoinAttempts(a)[0]).toBe(1);
      expect(readJoinAttempts(a)[1]).toBeGreaterThan(0);
      expect(cluster.readMetric(a, 'dht_ring_join_duration_seconds')).toBe(1);
      const d = cluster.scenario.addNode('d:1', ['absent:1', 'a:1'], 1);
      await cluster.scenario.waitUntilQuiescent();
      expect(readJoinAttempts(d).slice(0, 3)).toEqual([1, 0, 0]);
      expect(readJoinAttempts(d)[3]).toBeGreaterThan(0);
      expect(cluster.readMetric(d, 'dht_ring_join_duration_seconds')).toBe(1);
      await cluster.scenario.sleep(3_000);
      expect(cluster.readMetric(d, 'dht_ring_join_duration_seconds')).toBe(1);
    });
  });
});

describe('a crashed member', () => {
  test('is suspected and then marked down, and its restart is not counted as a refutation', async () => {
    const cluster = new MeteredCluster();
    await cluster.run(async ([a, b, c]) => {
      // Detection time is measured from the last contact, so wait for a successful ping first.
      await cluster.scenario.sleep(1_000);
      c.crash();
      await cluster.scenario.sleep(SUSPECT_MS);
      for (const node of [a, b]) {
        expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_detection_duration_seconds`)).toBe(1);
        expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_suspicions_total`)).toBe(1);
        expect(cluster.readMetric(node, 'dht_peer_suspicion_level', { peer: cluster.nodeId(node === a ? b : a) })).toBe(
          0,
        );
      }
      const failedProbes = ['timeout', 'error'].map((result) =>
        cluster.readMetric(a, `${DETECTOR_PREFIX}_probes_total`, { kind: 'direct', result }),
      );
      expect(failedProbes.reduce((sum, count) => sum + count)).toBeGreaterThanOrEqual(3);
      expect(
        cluster.readMetric(a, `${DETECTOR_PREFIX}_probes_total`, { kind: 'indirect', result: 'timeout' }) +
          cluster.readMetric(b, `${DETECTOR_PREFIX}_probes_total`, { kind: 'indirect', result: 'timeout' }),
      ).toBeGreaterThan(0);
      await cluster.scenario.sleep(DOWN_MS);
      for (const node of [a, b]) expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_down_total`)).toBe(1);
      c.start();
      await cluster.scenario.waitUntilQuiescent();
      await cluster.scenario.sleep(1_000);
      for (const node of [a, b]) {
        expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_refutations_total`)).toBe(0);
        expect(cluster.readMetric(node, 'dht_peer_suspicion_level', { peer: cluster.nodeId(c) })).toBe(0);
      }
    });
  });

  test('has a rising suspicion level and a frozen last-contact timestamp on its peers', async () => {
    const cluster = new MeteredCluster();
    await cluster.run(async ([a, b, c]) => {
      const peer = cluster.nodeId(c);
      const readLastContact = (): number => cluster.readMetric(a, 'dht_peer_last_contact_timestamp_seconds', { peer });
      const initialContact = readLastContact();
      await cluster.scenario.sleep(2_000);
      expect(readLastContact()).toBeGreaterThan(initialContact + 1);
      c.crash();
      await cluster.scenario.sleep(SUSPECT_MS);
      const lastContact = readLastContact();
      expect(cluster.readMetric(a, 'dht_peer_suspicion_level', { peer })).toBe(1);
      await cluster.scenario.sleep(DOWN_MS);
      expect(readLastContact()).toBe(lastContact);
      expect(cluster.readMetric(a, 'dht_peer_suspicion_level', { peer })).toBe(2);
      expect(cluster.readMetric(b, 'dht_peer_suspicion_level', { peer: cluster.nodeId(a) })).toBe(0);
    });
  });
});

test('a graceful shutdown is not counted as a failure', async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async ([a, b, c]) => {
    await cluster.scenario.sleep(1_000);
    await c.stop();
    await cluster.scenario.sleep(SUSPECT_MS);
    for (const node of [a, b]) {
      expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_detection_duration_seconds`)).toBe(0);
      expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_suspicions_total`)).toBe(0);
    }
  });
});

test.each([
  ['suspected', SUSPECT_MS],
  ['down', DOWN_MS],
])(
  'a partitioned member that is marked %s refutes that status once, and a peer relays the refutation',
  async (_state, partitionMs) => {
    const cluster = new MeteredCluster();
    await cluster.run(async ([a, b, c]) => {
      await cluster.scenario.sleep(1_000);
      cluster.scenario.partition(a, c);
      cluster.scenario.partition(b, c);
      await cluster.scenario.sleep(partitionMs);
      cluster.scenario.heal(b, c);
      await cluster.scenario.sleep(SUSPECT_MS);
      // Node A can reach node C only through node B, so A still reports C as suspect.
      expect(cluster.readMetric(a, 'dht_peer_suspicion_level', { peer: cluster.nodeId(c) })).toBe(1);
      for (const node of [a, b]) {
        // Each node counts at most two events: one for node C, and one for the peer that C suspected while partitioned.
        for (const name of ['suspicions_total', 'refutations_total'])
          expect([node.name, name, cluster.readMetric(node, `${DETECTOR_PREFIX}_${name}`) <= 2]).toEqual([
            node.name,
            name,
            true,
          ]);
        expect(cluster.readMetric(node, `${DETECTOR_PREFIX}_refutations_total`)).toBeGreaterThanOrEqual(1);
      }
    });
  },
);

test('a process pause temporarily raises the local health score', async () => {
  const cluster = new MeteredCluster();
  await cluster.run(async ([a]) => {
    a.pause();
    await cluster.scenario.sleep(1_500);
    a.resume();
    await cluster.scenario.sleep(100);
    expect(cluster.readMetric(a, `${DETECTOR_PREFIX}_local_health_score`)).toBeGreaterThan(0);
    await cluster.scenario.sleep(20_000);
    expect(cluster.readMetric(a, `${DETECTOR_PREFIX}_local_health_score`)).toBe(0);
  });
});
