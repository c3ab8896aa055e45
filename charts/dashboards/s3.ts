/** The `dht / S3` dashboard: operations, disks, bucket replication and the results of `dht fsck`. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildDashboard, type Row } from './dashboard.ts';
import { barGauge, stat, timeSeries } from './panels.ts';
import { clusterValue, jobQuery, onlyScraped, quantile, query, rate, selectFreeBytes, selector } from './queries.ts';

export function buildS3Dashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-s3',
    title: 'dht / S3',
    description: 'Requests by S3 operation, disk use, bucket replication and the results of dht fsck.',
    rows: [buildOperationsRow(), buildStorageRow(), buildReplicationRow(), buildNotificationsRow(), buildFsckRow()],
  });
}

/** Omits idle operations, which would fill the legend. */
const rateByOperation = (matchers = ''): string =>
  `sum by (op) (${rate('dht_gateway_operations_total', matchers)}) > 0`;

function buildOperationsRow(): Row {
  const latency = (phi: number): string => `${quantile(phi, 'dht_gateway_operation_duration_seconds', ['op'])} > 0`;
  const errors = (result: string): string =>
    `sum by (op) (${rate('dht_gateway_operations_total', `result="${result}"`)}) and (${rateByOperation()})`;
  return {
    title: 'S3 operations',
    panels: [
      timeSeries({
        title: 'Requests by operation',
        unit: 'reqps',
        isStacked: true,
        description: 'Completed requests. v1 is the /v1/objects API; unknown is a malformed or unsupported request.',
        queries: [query(rateByOperation(), '{{op}}')],
      }),
      timeSeries({
        title: 'Server errors by operation',
        unit: 'reqps',
        description:
          '5xx responses. If all operations fail, check the Health row of dht / Overview. 507 is a full disk.',
        queries: [query(errors('5xx'), '{{op}}')],
      }),
      timeSeries({
        title: 'Client errors by operation',
        unit: 'reqps',
        description: '4xx responses. Many clients probe for keys, so 404 is normal for HeadObject and GetObject.',
        queries: [query(errors('4xx'), '{{op}}')],
      }),
      timeSeries({
        title: 'Latency by operation, median',
        unit: 's',
        width: 12,
        description: 'Time from the request headers to the end of the response. It grows with the size of the object.',
        queries: [query(latency(0.5), '{{op}}')],
      }),
      timeSeries({
        title: 'Latency by operation, p99',
        unit: 's',
        width: 12,
        limit: 1,
        description: 'A high p99 with a normal median suggests large objects or one slow node; see dht / Node.',
        queries: [query(latency(0.99), '{{op}}')],
      }),
    ],
  };
}

function buildStorageRow(): Row {
  const capacity = selector('dht_storage_disk_capacity_bytes');
  const used = `(${capacity} - ${selectFreeBytes()})`;
  return {
    title: 'Disks',
    panels: [
      barGauge({
        title: 'Disk use by node',
        unit: 'percentunit',
        width: 12,
        min: 0,
        max: 1,
        steps: [
          [0, 'green'],
          [0.8, 'orange'],
          [0.9, 'red'],
        ],
        description: 'Used fraction of each data volume. Above 90%, expand the volume or add a node.',
        queries: [query(`max by (instance) ${onlyScraped(`${used} / ${capacity}`)}`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Used disk space by node',
        unit: 'bytes',
        width: 12,
        description: 'Used space on each data volume, including replicas and the files of other applications.',
        queries: [query(`max by (instance) ${used}`, '{{instance}}')],
      }),
    ],
  };
}

function buildReplicationRow(): Row {
  const outbox = (series: string): string => selector(series, 'kind="outbox"');
  return {
    title: 'Bucket replication',
    panels: [
      timeSeries({
        title: 'Replication lag',
        unit: 's',
        limit: 900,
        description:
          'Age of the oldest change that has not reached its target or webhook. ' +
          'Excludes keys whose owner is down, and objects ' +
          'that the backfill has not reached. If it keeps growing, check the target. The console names the bucket.',
        queries: [query(`max by (job) (${outbox('dht_jobs_backlog_age_seconds')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Keys waiting for replication',
        unit: 'short',
        description:
          'Keys with changes that have not reached their target or webhook. Each is counted by one node only.',
        queries: [query(`sum by (job) (${outbox('dht_jobs_backlog_items')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Replicated objects',
        unit: 'ops',
        description:
          'Objects copied to or deleted at replication targets, and failed attempts. Skipped objects are missing ' +
          'from the copy.',
        queries: [query(`sum by (result) (${rate('dht_jobs_bucket_replication_total')})`, '{{result}}')],
      }),
    ],
  };
}

function buildNotificationsRow(): Row {
  return {
    title: 'Bucket notifications',
    panels: [
      timeSeries({
        title: 'Event deliveries',
        unit: 'ops',
        description:
          'Events that a webhook or broker confirmed, and failed attempts to be retried. The log names the target.',
        queries: [query(`sum by (type, result) (${rate('dht_jobs_notifications_total')})`, '{{type}} {{result}}')],
      }),
      timeSeries({
        title: 'Undelivered events',
        unit: 'short',
        description:
          'Events waiting for a webhook. Above --event-backlog-limit in one bucket, its writes fail with SlowDown.',
        queries: [query(`sum by (job) (${selector('dht_jobs_outbox_events')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Listeners',
        unit: 'short',
        description: 'Open ListenBucketNotification requests, such as those of mc watch. A node accepts up to 64.',
        queries: [query(`sum by (job) (${selector('dht_jobs_notification_listeners')})`, '{{job}}')],
      }),
    ],
  };
}

/** Every node exports the same stored results, so the queries use max. */
function buildFsckRow(): Row {
  const size = { width: 6, height: 6 };
  const finishedAt = `max by (job) (${clusterValue('dht_fsck_last_run_timestamp_seconds', 'kind="full"')})`;
  return {
    title: 'Object checks (dht fsck)',
    panels: [
      stat({
        ...size,
        title: 'Lost items',
        unit: 'short',
        steps: [
          [0, 'green'],
          [1, 'red'],
        ],
        description: 'Objects, parts and records that are known to have no intact copy. dht lost names them.',
        queries: [jobQuery(`max by (job) (${clusterValue('dht_lost_items')})`)],
      }),
      stat({
        ...size,
        title: 'Damaged versions',
        unit: 'short',
        steps: [
          [-1, 'blue'],
          [0, 'green'],
          [1, 'red'],
        ],
        valueLabels: { '-1': 'never checked' },
        description: 'Versions that dht fsck found damaged and no later run has cleared. dht fsck --last names them.',
        queries: [
          jobQuery(
            `max by (job) (${clusterValue('dht_fsck_damaged_versions')}) - ` +
              `(max by (job) (${clusterValue('dht_fsck_last_run_timestamp_seconds')}) == bool 0)`,
          ),
        ],
      }),
      stat({
        ...size,
        title: 'Last full check',
        unit: 'dateTimeFromNow',
        valueLabels: { 0: 'never' },
        description: 'When dht fsck last completed for all objects. Damage since then is not shown in this row.',
        queries: [jobQuery(`${finishedAt} * 1000`)],
      }),
      barGauge({
        title: 'Result of the last check',
        unit: 'short',
        width: 6,
        height: size.height,
        min: 0,
        description: 'Versions that the last completed run checked, and its findings. It may have covered one prefix.',
        queries: [query(`max by (job, status) (${clusterValue('dht_fsck_last_run_versions')})`, '{{status}}')],
      }),
    ],
  };
}
