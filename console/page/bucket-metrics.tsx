/** The size, quota and recent traffic of the largest, the busiest and the fullest buckets. For administrators. */
import type { JSX } from 'preact';
import type { BucketActivityJson } from '../../src/common/domain/http/bucket-activity-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import { getQuotaShare } from '../../src/common/domain/status/bucket-figures.ts';
import { GetBucketActivity } from '../../src/common/operations/cluster.ts';
import { api } from './api.ts';
import { FigureTable } from './charts.tsx';
import { useAge, useRead } from './data.ts';
import { formatBytes, formatCount, formatPercent } from './formats.ts';
import { ErrorMessage } from './widgets.tsx';

const REFRESH_MS = 30_000;
/** The threshold of the alert DhtBucketNearQuota. */
const HIGH_QUOTA_SHARE = 0.9;
const COLUMNS = ['Size', 'Objects', 'Quota', 'Measured', 'Requests', '4xx', '5xx', 'Received', 'Sent'];

export function BucketMetrics(): JSX.Element {
  const read = useRead(['bucket-activity'], (signal) => api.until(signal).call(GetBucketActivity), {
    refreshMs: REFRESH_MS,
  });
  const age = formatDuration(useAge(read) / 1000);
  const { buckets = [], omittedBuckets = 0, missingNodes = [] } = read.value ?? {};
  return (
    <section class="card full-width" aria-label="Usage by bucket">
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
            Traffic of the last 15 minutes, read {age} ago. Sizes include old versions, but not replicas.
            {omittedBuckets > 0 && ` Not shown: ${formatCount(omittedBuckets, 'smaller bucket')}.`}
            {missingNodes.length > 0 && ` The traffic of ${missingNodes.join(', ')} is missing.`}
          </small>
        </>
      )}
    </section>
  );
}

function BucketRow({ name, used, quota, ...traffic }: BucketActivityJson['buckets'][number]): JSX.Element {
  const share = used && getQuotaShare({ used, quota });
  const { bytes = null, objects = null } = quota ?? {};
  const limits = [bytes !== null && formatBytes(bytes), objects !== null && formatCount(objects, 'object')];
  const ageSeconds = used && Math.max(0, Date.now() - Date.parse(used.counted)) / 1000;
  return (
    <tr>
      <th scope="row">{name}</th>
      <td class="number">{used === null ? '–' : formatBytes(used.bytes)}</td>
      <td class="number">{used?.objects.toLocaleString() ?? '–'}</td>
      <td class={(share ?? 0) >= HIGH_QUOTA_SHARE ? 'number bad' : 'number'}>
        {share !== null && `${formatPercent(share)} of `}
        {limits.filter(Boolean).join(' or ') || 'None'}
      </td>
      <td class="number">{ageSeconds === null ? 'Not yet' : `${formatDuration(ageSeconds)} ago`}</td>
      <td class="number">{traffic.requests.toLocaleString()}</td>
      <td class="number">{traffic.clientErrors.toLocaleString()}</td>
      <td class={traffic.serverErrors > 0 ? 'number bad' : 'number'}>{traffic.serverErrors.toLocaleString()}</td>
      <td class="number">{formatBytes(traffic.receivedBytes)}</td>
      <td class="number">{formatBytes(traffic.sentBytes)}</td>
    </tr>
  );
}
