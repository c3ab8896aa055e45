import type { Authorization } from '../../../model/access/decision.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { parseHttpDate } from '../../http/http-date.ts';
import { getUploadId } from '../multipart-request.ts';
import type { S3Request } from '../s3-request.ts';

export async function abortMultipartUpload(request: S3Request, authz: Authorization): Promise<void> {
  const { uploads } = request.store;
  const initiatedHeader = request.header('x-amz-if-match-initiated-time');
  if (initiatedHeader !== null) {
    const initiatedMs = parseHttpDate(initiatedHeader);
    if (initiatedMs === null)
      throw new S3Error('InvalidArgument', 'x-amz-if-match-initiated-time must be an HTTP date.');
    // `begunMs` is the stored name of the initiation time. It never changes, so this check cannot race with the abort.
    const { begunMs } = await uploads.get(authz, getUploadId(request));
    if (Math.floor(begunMs / 1000) * 1000 !== initiatedMs)
      throw new S3Error('PreconditionFailed', 'The multipart upload was initiated at a different time.');
  }
  await request.exchange.runBulkWrite('parts', () => uploads.abort(authz, getUploadId(request)));
  request.respond(204);
}
