import { rejectMinioTargetCheck } from '../minio-replication.ts';
import type { S3Request } from '../s3-request.ts';

export function headBucket(request: S3Request): Promise<void> {
  rejectMinioTargetCheck(request.bucket, request.req.headers, request.context.log);
  request.respond(200, ['x-amz-bucket-region', request.region]);
  return Promise.resolve();
}
