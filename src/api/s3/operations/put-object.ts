import type { Authorization } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { authorizePrecondition } from '../authorization.ts';
import { buildChecksumHeaders, parseExpectedChecksum } from '../checksum-headers.ts';
import { parseWritePrecondition } from '../conditions.ts';
import { parseEncryptionRequest } from '../encryption-headers.ts';
import { buildNewVersionHeaders, parseObjectHeaders } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';
import { withUploadBody } from '../upload-body.ts';

/** The S3 limit for a single PUT. Larger objects require a multipart upload. */
export const MAX_PUT_BYTES = 5 * 2 ** 30;

export async function putObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const precondition = parseWritePrecondition(request);
  await authorizePrecondition(request, authz, bucket, precondition);
  const { metadata, protection } = await parseObjectHeaders(request, authz, bucket);
  const encryption = parseEncryptionRequest(request);
  const { isClientWaiting } = request.exchange;
  const result = await withUploadBody(request, MAX_PUT_BYTES, parseExpectedChecksum(request, null), (body) =>
    request.store.objects.put(authz, { body, metadata, protection, encryption, precondition, isClientWaiting }),
  );
  if (result === null) return;
  const { etag, checksum } = result.version.content;
  request.respond(200, [
    'etag',
    `"${etag}"`,
    ...buildChecksumHeaders(checksum),
    ...buildNewVersionHeaders(request, bucket, result.version),
  ]);
}
