import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import { compareNames } from '../../../common/domain/name-order.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import type { Upload } from '../../../model/objects/multipart-uploads.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import { createKeyEncoder } from '../listing-request.ts';
import type { S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

/**
 * Lists in-progress multipart uploads, ordered by key and initiation time. In the stored upload record, `begunMs` is
 * the initiation time and `bucketMs` is the creation time of the bucket.
 */
export async function listMultipartUploads(request: S3Request, _authz: Authorization, bucket: Bucket): Promise<void> {
  const { query, store } = request;
  const prefix = query.get('prefix') ?? '';
  const delimiter = query.get('delimiter') ?? '';
  const keyMarker = query.get('key-marker') ?? '';
  const idMarker = query.get('upload-id-marker') ?? '';
  const limit = Math.min(request.parseIntegerParameter('max-uploads', 1000, 0, 2 ** 31 - 1), 1000);
  const encode = createKeyEncoder(request);
  const uploads: Upload[] = [];
  const commonPrefixes: string[] = [];
  let isTruncated = false;
  let bufferedBytes = 0;
  // A batch of upload records can be as large as a page of objects, so count it against the listing memory limit.
  const runBatch = (read: () => Promise<Upload[]>): Promise<Upload[]> =>
    request.exchange.runListing(MAX_LIST_PAGE_SIZE, async () => (await read()).map(stripHeaders));
  for await (const upload of store.uploads.list(bucket.name, prefix, keyMarker, runBatch)) {
    // Skip uploads that belong to a deleted bucket of the same name.
    if ((upload.bucketMs ?? bucket.createdMs) !== bucket.createdMs) continue;
    const order = compareNames(upload.key, keyMarker);
    if (keyMarker !== '' && (order < 0 || (order === 0 && (idMarker === '' || upload.id <= idMarker)))) continue;
    const delimiterIndex = delimiter === '' ? -1 : upload.key.indexOf(delimiter, prefix.length);
    const commonPrefix = delimiterIndex < 0 ? null : upload.key.slice(0, delimiterIndex + delimiter.length);
    // A common prefix that is not greater than key-marker was on an earlier page.
    if (commonPrefix !== null && (commonPrefixes.at(-1) === commonPrefix || compareNames(commonPrefix, keyMarker) <= 0))
      continue;
    if (uploads.length + commonPrefixes.length === limit) {
      isTruncated = limit > 0;
      break;
    }
    // Reserve memory incrementally, because many slow listings may be in progress at once.
    bufferedBytes += JSON.stringify(commonPrefix ?? upload).length;
    request.exchange.reserveMemory(bufferedBytes);
    if (commonPrefix === null) uploads.push(upload);
    else commonPrefixes.push(commonPrefix);
  }
  const last = uploads.at(-1);
  const lastPrefix = commonPrefixes.at(-1);
  const isPrefixLast = lastPrefix !== undefined && (last === undefined || compareNames(lastPrefix, last.key) > 0);
  request.respondXml([
    'ListMultipartUploadsResult',
    [
      ['Bucket', bucket.name],
      ['KeyMarker', encode(keyMarker)],
      ['UploadIdMarker', idMarker],
      isTruncated ? ['NextKeyMarker', encode(isPrefixLast ? lastPrefix : (last?.key ?? ''))] : null,
      isTruncated ? ['NextUploadIdMarker', isPrefixLast ? '' : (last?.id ?? '')] : null,
      ['Prefix', encode(prefix)],
      delimiter === '' ? null : ['Delimiter', encode(delimiter)],
      query.get('encoding-type') === 'url' ? ['EncodingType', 'url'] : null,
      ['MaxUploads', limit],
      ['IsTruncated', isTruncated],
      ...uploads.map(({ key, id, owner, storageClass, begunMs, checksum }): XmlNode => [
        'Upload',
        [
          ['Key', encode(key)],
          ['UploadId', id],
          buildOwnerNode(owner ?? '', 'Initiator'),
          buildOwnerNode(owner ?? ''),
          ['StorageClass', storageClass ?? 'STANDARD'],
          ['Initiated', formatIsoDate(begunMs)],
          checksum === null ? null : ['ChecksumAlgorithm', checksum.algorithm],
          checksum === null ? null : ['ChecksumType', checksum.type],
        ],
      ]),
      ...commonPrefixes.map((commonPrefix): XmlNode => ['CommonPrefixes', [['Prefix', encode(commonPrefix)]]]),
    ],
  ]);
}

function stripHeaders({ precondition: _precondition, ...upload }: Upload): Upload {
  return { ...upload, meta: [], conditionHeaders: {} };
}
