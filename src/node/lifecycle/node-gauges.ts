/** The node's gauges: ring, ownership, store and moves, read when Prometheus asks. */
import type { Meter } from '../../common/ports/meter.ts';
import { majorityOf } from '../../kv/register/joint-quorum.ts';
import type { NodeState, NodeView, RingView, StorageView } from '../status/node-service.ts';
import type { StoreTotals } from '../../storage/register-store.ts';

/** What the gauges show at one scrape. */
export interface NodeLook {
  readonly node: NodeView;
  readonly ring: RingView;
  readonly space: StorageView;
  readonly totals: StoreTotals;
  readonly diskUsedBytes: number;
  readonly startedAtMs: number;
}

interface Gauge {
  readonly name: string;
  readonly help: string;
  readonly value: (look: NodeLook) => number;
}

/** One series for each of `values`, under `label`. */
interface LabelledGauge<T extends string> {
  readonly name: string;
  readonly help: string;
  readonly label: string;
  readonly values: readonly T[];
  readonly value: (look: NodeLook, of: T) => number;
}

const RING: readonly Gauge[] = [
  {
    name: 'dht_ring_epoch',
    help: 'Epoch of the layout this node has made durable.',
    value: ({ node }) => node.epoch,
  },
  {
    name: 'dht_ring_owned_ratio',
    help: 'Part of the ring that this node owns, 0 to 1.',
    value: (look) => ownMember(look)?.ownedShare ?? 0,
  },
  {
    name: 'dht_ring_held_ratio',
    help: 'Part of the ring that this node holds a copy of, 0 to 1.',
    value: (look) => ownMember(look)?.heldShare ?? 0,
  },
  {
    name: 'dht_replication_factor',
    help: 'Copies that each object has: min(n, members).',
    value: ({ ring }) => ring.replicationFactor,
  },
  {
    name: 'dht_rebalance_active',
    help: '1 while the layout is moving.',
    value: ({ ring }) => (ring.phase === 'moving' ? 1 : 0),
  },
  {
    name: 'dht_rebalance_pending_objects',
    help: 'Registers that wait here for catch-up or for confirmations.',
    value: ({ ring }) => ring.moves.keysLeft,
  },
];

const STORE: readonly Gauge[] = [
  {
    name: 'dht_storage_objects',
    help: 'Live objects in the local store.',
    value: ({ totals }) => totals.objects,
  },
  {
    name: 'dht_storage_registers',
    help: 'Registers in the local index: objects, tombstones and bare promises.',
    value: ({ totals }) => totals.registers,
  },
  {
    name: 'dht_storage_tombstones',
    help: 'Delete markers in the local store: each stays until all replicas have the same one and it is a day old.',
    value: ({ totals }) => totals.tombstones,
  },
  {
    name: 'dht_storage_objects_bytes',
    help: 'Bytes of the bodies of live objects in the local store.',
    value: ({ totals }) => totals.bodyBytes,
  },
  {
    name: 'dht_storage_log_bytes',
    help: 'Bytes of the log on disk.',
    value: ({ totals }) => totals.logBytes,
  },
  {
    name: 'dht_storage_index_bytes',
    help: 'Memory that the index of all names takes, as counted from its entries.',
    value: ({ space }) => space.indexBytes,
  },
  {
    name: 'dht_storage_index_max_bytes',
    help: 'Memory that the index may take. From 80 % on new names of clients are refused, from 100 % on copies too.',
    value: ({ space }) => space.indexBytesMax,
  },
  {
    name: 'dht_storage_scrub_last_success_timestamp_seconds',
    help: 'When all objects were last verified; process start until then.',
    value: ({ space, startedAtMs }) => Math.floor((space.scrub.lastPassAtMs ?? startedAtMs) / 1000),
  },
];

