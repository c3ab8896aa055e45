/** Metrics page: requests, bucket sizes, disk use, replication lag and the results of `dht fsck`. */
import type { ComponentChildren, JSX } from 'preact';
import type { LagJson } from '../../src/common/domain/http/activity-types.ts';
import type { FsckSummaryJson } from '../../src/common/domain/http/fsck-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import {
  GetActivity,
  GetCapacity,
  GetCheckResults,
  GetCheckSummary,
  GetReplicationLag,
} from '../../src/common/operations/cluster.ts';
import { api } from './api.ts';
import { BucketMetrics } from './bucket-metrics.tsx';
import { formatUsage, useCurrentUsage } from './bucket-usage.ts';
import { Bars, type Bar } from './charts.tsx';
import { CountAge } from './controls.tsx';
import { useRead } from './data.ts';
import { formatBytes, formatCount, formatDate, formatPercent } from './formats.ts';
import { useLiveRead } from './live-read.ts';
import { listBuckets } from './objects.ts';
import { RequestMetrics } from './request-metrics.tsx';
import { ErrorMessage } from './widgets.tsx';

const FRESHNESS = { refreshMs: 10_000, maxAgeMs: 20_000 };
/** For requests that read every bucket's settings. */
const SLOW_FRESHNESS = { refreshMs: 30_000, maxAgeMs: 60_000 };
const MAX_BUCKETS = 10;
/** The threshold of the alert DhtOutboxBacklog. */
const HIGH_LAG_SECONDS = 900;

export function Metrics({ isAdmin }: { readonly isAdmin: boolean }): JSX.Element {
  const {
    value: activity,
    error,
    ageMs,
  } = useLiveRead(['activity'], (signal) => api.until(signal).call(GetActivity), FRESHNESS);
  return (
    <>
      <div class="toolbar">
        <h1>Metrics</h1>
        {ageMs < Infinity && <small>Last update: {formatDuration(Math.ceil(ageMs / 1000))} ago</small>}
      </div>
      <ErrorMessage
        text={error && `The request metrics are unknown: ${error} See the Cluster tab. This page keeps trying.`}
      />
      {activity !== null && activity.missingNodes.length > 0 && (
        <p class="error" role="status">
          No reply from {activity.missingNodes.join(', ')}. Requests and replication lag cover only the other nodes.
        </p>
      )}
      <div class="metrics">
        {activity !== null && <RequestMetrics activity={activity} />}
        {isAdmin ? <BucketMetrics /> : <BucketSizes />}
        <DiskUse />
        <Card title="Replication lag">
          {isAdmin ? <LagByBucket /> : activity && <TotalLag {...activity.replication} />}
        </Card>
        <FsckResults isAdmin={isAdmin} />
      </div>
    </>
  );
}

function Card(props: {
  readonly title: string;
  readonly error?: string;
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <section class="card" aria-label={props.title}>
      <h2>{props.title}</h2>
      <ErrorMessage text={props.error ?? ''} />
      {props.children}
    </section>
  );
}

/** The node returns only the buckets and sizes that the user may see. */
function BucketSizes(): JSX.Element {
  const { value, error } = useLiveRead(['bucket-sizes'], listBuckets, SLOW_FRESHNESS);
  const sizes = useCurrentUsage(value).flatMap(({ name, used }) => (used === null ? [] : [{ name, ...used }]));
  sizes.sort((a, b) => b.bytes - a.bytes);
  const bars = sizes.slice(0, MAX_BUCKETS).map(({ name, ...used }) => ({
    label: name,
    text: (
      <>
        {formatUsage(used)} <CountAge counted={used.counted} />
      </>
    ),
    fraction: used.bytes / (sizes[0]?.bytes || 1),
  }));
  const total = formatBytes(sizes.reduce((sum, { bytes }) => sum + bytes, 0));
  const unknownCount = (value?.length ?? 0) - sizes.length;
  return (
    <Card title="Bucket sizes" error={error}>
      {value?.length === 0 && <p class="muted">You have access to no buckets.</p>}
      <Bars label="Largest buckets" bars={bars} />
      <small>
        {sizes.length > 0 && `${total} in ${formatCount(sizes.length, 'bucket')}, without replicas. `}
        {unknownCount > 0 && `${formatCount(unknownCount, 'bucket')} not counted yet, or not fully visible to you.`}
      </small>
    </Card>
  );
}

function DiskUse(): JSX.Element {
  const { value, error } = useLiveRead(['disk-use'], (signal) => api.until(signal).call(GetCapacity), FRESHNESS);
  const bars = (value?.members ?? []).map(({ name: label, capacity }): Bar => {
    if (capacity === null) return { label, text: 'No reply', fraction: null, tone: 'bad' };
    const { totalBytes, freeBytes, reserveBytes = 0, bodyBytes } = capacity;
    if (totalBytes === 0) return { label, text: `Objects: ${formatBytes(bodyBytes)}`, fraction: null, tone: 'accent' };
    const fraction = 1 - freeBytes / totalBytes;
    const text = `${formatPercent(fraction)} of ${formatBytes(totalBytes)}; objects: ${formatBytes(bodyBytes)}`;
    return { label, text, fraction, tone: freeBytes < reserveBytes ? 'bad' : fraction >= 0.8 ? 'warn' : 'accent' };
  });
  bars.sort((a, b) => a.label.localeCompare(b.label, undefined, { numeric: true }));
  return (
    <Card title="Disk use" error={error}>
      <Bars label="Disk use by node" bars={bars} />
    </Card>
  );
}

