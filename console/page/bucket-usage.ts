import { useState } from 'preact/hooks';
import type { QuotaLimitsJson, UsageJson } from '../../src/common/domain/http/bucket-types.ts';
import { GetBucketUsage } from '../../src/common/operations/buckets.ts';
import { api } from './api.ts';
import { useRead } from './data.ts';
import { formatBytes, formatCount } from './formats.ts';

const POLL_INTERVAL_MS = 5_000;
const REFRESH_INTERVAL_MS = 60_000;
/** The threshold of the alert DhtBucketNearQuota. */
export const HIGH_QUOTA_SHARE = 0.9;

export interface Count {
  readonly used: UsageJson | null;
  /** Whether `used` is about to be replaced by a newer count. */
  readonly isCounting: boolean;
}

/** Replaces the sizes from the last scan by current ones. Asks for one bucket at a time, while the page is visible. */
export function useCurrentUsage<T extends { readonly name: string; readonly used: UsageJson | null }>(
  buckets: readonly T[] | null,
): readonly (T & Count)[] {
  const [counts, setCounts] = useState<ReadonlyMap<string, Count>>(new Map());
  const [dueTimes] = useState(() => new Map<string, number>());
  const names = (buckets ?? []).map(({ name }) => name);
  const getDueTime = (bucket: string): number => dueTimes.get(bucket) ?? 0;
  // The most overdue bucket comes first, so that a pass that the deadline ends is continued by the next one.
  const refresh = async (signal: AbortSignal): Promise<void> => {
    for (const bucket of names.toSorted((a, b) => getDueTime(a) - getDueTime(b))) {
      if (signal.aborted || getDueTime(bucket) > performance.now()) return;
      dueTimes.set(bucket, performance.now());
      // After a failure, the previous size stays, and its age shows that it is outdated.
      const count = await api
        .until(signal)
        .call(GetBucketUsage, { bucket })
        .catch(() => null);
      if (count !== null) setCounts((previous) => new Map(previous).set(bucket, count));
      if (count?.isCounting === false) dueTimes.set(bucket, performance.now() + REFRESH_INTERVAL_MS);
    }
  };
  useRead(['bucket-usage', ...names], refresh, { refreshMs: POLL_INTERVAL_MS });
  return (buckets ?? []).map((bucket) => ({ ...bucket, isCounting: false, ...counts.get(bucket.name) }));
}

export function formatLimits({ bytes, objects }: QuotaLimitsJson): string {
  const limits = [bytes !== null && formatBytes(bytes), objects !== null && formatCount(objects, 'object')];
  return limits.filter(Boolean).join(' or ');
}

export function formatUsage({ bytes, objects }: UsageJson): string {
  return `${formatBytes(bytes)}, ${formatCount(objects, 'object')}`;
}
