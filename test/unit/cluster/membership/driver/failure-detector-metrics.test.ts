import { expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../../src/common/domain/instant.ts';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import { PromMeter } from '../../../../../src/platform/metrics/prom-meter.ts';
import {
  registerFailureDetectorMetrics,
  type FailureDetectorSnapshot,
} from '../../../../../src/cluster/membership/driver/failure-detector-metrics.ts';

const buildPeer = (
  nodeId: string,
  level: number,
  lastContactAt: number | null,
): FailureDetectorSnapshot['suspicions'][number] => ({
  nodeId: nodeId as NodeId,
  level,
  lastContactAt: lastContactAt as MonotonicMs | null,
});
const buildSnapshot = (...suspicions: FailureDetectorSnapshot['suspicions']): FailureDetectorSnapshot => ({
  localHealthScore: 2,
  gossipQueueLength: 5,
  suspicions,
  toWallTime: (at) => 1_000_000 + at,
});

/** Scrapes the metrics once per snapshot and returns the samples of each scrape. */
async function scrape(
  isPerPeer: boolean,
  snapshots: readonly (FailureDetectorSnapshot | null)[],
): Promise<readonly Readonly<Record<string, string>>[]> {
  let currentSnapshot: FailureDetectorSnapshot | null = null;
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  registerFailureDetectorMetrics(meter, { isPerPeer }, () => currentSnapshot);
  const scrapes: Readonly<Record<string, string>>[] = [];
  for (currentSnapshot of snapshots)
    scrapes.push(
      Object.fromEntries(
        [...(await meter.text()).matchAll(/^(dht_\S+) (\S+)$/gm)].map(([, name, value]) => [name ?? '', value ?? '']),
      ),
    );
  return scrapes;
}

const selectPeerMetrics = (values: Readonly<Record<string, string>> | undefined): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(values ?? {}).filter(([name]) => name.startsWith('dht_peer_')));

test('exports every counter and histogram as 0 from startup', async () => {
  const [values] = await scrape(false, [null]);
  for (const kind of ['direct', 'indirect']) {
    for (const result of ['ack', 'timeout', 'error'])
      expect(values).toHaveProperty([`dht_failure_detector_probes_total{kind="${kind}",result="${result}"}`], '0');
    expect(values).toHaveProperty([`dht_failure_detector_probe_duration_seconds_count{kind="${kind}"}`], '0');
  }
  for (const name of ['suspicions_total', 'refutations_total', 'down_total', 'detection_duration_seconds_count'])
    expect(values).toHaveProperty([`dht_failure_detector_${name}`], '0');
});

test('gauges reflect the current failure detector snapshot', async () => {
  const [values] = await scrape(false, [buildSnapshot()]);
  expect(values).toMatchObject({ dht_failure_detector_local_health_score: '2', dht_gossip_queue_messages: '5' });
});

test('omits per-peer metrics unless enabled', async () => {
  const [values] = await scrape(false, [buildSnapshot(buildPeer('n1', 1, 500))]);
  expect(selectPeerMetrics(values)).toEqual({});
});

test("exports a peer's last contact time once known, and drops the series when the peer leaves", async () => {
  const [beforeContact, withTwoPeers, afterLeave] = await scrape(true, [
    buildSnapshot(buildPeer('n1', 0, null)),
    buildSnapshot(buildPeer('n1', 0.5, 500), buildPeer('n2', 2, 250)),
    buildSnapshot(buildPeer('n2', 2, 250)),
  ]);
  expect(selectPeerMetrics(beforeContact)).toEqual({ 'dht_peer_suspicion_level{peer="n1"}': '0' });
  expect(selectPeerMetrics(withTwoPeers)).toEqual({
    'dht_peer_suspicion_level{peer="n1"}': '0.5',
    'dht_peer_last_contact_timestamp_seconds{peer="n1"}': '1000.5',
    'dht_peer_suspicion_level{peer="n2"}': '2',
    'dht_peer_last_contact_timestamp_seconds{peer="n2"}': '1000.25',
  });
  expect(selectPeerMetrics(afterLeave)).toEqual({
    'dht_peer_suspicion_level{peer="n2"}': '2',
    'dht_peer_last_contact_timestamp_seconds{peer="n2"}': '1000.25',
  });
});
