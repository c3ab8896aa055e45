import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import { createKeyEncoder, isUrlEncoded } from '../listing-request.ts';
import type { S3Request } from '../s3-request.ts';
import { loadDisplayNames } from '../user-lookup.ts';
import type { XmlNode } from '../xml.ts';
import { estimateListingBytes } from '../../http/admission/request-memory.ts';

/** Lists open multipart uploads, ordered by key and initiation time. */
export async function listMultipartUploads(request: S3Request, _authz: Authorization, bucket: Bucket): Promise<void> {
  const { query, store } = request;
  const prefix = query.get('prefix') ?? '';
  const delimiter = query.get('delimiter') ?? '';
  const keyMarker = query.get('key-marker') ?? '';
  const idMarker = query.get('upload-id-marker') ?? '';
  const limit = Math.min(request.parseIntegerParameter('max-uploads', 1000, 0, 2 ** 31 - 1), 1000);
  const encode = createKeyEncoder(request);
  // The model reads full pages regardless of `max-uploads`.
  await request.context.memory.reserve(estimateListingBytes(MAX_LIST_PAGE_SIZE));
  const { uploads, commonPrefixes, next } = await store.uploads.list(bucket, {
    prefix,
    delimiter,
    keyMarker,
    idMarker,
    limit,
    isClientWaiting: request.context.isClientWaiting,
  });
  const owners = uploads.map(({ owner }) => owner);
  const names = await loadDisplayNames(request, owners);
  request.respondXml([
    'ListMultipartUploadsResult',
    [
      ['Bucket', bucket.name],
      ['KeyMarker', encode(keyMarker)],
      ['UploadIdMarker', idMarker],
      next && ['NextKeyMarker', encode(next.keyMarker)],
      next && ['NextUploadIdMarker', next.idMarker],
      ['Prefix', encode(prefix)],
      delimiter === '' ? null : ['Delimiter', encode(delimiter)],
      isUrlEncoded(request) ? ['EncodingType', 'url'] : null,
      ['MaxUploads', limit],
      ['IsTruncated', next !== null],
      ...uploads.map(({ key, id, owner, storageClass, initiatedMs, checksum }): XmlNode => [
        'Upload',
        [
          ['Key', encode(key)],
          ['UploadId', id],
          buildOwnerNode(names, owner, 'Initiator'),
          buildOwnerNode(names, owner),
          ['StorageClass', storageClass ?? 'STANDARD'],
          ['Initiated', formatIsoDate(initiatedMs)],
          checksum === null ? null : ['ChecksumAlgorithm', checksum.algorithm],
          checksum === null ? null : ['ChecksumType', checksum.type],
        ],
      ]),
      ...commonPrefixes.map((commonPrefix): XmlNode => ['CommonPrefixes', [['Prefix', encode(commonPrefix)]]]),
    ],
  ]);
}
