/**
 * `npm run generate -- metrics` writes docs/reference/metrics.md from the metrics of a running node. A test checks that
 * the committed page is up to date.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Family } from '../../test/deploy/observability/exposition.ts';
import { mergeFamilies, MetricsCluster } from '../../test/deploy/observability/exported-metrics.ts';
import { formatHelpAsMarkdown } from './help-markdown.ts';

export const METRICS_REFERENCE_PATH = path.resolve(import.meta.dirname, '../../docs/reference/metrics.md');

/** Maps metric name prefixes to section titles. The first match wins. */
const SECTIONS: readonly (readonly [prefix: string, title: string])[] = [
  ['dht_gateway_', 'Gateway'],
  ['dht_oidc_', 'OpenID Connect'],
  ['dht_sts_', 'Temporary credentials'],
  ['dht_sse_key_', 'Encryption'],
  ['dht_replication_', 'Replication'],
  ['dht_time_below_', 'Replication'],
  ['dht_hints_', 'Repair'],
  ['dht_read_repairs_', 'Repair'],
  ['dht_resync_', 'Repair'],
  ['dht_repair_', 'Repair'],
  ['dht_system_copy_', 'Repair'],
  ['dht_anti_entropy_', 'Repair'],
  ['dht_coding_', 'Erasure coding'],
  ['dht_shard_', 'Erasure coding'],
  ['dht_degraded_reads_', 'Erasure coding'],
  ['dht_rebalance_', 'Rebalancing'],
  ['dht_cluster_', 'Ring'],
  ['dht_ring_', 'Ring'],
  ['dht_node_', 'Node'],
  ['dht_clock_', 'Node'],
  ['dht_dependency_', 'Node'],
  ['dht_build_info', 'Node'],
  ['dht_failure_detector_', 'Failure detection'],
  ['dht_gossip_', 'Gossip'],
  ['dht_peer_', 'Peers'],
  ['dht_storage_', 'Storage'],
  ['dht_backup_', 'Backups'],
  ['dht_drive_', 'Drives'],
  ['dht_jobs_', 'Background jobs'],
  ['dht_bucket_', 'Buckets'],
  ['dht_rewind_', 'Buckets'],
  ['dht_declaration_', 'Declarations'],
  ['dht_lost_items', 'Object checks (`dht fsck`)'],
  ['dht_fsck_', 'Object checks (`dht fsck`)'],
  ['dht_kubernetes_', 'Kubernetes'],
];

/** Explains what the help texts of a section take for granted, unless the glossary does. */
const INTRODUCTIONS: Readonly<Record<string, string>> = {
  Gateway: 'The gateway is the HTTP server for S3 and the `/v1` API.',
  'Temporary credentials':
    'The *parent* of temporary credentials is an access key (`key`), an OpenID token that acts as a dht user ' +
    '(`web_identity`), or a single sign-on user (`federated`).',
  Replication: 'Off-site bucket replication is under [background jobs](#background-jobs).',
  'Erasure coding':
    '`dht_coding_degraded_objects` and the `dht_coding_tolerated_` metrics repeat ' +
    '`dht_replication_under_replicated_objects` and the `dht_cluster_tolerated_` metrics, so alert only on those.',
  Ring: 'A node *owns* the token ranges of which it is the first replica, and *replicates* all ranges that it stores.',
  'Failure detection': 'A *probe* is a ping between nodes. An `indirect` one goes through a third node.',
  'Background jobs':
    'The `kind` label names the [job](../operations/runbooks.md#a-background-job-is-behind). `outbox` delivers ' +
    'notifications and off-site replication.',
  Declarations: 'The [runbook](../operations/runbooks.md#a-declaration-is-not-applied) explains the states.',
  'Object checks (`dht fsck`)': 'A version is `unverifiable` if the check cannot decrypt it, as with SSE-C.',
};

/** Follows a metric's help text, which has no room for links or for the meanings of label values. */
const NOTES: Readonly<Record<string, string>> = {
  dht_gateway_rejected_requests_total:
    '`cross_site` is a browser request from another web site. `overload` is the limit of [concurrent ' +
    'requests](s3-limits.md#concurrent-requests).',
  dht_gateway_replica_retries_total: 'A retry delays a request, but is not a failure.',
  dht_time_below_replication_factor_seconds_total: 'Nodes count the same outage, so aggregate with max.',
  dht_ring_members: 'A `restarting` member has announced a planned stop.',
  dht_ring_safe: 'Wait for 1 before you stop the next node for maintenance.',
  dht_node_safe_to_remove:
    'It does not check free space, and **does not mean that the data has been handed off**. To stop a node only ' +
    'temporarily, check `dht_ring_safe`.',
  dht_node_state: 'The [runbook](../operations/runbooks.md#a-node-does-not-become-ready) explains the states.',
  dht_peer_connection_failures_total: '`limit` means that this node had accepted too many connections.',
  dht_kubernetes_drains_blocked:
    '1 is normal while a pod restarts or a rebalance runs. At other times, `dht status` gives the reason.',
  dht_kubernetes_scale_down_deadline_timestamp_seconds:
    'The [runbook](../operations/runbooks.md#a-scale-down-is-blocked) explains the reasons.',
};

