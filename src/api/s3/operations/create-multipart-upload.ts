import type { Authorization } from '../../../model/access/decision.ts';
import { getAttribute, encodeAttributes } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { isCrc, type ChecksumAlgorithm, type ChecksumType } from '../../../model/objects/checksums.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { pickConditionHeaders } from '../authorization.ts';
import { parseAlgorithm, parseChecksumType } from '../checksum-headers.ts';
import { parsePrecondition } from '../conditions.ts';
import { buildCipherHeaders, createObjectCipher } from '../encryption-headers.ts';
import { buildAbortHeaders, parseObjectHeaders, parseStorageClass } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';

export async function createMultipartUpload(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const headers = await parseObjectHeaders(request, authz, bucket);
  const precondition = parsePrecondition(request);
  const algorithm = parseAlgorithm(request.header('x-amz-checksum-algorithm'));
  const type = resolveChecksumType(parseChecksumType(request), algorithm);
  const cipher = await createObjectCipher(request, authz, bucket);
  const encryption = cipher === null ? null : JSON.stringify(cipher.encryption);
  const upload = await request.store.uploads.create({
    bucket: bucket.name,
    // `bucketMs` is the stored name for the bucket's creation time, which distinguishes a re-created bucket.
    bucketMs: bucket.createdMs,
    key: authz.key ?? '',
    owner: getAttribute(headers, 'owner') ?? request.user,
    contentType: headers.contentType,
    meta: [...headers.meta, ...encodeAttributes({ encryption })],
    storageClass: parseStorageClass(request),
    conditionHeaders: pickConditionHeaders(request),
    checksum: algorithm === null ? null : { algorithm, type },
    ...(precondition !== null && { precondition }),
  });
  const checksumHeaders =
    algorithm === null ? [] : ['x-amz-checksum-algorithm', algorithm, 'x-amz-checksum-type', type];
  request.respondXml(
    [
      'InitiateMultipartUploadResult',
      [
        ['Bucket', bucket.name],
        ['Key', authz.key ?? ''],
        ['UploadId', upload.id],
      ],
    ],
    [...checksumHeaders, ...buildCipherHeaders(cipher), ...buildAbortHeaders(request, bucket, upload)],
  );
}

/**
 * Returns the requested checksum type, or the algorithm's default.
 *
 * @throws S3Error InvalidRequest if the algorithm does not support the requested type.
 */
function resolveChecksumType(requestedType: ChecksumType | null, algorithm: ChecksumAlgorithm | null): ChecksumType {
  if (requestedType === null) return algorithm === 'CRC64NVME' ? 'FULL_OBJECT' : 'COMPOSITE';
  if (algorithm === null) throw new S3Error('InvalidRequest', 'x-amz-checksum-type requires x-amz-checksum-algorithm.');
  if (requestedType === 'COMPOSITE' ? algorithm === 'CRC64NVME' : !isCrc(algorithm))
    throw new S3Error(
      'InvalidRequest',
      `The ${requestedType} checksum type cannot be used with the ${algorithm} algorithm.`,
    );
  return requestedType;
}
