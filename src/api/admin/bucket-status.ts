/** Helpers for the parts of the status that come from bucket records, and the warnings about MinIO's buckets. */
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ObjectModel } from '../../model/object-model.ts';

/** The status must also be available without a quorum. */
const MAX_WAIT_MS = 1_000;
export const MAX_LISTED_NAMES = 10;

/** Returns a function that calls `read`, and returns the previous result if that fails or takes too long. */
export function createStatusReader<T>(clock: Clock, read: () => Promise<T>, initial: T): () => Promise<T> {
  const sleeper = new Sleeper(clock);
  let result = initial;
  let pending: Promise<unknown> | null = null;
  const refresh = async (): Promise<void> => {
    result = await read().catch(() => result);
    pending = null;
  };
  return async () => {
    await (pending ??= sleeper.withTimeout(refresh(), MAX_WAIT_MS));
    return result;
  };
}

export function formatBuckets(
  names: readonly string[],
  state: string,
  showsNames: boolean,
  count = names.length,
): string {
  const listed = names.slice(0, MAX_LISTED_NAMES).join(', ') + (count > MAX_LISTED_NAMES ? ', ...' : '');
  return `${count} ${count === 1 ? 'bucket' : 'buckets'} ${state}${showsNames ? ` (${listed})` : ''}`;
}

/** Returns a function that lists the warnings about the rules that a conversion from MinIO has lost. */
export function createLostRuleWarnings(
  { buckets }: ObjectModel,
  clock: Clock,
): (showsNames: boolean) => Promise<string[]> {
  const read = createStatusReader(clock, () => buckets.minioConversion.readLostRules(), []);
  return async (showsNames) =>
    (await read()).map(
      ({ kind, buckets: names, bucketCount }) =>
        `${formatBuckets(names, `lost some or all of MinIO's ${kind} rules`, showsNames, bucketCount)}. ` +
        '.dht/minio-not-converted.jsonl lists them. Replace those that you need, and run "dht minio-rules dismiss".',
    );
}

/** Returns a function that lists the warning about the buckets that `dht server` could not migrate. */
export function createSlashWarning({ jobs }: ObjectModel, clock: Clock): (showsNames: boolean) => Promise<string[]> {
  const read = createStatusReader(clock, () => jobs.listSlashRetainingBuckets(), []);
  return async (showsNames) => {
    const names = await read();
    if (names.length === 0) return [];
    return [
      `Keys stay literal in ${formatBuckets(names, 'that had a key with a leading slash', showsNames)}: unlike in ` +
        'MinIO, "/a" and "a" are different objects. See docs/reference/minio-differences.md#keys-with-a-leading-slash.',
    ];
  };
}
