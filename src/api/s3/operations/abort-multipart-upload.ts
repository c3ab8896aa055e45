import { isDataLost } from '../../../common/domain/registers/lost-record.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { parseHttpDate } from '../../http/request/http-date.ts';
import { BULK_WRITE_BYTES } from '../../http/admission/request-memory.ts';
import { getUploadId } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';

export async function abortMultipartUpload(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { uploads } = request.store;
  const initiatedHeader = request.header('x-amz-if-match-initiated-time');
  const expectedMs = initiatedHeader === null ? null : parseHttpDate(initiatedHeader);
  if (initiatedHeader !== null && expectedMs === null)
    throw new S3Error('InvalidArgument', 'x-amz-if-match-initiated-time must be an HTTP date.');
  await request.context.memory.reserve(BULK_WRITE_BYTES);
  const id = getUploadId(request);
  const upload = await uploads.get(authz, id).catch((error: unknown) => {
    if (expectedMs === null && isDataLost(error)) return null;
    throw error;
  });
  // The initiation time never changes, so this check cannot race with the abort.
  if (upload !== null && expectedMs !== null && Math.floor(upload.initiatedMs / 1000) * 1000 !== expectedMs)
    throw new S3Error('PreconditionFailed', 'The multipart upload was initiated at a different time.');
  await (upload === null ? uploads.abortLost({ name: authz.name, id }, bucket) : uploads.abort(upload));
  request.respond(204);
}
