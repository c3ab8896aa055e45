/**
 * Gauges for cluster state, ownership, storage and rebalancing, computed on each scrape. A register is the Paxos state
 * of one key, and the ballast is a file that reserves disk space.
 */
import type { SpaceView } from '../../../storage/space/space-guard.ts';
import { declareLabels, type Meter } from '../../../common/ports/meter.ts';
import { majoritySize } from '../../../common/domain/cluster/quorum.ts';
import { isSameFileSystem } from '../../../common/domain/drives/space-level.ts';
import { registerClusterHealthMetrics } from '../../status/health/cluster-health-metrics.ts';
import type { NodeViewState, NodeView, RingView, StorageView } from '../../status/node-service.ts';
import type { StoreTotals } from '../../../storage/io/store.ts';

export interface NodeGaugeSnapshot {
  readonly node: NodeView;
  readonly ring: RingView;
  readonly space: StorageView;
  readonly disk: SpaceView;
  readonly totals: StoreTotals;
  readonly diskUsedBytes: number;
  readonly startedAtMs: number;
}

interface Gauge {
  readonly name: string;
  readonly help: string;
  readonly value: (snapshot: NodeGaugeSnapshot) => number;
}

/** A gauge with one series per label value. */
interface LabeledGauge<T extends string> {
  readonly name: string;
  readonly help: string;
  readonly label: string;
  readonly values: readonly T[];
  readonly value: (snapshot: NodeGaugeSnapshot, labelValue: T) => number;
}

const RING_GAUGES: readonly Gauge[] = [
  {
    name: 'dht_ring_epoch',
    help: "Version number (epoch) of this node's layout.",
    value: ({ node }) => node.epoch,
  },
  {
    name: 'dht_ring_owned_ratio',
    help: 'Fraction of the ring that this node owns, from 0 to 1.',
    value: (snapshot) => findLocalMember(snapshot)?.ownedShare ?? 0,
  },
  {
    name: 'dht_ring_replicated_ratio',
    help: 'Fraction of the ring that this node replicates, from 0 to 1.',
    value: (snapshot) => findLocalMember(snapshot)?.heldShare ?? 0,
  },
  {
    name: 'dht_replication_factor',
    help: 'Effective replication factor: the configured value, capped at the number of members.',
    value: ({ ring }) => ring.replicationFactor,
  },
  {
    name: 'dht_rebalance_active',
    help: '1 while a rebalance is in progress.',
    value: ({ ring }) => (ring.phase === 'moving' ? 1 : 0),
  },
  {
    name: 'dht_rebalance_pending_objects',
    help: 'Keys on this node that a rebalance has yet to stream, or that their new replicas have yet to acknowledge.',
    // `moves` is the API's field name for rebalance progress.
    value: ({ ring }) => ring.moves.keysLeft,
  },
];

/** Cluster-wide values, which are 0 without erasure coding. */
const CODING_GAUGES: readonly Gauge[] = [
  {
    name: 'dht_coding_data_shards',
    help: 'Data shards (k) of the code for new objects. Cluster-wide.',
    value: ({ ring }) => ring.coding?.dataShards ?? 0,
  },
  {
    name: 'dht_coding_parity_shards',
    help: 'Parity shards (m) of the code for new objects. Cluster-wide.',
    value: ({ ring }) => ring.coding?.parityShards ?? 0,
  },
  {
    name: 'dht_coding_tolerated_losses',
    help: 'Further nodes that can be lost without losing coded data. Cluster-wide.',
    value: ({ ring }) => ring.coding?.toleratedLosses ?? 0,
  },
  {
    name: 'dht_coding_tolerated_outages',
    help: 'Further nodes that can be down without failing requests. Cluster-wide.',
    value: ({ ring }) => ring.coding?.toleratedOutages ?? 0,
  },
  {
    name: 'dht_coding_degraded_objects',
    help: 'Versions and parts that lack a replica or a shard; 0 without erasure coding. Cluster-wide.',
    value: ({ ring }) => ring.coding?.degradedObjects ?? 0,
  },
  {
    name: 'dht_coding_rebuild_pending_shards',
    help: 'Estimated shards that running nodes have yet to rebuild. Cluster-wide.',
    value: ({ ring }) => ring.coding?.rebuild.shardsLeft ?? 0,
  },
  {
    name: 'dht_coding_rebuild_pending_bytes',
    help: 'Estimated size of the shards that running nodes have yet to rebuild. Cluster-wide.',
    value: ({ ring }) => ring.coding?.rebuild.bytesLeft ?? 0,
  },
  {
    name: 'dht_coding_recode_pending_bytes',
    help: 'Estimated logical size of the objects that are stored with another code. Cluster-wide.',
    value: ({ ring }) => ring.coding?.recoding.bytesLeft ?? 0,
  },
  {
    name: 'dht_coding_unswept_bytes',
    help: 'Size of the shards of overwritten or deleted objects that have yet to be freed. Cluster-wide.',
    value: ({ ring }) => ring.coding?.unsweptBytes ?? 0,
  },
];

