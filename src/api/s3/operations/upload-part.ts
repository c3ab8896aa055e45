import type { Authorization } from '../../../model/access/decision.ts';
import { encodeAttributes } from '../../../model/objects/attributes.ts';
import { toS3WriteError } from '../../../model/objects/failures.ts';
import { MAX_PART_BYTES } from '../../../model/objects/multipart-uploads.ts';
import { parseExpectedChecksum } from '../checksum-headers.ts';
import { buildCipherHeaders } from '../encryption-headers.ts';
import { getUploadId, parsePartNumber, resolvePartCipher } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';
import { UploadBody } from '../upload-body.ts';
import { buildStoredBodyHeaders } from './put-object.ts';

export async function uploadPart(request: S3Request, authz: Authorization): Promise<void> {
  const partNumber = parsePartNumber(request);
  const upload = await request.store.uploads.get(authz, getUploadId(request));
  const cipher = await resolvePartCipher(request, authz, upload);
  const body = UploadBody.forObject(
    request,
    MAX_PART_BYTES,
    parseExpectedChecksum(request, upload.checksum?.algorithm ?? null),
  );
  try {
    const outcome = await request.store.uploads.putPart(upload, partNumber, {
      contentType: '',
      meta: [],
      cipher,
      isClientWaiting: request.exchange.isClientWaiting,
      source: body,
      expectedSize: null,
      verify: body.verify,
      deriveMeta: () => encodeAttributes(body.attributes()),
    });
    if (outcome.kind !== 'stored') throw body.error ?? toS3WriteError(outcome);
  } finally {
    body.release();
  }
  request.respond(200, [...buildStoredBodyHeaders(body), ...buildCipherHeaders(cipher)]);
}
