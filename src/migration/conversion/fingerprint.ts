/** A summary of what a MinIO volume holds, which changes only if its objects, buckets or identities do. Does no I/O. */
import { hash } from 'node:crypto';
import * as z from 'zod';

const SUM_BITS = 256;
const SHORT_DIGEST_LENGTH = 12;

export const fingerprintSchema = z.object({
  /** Covers the deployment's ID, and its users, keys, groups and policies. */
  identities: z.string(),
  /** Absent for the current format. It outlasts format.json, without which plain files look like a damaged volume. */
  format: z.literal('fs').exactOptional(),
  /** `settings` is a digest, and `keys` a sum of digests. */
  buckets: z.array(z.object({ name: z.string(), settings: z.string(), keys: z.string().regex(/^[0-9a-f]+$/) })),
});
export type Fingerprint = z.infer<typeof fingerprintSchema>;
export type BucketFingerprint = Fingerprint['buckets'][number];

export const EMPTY_SUM = '0';

export function computeHexDigest(value: unknown): string {
  return hash('sha256', JSON.stringify(value));
}

/** Returns the value that DHT_MINIO_ACCEPT must have to accept what `value` describes. */
export function computeShortDigest(value: unknown): string {
  return computeHexDigest(value).slice(0, SHORT_DIGEST_LENGTH);
}

/** Adds an item to a sum in hex, which does not depend on their order. The sign -1n takes it out again. */
export function addToSum(sum: string, item: unknown, sign: 1n | -1n = 1n): string {
  return BigInt.asUintN(SUM_BITS, BigInt(`0x${sum}`) + sign * BigInt(`0x${computeHexDigest(item)}`)).toString(16);
}

export interface BucketChange {
  readonly name: string;
  readonly kind: 'created' | 'deleted' | 'settings' | 'objects';
}

export function compareBuckets(before: Fingerprint, after: Fingerprint): readonly BucketChange[] {
  const remaining = new Map(before.buckets.map((bucket) => [bucket.name, bucket]));
  const changes: BucketChange[] = [];
  for (const { name, settings, keys } of after.buckets) {
    const previous = remaining.get(name);
    remaining.delete(name);
    if (previous === undefined) changes.push({ name, kind: 'created' });
    else if (previous.settings !== settings) changes.push({ name, kind: 'settings' });
    else if (previous.keys !== keys) changes.push({ name, kind: 'objects' });
  }
  return [...changes, ...remaining.keys().map((name): BucketChange => ({ name, kind: 'deleted' }))];
}

export function isSameFingerprint(a: Fingerprint, b: Fingerprint): boolean {
  return a.identities === b.identities && compareBuckets(a, b).length === 0;
}