const STORE_GAUGES: readonly Gauge[] = [
  {
    name: 'dht_storage_objects',
    help: 'Live objects in the local store.',
    value: ({ totals }) => totals.objects,
  },
  {
    name: 'dht_storage_registers',
    help: 'Keys in the local index: objects, tombstones, and keys whose first write has not completed.',
    value: ({ totals }) => totals.registers,
  },
  {
    name: 'dht_storage_tombstones',
    help: 'Tombstones in the local store. A tombstone is purged after one day if all replicas have it.',
    value: ({ totals }) => totals.tombstones,
  },
  {
    name: 'dht_storage_objects_bytes',
    help: 'Total size of the live objects in the local store. A coded object counts with the size of its shard.',
    value: ({ totals }) => totals.bodyBytes,
  },
  {
    name: 'dht_storage_log_bytes',
    help: 'Size of the log on disk.',
    value: ({ totals }) => totals.logBytes,
  },
  {
    name: 'dht_storage_index_bytes',
    help: 'Memory used by the index cache, including unflushed changes.',
    value: ({ space }) => space.indexBytes,
  },
  {
    name: 'dht_storage_index_max_bytes',
    help: 'Size limit of the index cache. A full cache is normal.',
    value: ({ space }) => space.indexBytesMax,
  },
  {
    name: 'dht_storage_scrub_last_success_timestamp_seconds',
    help: 'Time at which the last full scrub finished, or the process start time if none has.',
    value: ({ space, startedAtMs }) => Math.floor((space.scrub.lastPassAtMs ?? startedAtMs) / 1000),
  },
  {
    name: 'dht_storage_scrub_projected_duration_seconds',
    help: "Projected duration of a full scrub at the drive's recent speed, or 0 if it is not measured yet.",
    value: ({ space }) => space.scrub.projectedSeconds ?? 0,
  },
];

const VOLUME_GAUGES: readonly Gauge[] = [
  {
    name: 'dht_storage_disk_capacity_bytes',
    help: 'Size of the data volume without reserved blocks, up to 8 PiB; 0 if unknown.',
    value: ({ space }) => space.totalBytes,
  },
  {
    name: 'dht_storage_disk_available_bytes',
    help: 'Space on the data volume available to an unprivileged process.',
    value: ({ space }) => space.freeBytes,
  },
  {
    name: 'dht_storage_disk_reclaimable_bytes',
    help: 'Space of deleted objects on the data volume that is freed when uploads need it; 0 during a backup.',
    value: ({ disk }) => disk.netFreeBytes - disk.freeBytes,
  },
  {
    name: 'dht_storage_disk_nodes',
    help: 'Online nodes that share the data volume, including this one. Divide its space by this before summing.',
    value: ({ ring, disk }) =>
      ring.hosts.flatMap(({ drives }) => drives).filter((it) => isSameFileSystem(disk, it)).length || 1,
  },
  {
    name: 'dht_storage_disk_reserve_bytes',
    help: 'Available space below which uploads are rejected.',
    value: ({ space }) => space.reserveBytes ?? 0,
  },
  {
    name: 'dht_storage_inode_capacity',
    help: 'Total inodes on the data volume; 0 if unlimited or unknown.',
    value: ({ space }) => space.totalInodes,
  },
  {
    name: 'dht_storage_inodes_available',
    help: 'Free inodes on the data volume. Each copy or shard above 256 KiB uses one.',
    value: ({ space }) => space.freeInodes,
  },
  {
    name: 'dht_storage_disk_used_bytes',
    help: 'Disk space used by the log, index, large objects and the ballast, excluding uploads in progress.',
    value: ({ diskUsedBytes }) => diskUsedBytes,
  },
  {
    name: 'dht_storage_ballast_bytes',
    help: 'Size of the ballast, a file that holds space so that deletes still work on a full volume.',
    value: ({ space }) => space.ballastBytes,
  },
  {
    name: 'dht_storage_read_only',
    help: '1 while writes are rejected because the volume is full.',
    value: ({ space }) => (space.isReadOnly ? 1 : 0),
  },
];

