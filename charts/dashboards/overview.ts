/** The `dht / Overview` dashboard: cluster health and client-facing metrics. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildDashboard, type Row } from './dashboard.ts';
import { buildHealthRow, buildRingHealthRow } from './health-rows.ts';
import { heatmap, timeSeries, stat } from './panels.ts';
import { buckets, forRunningJobs, increase, jobQuery, selector, quantile, query, rate } from './queries.ts';
import { buildFailureDetectionSummary } from './ring.ts';

export function buildOverviewDashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-overview',
    title: 'dht / Overview',
    description: 'Cluster health and client-facing metrics. Act if a tile in the first row is orange or red.',
    rows: [
      buildHealthRow(),
      buildRingHealthRow(),
      { title: 'Failure detection', panels: buildFailureDetectionSummary() },
      buildRequestsRow(),
      buildLoadAndRejectionsRow(),
      buildBackupsRow(),
    ],
  });
}

const SERVER_ERROR_FILTER = 'code=~"5.."';
const countFailures = (window: string): string =>
  `sum by (job) (increase(${selector('dht_gateway_requests_total', SERVER_ERROR_FILTER)}[${window}]))`;
const countRequests = (window: string): string =>
  `sum by (job) (increase(${selector('dht_gateway_requests_total')}[${window}]))`;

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
      stat({
        title: 'Availability, 30 days',
        unit: 'percentunit',
        decimals: 3,
        width: 8,
        height: 8,
        valueLabels: { '-1': 'no requests' },
        steps: [
          [-1, 'blue'],
          [0, 'red'],
          [0.995, 'orange'],
          [0.999, 'green'],
        ],
        description:
          'Fraction of requests without a 5xx response over 30 days, or over the Prometheus retention if ' +
          'shorter. Requests that reach no node do not count. The SLO is 99.9%. Below it, defer changes and ' +
          'investigate the error ratio.',
        queries: [
          jobQuery(
            `1 - ${countFailures('30d')} / (${countRequests('30d')} > 0) and ${forRunningJobs(1)} ` +
              `or ${forRunningJobs(-1)}`,
          ),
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

function buildBackupsRow(): Row {
  const lastSuccess = `max by (job) (${selector('dht_backup_last_success_timestamp_seconds')})`;
  return {
    title: 'Backups',
    panels: [
      stat({
        title: 'Last good backup',
        unit: 's',
        width: 8,
        height: 8,
        valueLabels: { '-1': 'none' },
        steps: [
          [-1, 'blue'],
          [0, 'green'],
          [2 * 86_400, 'orange'],
        ],
        description:
          'Time since the last successful "dht backup" began. Snapshots and replication do not count. If it is ' +
          'older than expected, check the output of the backup job.',
        queries: [jobQuery(`time() - (${lastSuccess} > 0) or ${forRunningJobs(-1)}`)],
      }),
      timeSeries({
        title: 'Nodes in a running backup',
        unit: 'short',
        description: 'All nodes take part in a backup. If one drops out early, the backup fails; see its log.',
        queries: [query(`sum by (job) (${selector('dht_backup_running')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Space retained by the backup',
        unit: 'bytes',
        description:
          'Deleted files that stay on the drives until the backup ends. If uploads need the space, the backup fails.',
        queries: [query(`sum by (instance) (${selector('dht_backup_retained_bytes')})`, '{{instance}}')],
      }),
    ],
  };
}
