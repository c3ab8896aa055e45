import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import { parseCustomerKey } from '../encryption-headers.ts';
import { getUploadId } from '../multipart-request.ts';
import { buildAbortHeaders } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';
import { loadDisplayNames } from '../user-lookup.ts';
import type { XmlNode } from '../xml.ts';
import { estimateListingBytes } from '../../http/admission/request-memory.ts';

export async function listParts(request: S3Request, authz: Authorization, bucketSettings: Bucket): Promise<void> {
  const { store, bucket, key } = request;
  const upload = await store.uploads.get(authz, getUploadId(request));
  const marker = request.parseIntegerParameter('part-number-marker', 0, 0, 2 ** 31 - 1);
  const limit = Math.min(request.parseIntegerParameter('max-parts', 1000, 0, 2 ** 31 - 1), 1000);
  // Reserve memory for a full page, because the store reads a full page regardless of `max-parts`.
  await request.context.memory.reserve(estimateListingBytes(MAX_LIST_PAGE_SIZE));
  const { parts, isTruncated } = await store.uploads.listParts(upload, {
    after: marker,
    limit,
    customerKey: parseCustomerKey(request),
  });
  const names = await loadDisplayNames(request, [upload.owner]);
  const nextMarker = parts.at(-1)?.number;
  request.respondXml(
    [
      'ListPartsResult',
      [
        ['Bucket', bucket],
        ['Key', key],
        ['UploadId', upload.id],
        buildOwnerNode(names, upload.owner, 'Initiator'),
        buildOwnerNode(names, upload.owner),
        ['StorageClass', upload.metadata.headers['storage-class'] ?? 'STANDARD'],
        ['PartNumberMarker', marker],
        // The SDK's paginator ignores IsTruncated and follows this marker until it is absent.
        nextMarker === undefined ? null : ['NextPartNumberMarker', nextMarker],
        ['MaxParts', limit],
        ['IsTruncated', isTruncated],
        upload.checksum === null ? null : ['ChecksumAlgorithm', upload.checksum.algorithm],
        upload.checksum === null ? null : ['ChecksumType', upload.checksum.type],
        ...parts.map((part): XmlNode => [
          'Part',
          [
            ['PartNumber', part.number],
            ['LastModified', formatIsoDate(part.modifiedMs)],
            ['ETag', `"${part.etag}"`],
            ['Size', part.size],
            part.checksum && [`Checksum${part.checksum.algorithm}`, part.checksum.value],
          ],
        ]),
      ],
    ],
    buildAbortHeaders(request, bucketSettings, upload),
  );
}
