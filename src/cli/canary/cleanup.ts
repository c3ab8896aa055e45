/**
 * Deletes the objects written by the canary, a client that continuously writes and verifies data. The canary's state
 * object is deleted first, which makes a running canary exit.
 */
import type { V1Requests } from './v1-requests.ts';
import { parseSlotIndex, getStateKey } from './canary-state.ts';
import type { S3Client } from './s3-client.ts';

export type CanaryCleanupResult =
  | { readonly kind: 'clean'; readonly removed: number }
  | { readonly kind: 'incomplete'; readonly removed: number; readonly reason: string };

/** Deletes the canary's object versions and multipart uploads. Keeps the bucket, which other canaries may share. */
export async function cleanUpBucket(client: S3Client, prefix: string): Promise<CanaryCleanupResult> {
  const isCanaryKey = ({ key }: { readonly key: string }): boolean => parseSlotIndex(key, prefix) !== null;
  let removed = 0;
  const listing = await client.listVersions(prefix);
  if (listing.kind !== 'ok')
    return listing.code === 'NoSuchBucket'
      ? { kind: 'clean', removed }
      : { kind: 'incomplete', removed, reason: listing.reason };
  for (const { key, versionId } of listing.versions.filter(isCanaryKey).toReversed()) {
    const result = await client.deleteVersion(key, versionId);
    if (result.kind !== 'ok') return { kind: 'incomplete', removed, reason: result.reason };
    removed += 1;
  }
  const uploadListing = await client.listUploads(prefix);
  if (uploadListing.kind !== 'ok') return { kind: 'incomplete', removed, reason: uploadListing.reason };
  for (const { key, uploadId } of uploadListing.uploads.filter(isCanaryKey)) {
    const result = await client.abortUpload(key, uploadId);
    if (result.kind !== 'ok') return { kind: 'incomplete', removed, reason: result.reason };
  }
  return { kind: 'clean', removed };
}

export async function cleanUpV1Objects(requests: V1Requests, prefix: string): Promise<CanaryCleanupResult> {
  let removed = 0;
  const remove = async (name: string): Promise<string | null> => {
    const response = await requests.remove(name, { kind: 'none' });
    if (response.kind === 'ok') removed += 1;
    return response.kind === 'ok' ? null : response.kind === 'conflict' ? 'conflict' : response.reason;
  };
  const failure = await remove(getStateKey(prefix));
  if (failure !== null) return { kind: 'incomplete', removed, reason: failure };
  for (;;) {
    const names = await requests.listKeys(prefix);
    if (names === null) return { kind: 'incomplete', removed, reason: 'cannot list the objects' };
    if (names.length === 0) return { kind: 'clean', removed };
    // Delete only canary keys. Other objects can match if the prefix is mistyped or is also the name of a bucket.
    const canaryKeys = names.filter((name) => name === getStateKey(prefix) || parseSlotIndex(name, prefix) !== null);
    if (canaryKeys.length === 0)
      return { kind: 'incomplete', removed, reason: `${prefix} has objects that are not the canary's; they were kept` };
    for (const name of canaryKeys) {
      const reason = await remove(name);
      if (reason !== null) return { kind: 'incomplete', removed, reason };
    }
  }
}
