/** The `dht / Ring` dashboard: membership, peer RPC, repair and rebalancing. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildCodingRow } from './coding-row.ts';
import { buildDashboard, type Row } from './dashboard.ts';
import { buildRebalancingTile } from './health-rows.ts';
import { barGauge, timeSeries, EXPECT_ONE, stat, stateTimeline, type PanelBuilder } from './panels.ts';
import {
  clusterValue,
  increase,
  jobQuery,
  nodeValue,
  selector,
  quantile,
  query,
  rate,
  stateNumber,
} from './queries.ts';

export function buildRingDashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-ring',
    title: 'dht / Ring',
    description: 'Membership, failure detection, peer RPC, repair and rebalancing.',
    rows: [
      buildMembershipRow(),
      buildFailureDetectionRow(),
      buildPeersRow(),
      buildRepairRow(),
      buildCodingRow(),
      buildRebalancingRow(),
    ],
  });
}

const STATES = [
  ['starting', 'yellow'],
  ['joining', 'blue'],
  ['serving', 'green'],
  ['leaving', 'blue'],
  ['left', 'text'],
  ['damaged', 'red'],
  ['stopped', 'orange'],
] as const;

function buildMembershipRow(): Row {
  return {
    title: 'Membership',
    panels: [
      stateTimeline({
        title: 'Node state',
        unit: 'short',
        states: STATES,
        description:
          'Lifecycle state of each node. damaged: the node lost data from its log. A node that stays in ' +
          'starting or joining for several minutes may be unable to reach a quorum. In both cases, check the ' +
          'node log.',
        queries: [
          query(
            stateNumber(
              'dht_node_state',
              'state',
              STATES.map(([state]) => state),
            ),
            '{{instance}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Members by state, per observer',
        unit: 'short',
        description:
          'Number of members that each node considers alive, suspect or down. Persistent disagreement indicates ' +
          'a network partition; check connection failures.',
        queries: [query(`max by (instance, state) (${selector('dht_ring_members')}) > 0`, '{{instance}}: {{state}}')],
      }),
      timeSeries({
        title: 'Membership changes',
        unit: 'short',
        description:
          'Changes to the cluster layout (members and their tokens). remove: automatic removal of a member that ' +
          'was down too long. recover: an operator declared nodes lost.',
        queries: [query(`max by (change) (${increase('dht_ring_changes_total')})`, '{{change}}')],
      }),
      stat({
        title: 'Can hand off',
        unit: 'short',
        width: 8,
        height: 8,
        steps: [
          [0, 'orange'],
          [1, 'green'],
        ],
        valueLabels: { 0: 'no', 1: 'yes' },
        description:
          'Whether each node could hand off its data now. Rebalancing, missing replicas or another down node ' +
          'prevent it. dht status on the node gives the reason or the procedure, which needs consent if fewer ' +
          'copies would remain. On Kubernetes, only the last pod can be removed.',
        queries: [query(`min by (instance) (${clusterValue('dht_node_safe_to_remove')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Epoch',
        unit: 'none',
        description:
          'Layout epoch of each node. Epochs converge within seconds. A node that lags is partitioned from the ' +
          'others and cannot serve requests with its stale layout.',
        queries: [query(`max by (instance) (${selector('dht_ring_epoch')})`, '{{instance}}')],
      }),
      stat({
        title: 'Distinct layouts',
        unit: 'short',
        width: 8,
        height: 8,
        steps: EXPECT_ONE,
        description:
          'Distinct layout checksums across nodes. Two are expected briefly during a change. Different ' +
          'checksums at the same epoch indicate a bug; report it.',
        queries: [
          jobQuery(`count by (job) (count_values by (job) ("checksum", ${clusterValue('dht_ring_checksum')} > 0))`),
        ],
      }),
      stat({
        title: 'Time since last layout change',
        unit: 's',
        width: 8,
        height: 8,
        description:
          'Time since any node last adopted a layout or restarted. Frequent resets indicate membership churn.',
        queries: [jobQuery(`time() - max by (job) (${clusterValue('dht_ring_last_change_timestamp_seconds')})`)],
      }),
      timeSeries({
        title: 'Desired and live members',
        unit: 'short',
        description:
          'StatefulSet replica count (0 if unknown) and the lowest live member count reported by any node. A ' +
          'persistent gap means that a pod cannot start or join.',
        queries: [
          query(`max by (job) (${selector('dht_ring_expected_members')})`, '{{job}} desired'),
          query(`min by (job) (${selector('dht_ring_members', 'state="alive"')})`, '{{job}} alive'),
        ],
      }),
      timeSeries({
        title: 'Join attempts',
        unit: 'short',
        description:
          'unreachable: a seed did not respond. no_ring: the seed is not in a cluster yet, which is normal ' +
          'during bootstrap. rejected: the cluster rejected the node; check its log.',
        queries: [query(`sum by (result) (${increase('dht_ring_join_attempts_total')})`, '{{result}}')],
      }),
      barGauge({
        title: 'Tokens',
        unit: 'short',
        min: 0,
        decimals: 0,
        description:
          'Tokens per node, set at bootstrap and equal on all members. 0 means that the node is not in the ' +
          'layout. More tokens give better balance and smaller ranges.',
        queries: [query(`max by (instance) (${nodeValue('dht_ring_tokens')})`, '{{instance}}')],
      }),
      barGauge({
        title: 'Primary ownership',
        unit: 'percentunit',
        min: 0,
        decimals: 1,
        description:
          'Fraction of the ring for which each node is the primary replica. Expect 1/N, within about a third. A ' +
          'new node reaches its share when rebalancing finishes.',
        queries: [query(`max by (instance) (${nodeValue('dht_ring_owned_ratio')})`, '{{instance}}')],
      }),
      barGauge({
        title: 'Effective ownership',
        unit: 'percentunit',
        min: 0,
        max: 1,
        decimals: 1,
        description:
          'Fraction of the ring that each node replicates. Expect the replication factor divided by the node ' +
          'count, up to 100%.',
        queries: [query(`max by (instance) (${nodeValue('dht_ring_replicated_ratio')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Ranges by health',
        unit: 'short',
        description:
          'Degraded and unavailable token ranges, as the highest count reported by any node. An unavailable ' +
          'range has no quorum.',
        queries: [query(`max by (status) (${selector('dht_ring_ranges', 'status!="healthy"')})`, '{{status}}')],
      }),
      timeSeries({
        title: 'Health verdict',
        unit: 'short',
        description: 'The cluster-wide verdict and its causes: 1 while they apply. Run dht status for the next step.',
        queries: [
          query(`max by (status) (${selector('dht_cluster_health')})`, '{{status}}'),
          query(`max by (cause) (${selector('dht_cluster_health_cause')})`, 'cause: {{cause}}'),
        ],
      }),
      timeSeries({
        title: 'Unavailable dependencies',
        unit: 'short',
        description: 'Nodes that cannot use a dependency, such as Vault. If above 0, run dht status for the reason.',
        queries: [query(`sum by (dependency) (${selector('dht_dependency_unavailable')})`, '{{dependency}}')],
      }),
    ],
  };
}

/** The panels that the overview shows too. */
export function buildFailureDetectionSummary(): readonly PanelBuilder[] {
  return [
    timeSeries({
      title: 'Probe timeout ratio',
      unit: 'percentunit',
      limit: 0.2,
      softMax: 1,
      description:
        'Fraction of direct probes that timed out. If one node exceeds the threshold, that node or its ' +
        'network is slow. If several do, they probably probe the same hung member.',
      queries: [
        query(
          `sum by (instance) (${rate('dht_failure_detector_probes_total', 'kind="direct",result="timeout"')}) ` +
            `/ sum by (instance) (${rate('dht_failure_detector_probes_total', 'kind="direct"')})`,
          '{{instance}}',
        ),
      ],
    }),
    timeSeries({
      title: 'Failure detection time',
      unit: 's',
      limit: 10,
      description:
        'Time for which a member does not respond to pings before the nodes that probe it mark it unreachable. ' +
        'Typically 1 to 3 s. Data appears only after a failure.',
      queries: [
        query(quantile(0.5, 'dht_failure_detector_detection_duration_seconds'), 'p50'),
        query(quantile(0.9, 'dht_failure_detector_detection_duration_seconds'), 'p90'),
      ],
    }),
    timeSeries({
      title: 'Suspected, refuted, down',
      unit: 'short',
      description:
        'Failure detector events, as the highest count on any node. If more than half of the suspicions are ' +
        'refuted, nodes are slow or the network is unreliable.',
      queries: [
        query(`max by (job) (${increase('dht_failure_detector_suspicions_total')})`, '{{job}}: suspected'),
        query(`max by (job) (${increase('dht_failure_detector_refutations_total')})`, '{{job}}: refuted'),
        query(`max by (job) (${increase('dht_failure_detector_down_total')})`, '{{job}}: down'),
      ],
    }),
  ];
}

