/** Converts between a bucket's system record, as any release has stored it, and `BucketRecord`. */
import { NO_OPTIONAL_SETTINGS, newBucket, type BucketRecord, type BucketSettings } from './bucket.ts';
import type { LifecycleRule } from './lifecycle-rules.ts';

/** A record lacks the settings that were added after it was written, such as `leadingSlash`. */
const DEFAULTS: BucketSettings = { ...newBucket(''), leadingSlash: 'unset' };
const OMITTED = new Map<string, unknown>(Object.entries({ ...NO_OPTIONAL_SETTINGS, leadingSlash: 'unset' }));

export function decodeBucketRecord(value: unknown): BucketRecord {
  const stored = value as BucketRecord;
  if (stored.state === 'deleted') return stored;
  const record = { ...DEFAULTS, ...stored };
  return { ...record, lifecycle: record.lifecycle.map(decodeLifecycleRule) };
}

/** Omits the optional settings that were never set. The stored form of `unset` is an absent `leadingSlash`. */
export function encodeBucketSettings<T extends Partial<BucketSettings>>(settings: T): Partial<T> {
  const lifecycle = settings.lifecycle && { lifecycle: settings.lifecycle.map(encodeLifecycleRule) };
  const entries = Object.entries({ ...settings, ...lifecycle }).filter(([name, value]) => OMITTED.get(name) !== value);
  return Object.fromEntries(entries) as Partial<T>;
}

/** `ignored` is not part of the stored format. */
function encodeLifecycleRule({ ignored, ...rule }: LifecycleRule): LifecycleRule {
  return { ...rule, ...ignored };
}

/** A legacy bucket has 0 for a missing NoncurrentDays or DaysAfterInitiation. Such an action must delete nothing. */
export function decodeLifecycleRule(rule: LifecycleRule): LifecycleRule {
  const { noncurrent, abortUploadsDays } = rule;
  let decoded = rule;
  if (noncurrent !== null && noncurrent.days < 1 && !(noncurrent.isCountOnly === true && noncurrent.kept > 0))
    decoded = { ...decoded, noncurrent: null, ignored: { noncurrent } };
  if (abortUploadsDays !== null && abortUploadsDays < 1)
    decoded = { ...decoded, abortUploadsDays: null, ignored: { ...decoded.ignored, abortUploadsDays } };
  return decoded;
}