const STATE_GAUGE: LabeledGauge<NodeViewState> = {
  name: 'dht_node_state',
  help: '1 for the current state of this node, 0 for all other states.',
  label: 'state',
  values: ['starting', 'joining', 'serving', 'leaving', 'left', 'damaged', 'stopped'],
  value: ({ node }, state) => (node.state === state ? 1 : 0),
};

const MEMBERS_GAUGE: LabeledGauge<RingView['members'][number]['liveness']> = {
  name: 'dht_ring_members',
  help: 'Cluster members by liveness, as seen by this node.',
  label: 'state',
  values: ['alive', 'restarting', 'suspect', 'down', 'unknown'],
  value: ({ ring }, liveness) => ring.members.filter((member) => member.liveness === liveness).length,
};

const RANGES_GAUGE: LabeledGauge<'healthy' | 'degraded' | 'unavailable'> = {
  name: 'dht_ring_ranges',
  help: 'Token ranges by availability, as seen by this node.',
  label: 'status',
  values: ['healthy', 'degraded', 'unavailable'],
  value: ({ ring }, status) => ring.ranges[status],
};

const QUORUM_GAUGE: LabeledGauge<'read' | 'write'> = {
  name: 'dht_replication_quorum',
  help: 'Number of replicas in a quorum. Reads and writes both need a majority.',
  label: 'op',
  values: ['read', 'write'],
  value: ({ ring }) => (ring.replicationFactor === 0 ? 0 : majoritySize(ring.replicationFactor)),
};

/** @param getSnapshot - Returns null until the node is assembled. */
export function registerNodeGauges(meter: Meter, getSnapshot: () => NodeGaugeSnapshot | null): void {
  const refreshers = [
    ...[...RING_GAUGES, ...CODING_GAUGES, ...STORE_GAUGES, ...VOLUME_GAUGES].map((gauge) =>
      registerGauge(meter, gauge),
    ),
    registerLabeledGauge(meter, STATE_GAUGE),
    registerLabeledGauge(meter, MEMBERS_GAUGE),
    registerLabeledGauge(meter, RANGES_GAUGE),
    registerLabeledGauge(meter, QUORUM_GAUGE),
  ];
  const refreshHealth = registerClusterHealthMetrics(meter);
  meter.onScrape(() => {
    const snapshot = getSnapshot();
    if (snapshot === null) return;
    refreshHealth(snapshot.node.nodeId, snapshot.ring);
    for (const refresh of refreshers) refresh(snapshot);
  });
}

function registerGauge(meter: Meter, { name, help, value }: Gauge): (snapshot: NodeGaugeSnapshot) => void {
  const gauge = meter.gauge({ name, help });
  return (snapshot) => {
    gauge.set(value(snapshot));
  };
}

function registerLabeledGauge<T extends string>(
  meter: Meter,
  { name, help, label, values, value }: LabeledGauge<T>,
): (snapshot: NodeGaugeSnapshot) => void {
  const gauge = meter.gauge({ name, help, ...declareLabels({ [label]: values }) });
  return (snapshot) => {
    for (const labelValue of values) gauge.set(value(snapshot, labelValue), { [label]: labelValue });
  };
}

function findLocalMember({ node, ring }: NodeGaugeSnapshot): RingView['members'][number] | undefined {
  return ring.members.find((member) => member.nodeId === node.nodeId);
}
