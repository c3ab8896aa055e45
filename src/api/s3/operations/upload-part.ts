import type { Authorization } from '../../../iam/access/decision.ts';
import { MAX_PART_BYTES } from '../../../model/uploads/uploads.ts';
import { buildChecksumHeaders, parseExpectedChecksum } from '../checksum-headers.ts';
import { buildEncryptionHeaders, parseCustomerKey } from '../encryption-headers.ts';
import { checkUploadProtection, getUploadId, parsePartNumber } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';
import { withUploadBody } from '../upload-body.ts';

export async function uploadPart(request: S3Request, authz: Authorization): Promise<void> {
  const partNumber = parsePartNumber(request);
  const { uploads, uploadActivity } = request.store;
  const upload = await uploads.get(authz, getUploadId(request));
  checkUploadProtection(request, upload);
  const options = { customerKey: parseCustomerKey(request), isClientWaiting: request.context.isClientWaiting };
  const expected = parseExpectedChecksum(request, upload.checksum?.algorithm ?? null);
  // A small body is received before `putPart` is called.
  const part = await uploadActivity.run(upload, () =>
    withUploadBody(request, MAX_PART_BYTES, expected, (body) =>
      uploads.putPart(upload, partNumber, { ...options, body }),
    ),
  );
  if (part === null) return;
  const headers = [...buildChecksumHeaders(part.checksum), ...buildEncryptionHeaders(request, upload.encryption)];
  request.respond(200, ['etag', `"${part.etag}"`, ...headers]);
}
