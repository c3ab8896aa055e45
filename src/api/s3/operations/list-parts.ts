import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { MAX_PARTS, verifyCustomerKey } from '../../../model/objects/multipart-uploads.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import { parseCustomerKey } from '../encryption-headers.ts';
import { getUploadId, isCustomerKeyMissing } from '../multipart-request.ts';
import { buildAbortHeaders } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

export async function listParts(request: S3Request, authz: Authorization, bucketSettings: Bucket): Promise<void> {
  const { store, bucket, key } = request;
  const upload = await store.uploads.get(authz, getUploadId(request));
  const marker = request.parseIntegerParameter('part-number-marker', 0, 0, 2 ** 31 - 1);
  const limit = Math.min(request.parseIntegerParameter('max-parts', 1000, 0, 2 ** 31 - 1), 1000);
  // Reserve memory for a full page, because the store reads a full page regardless of `max-parts`.
  const { parts, isTruncated } = await request.exchange.runListing(MAX_LIST_PAGE_SIZE, () =>
    store.uploads.listParts(upload.id, Math.min(marker, MAX_PARTS), limit),
  );
  // Part checksums describe the plaintext, so they are listed only for a client that has the SSE-C key.
  const shouldHideChecksums = isCustomerKeyMissing(request, upload);
  if (!shouldHideChecksums) verifyCustomerKey(upload, parseCustomerKey(request));
  const nextMarker = parts.at(-1)?.number;
  request.respondXml(
    [
      'ListPartsResult',
      [
        ['Bucket', bucket],
        ['Key', key],
        ['UploadId', upload.id],
        buildOwnerNode(upload.owner ?? '', 'Initiator'),
        buildOwnerNode(upload.owner ?? ''),
        ['StorageClass', upload.storageClass ?? 'STANDARD'],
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
            part.checksum === null || part.algorithm === null || upload.checksum === null || shouldHideChecksums
              ? null
              : [`Checksum${part.algorithm}`, part.checksum],
          ],
        ]),
      ],
    ],
    buildAbortHeaders(request, bucketSettings, upload),
  );
}