/** Labels whose values depend on the deployment or the traffic, or are too many to list. */
const UNLISTED_LABELS = new Set(['bucket', 'code', 'drive', 'host', 'method', 'path', 'peer', 'route']);
const UNLISTED_FAMILY_LABELS = new Set([
  'dht_cluster_health_cause cause',
  'dht_gateway_operation_duration_seconds op',
  'dht_gateway_operations_total op',
  'dht_gossip_messages_total type',
  'dht_peer_request_duration_seconds op',
  'dht_peer_requests_total op',
]);

const PAGE_INTRODUCTION = `# Metrics

Each dht [node](../glossary.md#node) serves these Prometheus metrics at \`/metrics\` on its
[admin port](../glossary.md#admin-port), 9464 by default.
To collect them, see [monitoring](../operations/observability.md). The [glossary](../glossary.md) explains the terms.
The page is generated by \`npm run generate -- metrics\`.

- Names that end in \`_total\` are counters. The others are gauges, unless they are marked as histograms. Counters and
  histograms start at 0, except the durations of requests to peers, which appear on first use.
- A metric's labels are shown in braces, and short, fixed lists of values follow the description. A host with
  several drives adds the label \`drive\`. No label contains an object key.
- Most metrics describe one node. Those marked *cluster-wide* describe the whole cluster, and several nodes report the
  same value, so aggregate them with \`max\`, not \`sum\`.
- Nodes also export the standard \`process_\` and \`nodejs_\` metrics of Node.js. If several drives share a process,
  most of these appear only under the drive that has been running longest.
`;

export function renderMetricsReference(allFamilies: readonly Family[]): string {
  const families = allFamilies.filter(({ name }) => name.startsWith('dht_'));
  const titles = [...new Set(SECTIONS.map(([, title]) => title))];
  const sections = titles.map((title) => {
    const rows = families
      .filter(({ name }) => findSection(name) === title)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map(formatRow);
    const introduction = INTRODUCTIONS[title];
    const heading = introduction === undefined ? `## ${title}` : `## ${title}\n\n${introduction}`;
    return [heading, '', '| Metric | Description |', '|---|---|', ...rows, ''].join('\n');
  });
  return [PAGE_INTRODUCTION, ...sections].join('\n');
}

function findSection(name: string): string {
  const section = SECTIONS.find(([prefix]) => name.startsWith(prefix));
  if (section === undefined)
    throw new Error(`No section matches metric ${name}; add its prefix to SECTIONS in metrics-reference.ts`);
  return section[1];
}

function formatLabelValues({ name, labelNames, series }: Family): string[] {
  if (name.endsWith('_info')) return [];
  return labelNames
    .filter((label) => !UNLISTED_LABELS.has(label) && !UNLISTED_FAMILY_LABELS.has(`${name} ${label}`))
    .sort()
    .map((label) => {
      const values = new Set(series.flatMap(({ labels }) => labels[label] ?? []));
      return `\`${label}\`: \`${[...values].sort().join('`, `')}\`.`;
    });
}

function formatRow(family: Family): string {
  const { name, type, help, labelNames } = family;
  const labels = [...labelNames].sort().join(',');
  const series = labels === '' ? name : `${name}{${labels}}`;
  const typeNote = type === (name.endsWith('_total') ? 'counter' : 'gauge') ? '' : ` (${type})`;
  const description = formatHelpAsMarkdown(help).replaceAll('|', '\\|').replaceAll('\\n', ' ');
  const lines = [description, NOTES[name] ?? [], formatLabelValues(family)].flat();
  return `| \`${series}\`${typeNote} | ${lines.join('<br>')} |`;
}

if (process.argv[1] === import.meta.filename) {
  const cluster = await MetricsCluster.start();
  try {
    await cluster.addNode();
    writeFileSync(METRICS_REFERENCE_PATH, renderMetricsReference(await mergeFamilies(await cluster.scrape())));
  } finally {
    await cluster.stop();
  }
}
