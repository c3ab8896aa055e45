import type { S3Request } from '../s3-request.ts';

export function headBucket(request: S3Request): Promise<void> {
  request.respond(200, ['x-amz-bucket-region', request.region]);
  return Promise.resolve();
}
