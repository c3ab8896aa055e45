import type { Row } from './dashboard.ts';
import { timeSeries } from './panels.ts';
import { increase, query, rate, selector } from './queries.ts';

export function buildJobsRow(): Row {
  return {
    title: 'Background jobs',
    panels: [
      timeSeries({
        title: 'Job backlog',
        unit: 'short',
        description:
          'Items that are due. gc: rows of multipart uploads. recovery: interrupted writes. outbox: undelivered ' +
          'changes. lifecycle, orphans: deletions that failed in the last scan. Bursts follow large deletes.',
        queries: [query(`sum by (kind) (${selector('dht_jobs_backlog_items')})`, '{{kind}}')],
      }),
      timeSeries({
        title: 'Oldest due item',
        unit: 's',
        limit: 900,
        description:
          'How long the oldest item of each job has been due. Above 15 minutes, check failed tasks and whether all ' +
          'nodes are up.',
        queries: [query(`max by (kind) (${selector('dht_jobs_backlog_age_seconds')})`, '{{kind}}')],
      }),
      timeSeries({
        title: 'Job tasks',
        unit: 'short',
        description:
          'Tasks by job and result. Failed tasks are retried. If they persist with all nodes up, the debug log ' +
          'names the bucket and the cause.',
        queries: [query(`sum by (kind, result) (${increase('dht_jobs_tasks_total')}) > 0`, '{{kind}}: {{result}}')],
      }),
      timeSeries({
        title: 'Space freed by garbage collection',
        unit: 'binBps',
        description:
          'Parts of deleted objects and aborted uploads, not counting replicas. The parts of a deleted object are ' +
          'kept for 8 minutes, or while they are being downloaded.',
        queries: [query(`sum by (instance) (${rate('dht_jobs_freed_bytes_total')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Undelivered events',
        unit: 'short',
        description: 'Events that a subscription has not received. Above one million, a bucket refuses writes.',
        queries: [query(`sum by (instance) (${selector('dht_jobs_outbox_events')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Stuck deliveries and off-site gaps',
        unit: 'short',
        description:
          'stuck: keys that a replication target or webhook rejects, or that are damaged. gaps: objects that a ' +
          'restore would miss or get outdated. waiting: objects that are due to expire, but have no confirmed copy. ' +
          '"dht status" has the details.',
        queries: [
          query(`sum(${selector('dht_jobs_stuck_deliveries')})`, 'stuck'),
          query(`max(${selector('dht_jobs_replication_gaps')})`, 'gaps'),
          query(`sum(${selector('dht_jobs_expirations_awaiting_replication')})`, 'waiting'),
        ],
      }),
      timeSeries({
        title: 'Time since off-site verification',
        unit: 's',
        limit: 172_800,
        description: 'Of the replicated bucket that was verified longest ago. Normally up to a day.',
        queries: [query(`max by (job) (${selector('dht_jobs_replication_verification_age_seconds')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Lifecycle and usage scan rate',
        unit: 'ops',
        description: 'Records that each node reads from its own token ranges, after reading them ahead.',
        queries: [
          query(`sum by (instance) (${rate('dht_jobs_scanned_records_total')})`, '{{instance}}'),
          query(`sum by (instance) (${rate('dht_jobs_scan_prefetches_total')})`, '{{instance}} read-ahead'),
        ],
      }),
      timeSeries({
        title: 'Time since last lifecycle scan',
        unit: 's',
        limit: 86_400,
        description:
          'Normally up to 5 minutes, or a few hours with millions of objects per node. Expired objects stay readable ' +
          'until a scan reaches them.',
        queries: [query(`max by (instance) (${selector('dht_jobs_scan_age_seconds')})`, '{{instance}}')],
      }),
      timeSeries({
        title: 'Age of bucket usage',
        unit: 's',
        limit: 21_600,
        description:
          'Age of the sizes and object counts on which quotas rely. It grows until every node has finished a scan ' +
          'under the same layout.',
        queries: [query(`max by (job) (${selector('dht_jobs_usage_age_seconds')})`, '{{job}}')],
      }),
      timeSeries({
        title: 'Rewound keys',
        unit: 'ops',
        description: 'Keys that "dht rewind" and the console have handled, by outcome. Dry runs do not count.',
        queries: [query(`sum by (result) (${rate('dht_rewind_keys_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Nodes by declaration state',
        unit: 'short',
        description: 'Any state but off and applied should be brief. "dht declaration status" gives the reason.',
        queries: [query(`sum by (state) (${selector('dht_declaration_state')}) > 0`, '{{state}}')],
      }),
      timeSeries({
        title: 'Declaration revision',
        unit: 'short',
        description: "The revision of each node's declaration file. The nodes differ only during a rollout.",
        queries: [query(`max by (instance) (${selector('dht_declaration_revision')})`, '{{instance}}')],
      }),
    ],
  };
}
