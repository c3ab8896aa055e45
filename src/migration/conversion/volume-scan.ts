/** Reads all metadata of a MinIO volume once. */
import type { MinioBucket, MinioIdentities, MinioKey, MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import { decodeRemoteTargets } from '../sources/minio-volume/remote-targets.ts';
import type { ScannedBucket } from '../sources/minio-volume/volume-source.ts';
import type { Checkpoint, ConversionState, JournalEntry } from './conversion-state.ts';
import { addToSum, computeHexDigest, EMPTY_SUM, type BucketFingerprint, type Fingerprint } from './fingerprint.ts';

export interface VolumeScan {
  readonly fingerprint: Fingerprint;
  /** The disk space of the objects' files. */
  readonly minioBytes: number;
  /** Includes the keys of the checkpoints. `bytes` omits unreadable versions. */
  readonly total: { readonly versions: number; readonly bytes: number };
  readonly buckets: readonly ScannedBucket[];
  readonly identities: MinioIdentities;
}

/** What the keys of a bucket up to `after` add up to. */
export type Tally = Omit<Checkpoint, 'bucket' | 'failedKeys'>;

export const EMPTY_TALLY: Tally = {
  after: null,
  keys: EMPTY_SUM,
  versions: 0,
  bytes: 0,
  hasVersionIds: false,
  hasLocks: false,
  hasBacklog: false,
};

export function sumReadableBytes({ versions }: MinioKey): number {
  return versions.reduce((sum, { problem, size }) => sum + (problem === null ? size : 0), 0);
}

export function addToTally(tally: Tally, key: MinioKey): Tally {
  const { versions } = key;
  return {
    after: key.key,
    keys: addToSum(tally.keys, toFingerprintItem(key)),
    versions: tally.versions + versions.length,
    bytes: tally.bytes + sumReadableBytes(key),
    hasVersionIds: tally.hasVersionIds || versions.some(({ versionId }) => versionId !== 'null'),
    hasLocks: tally.hasLocks || versions.some(({ retention, legalHold }) => retention !== null || legalHold === 'ON'),
    hasBacklog: tally.hasBacklog || versions[0]?.awaitsReplication === true,
  };
}

/**
 * @param visit - Receives each key, and can slow the scan down.
 * @param state - The keys of its journal count only toward `minioBytes`.
 * @param checkpoints - They stand in for their keys, which `visit` and `minioBytes` then omit.
 */
export async function scanVolume(
  volume: MinioVolume,
  kmsKey: Buffer | undefined,
  visit: (key: MinioKey, bucket: string) => Promise<void> | void,
  state: ConversionState | null = null,
  checkpoints: readonly Checkpoint[] = [],
): Promise<VolumeScan> {
  const isJournaled = createJournalFilter(state);
  const buckets: ScannedBucket[] = [];
  const summaries: BucketFingerprint[] = [];
  const starts = new Map(checkpoints.map((checkpoint) => [checkpoint.bucket, checkpoint]));
  let minioBytes = 0;
  const total = { versions: 0, bytes: 0 };
  const identities = await volume.readIdentities(kmsKey);
  for (const bucket of (await volume.listBuckets()).buckets) {
    let tally: Tally = starts.get(bucket.name) ?? EMPTY_TALLY;
    for await (const entry of volume.walk(bucket.name, tally.after === null ? {} : { after: tally.after })) {
      for (const { allocatedBytes } of entry.files) minioBytes += allocatedBytes;
      if (isJournaled(bucket.name, entry)) continue;
      tally = addToTally(tally, entry);
      await visit(entry, bucket.name);
    }
    const { keys, versions, bytes, hasVersionIds, hasLocks, hasBacklog } = tally;
    total.versions += versions;
    total.bytes += bytes;
    const remoteTargets = decodeRemoteTargets(bucket, kmsKey);
    buckets.push({ ...bucket, hasVersionIds, hasLocks, hasBacklog, remoteTargets });
    summaries.push({ name: bucket.name, settings: digestSettings(bucket), keys });
  }
  const fingerprint = {
    identities: computeHexDigest([volume.deploymentId, identities.digest]),
    buckets: summaries,
    ...(volume.format === 'fs' && { format: volume.format }),
  };
  return { fingerprint, minioBytes, total, buckets, identities };
}

/** Returns the item that a key adds to the sum of its bucket. */
export function toFingerprintItem({ key, digest }: MinioKey): unknown {
  return [key, digest];
}

/** Whether no drive has an xl.meta of the key other than those that were verified. */
export function isSameKey({ copies }: JournalEntry, { files }: MinioKey): boolean {
  return files.every(({ digest }) => copies.includes(digest));
}

/** Returns a function that tells whether a key, read with its files, is what an unfinished deletion has left. */
export function createJournalFilter(state: ConversionState | null): (bucket: string, key: MinioKey) => boolean {
  const entries = new Map(state?.deletion?.journal.map((entry) => [`${entry.bucket}/${entry.key}`, entry]));
  return (bucket, key) => {
    const entry = entries.get(`${bucket}/${key.key}`);
    return entry !== undefined && isSameKey(entry, key);
  };
}

/**
 * Omits the creation time, which MinIO assigns at its next start if the bucket was made with `mkdir`, and the problem,
 * which can depend on keys that are deleted later.
 */
function digestSettings({ settings }: MinioBucket): string {
  const documents = Object.entries(settings).map(([name, document]) => `${name} ${document.toString('base64')}`);
  return computeHexDigest(documents.sort());
}
