import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { S3Request } from '../s3-request.ts';

export async function deleteBucket(request: S3Request, _authz: Authorization, bucket: Bucket): Promise<void> {
  await request.store.buckets.delete(bucket);
  request.respond(204);
}
