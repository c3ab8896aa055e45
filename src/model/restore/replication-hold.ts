import pMap from 'p-map';
import type { BucketSettings } from '../buckets/bucket.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { BUCKET_PREFIX } from '../documents/reserved-names.ts';

const CONCURRENCY = 16;

/**
 * Holds the replication of every bucket, because the original cluster may still be writing to the same destinations.
 * Idempotent.
 *
 * @throws DhtError if the system records have no quorum.
 */
export async function holdReplication(documents: Documents): Promise<void> {
  const hold = ({ value }: Document): Partial<BucketSettings> | null => {
    const settings = value as Partial<BucketSettings>;
    return settings.replication && !settings.isReplicationHeld ? { ...settings, isReplicationHeld: true } : null;
  };
  const names = await documents.listNames(BUCKET_PREFIX);
  await pMap(names, (name) => documents.update(BUCKET_PREFIX + name, hold), { concurrency: CONCURRENCY });
}
