/** The first two rows of the `dht / Overview` dashboard. Their tiles show one value per cluster. */
import type { Row } from './dashboard.ts';
import { expectZero, EXPECT_ONE, stat, type PanelBuilder } from './panels.ts';
import {
  clusterValue,
  fillMissingJobs,
  forRunningJobs,
  increaseOverRange,
  jobQuery,
  nodeValue,
  onlyScraped,
  query,
  rate,
  selectFreeBytes,
  selector,
} from './queries.ts';

const NODES_UP = `sum by (job) (${clusterValue('dht_node_state', 'state=~"joining|serving|leaving"')})`;
const MEMBERS = `max by (job) (sum by (job, instance, drive) (${clusterValue('dht_ring_members')}))`;
const CLUSTER_IDS = `count by (job) (count by (job, cluster_id) (${clusterValue('dht_node_info')} == 1))`;

export function buildHealthRow(): Row {
  return {
    title: 'Health',
    panels: [
      buildHealthTile(),
      buildToleranceTile(),
      buildNodesUpTile(),
      ...buildCapacityTiles(),
      buildObjectsTile(),
      buildErrorRateTile(),
    ],
  };
}

function buildHealthTile(): PanelBuilder {
  const reports = (status: string): string =>
    `group by (job) (${clusterValue('dht_cluster_health', `status="${status}"`)} == 1)`;
  // The first condition that holds for a job determines its value.
  const conditions = [
    `${reports('unavailable')} * 3`,
    `${reports('degraded')} * 2`,
    // Each half of a split brain can be healthy by itself.
    `group by (job) (${CLUSTER_IDS} > 1) * 2`,
    reports('healthy'),
    // Nodes are running, but none has joined a cluster.
    `group by (job) (${nodeValue('dht_ring_epoch')}) * 3`,
  ];
  return stat({
    title: 'Health',
    unit: 'short',
    steps: [
      [1, 'green'],
      [2, 'orange'],
      [3, 'red'],
    ],
    valueLabels: { 1: 'healthy', 2: 'degraded', 3: 'unavailable' },
    description:
      'The worst verdict of any member. Run dht status for the cause and the next step. no data: every node is ' +
      'down, or Prometheus cannot scrape any.',
    queries: [jobQuery(conditions.join(' or '))],
  });
}

function buildToleranceTile(): PanelBuilder {
  const countOutages = (domain: string): string =>
    `min by (job) (${clusterValue('dht_cluster_tolerated_outages', `domain="${domain}"`)})`;
  return stat({
    title: 'Failures tolerated',
    unit: 'short',
    // Not orange, because a cluster on one host never tolerates its outage.
    steps: [
      [0, 'yellow'],
      [1, 'green'],
    ],
    description:
      'How many more nodes, or whole hosts, can be down without failing reads. At 0, stopping one causes an outage.',
    queries: [jobQuery(countOutages('drive'), '{{job}} nodes'), jobQuery(countOutages('host'), '{{job}} hosts')],
  });
}

/** A threshold cannot depend on the member count, so each job is in one of two queries with different colors. */
function buildNodesUpTile(): PanelBuilder {
  const allUp = `${NODES_UP} >= ${MEMBERS}`;
  return stat({
    title: 'Nodes up',
    unit: 'short',
    width: 3,
    steps: [[1, 'blue']],
    querySteps: [[[1, 'green']], [[1, 'orange']]],
    description:
      'Members that serve and that Prometheus can scrape. Orange if any is missing, also because of the instance ' +
      'filter. If the cluster is healthy nevertheless, check the scrape configuration and the admin port.',
    queries: [query(allUp, '{{job}}'), query(`(${fillMissingJobs(NODES_UP, 0)}) unless ${allUp}`, '{{job}}')],
  });
}

