/** Finds the `leadingSlash` setting that a bucket's stored keys allow. See key-names.ts. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isLostRecord } from '../../../common/domain/registers/lost-record.ts';
import type { Registers } from '../../../common/domain/registers/register-update.ts';
import { decodeHead, decodeRow } from '../../records/record-codec.ts';
import { BUILT_IN_STAMP, isInBucket } from '../../records/records.ts';
import { getTablePrefix } from '../../records/row-names.ts';
import { scanRecords } from '../../records/scan.ts';
import type { Seq } from '../../records/seq.ts';
import type { Bucket, BucketSettings, LeadingSlash } from '../bucket.ts';

export interface KeyScanDeps {
  readonly registers: Pick<Registers, 'list'>;
}

export type BucketRef = Pick<Bucket, 'name' | 'id'>;

const SCAN_PAGE_SIZE = 100;

/** Returns the settings of a new bucket that should drop the slash, but may adopt heads without a bucket ID. */
export async function planDroppingBucket(deps: KeyScanDeps, name: string): Promise<Partial<BucketSettings>> {
  const found = await inspectKeys(deps, { name, id: BUILT_IN_STAMP.id }).catch((error: unknown) => {
    if (error instanceof DhtError) return 'pending' as const;
    throw error;
  });
  return { leadingSlash: found };
}

/** Returns `retained` or `dropped`. @throws DhtError if any token range has no quorum. */
export async function inspectKeys({ registers }: KeyScanDeps, bucket: BucketRef): Promise<LeadingSlash> {
  return (await hasSlashKeys(registers, bucket)) ? 'retained' : 'dropped';
}

/** Whether a key with a leading slash has a version, a delete marker or an open upload. A lost record may be one. */
async function hasSlashKeys(registers: KeyScanDeps['registers'], { name, id }: BucketRef): Promise<boolean> {
  // An upload is listed until after its version is committed, so scanning in this order cannot miss both.
  const uploads = { prefix: `${getTablePrefix('upload-entry')}${name}//`, limit: SCAN_PAGE_SIZE };
  for await (const { record } of scanRecords(registers, uploads, 'include'))
    if (isLostRecord(record) || decodeRow<{ readonly bucketId: Seq }>(record).bucketId === id) return true;
  const heads = { prefix: `${name}//`, limit: SCAN_PAGE_SIZE, includesHidden: true };
  for await (const { record } of scanRecords(registers, heads, 'include')) {
    const head = isLostRecord(record) ? null : decodeHead(record);
    if (head === null || (head.current !== null && isInBucket(head, id))) return true;
  }
  return false;
}
