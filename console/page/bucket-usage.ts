import { useEffect, useState } from 'preact/hooks';
import type { UsageJson } from '../../src/common/domain/http/bucket-types.ts';
import { GetBucketUsage } from '../../src/common/operations/buckets.ts';
import { api } from './api.ts';
import type { BucketInfo } from './objects.ts';

const POLL_INTERVAL_MS = 5_000;
const REFRESH_INTERVAL_MS = 60_000;

export interface CountedBucket extends BucketInfo {
  /** Whether `used` is about to be replaced by a newer count. */
  readonly isCounting: boolean;
}

type Counts = ReadonlyMap<string, { readonly used: UsageJson | null; readonly isCounting: boolean }>;

/** Replaces the sizes from the last scan by current ones. Asks for one bucket at a time, while the page is visible. */
export function useCurrentUsage(buckets: readonly BucketInfo[] | null): readonly CountedBucket[] {
  const [counts, setCounts] = useState<Counts>(new Map());
  // A reload of the same buckets must not restart a pass that takes longer than the interval between reloads.
  const names = (buckets ?? []).map(({ name }) => name);
  useEffect(() => {
    let isActive = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const refresh = async (pending: readonly string[]): Promise<void> => {
      const unfinished: string[] = [];
      for (const bucket of pending) {
        const count = document.hidden ? null : await api.call(GetBucketUsage, { bucket }).catch(() => null);
        if (!isActive) return;
        if (count !== null) setCounts((previous) => new Map(previous).set(bucket, count));
        if (count?.isCounting !== false) unfinished.push(bucket);
      }
      const [next, delayMs] = unfinished.length > 0 ? [unfinished, POLL_INTERVAL_MS] : [names, REFRESH_INTERVAL_MS];
      timer = setTimeout(() => void refresh(next), delayMs);
    };
    void refresh(names);
    return () => {
      isActive = false;
      clearTimeout(timer);
    };
  }, [names.join()]);
  return (buckets ?? []).map((bucket) => ({ ...bucket, isCounting: false, ...counts.get(bucket.name) }));
}