/** Follows `computeUsableCapacity`, whose result dht status prints. */
function buildCapacityTiles(): readonly PanelBuilder[] {
  const share = `(${clusterValue('dht_ring_replicated_ratio')} > 0)`;
  const stored = `(${selector('dht_storage_objects_bytes')} and ${share})`;
  const volumeFree =
    `clamp_min(${selectFreeBytes()} - ${selector('dht_storage_disk_reserve_bytes')}, 0) ` +
    `* (1 - ${selector('dht_storage_read_only')})`;
  // Earlier releases do not export the count.
  const free = `(${volumeFree} / ${selector('dht_storage_disk_nodes')} or ${volumeFree})`;
  const dataShards = `clamp_min(max by (job) (${clusterValue('dht_coding_data_shards')}), 1)`;
  return [
    stat({
      title: 'Capacity',
      unit: 'bytes',
      steps: [[0, 'blue']],
      description:
        'Estimated bytes of objects, counted once, that are stored (used) and that fit until the first node is full ' +
        '(usable). Both are too low during a rebalance.',
      queries: [
        jobQuery(`sum by (job) ${stored} / sum by (job) ${share} * ${dataShards}`, '{{job}} used'),
        jobQuery(`min by (job) ((${stored} + ${free}) / ${share}) * ${dataShards}`, '{{job}} usable'),
      ],
    }),
    stat({
      title: 'Capacity used',
      unit: 'percentunit',
      width: 3,
      decimals: 0,
      steps: [
        [0, 'green'],
        [0.8, 'orange'],
        [0.9, 'red'],
      ],
      description:
        'Used fraction of the space for objects on the fullest node. At 100%, it rejects uploads but keeps its data. ' +
        'Expand the volumes or add a node.',
      queries: [jobQuery(`max by (job) (1 - ${free} / clamp_min(${stored} + ${free}, 1))`)],
    }),
  ];
}

/** Only one node exports the count, so 0 is a measurement only if that node is among those that report. */
function buildObjectsTile(): PanelBuilder {
  const objects = `sum by (job) (max by (job, bucket) (${clusterValue('dht_bucket_objects')}))`;
  const isMeasured = `max by (job) (${clusterValue('dht_jobs_usage_age_seconds')}) > 0`;
  return stat({
    title: 'Objects',
    unit: 'short',
    width: 3,
    steps: [[-1, 'blue']],
    valueLabels: { '-1': 'not measured' },
    description:
      'Objects in all buckets, including noncurrent versions. Measured every few minutes. not measured: there is no ' +
      'measurement yet, or the node that exports it is down or not selected.',
    queries: [jobQuery(`${objects} > 0 or (${objects} and ${isMeasured}) or ${forRunningJobs(-1)}`)],
  });
}

function buildErrorRateTile(): PanelBuilder {
  const sumRequests = (matchers = ''): string =>
    `sum by (job) ${onlyScraped(rate('dht_gateway_requests_total', matchers))}`;
  return stat({
    title: 'Error rate',
    unit: 'percentunit',
    width: 3,
    decimals: 2,
    steps: [
      [-1, 'blue'],
      [0, 'green'],
      [0.001, 'orange'],
      [0.01, 'red'],
    ],
    valueLabels: { '-1': 'no requests' },
    description:
      'Fraction of recent requests with a 5xx response. The error budget is 0.1%. dht / S3 shows which operations ' +
      'fail, and dht trace --errors shows why.',
    queries: [jobQuery(`${sumRequests('code=~"5.."')} / (${sumRequests()} > 0) or (${sumRequests()} == 0) - 1`)],
  });
}

export function buildRebalancingTile(): PanelBuilder {
  return stat({
    title: 'Rebalancing',
    unit: 'short',
    steps: [
      [0, 'green'],
      [1, 'blue'],
    ],
    valueLabels: { 0: 'no', 1: 'yes' },
    description:
      'Whether data is moving because a node joined, left or was removed. Wait for it to finish before the ' +
      'next membership change. dht / Ring shows the progress.',
    queries: [jobQuery(`max by (job) (${clusterValue('dht_rebalance_active')})`)],
  });
}