const VOLUME: readonly Gauge[] = [
  {
    name: 'dht_storage_disk_capacity_bytes',
    help: 'Size of the data volume.',
    value: ({ space }) => space.totalBytes,
  },
  {
    name: 'dht_storage_disk_available_bytes',
    help: 'Space on the data volume usable by an unprivileged process.',
    value: ({ space }) => space.freeBytes,
  },
  {
    name: 'dht_storage_inode_capacity',
    help: 'Files and directories that the data volume can hold; 0 when it has no limit or does not tell.',
    value: ({ space }) => space.totalInodes,
  },
  {
    name: 'dht_storage_inodes_available',
    help: 'Files and directories that can still be made on the data volume. Each object above 128 KiB is a file.',
    value: ({ space }) => space.freeInodes,
  },
  {
    name: 'dht_storage_disk_used_bytes',
    help:
      'Bytes of the files of the local store: log, checkpoint, large bodies and ballast, without bodies that are ' +
      'just coming in.',
    value: ({ diskUsedBytes }) => diskUsedBytes,
  },
  {
    name: 'dht_storage_ballast_bytes',
    help: 'Bytes set aside on the data volume so that deletes can always be logged.',
    value: ({ space }) => space.ballastBytes,
  },
  {
    name: 'dht_storage_read_only',
    help: '1 while files are refused to protect the volume.',
    value: ({ space }) => (space.isReadOnly ? 1 : 0),
  },
];

const STATE: LabelledGauge<NodeState> = {
  name: 'dht_node_state',
  help: 'State of this node: 1 for the present one.',
  label: 'state',
  values: ['starting', 'joining', 'serving', 'leaving', 'left', 'damaged', 'stopped'],
  value: ({ node }, state) => (node.state === state ? 1 : 0),
};

const MEMBERS: LabelledGauge<RingView['members'][number]['liveness']> = {
  name: 'dht_ring_members',
  help: 'Members of the layout by their liveness as seen here.',
  label: 'state',
  values: ['alive', 'restarting', 'suspect', 'down', 'unknown'],
  value: ({ ring }, liveness) => ring.members.filter((member) => member.liveness === liveness).length,
};

const RANGES: LabelledGauge<'healthy' | 'degraded' | 'unavailable'> = {
  name: 'dht_ring_ranges',
  help: 'Arcs of the ring by what their live replicas allow, as seen here.',
  label: 'status',
  values: ['healthy', 'degraded', 'unavailable'],
  value: ({ ring }, status) => ring.arcs[status],
};

const QUORUM: LabelledGauge<'read' | 'write'> = {
  name: 'dht_replication_quorum',
  help: 'Replicas that have to answer: a majority, for reads as for writes.',
  label: 'op',
  values: ['read', 'write'],
  value: ({ ring }) => (ring.replicationFactor === 0 ? 0 : majorityOf(ring.replicationFactor)),
};

/** `look`: null before the node is assembled. */
export function registerNodeGauges(meter: Meter, look: () => NodeLook | null): void {
  const refreshers = [
    ...[...RING, ...STORE, ...VOLUME].map((gauge) => registerGauge(meter, gauge)),
    registerLabelled(meter, STATE),
    registerLabelled(meter, MEMBERS),
    registerLabelled(meter, RANGES),
    registerLabelled(meter, QUORUM),
  ];
  meter.onScrape(() => {
    const now = look();
    if (now !== null) for (const refresh of refreshers) refresh(now);
  });
}

function registerGauge(meter: Meter, { name, help, value }: Gauge): (look: NodeLook) => void {
  const gauge = meter.gauge({ name, help });
  return (look) => {
    gauge.set(value(look));
  };
}

function registerLabelled<T extends string>(
  meter: Meter,
  { name, help, label, values, value }: LabelledGauge<T>,
): (look: NodeLook) => void {
  const gauge = meter.gauge({ name, help, labelNames: [label], initial: values.map((of) => ({ [label]: of })) });
  return (look) => {
    for (const of of values) gauge.set(value(look, of), { [label]: of });
  };
}

function ownMember({ node, ring }: NodeLook): RingView['members'][number] | undefined {
  return ring.members.find((member) => member.nodeId === node.nodeId);
}