function buildFailureDetectionRow(): Row {
  return {
    title: 'Failure detection and gossip',
    panels: [
      ...buildFailureDetectionSummary(),
      timeSeries({
        title: 'Probes by result',
        unit: 'ops',
        description:
          'Direct and indirect probes. error: the probe could not be sent, usually because the member is down. ' +
          'timeout: either node is slow. If timeouts stay above 20%, check the per-node panel.',
        queries: [
          query(`sum by (kind, result) (${rate('dht_failure_detector_probes_total')})`, '{{kind}}: {{result}}'),
        ],
      }),
      timeSeries({
        title: 'Probe round-trip time, p99',
        unit: 's',
        limit: 0.5,
        description:
          'Network latency plus event loop lag on both nodes. A probe times out after 0.5 s, or later if the ' +
          'local health score is above 0.',
        queries: [query(`${quantile(0.99, 'dht_failure_detector_probe_duration_seconds', ['kind'])} >= 0`, '{{kind}}')],
      }),
      timeSeries({
        title: 'Local health score',
        unit: 'short',
        softMax: 8,
        description:
          'Ranges from 0 (healthy) to 8 and rises when timers run late or the node is falsely suspected. Higher ' +
          'scores slow failure detection. A persistent nonzero score suggests CPU starvation.',
        queries: [query(`max by (instance) (${selector('dht_failure_detector_local_health_score')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Membership messages',
        unit: 'ops',
        description:
          'Membership messages sent, by type. Expect about two pings per second per neighbor. Sustained layout ' +
          'messages indicate that the nodes cannot reach consensus on a new layout.',
        queries: [query(`sum by (type) (${rate('dht_gossip_messages_total', 'direction="out"')}) > 0`, '{{type}}')],
      }),
      timeSeries({
        title: 'Membership traffic',
        unit: 'binBps',
        description:
          'Membership bytes sent per node, normally a few KiB/s. Traffic rises with gossip updates and layout ' +
          'size, and stays high only during membership churn.',
        queries: [query(`sum by (instance) (${rate('dht_gossip_bytes_total', 'direction="out"')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Gossip queue length',
        unit: 'short',
        description:
          'Membership updates waiting to be gossiped. The queue drains within seconds of an event. If it never ' +
          'drains, members are flapping.',
        queries: [query(`max by (instance) (${selector('dht_gossip_queue_messages')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'DNS lookups',
        unit: 'short',
        description:
          'Peer hostname lookups. nxdomain: the name does not exist, as for a deleted pod. timeout, error: ' +
          'cluster DNS is failing. Established connections are unaffected.',
        queries: [query(`sum by (result) (${increase('dht_peer_dns_lookups_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Suspicion level by peer',
        unit: 'short',
        softMax: 2,
        description:
          'Requires metrics.perPeer. Highest level reported for each node ID: 0 is healthy, values below 1 ' +
          'reflect missed pings, 1 is suspect and 2 is down. dht_node_info maps node IDs to instances.',
        queries: [query(`max by (peer) (${selector('dht_peer_suspicion_level')})`, '{{peer}}')],
      }),
      timeSeries({
        title: 'Time since last contact, by peer',
        unit: 's',
        description:
          'Requires metrics.perPeer. Time since any node last had direct contact with each member. Members are ' +
          'pinged twice a second, so more than a few seconds means partitioned or down.',
        queries: [query(`time() - max by (peer) (${selector('dht_peer_last_contact_timestamp_seconds')})`, '{{peer}}')],
      }),
    ],
  };
}

function buildPeersRow(): Row {
  return {
    title: 'Peer RPC',
    panels: [
      timeSeries({
        title: 'RPCs by result',
        unit: 'ops',
        description:
          'timeout: the peer is slow or down. refused: the peer rejected the request, usually because of a ' +
          'layout mismatch, and the caller retries.',
        queries: [query(`sum by (result) (${rate('dht_peer_requests_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'RPC latency, p99',
        unit: 's',
        description:
          'Latency by RPC type. Writes include an fsync on the peer. If reads and pings are also slow, suspect ' +
          'the network or event loop lag.',
        queries: [query(`${quantile(0.99, 'dht_peer_request_duration_seconds', ['op'])} >= 0`, '{{op}}')],
      }),
      timeSeries({
        title: 'Peer traffic',
        unit: 'binBps',
        description:
          'Bytes sent to peers by each node. With three replicas, traffic above twice the client write rate is ' +
          'mostly rebalancing and repair.',
        queries: [query(`sum by (instance) (${rate('dht_peer_bytes_total', 'direction="out"')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Connections',
        unit: 'short',
        description:
          'Open inbound and outbound peer connections. The count is bounded, so steady growth indicates a leak.',
        queries: [query(`sum by (instance) (${selector('dht_peer_connections')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Connection failures',
        unit: 'short',
        description:
          'refused, timeout: the peer is down or blocked by a network policy. dns: its name does not resolve. ' +
          'tls: cluster secret mismatch. stalled, reset: network problems.',
        queries: [query(`sum by (reason) (${increase('dht_peer_connection_failures_total')})`, '{{reason}}')],
      }),
      timeSeries({
        title: 'Dropped frames',
        unit: 'short',
        description:
          'expired: the request deadline passed before processing, which indicates overload. late_reply: the ' +
          'reply arrived after the timeout. malformed: a protocol violation; report it.',
        queries: [query(`sum by (reason) (${increase('dht_peer_dropped_frames_total')})`, '{{reason}}')],
      }),
      timeSeries({
        title: 'RPCs in flight',
        unit: 'short',
        description: 'Outstanding RPCs per node. An outlier indicates that the node or the peers it calls are slow.',
        queries: [query(`max by (instance) (${selector('dht_peer_inflight_requests')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Handshake failures',
        unit: 'short',
        description:
          'cluster_id: a node of another cluster connected, because of wrong seeds or a reused address. auth: ' +
          'wrong cluster secret. version: no common protocol version.',
        queries: [query(`sum by (reason) (${increase('dht_peer_handshake_failures_total')})`, '{{reason}}')],
      }),
    ],
  };
}

function buildRepairRow(): Row {
  return {
    title: 'Repair',
    panels: [
      timeSeries({
        title: 'Replication factor',
        unit: 'short',
        description:
          'Effective replication factor and quorum size. The effective factor is capped at the member count; ' +
          'add nodes if it is below the configured value.',
        queries: [
          query(`min by (job) (${selector('dht_replication_factor')})`, '{{job}}'),
          query(`min by (job, op) (${selector('dht_replication_quorum')})`, '{{job}}: {{op}} quorum'),
        ],
      }),
      timeSeries({
        title: 'Writes by outcome',
        unit: 'reqps',
        description:
          'full: all replicas acknowledged the write. quorum: only a quorum acknowledged it; a sustained rate ' +
          'indicates a slow or down node. not_applied: the write was rejected, or a precondition failed. ' +
          'unknown: the write may have been applied; if sustained, check for a partition.',
        queries: [query(`sum by (result) (${rate('dht_replication_writes_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Under-replicated objects',
        unit: 'short',
        description:
          'Rises while a node is down and falls after it returns. If it stays flat for 30 minutes with all ' +
          'nodes up, check anti-entropy and disk space.',
        queries: [query(`max by (job) (${selector('dht_replication_under_replicated_objects')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Queued hints',
        unit: 'short',
        description:
          'Hints that coordinators store for unreachable replicas and replay when they return. If the count ' +
          'stays high, restore the node that is down.',
        queries: [query(`sum by (instance) (${selector('dht_hints_queued')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Oldest hint',
        unit: 's',
        limit: 3600,
        description: 'Age of the oldest undelivered hint. Above one hour, restore or remove the node that is down.',
        queries: [
          query(`max by (instance) (time() - ${selector('dht_hints_oldest_timestamp_seconds')})`, '{{instance}}'),
        ],
      }),
      timeSeries({
        title: 'Hints replayed and dropped',
        unit: 'short',
        description:
          'Hints are dropped when they expire or the hint store is full. No data is lost, because anti-entropy ' +
          'repairs the affected keys later.',
        queries: [
          query(`sum(${increase('dht_hints_replayed_total')})`, 'replayed'),
          query(`sum by (reason) (${increase('dht_hints_dropped_total')})`, 'dropped: {{reason}}'),
        ],
      }),
      timeSeries({
        title: 'Resync queue length',
        unit: 'short',
        description:
          'Records and object data queued for repair on each node. The queue drains once the source replicas ' +
          'are up. If it does not, check failed repairs.',
        queries: [query(`sum by (instance) (${selector('dht_resync_pending')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Oldest pending repair',
        unit: 's',
        limit: 3600,
        description:
          'Age of the oldest resync queue entry. Above one hour with all nodes up, suspect corrupt source ' +
          'replicas or a full disk. The node log identifies the object.',
        queries: [query(`max by (instance) (${selector('dht_resync_oldest_seconds')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Repairs',
        unit: 'short',
        description:
          'Completed repairs by mechanism. A burst is normal after an outage. A sustained rate indicates that a ' +
          'node keeps missing writes.',
        queries: [
          query(`sum(${increase('dht_anti_entropy_repaired_objects_total')})`, 'anti-entropy'),
          query(`sum(${increase('dht_read_repairs_total', 'result="ok"')})`, 'read repair'),
          query(`sum by (cause) (${increase('dht_resync_attempts_total', 'result="ok"')})`, 'resync: {{cause}}'),
        ],
      }),
      timeSeries({
        title: 'Failed repairs',
        unit: 'short',
        description:
          'Failed repairs are retried. Sustained failures with all nodes up indicate an unreadable or full disk.',
        queries: [
          query(`sum(${increase('dht_anti_entropy_runs_total', 'result="failed"')})`, 'anti-entropy'),
          query(`sum(${increase('dht_read_repairs_total', 'result="failed"')})`, 'read repair'),
          query(`sum by (cause) (${increase('dht_resync_attempts_total', 'result="failed"')})`, 'resync: {{cause}}'),
        ],
      }),
      timeSeries({
        title: 'Time since last anti-entropy pass',
        unit: 's',
        limit: 86_400,
        description:
          'Time since each node completed anti-entropy with all of its peer replicas. Above one day, a replica ' +
          'is down or anti-entropy cannot keep up.',
        queries: [
          query(
            `max by (instance) (time() - ${selector('dht_anti_entropy_last_success_timestamp_seconds')})`,
            '{{instance}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Anti-entropy duration, p90',
        unit: 's',
        description:
          'Duration of a run with one peer. It depends mainly on the number of differences. Runs that take ' +
          'minutes without repairs indicate a saturated disk or network.',
        queries: [query(quantile(0.9, 'dht_anti_entropy_run_duration_seconds', ['instance']), '{{instance}}')],
      }),
    ],
  };
}

function buildRebalancingRow(): Row {
  const remainingSeconds = clusterValue('dht_rebalance_remaining_seconds');
  return {
    title: 'Rebalancing',
    panels: [
      buildRebalancingTile(),
      stat({
        title: 'Time remaining',
        unit: 's',
        steps: [
          [0, 'green'],
          [1, 'blue'],
          [86_400, 'orange'],
        ],
        description:
          'Estimated time until the slowest node has caught up; unavailable at the start of a rebalance. If it ' +
          'keeps growing, a target replica is down or full, or client load is throttling the transfer.',
        // A node without an estimate reports NaN, which max ignores and sum propagates.
        queries: [jobQuery(`max by (job) (${remainingSeconds}) + 0 * sum by (job) (${remainingSeconds})`)],
      }),
      stat({
        title: 'Bytes remaining',
        unit: 'bytes',
        steps: [
          [0, 'green'],
          [1, 'blue'],
        ],
        description:
          'Object bytes left to stream, extrapolated from progress so far. See "Streaming throughput" for the ' +
          'current rate.',
        queries: [jobQuery(`sum by (job) (${clusterValue('dht_rebalance_pending_bytes')})`)],
      }),
      stat({
        title: 'Objects pending handoff',
        unit: 'short',
        steps: [
          [0, 'green'],
          [1, 'blue'],
        ],
        description:
          'Records that previous replicas keep until all new replicas acknowledge them. No progress for 30 ' +
          'minutes indicates that a target replica is down or full.',
        queries: [jobQuery(`sum by (job) (${clusterValue('dht_rebalance_pending_objects')})`)],
      }),
      timeSeries({
        title: 'Pending ranges by node',
        unit: 'short',
        description:
          'Token ranges that each node has yet to stream from previous replicas. If one node makes no progress, ' +
          'check its disk space and log.',
        queries: [query(`max by (instance) (${selector('dht_rebalance_pending_ranges')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Objects pending handoff, by node',
        unit: 'short',
        description:
          'Records that each previous replica keeps until all new replicas acknowledge them. If one node makes ' +
          'no progress, check its disk space and log.',
        queries: [query(`sum by (instance) (${selector('dht_rebalance_pending_objects')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Streaming throughput',
        unit: 'binBps',
        description:
          'Object bytes received (in) and sent (out) for rebalancing and repair. The outbound rate excludes large ' +
          'objects. Streaming is throttled while client latency is elevated.',
        queries: [
          query(
            `sum by (instance, direction) (${rate('dht_rebalance_transferred_bytes_total')})`,
            '{{instance}} {{direction}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Range transfers',
        unit: 'short',
        description:
          'Token range transfers by result. Failed transfers are retried. If all fail, too few previous ' +
          'replicas are reachable or the target is out of space.',
        queries: [query(`sum by (result) (${increase('dht_rebalance_transfers_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Streaming rate limit',
        unit: 'binBps',
        description:
          'Current bandwidth limit for rebalancing and repair. It is halved while client p99 latency is twice ' +
          'its baseline and raised again when latency recovers.',
        queries: [query(`min by (instance) (${selector('dht_repair_rate_limit_bytes_per_second')})`, '{{instance}}')],
      }),
    ],
  };
}
