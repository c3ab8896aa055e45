import type { Permit } from '../../../model/access/decision.ts';
import { attributesMeta } from '../../../model/objects/attributes.ts';
import { failedWrite } from '../../../model/objects/failures.ts';
import { PART_BYTES_MAX } from '../../../model/objects/uploads.ts';
import { expectedChecksum } from '../checksum-headers.ts';
import { cipherHeaders } from '../encryption-headers.ts';
import { getUploadId, parsePartNumber, resolvePartCipher } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';
import { UploadBody } from '../upload-body.ts';
import { storedBodyHeaders } from './put-object.ts';

export async function uploadPart(request: S3Request, authz: Permit): Promise<void> {
  const number = parsePartNumber(request);
  const upload = await request.store.uploads.get(authz, getUploadId(request));
  const cipher = await resolvePartCipher(request, authz, upload);
  const body = UploadBody.forObject(
    request,
    PART_BYTES_MAX,
    expectedChecksum(request, upload.checksum?.algorithm ?? null),
  );
  try {
    const outcome = await request.store.uploads.putPart(upload, number, {
      contentType: '',
      meta: [],
      cipher,
      isAwaited: request.exchange.isAwaited,
      source: body,
      expectedSize: null,
      verify: body.verify,
      metaOfBody: () => attributesMeta(body.attributes()),
    });
    if (outcome.kind !== 'stored') throw body.error ?? failedWrite(outcome);
  } finally {
    body.release();
  }
  request.answer(200, [...storedBodyHeaders(body), ...cipherHeaders(cipher)]);
}
