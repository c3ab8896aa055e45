/** The size, quota and recent traffic of the largest, the busiest and the fullest buckets. For administrators. */
import type { JSX } from 'preact';
import type { BucketActivityJson } from '../../src/common/domain/http/bucket-activity-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import { getQuotaShare } from '../../src/common/domain/status/bucket-figures.ts';
import { GetBucketActivity } from '../../src/common/operations/cluster.ts';
import { api } from './api.ts';
import { formatLimits, HIGH_QUOTA_SHARE, useCurrentUsage } from './bucket-usage.ts';
import { FigureTable } from './charts.tsx';
import { useAge, useRead } from './data.ts';
import { formatBytes, formatCount, formatPercent } from './formats.ts';
import { ErrorMessage } from './widgets.tsx';

const REFRESH_MS = 30_000;
const COLUMNS = ['Size', 'Quota', 'Objects', 'Counted', 'Requests', '4xx', '5xx', 'Received', 'Sent'];

export function BucketMetrics(): JSX.Element {
  const read = useRead(['bucket-activity'], (signal) => api.until(signal).call(GetBucketActivity), {
    refreshMs: REFRESH_MS,
  });
  const age = formatDuration(useAge(read) / 1000);
  const { omittedBuckets = 0, missingNodes = [] } = read.value ?? {};
  const buckets = useCurrentUsage(read.value?.buckets ?? null).toSorted(
    (a, b) => (b.used?.bytes ?? 0) - (a.used?.bytes ?? 0),
  );
  return (
    <section class="card full-width bucket-usage" aria-label="Usage by bucket">
      <h2>Usage by bucket</h2>
      <ErrorMessage text={read.error} />
      {read.value !== null && buckets.length === 0 && <p class="muted">Create a bucket to see its usage here.</p>}
      {buckets.length > 0 && (
        <>
          <FigureTable label="Figures of each bucket" columns={['Bucket', ...COLUMNS]}>
            {buckets.map((bucket) => (
              <BucketRow key={bucket.name} {...bucket} />
            ))}
          </FigureTable>
          <small>
            Traffic of the last 15 minutes, read {age} ago. Sizes include noncurrent versions, but not replicas.
            {omittedBuckets > 0 && ` Not shown: ${formatCount(omittedBuckets, 'other bucket')}.`}
            {missingNodes.length > 0 && ` The traffic of ${missingNodes.join(', ')} is missing.`}
          </small>
        </>
      )}
    </section>
  );
}

function BucketRow({ name, used, quota, ...traffic }: BucketActivityJson['buckets'][number]): JSX.Element {
  const share = used && getQuotaShare({ used, quota });
  const ageSeconds = used && Math.max(0, Date.now() - Date.parse(used.counted)) / 1000;
  return (
    <tr>
      <th scope="row">{name}</th>
      <td class="number">{used === null ? '–' : formatBytes(used.bytes)}</td>
      <td class={(share ?? 0) >= HIGH_QUOTA_SHARE ? 'number quota bad' : 'number quota'}>
        {share !== null && `${formatPercent(share)} of `}
        {quota === null ? 'None' : formatLimits(quota)}
      </td>
      <td class="number">{used?.objects.toLocaleString() ?? '–'}</td>
      <td class="number">{ageSeconds === null ? 'Not yet' : `${formatDuration(ageSeconds)} ago`}</td>
      <td class="number">{traffic.requests.toLocaleString()}</td>
      <td class="number">{traffic.clientErrors.toLocaleString()}</td>
      <td class={traffic.serverErrors > 0 ? 'number bad' : 'number'}>{traffic.serverErrors.toLocaleString()}</td>
      <td class="number">{formatBytes(traffic.receivedBytes)}</td>
      <td class="number">{formatBytes(traffic.sentBytes)}</td>
    </tr>
  );
}
