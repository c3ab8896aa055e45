import { describeEditableClaims } from '../../../common/domain/identity/jwt-claims.ts';
import { MAX_BUCKET_POLICY_BYTES } from '../../../common/domain/limits.ts';
import { isPublicAcl } from '../../../iam/access/acl.ts';
import { isPublicPolicy, parsePolicy } from '../../../iam/access/policy.ts';
import type { Bucket, BucketSettings } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { createDeleteHandler, createGetHandler } from '../bucket-configuration.ts';
import { resolvePrincipals } from '../user-lookup.ts';
import type { ResourceHandler } from '../s3-request.ts';

export const getBucketPolicy: ResourceHandler = (request, _authz, { policy }) => {
  if (policy === null) throw new S3Error('NoSuchBucketPolicy', 'The bucket policy does not exist');
  request.respond(200, ['content-type', 'application/json'], Buffer.from(policy));
  return Promise.resolve();
};

export const putBucketPolicy: ResourceHandler = async (request, _authz, bucket) => {
  const text = (await request.readBody(MAX_BUCKET_POLICY_BYTES)).toString('utf8');
  const policy = parsePolicy(text, bucket.name);
  if (typeof policy === 'string') throw new S3Error('MalformedPolicy', policy);
  const policyPrincipalIds = await resolvePrincipals(request, policy, bucket);
  const applyPolicy = ({ publicAccessBlock }: Bucket): Partial<BucketSettings> => {
    if (publicAccessBlock?.blockPublicPolicy === true && isPublicPolicy(policy))
      throw new S3Error('AccessDenied', 'Public policies are blocked by the BlockPublicPolicy setting.');
    return { policy: text, policyPrincipalIds };
  };
  await request.store.buckets.update(bucket, applyPolicy);
  const detail = describeEditableClaims(text);
  if (detail !== null)
    request.context.log.warn('Policy depends on claims that users may edit', { bucket: bucket.name, detail });
  request.respond(204);
};

export const deleteBucketPolicy = createDeleteHandler({ policy: null, policyPrincipalIds: [] });

/** A bucket is public if its policy or its ACL grants public access. */
export const getBucketPolicyStatus = createGetHandler(({ access: { policy, acl } }) => {
  const isPublic = isPublicAcl(acl) || (policy !== null && isPublicPolicy(policy));
  return ['PolicyStatus', [['IsPublic', isPublic]]];
});
