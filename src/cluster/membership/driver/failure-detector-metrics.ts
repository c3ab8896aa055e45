/**
 * Prometheus metrics for the failure detector. Each node reports its own view, so summing across nodes counts one
 * failure several times.
 *
 * The two per-peer gauges are optional because each has n² series in a cluster of n nodes. Their series are labeled by
 * node ID, as in dht_node_info, and are removed when the member leaves.
 */
import type { MembershipMetrics, PeerSuspicion } from '../membership-metrics.ts';
import { declareLabels, type Meter } from '../../../common/ports/meter.ts';

const KINDS = ['direct', 'indirect'] as const;
const RESULTS = ['ack', 'timeout', 'error'] as const;
const PROBE_BUCKETS_SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5];
/** Detection needs three missed pings, which take 1 to 2 s, or up to 8 times longer if the local node is stalling. */
const DETECTION_BUCKETS_SECONDS = [0.25, 0.5, 0.75, 1, 1.25, 1.5, 1.75, 2, 2.5, 3, 4, 5, 7.5, 10, 15, 30, 60];

export interface FailureDetectorSnapshot {
  readonly localHealthScore: number;
  readonly gossipQueueLength: number;
  readonly suspicions: readonly PeerSuspicion[];
  /** Converts a monotonic timestamp to wall-clock milliseconds. */
  readonly toWallTime: (lastContactAt: NonNullable<PeerSuspicion['lastContactAt']>) => number;
}

export interface FailureDetectorMetricsOptions {
  readonly isPerPeer: boolean;
}

/** @param getSnapshot - Returns null until the node is initialized. */
export function registerFailureDetectorMetrics(
  meter: Meter,
  options: FailureDetectorMetricsOptions,
  getSnapshot: () => FailureDetectorSnapshot | null,
): Omit<MembershipMetrics, 'recordJoinAttempt'> {
  const probes = meter.counter({
    name: 'dht_failure_detector_probes_total',
    help: 'Probes of other members, by kind and result. "error" means that the probe could not be delivered.',
    ...declareLabels({ kind: KINDS, result: RESULTS }),
  });
  const probeSeconds = meter.histogram({
    name: 'dht_failure_detector_probe_duration_seconds',
    help: 'Round-trip time of successful probes.',
    ...declareLabels({ kind: KINDS }),
    buckets: PROBE_BUCKETS_SECONDS,
  });
  const suspicions = meter.counter({
    name: 'dht_failure_detector_suspicions_total',
    help: 'Times this node marked a member as suspect.',
  });
  const refutations = meter.counter({
    name: 'dht_failure_detector_refutations_total',
    help: 'Times that a node which was suspected of being down proved to be alive.',
  });
  const downTransitions = meter.counter({
    name: 'dht_failure_detector_down_total',
    help: 'Times this node marked a member as down.',
  });
  const detection = meter.histogram({
    name: 'dht_failure_detector_detection_duration_seconds',
    help: 'Time for which a monitored member did not respond to pings before this node marked it unreachable.',
    buckets: DETECTION_BUCKETS_SECONDS,
  });
  registerDetectorGauges(meter, options, getSnapshot);
  return {
    recordProbe: (kind, result, durationMs) => {
      probes.add(1, { kind, result });
      if (result === 'ack') probeSeconds.observe(durationMs / 1000, { kind });
    },
    recordSuspicion: () => {
      suspicions.add(1);
    },
    recordRefutation: () => {
      refutations.add(1);
    },
    recordDown: () => {
      downTransitions.add(1);
    },
    recordDetection: (latencyMs) => {
      detection.observe(latencyMs / 1000);
    },
  };
}

function registerDetectorGauges(
  meter: Meter,
  options: FailureDetectorMetricsOptions,
  getSnapshot: () => FailureDetectorSnapshot | null,
): void {
  const health = meter.gauge({
    name: 'dht_failure_detector_local_health_score',
    help:
      'How strongly this node suspects that it is slow itself, from 0 (healthy) to 8. It lengthens probe ' +
      'timeouts.',
  });
  const gossipQueue = meter.gauge({
    name: 'dht_gossip_queue_messages',
    help: 'Gossip updates queued for dissemination.',
  });
  const updatePeerGauges = options.isPerPeer ? registerPerPeerGauges(meter) : () => undefined;
  meter.onScrape(() => {
    const snapshot = getSnapshot();
    if (snapshot === null) return;
    health.set(snapshot.localHealthScore);
    gossipQueue.set(snapshot.gossipQueueLength);
    updatePeerGauges(snapshot);
  });
}

function registerPerPeerGauges(meter: Meter): (snapshot: FailureDetectorSnapshot) => void {
  const level = meter.gauge({
    name: 'dht_peer_suspicion_level',
    help: 'Suspicion level of a member: 0 healthy, 0 to 1 missed pings, 1 suspect, 2 down. Needs --metrics-per-peer.',
    labelNames: ['peer'],
  });
  const contact = meter.gauge({
    name: 'dht_peer_last_contact_timestamp_seconds',
    help: 'Time of the last direct contact with a member. Needs --metrics-per-peer.',
    labelNames: ['peer'],
  });
  let exportedPeers: readonly string[] = [];
  return ({ suspicions, toWallTime }) => {
    const current = new Set<string>(suspicions.map(({ nodeId }) => nodeId));
    for (const peer of exportedPeers) {
      if (current.has(peer)) continue;
      level.remove({ peer });
      contact.remove({ peer });
    }
    for (const { nodeId: peer, level: value, lastContactAt } of suspicions) {
      level.set(value, { peer });
      if (lastContactAt !== null) contact.set(toWallTime(lastContactAt) / 1000, { peer });
    }
    exportedPeers = [...current];
  };
}