function formatLag({ pendingKeys, lagSeconds }: LagJson): string {
  return pendingKeys === 0
    ? 'No changes waiting'
    : `${formatDuration(lagSeconds)}, ${formatCount(pendingKeys, 'key')} waiting`;
}

function TotalLag(lag: LagJson): JSX.Element {
  return (
    <>
      <p>{formatLag(lag)}.</p>
      <small>Administrators can see the lag of each bucket.</small>
    </>
  );
}

function LagByBucket(): JSX.Element {
  const { value, error } = useLiveRead(
    ['replication-lag'],
    (signal) => api.until(signal).call(GetReplicationLag),
    SLOW_FRESHNESS,
  );
  if (value === null) return <ErrorMessage text={error} />;
  const { buckets, missingNodes } = value;
  if (buckets.length === 0) return <p class="muted">No bucket is replicated to another S3 service.</p>;
  const scaleSeconds = Math.max(HIGH_LAG_SECONDS, buckets[0]?.lagSeconds ?? 0);
  const bars = buckets.slice(0, MAX_BUCKETS).map((bucket): Bar => ({
    label: `${bucket.name} → ${bucket.target}`,
    text: formatLag(bucket),
    fraction: bucket.lagSeconds / scaleSeconds,
    tone: bucket.lagSeconds >= HIGH_LAG_SECONDS ? 'bad' : bucket.lagSeconds >= 60 ? 'warn' : 'accent',
  }));
  return (
    <>
      <Bars label="Buckets with the highest lag" bars={bars} />
      <small>
        Age of the oldest change that has not reached the target; a full bar is {formatDuration(scaleSeconds)}. Excludes
        objects that the backfill has not reached
        {missingNodes.length > 0 && `, and the keys of ${formatCount(missingNodes.length, 'node')} that did not reply`}.
      </small>
    </>
  );
}

function FsckResults({ isAdmin }: { readonly isAdmin: boolean }): JSX.Element {
  const { value, error } = useLiveRead(
    ['check-summary'],
    (signal) => api.until(signal).call(GetCheckSummary),
    FRESHNESS,
  );
  return (
    <Card title="Object check" error={error}>
      {value?.lastRun === null && (
        <p class="muted">
          No check has completed yet. Run <code>dht fsck</code>.
        </p>
      )}
      {value?.lastRun && <FsckSummary {...value} lastRun={value.lastRun} />}
      {isAdmin && value !== null && value.damaged > 0 && <DamagedVersions finishedAt={value.lastRun?.finishedAt} />}
    </Card>
  );
}

function FsckSummary({ damaged, lastRun, lastFullRunAt }: FsckSummaryJson & { readonly lastRun: object }): JSX.Element {
  const { isDeep, isFull, finishedAt, versions, unavailable, unverifiable, underReplicated } = lastRun;
  const counts = { damaged: lastRun.damaged, unavailable, unverifiable, 'under-replicated': underReplicated };
  const findings = Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([status, count]) => `${count.toLocaleString()} ${status}`);
  const tone = damaged > 0 ? 'bad' : unavailable + underReplicated > 0 ? 'warn' : 'up';
  return (
    <>
      <p class={`state ${tone}`}>
        <strong>{damaged > 0 ? formatCount(damaged, 'damaged version') : 'No damage found'}</strong>
      </p>
      <p>
        Last check: {formatDate(finishedAt)}, {isFull ? 'all objects' : 'one prefix'}
        {isDeep && ', deep'}. {formatCount(versions, 'version')} checked: {findings.join(', ') || 'no findings'}.
        {damaged > lastRun.damaged && ' Damage from an earlier check has not been cleared.'}
      </p>
      {!isFull && <p>Last check of all objects: {lastFullRunAt === null ? 'never' : formatDate(lastFullRunAt)}.</p>}
    </>
  );
}

function DamagedVersions({ finishedAt }: { readonly finishedAt: string | undefined }): JSX.Element {
  const { value, error } = useRead(['check-results', finishedAt], (signal) => api.until(signal).call(GetCheckResults));
  if (value === null) return <ErrorMessage text={error} />;
  return (
    <>
      <ul class="events damage" tabIndex={0} aria-label="Damaged versions">
        {value.listed.map(({ name, versionId, cause }) => (
          <li key={`${name} ${versionId}`}>
            {name}{' '}
            <small>
              {cause}, version {versionId ?? 'unknown'}
            </small>
          </li>
        ))}
      </ul>
      <small>
        {value.overflow !== null && 'The list is incomplete. '}Restore or delete these versions, then run{' '}
        <code>dht fsck{value.listed.some(({ isDeep }) => isDeep) && ' --deep'}</code> again.
      </small>
    </>
  );
}
