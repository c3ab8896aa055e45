/** Exports the summary fields of GET /v1/ring as gauges: identity, health, removability and rebalance progress. */
import { HEALTH_CAUSE_CODES, HEALTH_STATUSES } from '../../../common/domain/http/cluster-types.ts';
import type { Labels, Meter } from '../../../common/ports/meter.ts';
import type { RingView } from '../node-service.ts';

/** Every node exports the same series, so their number must not grow with the square of the cluster's size. */
const MAX_OFFLINE_SERIES = 100;

/** Returns the function that refreshes the gauges. */
export function registerClusterHealthMetrics(meter: Meter): (nodeId: string, ring: RingView) => void {
  const info = meter.gauge({
    name: 'dht_node_info',
    help: 'Always 1. The labels identify the node and its cluster. Absent until the node has joined one.',
    labelNames: ['cluster_id', 'node_id', 'zone'],
  });
  const safeGauge = meter.gauge({
    name: 'dht_ring_safe',
    help: '1 if the cluster is healthy, or degraded only by an external dependency such as Vault.',
  });
  const removableGauge = meter.gauge({
    name: 'dht_node_safe_to_remove',
    help: '1 if this node can safely leave the cluster now.',
  });
  const pendingRanges = meter.gauge({
    name: 'dht_rebalance_pending_ranges',
    help: 'Token ranges that this node has yet to receive.',
  });
  const pendingBytes = meter.gauge({
    name: 'dht_rebalance_pending_bytes',
    help: 'Estimated bytes still to be transferred to or from this node.',
  });
  const remainingSeconds = meter.gauge({
    name: 'dht_rebalance_remaining_seconds',
    help: 'Estimated time until this node has caught up; 0 if nothing is pending, NaN if there is no estimate yet.',
  });
  const setVerdict = registerVerdictGauges(meter);
  const setOfflineDrives = registerOfflineDrives(meter);
  let previousLabels: Readonly<Record<string, string>> | null = null;
  return (nodeId, ring) => {
    setVerdict(ring);
    setOfflineDrives(ring);
    safeGauge.set(ring.isSafe ? 1 : 0);
    removableGauge.set(ring.isRemovable ? 1 : 0);
    pendingRanges.set(ring.moves.ranges);
    pendingBytes.set(ring.moves.bytesLeft);
    remainingSeconds.set(ring.moves.ranges === 0 ? 0 : (ring.moves.estimatedSeconds ?? Number.NaN));
    if (ring.clusterId === null) return;
    const labels = {
      cluster_id: ring.clusterId,
      node_id: nodeId,
      zone: ring.members.find((member) => member.nodeId === nodeId)?.zone ?? '',
    };
    // The labels change only if the node gets a new identity.
    if (previousLabels !== null && Object.entries(labels).some(([name, value]) => previousLabels?.[name] !== value))
      info.set(0, previousLabels);
    info.set(1, labels);
    previousLabels = labels;
  };
}

function registerVerdictGauges(meter: Meter): (ring: RingView) => void {
  const healthGauge = meter.gauge({
    name: 'dht_cluster_health',
    help: '1 for the current cluster-wide verdict, 0 for the others. Every node reports the same verdict.',
    labelNames: ['status'],
  });
  const causeGauge = meter.gauge({
    name: 'dht_cluster_health_cause',
    help: '1 for each reason why the cluster is not healthy. See docs/operations/runbooks.md.',
    labelNames: ['cause'],
  });
  const lostGauge = meter.gauge({
    name: 'dht_lost_items',
    help: 'Lower bound of the objects, parts and records without an intact copy. Cluster-wide; aggregate with max.',
  });
  const lossesGauge = meter.gauge({
    name: 'dht_cluster_tolerated_losses',
    help: 'Further drives, hosts or zones that can be lost without losing data. A cluster-wide lower bound.',
    labelNames: ['domain'],
  });
  const outagesGauge = meter.gauge({
    name: 'dht_cluster_tolerated_outages',
    help: 'Further drives, hosts or zones that can be down without failing reads. A cluster-wide lower bound.',
    labelNames: ['domain'],
  });
  const underReplicated = meter.gauge({
    name: 'dht_replication_under_replicated_objects',
    help: 'Versions and parts that lack a replica or a shard. Cluster-wide; aggregate with max.',
  });
  return ({ health, causes, lostItems, tolerance, repair }) => {
    underReplicated.set(repair.underReplicatedObjects);
    for (const domain of ['drive', 'host', 'zone'] as const) {
      lossesGauge.set(tolerance[`${domain}s`].losses, { domain });
      outagesGauge.set(tolerance[`${domain}s`].outages, { domain });
    }
    lostGauge.set(lostItems);
    for (const status of HEALTH_STATUSES) healthGauge.set(Number(status === health), { status });
    for (const cause of HEALTH_CAUSE_CODES)
      causeGauge.set(Number(causes.some(({ code }) => code === cause)), { cause });
  };
}

function registerOfflineDrives(meter: Meter): (ring: RingView) => void {
  const gauge = meter.gauge({
    name: 'dht_cluster_drive_offline',
    help: '1 for each drive that does not serve, by host and path, up to 100. Cluster-wide; aggregate with max.',
    labelNames: ['host', 'path'],
  });
  let exported: readonly Labels[] = [];
  return ({ hosts }) => {
    for (const labels of exported) gauge.remove(labels);
    exported = hosts
      .flatMap(({ name: host, drives }) => drives.flatMap((it) => (it.isOnline ? [] : { host, path: it.path ?? '' })))
      .slice(0, MAX_OFFLINE_SERIES);
    for (const labels of exported) gauge.set(1, labels);
  };
}
