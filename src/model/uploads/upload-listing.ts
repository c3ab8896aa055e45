/** Lists a bucket's open multipart uploads. @see S3 API Reference, ListMultipartUploads */
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { compareNames, getPrefixUpperBound } from '../../common/domain/registers/name-order.ts';
import { PARTITION_KEY_END } from '../../common/domain/registers/partition.ts';
import type { Bucket } from '../buckets/bucket.ts';
import { decodeRow } from '../records/record-codec.ts';
import { getTablePrefix } from '../records/row-names.ts';
import { scanRecords, stopOnDisconnect } from '../records/scan.ts';
import type { UploadEntry } from './upload-records.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';

/** An empty string omits the parameter. */
export interface UploadQuery {
  readonly prefix: string;
  readonly delimiter: string;
  /** The listing starts after this key's uploads or, with `idMarker`, after that upload of the key. */
  readonly keyMarker: string;
  readonly idMarker: string;
  /** Maximum uploads and common prefixes combined. */
  readonly limit: number;
  readonly isClientWaiting?: IsClientWaiting;
}

export interface ListedUpload extends UploadEntry {
  readonly key: string;
  readonly id: string;
}

export interface UploadPage {
  /** Ordered by key and initiation time. */
  readonly uploads: readonly ListedUpload[];
  readonly commonPrefixes: readonly string[];
  /** The markers of the next page, or null if this is the last one. */
  readonly next: Pick<UploadQuery, 'keyMarker' | 'idMarker'> | null;
}

type Lister = Pick<Registers, 'list'>;
type BucketRef = Pick<Bucket, 'name' | 'id'>;

/** @throws DhtError if any token range has no quorum. */
export async function listUploads(registers: Lister, bucket: BucketRef, query: UploadQuery): Promise<UploadPage> {
  const uploads: ListedUpload[] = [];
  const commonPrefixes: string[] = [];
  let last: UploadPage['next'] = null;
  for await (const item of scanItems(stopOnDisconnect(registers, query.isClientWaiting), bucket, query)) {
    if (uploads.length + commonPrefixes.length === query.limit) return { uploads, commonPrefixes, next: last };
    if (typeof item === 'string') commonPrefixes.push(item);
    else uploads.push(item);
    last = typeof item === 'string' ? { keyMarker: item, idMarker: '' } : { keyMarker: item.key, idMarker: item.id };
  }
  return { uploads, commonPrefixes, next: null };
}

/** Yields uploads and common prefixes. The registers cannot group them: an upload ID may contain the delimiter. */
async function* scanItems(
  registers: Lister,
  bucket: BucketRef,
  query: UploadQuery,
): AsyncGenerator<ListedUpload | string> {
  const { prefix, delimiter, keyMarker, idMarker } = query;
  let scan = scanEntries(registers, bucket, prefix, keyMarker);
  let lastPrefix = keyMarker;
  let skipped = 0;
  for (let step = await scan.next(); step.done !== true; step = await scan.next()) {
    const { key, id } = step.value;
    if (key === keyMarker && (idMarker === '' || id <= idMarker)) continue;
    const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length);
    const commonPrefix = at < 0 ? null : key.slice(0, at + delimiter.length);
    // A common prefix that is not above the key marker was on an earlier page.
    if (commonPrefix === null || compareNames(commonPrefix, lastPrefix) > 0) {
      lastPrefix = commonPrefix ?? lastPrefix;
      skipped = 0;
      yield commonPrefix ?? step.value;
    } else if (++skipped === MAX_LIST_PAGE_SIZE) {
      // Seeking costs a round, so it pays only for a common prefix with more than a page of uploads.
      const end = getPrefixUpperBound(commonPrefix);
      if (end === null) return;
      scan = scanEntries(registers, bucket, prefix, end);
    }
  }
}

/** Skips the uploads of earlier buckets with the same name. @param firstKey - Inclusive. */
async function* scanEntries(
  registers: Lister,
  bucket: BucketRef,
  prefix: string,
  firstKey: string,
): AsyncGenerator<ListedUpload, void> {
  const start = `${getTablePrefix('upload-entry')}${bucket.name}/`;
  const from = { name: start + firstKey, isInclusive: true };
  for await (const { name, record } of scanRecords(
    registers,
    {
      prefix: start + prefix,
      from,
      limit: MAX_LIST_PAGE_SIZE,
      includesUnavailable: true,
    },
    'include',
  )) {
    const [key = '', id = ''] = name.slice(start.length).split(PARTITION_KEY_END);
    const entry: UploadEntry = isLostRecord(record)
      ? { bucketId: bucket.id, initiatedMs: record.createdMs, owner: '', checksum: null, storageClass: null }
      : decodeRow(record);
    // A prefix or marker that contains NUL can match a row's name without matching its key.
    const isInRange = key.startsWith(prefix) && compareNames(key, firstKey) >= 0;
    if (entry.bucketId === bucket.id && isInRange) yield { ...entry, key, id };
  }
}
