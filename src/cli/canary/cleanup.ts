/** Deletes the objects written by the canary, a client that continuously writes and verifies data. */
import { getStateKey, parseSlotIndex } from './canary-state.ts';
import type { S3Requests } from './s3-requests.ts';

export type CanaryCleanupResult =
  | { readonly kind: 'clean'; readonly removed: number }
  | { readonly kind: 'incomplete'; readonly removed: number; readonly reason: string };

/** Deletes the canary's object versions and multipart uploads. Keeps the bucket, which other canaries may share. */
export async function cleanUpBucket(requests: S3Requests, prefix: string): Promise<CanaryCleanupResult> {
  const isCanaryKey = ({ key }: { readonly key: string }): boolean =>
    key === getStateKey(prefix) || parseSlotIndex(key, prefix) !== null;
  let removed = 0;
  const listing = await requests.listVersions(prefix);
  if (listing.kind !== 'ok')
    return listing.code === 'NoSuchBucket'
      ? { kind: 'clean', removed }
      : { kind: 'incomplete', removed, reason: listing.reason };
  for (const { key, versionId } of listing.versions.filter(isCanaryKey).toReversed()) {
    const result = await requests.deleteVersion(key, versionId);
    if (result.kind !== 'ok') return { kind: 'incomplete', removed, reason: result.reason };
    removed += 1;
  }
  const uploadListing = await requests.listUploads(prefix);
  if (uploadListing.kind !== 'ok') return { kind: 'incomplete', removed, reason: uploadListing.reason };
  for (const { key, id } of uploadListing.uploads.filter(isCanaryKey)) {
    const result = await requests.abortUpload(key, id);
    if (result.kind !== 'ok') return { kind: 'incomplete', removed, reason: result.reason };
  }
  return { kind: 'clean', removed };
}