export function buildRingHealthRow(): Row {
  const drainsBlocked = `max by (job) (${nodeValue('dht_kubernetes_drains_blocked')})`;
  const deadline = nodeValue('dht_kubernetes_scale_down_deadline_timestamp_seconds');
  const scaleDownBlocked = `group by (job) (${deadline} > 0) * 2`;
  return {
    title: 'Ring health',
    panels: [
      stat({
        title: 'Fully replicated',
        unit: 'short',
        steps: [
          [0, 'orange'],
          [1, 'green'],
        ],
        valueLabels: { 0: 'no', 1: 'yes' },
        description:
          'Whether every node reports that all objects are fully replicated and all replicas are up. If not, ' +
          'check the other panels in this row or run dht status, and do not remove a node.',
        queries: [jobQuery(`min by (job) (${clusterValue('dht_ring_safe')})`)],
      }),
      stat({
        title: 'Nodes down',
        unit: 'short',
        steps: [
          [0, 'green'],
          [1, 'orange'],
          [2, 'red'],
        ],
        description:
          'Members that do not serve, or that Prometheus cannot scrape. Restart the nodes. If a disk is lost, ' +
          'start an empty node under the same name.',
        queries: [jobQuery(`clamp_min(${MEMBERS} - ${NODES_UP}, 0)`)],
      }),
      stat({
        title: 'Unavailable ranges',
        unit: 'short',
        steps: expectZero('red'),
        description:
          'Token ranges without a quorum of live replicas. Reads and writes of their keys fail. Restore the ' +
          'missing nodes first.',
        queries: [jobQuery(`max by (job) (${clusterValue('dht_ring_ranges', 'status="unavailable"')})`)],
      }),
      stat({
        title: 'Degraded ranges',
        unit: 'short',
        steps: expectZero('orange'),
        description:
          'Token ranges that have a quorum but at least one replica down. Do not remove a node until this is 0.',
        queries: [jobQuery(`max by (job) (${clusterValue('dht_ring_ranges', 'status="degraded"')})`)],
      }),
      stat({
        title: 'Under-replicated objects',
        unit: 'short',
        steps: expectZero('orange'),
        description:
          'Objects known to be missing a replica or a shard. If this does not ' +
          'return to 0 once all nodes are up, see the Repair row of dht / Ring.',
        queries: [jobQuery(`max by (job) (${clusterValue('dht_replication_under_replicated_objects')})`)],
      }),
      stat({
        title: 'Oldest pending repair',
        unit: 's',
        steps: [
          [0, 'green'],
          [600, 'orange'],
          [3600, 'red'],
        ],
        description:
          'Age of the oldest pending repair. If it exceeds one hour with all nodes up, see the Repair row of ' +
          'dht / Ring.',
        queries: [jobQuery(`max by (job) (${clusterValue('dht_resync_oldest_seconds')})`)],
      }),
      stat({
        title: 'Time under-replicated',
        unit: 's',
        steps: [
          [0, 'green'],
          [1, 'yellow'],
          [3600, 'orange'],
        ],
        description:
          'Time spent below the replication factor in the selected range, on the worst node. Fault tolerance is ' +
          'reduced during this time. If it accumulates, investigate why nodes are down.',
        queries: [
          jobQuery(
            `max by (job) (${increaseOverRange('dht_time_below_replication_factor_seconds_total')}) ` +
              `and ${forRunningJobs(1)}`,
          ),
        ],
      }),
      buildRebalancingTile(),
      stat({
        title: 'Drains blocked',
        unit: 'short',
        steps: [
          [-1, 'blue'],
          [0, 'green'],
          [1, 'orange'],
          [2, 'red'],
        ],
        valueLabels: { '-1': 'not reported', 0: 'no', 1: 'yes', 2: 'scale-down blocked' },
        description:
          'Whether the drain of some Kubernetes host would wait. This is normal while a pod restarts. If it ' +
          'persists, check dht status and kubectl get events. A blocked scale-down must be resolved before ' +
          'Kubernetes kills its pods. Only nodes on Kubernetes report this.',
        queries: [jobQuery(`${scaleDownBlocked} or ${drainsBlocked} or ${forRunningJobs(-1)}`)],
      }),
      stat({
        title: 'Cluster IDs',
        unit: 'short',
        steps: EXPECT_ONE,
        description:
          'Distinct cluster IDs in the job. More than 1 is a split brain: nodes bootstrapped separate clusters ' +
          'with separate data. Stop writes, then compare the cluster ID reported by each node.',
        queries: [jobQuery(CLUSTER_IDS)],
      }),
      stat({
        title: 'Distinct epochs',
        unit: 'short',
        // Not red, because the nodes are scraped at different moments of a layout change.
        steps: [
          [1, 'green'],
          [2, 'yellow'],
        ],
        description:
          'Number of distinct layout epochs (versions of the data placement) across nodes, normally 1. A higher ' +
          'value is expected for a few seconds during a layout change. If it persists, check connection ' +
          'failures in dht / Ring.',
        queries: [jobQuery(`count by (job) (count_values by (job) ("epoch", ${clusterValue('dht_ring_epoch')}))`)],
      }),
      stat({
        title: 'Versions running',
        unit: 'short',
        description:
          'Node count by version. More than one version outside a rolling upgrade indicates an incomplete ' +
          'upgrade.',
        queries: [query(`count by (version) (${clusterValue('dht_build_info')})`, '{{version}}')],
      }),
    ],
  };
}
