import pMap from 'p-map';
import type { Log } from '../../common/ports/log.ts';
import type { BucketSettings } from '../buckets/bucket.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { BUCKET_PREFIX } from '../documents/reserved-names.ts';
import { isCorruption } from './key-reconciler.ts';

const CONCURRENCY = 16;

/**
 * Holds the replication of every bucket, because the original cluster may still be writing to the same destinations.
 * Idempotent. Skips a bucket with corrupt settings, whose rules no job can read either.
 *
 * @throws DhtError if the system records have no quorum.
 */
export async function holdReplication(documents: Documents, log: Log): Promise<void> {
  const hold = ({ value }: Document): Partial<BucketSettings> | null => {
    const settings = value as Partial<BucketSettings>;
    return settings.replication && !settings.isReplicationHeld ? { ...settings, isReplicationHeld: true } : null;
  };
  const holdBucket = (bucket: string): Promise<unknown> =>
    documents.update(BUCKET_PREFIX + bucket, hold).catch((error: unknown) => {
      if (!isCorruption(error)) throw error;
      log.error('Cannot hold the replication of a bucket with corrupt settings', { bucket, detail: error.message });
    });
  const buckets = await documents.listNames(BUCKET_PREFIX, { includesCorrupt: true });
  await pMap(buckets, holdBucket, { concurrency: CONCURRENCY });
}
