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

/** Explains the terms that the help texts of a section use. */
const INTRODUCTIONS: Readonly<Record<string, string>> = {
  Gateway:
    "The gateway is the HTTP server that handles client requests, for S3 and for dht's own `/v1` API. A " +
    '[quorum](../glossary.md#quorum) is a majority of the nodes that store an object.',
  'Temporary credentials':
    'Temporary credentials come from STS. Their *parent* is what they were issued for: an access key ' +
    '(`key`), an OpenID token that acts as a dht user (`web_identity`), or a single sign-on user ' +
    'whose groups or policies come from the OpenID provider (`federated`).',
  Replication:
    'These describe the copies, or [replicas](../glossary.md#replica), within the cluster. Off-site bucket ' +
    'replication is under [background jobs](#background-jobs).',
  Repair:
    'A node that has missed a write learns of it from a [hint](../glossary.md#hint) that another node has kept,' +
    ' from a read, or from [anti-entropy](../glossary.md#anti-entropy), the periodic comparison of replicas. ' +
    'The `dht_resync_` metrics describe its queue of data to fetch.',
  'Erasure coding':
    'With the [erasure code](../glossary.md#erasure-code) K+M, an object is stored as K data shards and M ' +
    'parity shards on different nodes.' +
    ' If too few nodes store the shards of an upload, dht *restages* it: it encodes the data again, usually with ' +
    'a lower K, and the request continues. A node can read shards directly from the other drives of its host, ' +
    'which saves a request to their nodes. With an erasure code, `dht_coding_degraded_objects` equals ' +
    '`dht_replication_under_replicated_objects`, so alert only on the latter.',
  Rebalancing:
    'A [rebalance](../glossary.md#rebalance) moves data between nodes after one has joined or left. A [token ' +
    'range](../glossary.md#token-range) is a group of keys that are stored on the same nodes.' +
    ' To measure the transferred bytes, use the direction `in`, because `out` omits large objects.',
  Ring:
    "These describe the cluster's [health](../operations/health.md) and its members. Keys are hashed onto a " +
    '[ring](../glossary.md#ring), which is divided into [token ranges](../glossary.md#token-range). The ' +
    '[layout](../glossary.md#layout) says which nodes store each range. A node *owns* the ranges of which it is ' +
    'the first replica, and *replicates* all ranges that it stores.' +
    ' A join attempt ends in `no_ring` if the contacted node is not in a cluster yet.',
  Node:
    'dht compares the [clocks of its hosts](guarantees.md#clocks), so that one wrong clock cannot make ' +
    'lifecycle rules or the end of a retention delete data early.',
  'Failure detection':
    'Nodes ping each other with *probes*. A `direct` probe goes straight to its target, and an `indirect` one ' +
    'through a third node. A node that does not reply becomes *suspect*, and then *down*.',
  Gossip: 'Nodes tell each other which members are up or down. These messages are called gossip.',
  Peers:
    'A peer is another node of the cluster. A frame is one message between two nodes. In these ' +
    'metrics, `op` is the type of an internal request.',
  Storage:
    "These describe one node's drive. The node appends metadata and small objects to a " +
    '[log](../glossary.md#log), whose files are called segments, and finds them through an ' +
    '[index](../glossary.md#index). The glossary also explains [checkpoints](../glossary.md#checkpoint), ' +
    '[compaction](../glossary.md#compaction), [tombstones](../glossary.md#tombstone) and the ' +
    '[scrub](../glossary.md#scrub).',
  'Background jobs':
    'Each node runs these jobs for its own share of the keys: the [token ranges](../glossary.md#token-range) of ' +
    'which it is the first replica. ' +
    'The `kind` label names the job: `gc` deletes ' +
    'the parts of deleted multipart objects, `recovery` finishes interrupted writes, `outbox` delivers ' +
    'notifications and off-site replication, `lifecycle` applies lifecycle rules, `orphans` cleans up, for ' +
    'example the keys and uploads that remain of deleted buckets, and `usage` measures buckets. `lifecycle`, ' +
    '`orphans` and `usage` share one periodic scan.',
  Buckets: '[`dht rewind`](rewind.md) returns a bucket to an earlier time. Its page explains each `result`.',
  Declarations:
    'A [declaration](../guides/declarations.md) is a file that lists the buckets, users and policies that the' +
    ' cluster should have.' +
    ' A node ignores its file if that is `invalid`, has a lower revision than the cluster (`older`), or has the ' +
    'same revision with other content (`diverged`). `conflict` means that [an entry cannot be ' +
    'applied](declarations.md#conflicts).',
  'Object checks (`dht fsck`)':
    '[`dht fsck`](../operations/fsck.md) checks the stored objects. A version is `unverifiable` if the check ' +
    'cannot decrypt it, as with SSE-C or a disabled KMS key.',
  Kubernetes:
    'A *surplus pod* is one that a [scale-down](kubernetes-disruptions.md#scaling-down) removes. It first hands' +
    ' off its data to the remaining pods.',
};

