import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { isCrc, type ChecksumAlgorithm, type ChecksumType } from '../../../model/records/checksums.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { pickConditionHeaders } from '../authorization.ts';
import { parseAlgorithm, parseChecksumType } from '../checksum-headers.ts';
import { parseEtagCondition } from '../conditions.ts';
import { buildEncryptionHeaders, parseEncryptionRequest } from '../encryption-headers.ts';
import { buildAbortHeaders, parseObjectHeaders } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';

export async function createMultipartUpload(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { metadata, protection } = await parseObjectHeaders(request, authz, bucket);
  const precondition = parseEtagCondition(request);
  const algorithm = parseAlgorithm(request.header('x-amz-checksum-algorithm'));
  const type = resolveChecksumType(parseChecksumType(request), algorithm);
  const upload = await request.store.uploads.create(authz, {
    owner: protection.owner ?? bucket.owner,
    metadata,
    protection,
    encryption: parseEncryptionRequest(request),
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
        ['Key', upload.key],
        ['UploadId', upload.id],
      ],
    ],
    [
      ...checksumHeaders,
      ...buildEncryptionHeaders(request, upload.encryption),
      ...buildAbortHeaders(request, bucket, upload),
    ],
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
