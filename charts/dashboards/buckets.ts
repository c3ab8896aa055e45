/** The `dht / Buckets` dashboard: the space and the traffic of each bucket. */
import type { Dashboard } from '@grafana/grafana-foundation-sdk/dashboard';
import { buildDashboard, type Row } from './dashboard.ts';
import { timeSeries, type PanelBuilder } from './panels.ts';
import { query, rate, selector } from './queries.ts';

const NAMES =
  'Buckets are named only in scrapes with the metrics token, or with --metrics-buckets; the rest is (other).';

export function buildBucketsDashboard(): Dashboard {
  return buildDashboard({
    uid: 'dht-buckets',
    title: 'dht / Buckets',
    description: 'Size, quota, requests, errors and traffic of the largest, the busiest and the fullest buckets.',
    rows: [buildSpaceRow(), buildTrafficRow()],
  });
}

function buildSpaceRow(): Row {
  // Two nodes can export a bucket for a moment when the exporting node changes.
  const byBucket = (expr: string): string => `max by (job, bucket) (${expr})`;
  const share = (used: string, quota: string): string => byBucket(`${selector(used)} / (${selector(quota)} > 0)`);
  const note = `One node exports all buckets, so select all instances. ${NAMES}`;
  return {
    title: 'Space',
    panels: [
      timeSeries({
        title: 'Bucket sizes',
        unit: 'bytes',
        width: 12,
        isStacked: true,
        description: `Includes noncurrent versions, but not replicas. dht du shows what takes the space. ${note}`,
        queries: [query(byBucket(selector('dht_bucket_size_bytes')), '{{bucket}}')],
      }),
      timeSeries({
        title: 'Objects by bucket',
        unit: 'short',
        width: 12,
        isStacked: true,
        description: `Includes noncurrent versions. ${note}`,
        queries: [query(byBucket(selector('dht_bucket_objects')), '{{bucket}}')],
      }),
      timeSeries({
        title: 'Quota used',
        unit: 'percentunit',
        width: 12,
        limit: 0.9,
        softMax: 1,
        description: `Only buckets with a quota. At 100%, uploads fail; free space or raise the quota. ${note}`,
        queries: [
          query(share('dht_bucket_size_bytes', 'dht_bucket_quota_bytes'), '{{bucket}} size'),
          query(share('dht_bucket_objects', 'dht_bucket_quota_objects'), '{{bucket}} objects'),
          query(byBucket(selector('dht_bucket_quota_used_ratio', 'bucket="(other)"')), 'fullest of {{bucket}}'),
        ],
      }),
      timeSeries({
        title: 'Age of these figures',
        unit: 's',
        width: 12,
        description: 'Time since the scan that measured the sizes. If it keeps growing, check that all nodes are up.',
        queries: [query(`max by (job) (${selector('dht_jobs_usage_age_seconds')})`, '{{job}}')],
      }),
    ],
  };
}

function buildTrafficRow(): Row {
  const panel = (title: string, unit: string, description: string, perSecond: string, width = 8): PanelBuilder =>
    timeSeries({
      title,
      unit,
      width,
      isStacked: true,
      description: `${description} ${NAMES}`,
      queries: [query(`sum by (job, bucket) (${perSecond})`, '{{bucket}}')],
    });
  const errors = (result: string): string => rate('dht_bucket_errors_total', `result="${result}"`);
  return {
    title: 'Traffic',
    panels: [
      panel('Requests by bucket', 'reqps', 'Completed requests.', rate('dht_bucket_requests_total')),
      panel('Client errors by bucket', 'reqps', '4xx responses. Many clients probe for missing keys.', errors('4xx')),
      panel('Server errors by bucket', 'reqps', '5xx responses. dht trace --errors shows the causes.', errors('5xx')),
      panel('Bytes received by bucket', 'Bps', 'Request bodies.', rate('dht_bucket_received_bytes_total'), 12),
      panel('Bytes sent by bucket', 'Bps', 'Object data.', rate('dht_bucket_sent_bytes_total'), 12),
      timeSeries({
        title: 'Requests by bucket and node',
        unit: 'reqps',
        width: 12,
        description: `The ten highest rates. If one node stands out, clients bypass the load balancer. ${NAMES}`,
        queries: [
          query(
            `topk(10, sum by (instance, bucket) (${rate('dht_bucket_requests_total')}))`,
            '{{bucket}} {{instance}}',
          ),
        ],
      }),
      panel(
        'Bytes in both directions',
        'Bps',
        'Shows which bucket takes the bandwidth.',
        `${rate('dht_bucket_received_bytes_total')} + ${rate('dht_bucket_sent_bytes_total')}`,
        12,
      ),
    ],
  };
}
