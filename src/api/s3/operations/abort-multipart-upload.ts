import type { Authorization } from '../../../iam/access/decision.ts';
import { S3Error } from '../../http/s3-error.ts';
import { parseHttpDate } from '../../http/http-date.ts';
import { BULK_WRITE_BYTES } from '../../http/request-memory.ts';
import { getUploadId } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';

export async function abortMultipartUpload(request: S3Request, authz: Authorization): Promise<void> {
  const { uploads } = request.store;
  const initiatedHeader = request.header('x-amz-if-match-initiated-time');
  const expectedMs = initiatedHeader === null ? null : parseHttpDate(initiatedHeader);
  if (initiatedHeader !== null && expectedMs === null)
    throw new S3Error('InvalidArgument', 'x-amz-if-match-initiated-time must be an HTTP date.');
  await request.context.memory.reserve(BULK_WRITE_BYTES);
  const upload = await uploads.get(authz, getUploadId(request));
  // The initiation time never changes, so this check cannot race with the abort.
  if (expectedMs !== null && Math.floor(upload.initiatedMs / 1000) * 1000 !== expectedMs)
    throw new S3Error('PreconditionFailed', 'The multipart upload was initiated at a different time.');
  await uploads.abort(upload);
  request.respond(204);
}