/** Follows a metric's help text, which has no room for links or for the meanings of label values. */
const NOTES: Readonly<Record<string, string>> = {
  dht_gateway_rejected_requests_total:
    '`cross_site` is a browser request from another web site. `overload` means that the limit of [concurrent ' +
    'requests](s3-limits.md#concurrent-requests) was reached.',
  dht_gateway_replica_retries_total:
    '`update` is any write or delete. `identity` is a write-back: a node that cannot tell whether a quorum has ' +
    'the newest value stores that value again, unchanged. A retry delays a request, but is not a failure.',
  dht_time_below_replication_factor_seconds_total: 'Nodes count the same outage, so aggregate with max.',
  dht_hints_dropped_total:
    'A hint is dropped after an hour (`expired`), if 200,000 are queued (`full`), or if its recipient has ' +
    '`left` the cluster.',
  dht_resync_attempts_total:
    'The cause is a missed `write`, a `read` that found the node outdated, or missing or damaged object data ' +
    '(`body`).',
  dht_system_copy_age_seconds:
    'Each node keeps this spare copy of the [system records](../glossary.md#system-records) for disaster ' +
    'recovery, and normally refreshes it every few seconds.',
  dht_coding_tolerated_losses: 'With an erasure code, it equals `dht_cluster_tolerated_losses{domain="drive"}`.',
  dht_coding_tolerated_outages:
    'Despite the different wording, with an erasure code this is the same [number](../operations/health.md#tolerance)' +
    ' as `dht_cluster_tolerated_outages{domain="drive"}`, so alert only on that metric.',
  dht_shard_rebuilds_total:
    '`linked` means that the node already had an identical shard, and reused it without a transfer.',
  dht_ring_changes_total:
    '`replace` means that a new node took the place of a member. `recover` counts runs of [`dht ' +
    'recover`](../operations/recovery.md).',
  dht_ring_members:
    'A `restarting` member has announced a planned stop. A member is `unknown` if this node has no state for it' +
    ' yet.',
  dht_ring_ranges: 'A `degraded` range serves requests, but one of its replicas is not running or has a damaged index.',
  dht_ring_safe: 'Wait for 1 before you stop the next node for maintenance.',
  dht_node_safe_to_remove:
    '1 means that the node may start to [leave](../operations/capacity.md#remove-a-drive-or-a-pool): the other ' +
    'members are up and enough for the erasure code, no rebalance is running, and no object lacks a replica. It ' +
    'does not check free space, and **does not mean that the data has been handed off**. To stop a node only ' +
    'temporarily, check `dht_ring_safe`.',
  dht_failure_detector_detection_duration_seconds:
    'The monitored members are those that this node pings regularly. One is unreachable as soon as it misses ' +
    'its pings, or is suspect or down. Announced stops are not measured.',
  dht_jobs_bucket_replication_total:
    'The off-site copy of a [skipped object](replication.md#skipped-objects) may be missing or differ.',
  dht_jobs_freed_bytes_total: "A part list is dht's record of the parts that make up a multipart object.",
  dht_node_state:
    '`damaged` means that the node has stopped because its data directory cannot be trusted. Its log gives the ' +
    'reason; see the [runbook](../operations/runbooks/DhtNodeNotServing.md).',
  dht_peer_connection_failures_total:
    '`limit` means that this node had accepted too many connections. `stalled` means that a transfer stopped ' +
    'making progress.',
  dht_peer_dropped_frames_total:
    '`expired` is a request whose timeout passed while it waited on this node. `late_reply` is a reply that ' +
    'nobody awaits any more.',
  dht_storage_registers: '*Register* is the internal name for the stored state of one key.',
  dht_jobs_scan_prefetches_total: 'It only shows that a scan is active, and needs no alert.',
  dht_declaration_state:
    '`pending` means that the node has yet to apply the file. If that lasts, see the ' +
    '[runbook](../operations/runbooks/DhtDeclarationNotApplied.md).',
  dht_kubernetes_drains_blocked:
    'The pods [block evictions](kubernetes-disruptions.md) through PodDisruptionBudgets. 1 is normal for as ' +
    'long as a pod restarts or a rebalance runs. At other times, `dht status` gives the reason.',
  dht_kubernetes_scale_down_deadline_timestamp_seconds:
    'The reason is that too few pods would remain for the replication factor (`consent`) or the erasure code ' +
    '(`code`), that the data does not fit on them (`space`), or that some of them are down (`members`). To ' +
    'consent to fewer replicas, set the Helm value `cluster.acceptFewerReplicas` to `true`.',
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
Use this page to write your own queries, or to look up a metric from a [runbook](../operations/alerts.md). To collect
them, see [monitoring](../operations/observability.md).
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
      return `Values of \`${label}\`: \`${[...values].sort().join('`, `')}\`.`;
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
