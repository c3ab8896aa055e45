/** The `dht / Overview` dashboard: cluster health and client-facing metrics. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildDashboard, type Row } from './dashboard.ts';
import { expectZero, EXPECT_ONE, heatmap, timeSeries, stat } from './panels.ts';
import { buckets, increase, nodesUp, selector, onlyNodes, quantile, query, rate } from './queries.ts';

export function buildOverviewDashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-overview',
    title: 'dht / Overview',
    description: 'Cluster health and client-facing metrics. No action is needed while the first row is green.',
    rows: [buildHealthRow(), buildRequestsRow(), buildLoadAndRejectionsRow()],
  });
}

const SERVER_ERROR_FILTER = 'code=~"5.."';
const countFailures = (window: string): string =>
  `sum(increase(${selector('dht_gateway_requests_total', SERVER_ERROR_FILTER)}[${window}]))`;
const countRequests = (window: string): string => `sum(increase(${selector('dht_gateway_requests_total')}[${window}]))`;

function buildHealthRow(): Row {
  return {
    title: 'Health',
    panels: [
      stat({
        title: 'Fully replicated',
        unit: 'short',
        steps: [
          [null, 'orange'],
          [1, 'green'],
        ],
        valueLabels: { 0: 'no', 1: 'yes' },
        description:
          'Whether every node reports that all objects are fully replicated and all replicas are up. If not, ' +
          'check the other panels in this row or run dht status, and do not remove a node.',
        queries: [query(`min by (job) (${selector('dht_ring_safe')})`, '{{job}}')],
      }),
      stat({
        title: 'Nodes up',
        unit: 'short',
        description:
          'Number of nodes that Prometheus can scrape (up) and number of cluster members. If fewer nodes are ' +
          'up, check for a missing pod or a blocked admin port.',
        queries: [
          query(nodesUp(), 'up'),
          query(`max by (job) (sum by (job, instance, drive) (${selector('dht_ring_members')}))`, 'members'),
        ],
      }),
      stat({
        title: 'Nodes down',
        unit: 'short',
        steps: [
          [null, 'green'],
          [1, 'orange'],
          [2, 'red'],
        ],
        description:
          'Members that Prometheus cannot scrape. A three-node cluster tolerates one failure; with two, writes ' +
          'fail. Restart the nodes. If a disk is lost, start an empty node under the same name.',
        queries: [
          query(
            `max by (job) (sum by (job, instance, drive) (${selector('dht_ring_members')})) - on (job) ${nodesUp()}`,
            '{{job}}',
          ),
        ],
      }),
      stat({
        title: 'Cluster IDs',
        unit: 'short',
        steps: EXPECT_ONE,
        description:
          'Distinct cluster IDs in the job. More than 1 is a split brain: nodes bootstrapped separate clusters ' +
          'with separate data. Stop writes, then compare the cluster ID reported by each node.',
        queries: [query(`count by (job) (count by (job, cluster_id) (${selector('dht_node_info')} == 1))`, '{{job}}')],
      }),
      stat({
        title: 'Distinct epochs',
        unit: 'short',
        steps: EXPECT_ONE,
        description:
          'Number of distinct layout epochs (versions of the data placement) across nodes, normally 1. A higher ' +
          'value is expected for a few seconds during a layout change. If it persists, check connection ' +
          'failures in dht / Ring.',
        queries: [query(`count by (job) (count_values by (job) ("epoch", ${selector('dht_ring_epoch')}))`, '{{job}}')],
      }),
      stat({
        title: 'Unavailable ranges',
        unit: 'short',
        steps: expectZero('red'),
        description:
          'Token ranges without a quorum of live replicas. Reads and writes of their keys fail. Restore the ' +
          'missing nodes first.',
        queries: [query(`max by (job) (${selector('dht_ring_ranges', 'status="unavailable"')})`, '{{job}}')],
      }),
      stat({
        title: 'Degraded ranges',
        unit: 'short',
        steps: expectZero('orange'),
        description:
          'Token ranges that have a quorum but at least one replica down. Do not remove a node until this is 0.',
        queries: [query(`max by (job) (${selector('dht_ring_ranges', 'status="degraded"')})`, '{{job}}')],
      }),
      stat({
        title: 'Under-replicated objects',
        unit: 'short',
        steps: expectZero('orange'),
        description:
          'Objects known to be missing a replica or a shard. If this does not ' +
          'return to 0 once all nodes are up, see the Repair row of dht / Ring.',
        queries: [query(`max by (job) (${selector('dht_replication_under_replicated_objects')})`, '{{job}}')],
      }),
      stat({
        title: 'Oldest pending repair',
        unit: 's',
        steps: [
          [null, 'green'],
          [600, 'orange'],
          [3600, 'red'],
        ],
        description:
          'Age of the oldest pending repair. If it exceeds one hour with all nodes up, see the Repair row of ' +
          'dht / Ring.',
        queries: [query(`max by (job) (${selector('dht_resync_oldest_seconds')})`, '{{job}}')],
      }),
      stat({
        title: 'Time under-replicated',
        unit: 's',
        steps: [
          [null, 'green'],
          [1, 'yellow'],
          [3600, 'orange'],
        ],
        description:
          'Time spent below the replication factor in the selected range, on the worst node. Fault tolerance is ' +
          'reduced during this time. If it accumulates, investigate why nodes are down.',
        queries: [
          query(
            `max by (job) (increase(${selector('dht_time_below_replication_factor_seconds_total')}[$__range]))`,
            '{{job}}',
          ),
        ],
      }),
      stat({
        title: 'Availability, 30 days',
        unit: 'percentunit',
        decimals: 3,
        steps: [
          [null, 'red'],
          [0.995, 'orange'],
          [0.999, 'green'],
        ],
        description:
          'Fraction of requests without a 5xx response over 30 days, or over the Prometheus retention if ' +
          'shorter. The SLO is 99.9%. Below it, defer changes and investigate the error ratio.',
        queries: [query(`1 - ${countFailures('30d')} / (${countRequests('30d')} > 0)`, 'available')],
      }),
      stat({
        title: 'Minimum free disk space',
        unit: 'percentunit',
        decimals: 1,
        steps: [
          [null, 'red'],
          [0.1, 'orange'],
          [0.2, 'green'],
        ],
        description:
          'Free space on the fullest data volume. Below 10%, expand the volumes or add a node. A full node ' +
          'rejects writes but keeps its data.',
        queries: [
          query(
            `min by (job) (${selector('dht_storage_disk_available_bytes')} / ` +
              `${selector('dht_storage_disk_capacity_bytes')})`,
            '{{job}}',
          ),
        ],
      }),
      stat({
        title: 'Rebalancing',
        unit: 'short',
        steps: [
          [null, 'green'],
          [1, 'blue'],
        ],
        valueLabels: { 0: 'no', 1: 'yes' },
        description:
          'Whether data is moving because a node joined, left or was removed. Wait for it to finish before the ' +
          'next membership change. Progress is in the Rebalancing row of dht / Ring.',
        queries: [query(`max by (job) (${selector('dht_rebalance_active')})`, '{{job}}')],
      }),
      stat({
        title: 'Versions running',
        unit: 'short',
        width: 8,
        description:
          'Node count by version. More than one version outside a rolling upgrade indicates an incomplete ' +
          'upgrade.',
        queries: [query(`count by (version) (${onlyNodes(selector('dht_build_info'))})`, '{{version}}')],
      }),
    ],
  };
}

function buildRequestsRow(): Row {
  return {
    title: 'Requests',
    panels: [
      timeSeries({
        title: 'Requests by method and status',
        unit: 'reqps',
        isStacked: true,
        description:
          'Request rate by method and status class. 5xx responses are server errors. 4xx responses are client ' +
          'errors, including 404.',
        queries: [
          query(
            `sum by (method, class) (label_replace(${rate('dht_gateway_requests_total', 'method!="other"')}, ` +
              `"class", "\${1}xx", "code", "(.).."))`,
            '{{method}} {{class}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Error ratio',
        unit: 'percentunit',
        limit: 0.001,
        decimals: 3,
        description:
          'Fraction of requests with a 5xx response. The dashed line is the 0.1% error budget. Above it, check ' +
          'unavailable ranges, nodes down and rejected requests.',
        queries: [
          query(
            `sum by (job) (${rate('dht_gateway_requests_total', SERVER_ERROR_FILTER)}) / (sum by (job) ` +
              `(${rate('dht_gateway_requests_total')}) > 0)`,
            '{{job}}',
          ),
        ],
      }),
      timeSeries({
        title: 'Latency',
        unit: 's',
        limit: 1,
        description:
          'Time from request headers to the end of the response. A high p99 with a normal median suggests one ' +
          'slow node; see dht / Node. If both are high, suspect load or slow disks.',
        queries: [0.5, 0.95, 0.99].map((q) =>
          query(quantile(q, 'dht_gateway_request_duration_seconds'), `p${q * 100}`),
        ),
      }),
      timeSeries({
        title: 'Latency by method, p99',
        unit: 's',
        limit: 1,
        description:
          'Writes wait for an fsync on a quorum of replicas; most reads do not. If only writes are slow, check ' +
          'fsync latency in dht / Node. Latency for large objects depends on client bandwidth.',
        queries: [
          query(
            quantile(0.99, 'dht_gateway_request_duration_seconds', ['method', 'route'], 'method!="other"'),
            '{{method}} {{route}}',
          ),
        ],
      }),
      heatmap({
        title: 'Latency distribution',
        unit: 's',
        description:
          'Request latency distribution. Two bands indicate either two kinds of request or a subset of slow ' +
          'nodes.',
        queries: [query(buckets('dht_gateway_request_duration_seconds'), '{{le}}')],
      }),
      timeSeries({
        title: 'Throughput',
        unit: 'binBps',
        description:
          'Object bytes received from and sent to clients. With three replicas, each uploaded byte crosses the ' +
          'peer network about twice more.',
        queries: [
          query(`sum(${rate('dht_gateway_received_bytes_total')})`, 'in'),
          query(`sum(${rate('dht_gateway_sent_bytes_total')})`, 'out'),
        ],
      }),
      timeSeries({
        title: 'Object sizes',
        unit: 'bytes',
        description:
          'Median and p99 size of uploads and downloads. Latency grows with size, so check this before ' +
          'investigating disks.',
        queries: [
          ...[0.5, 0.99].map((q) => query(quantile(q, 'dht_gateway_request_size_bytes'), `put p${q * 100}`)),
          ...[0.5, 0.99].map((q) => query(quantile(q, 'dht_gateway_response_size_bytes'), `get p${q * 100}`)),
        ],
      }),
    ],
  };
}

function buildLoadAndRejectionsRow(): Row {
  return {
    title: 'Load and rejections',
    panels: [
      timeSeries({
        title: 'In flight',
        unit: 'short',
        description: 'In-flight requests per node. An outlier indicates uneven load balancing or a slow node.',
        queries: [query(`sum by (instance) (${selector('dht_gateway_inflight_requests')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Quorum failures',
        unit: 'reqps',
        description:
          'Requests that returned 503 because no quorum was reached or the write outcome is unknown. A brief ' +
          'spike is normal when a node fails. If it persists, restore the nodes that are down.',
        queries: [query(`sum by (op) (${rate('dht_gateway_quorum_failures_total')})`, '{{op}}')],
      }),
      timeSeries({
        title: 'Rejected requests',
        unit: 'reqps',
        description:
          'overload: concurrency limit reached; add nodes or throttle clients. not_ready: the node is starting ' +
          'or leaving. too_large, unauthorized: client errors. cross_site: a cross-origin request, or a host ' +
          'missing from --allowed-hosts.',
        queries: [
          query(`sum by (reason) (${rate('dht_gateway_rejected_requests_total')})`, '{{reason}}'),
          query(`sum by (mechanism) (${rate('dht_gateway_sign_in_failures_total')})`, 'failed sign-in: {{mechanism}}'),
          query(`sum by (result) (${rate('dht_oidc_verifications_total', 'result!="valid"')})`, 'OIDC: {{result}}'),
          query(`sum(${rate('dht_oidc_provider_requests_total', 'result="error"')})`, 'OIDC provider errors'),
          query(`sum(${rate('dht_sse_key_lookups_total', 'result="unavailable"')})`, 'Vault key unavailable'),
        ],
      }),
      timeSeries({
        title: 'Temporary credentials',
        unit: 'ops',
        description:
          'Sessions issued by STS, and rejected session tokens. expired: a client does not renew its session.',
        queries: [
          query(`sum by (kind) (${rate('dht_sts_sessions_issued_total')})`, 'issued: {{kind}}'),
          query(`sum by (reason) (${rate('dht_sts_tokens_rejected_total')})`, 'rejected: {{reason}}'),
          query(`sum by (kind) (${rate('dht_oidc_key_events_total')})`, 'single sign-on keys: {{kind}}'),
        ],
      }),
      timeSeries({
        title: 'Replication retries',
        unit: 'ops',
        description:
          'Quorum rounds retried because of concurrent writes to one key or a layout change. Clients see only ' +
          'added latency. A high rate with a stable layout indicates hot keys.',
        queries: [query(`sum by (op) (${rate('dht_gateway_replica_retries_total')})`, '{{op}}')],
      }),
      timeSeries({
        title: 'Aborted transfers',
        unit: 'short',
        description:
          'Transfers aborted because the client disconnected or stalled, or no replica could supply the ' +
          'remaining data. Aborted uploads are never visible. If aborted downloads rise, check for corruption ' +
          'in dht / Node.',
        queries: [query(`sum by (transfer) (${increase('dht_gateway_aborted_transfers_total')})`, '{{transfer}}')],
      }),
    ],
  };
}
