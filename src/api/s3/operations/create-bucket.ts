import { ModelError } from '../../../common/domain/errors/model-error.ts';
import { isPrivateAcl } from '../../../iam/access/acl.ts';
import type { Action } from '../../../iam/access/actions.ts';
import { getNewBucketOwner, isAdmin } from '../../../iam/access/principal.ts';
import { OBJECT_OWNERSHIPS } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { checkOwnership, hasAclHeaders, mayEnableAcls, parseAclHeaders, removeIgnoredGrants } from '../acl-document.ts';
import { accessDenied, type S3Request } from '../s3-request.ts';
import { checkTags, MAX_BUCKET_TAGS, parseTags } from '../tag-document.ts';
import { parseXml } from '../xml.ts';

const MAX_CONFIGURATION_BYTES = 64 * 1024;

export async function createBucket(request: S3Request): Promise<void> {
  const { bucket, store, principal } = request;
  const body = await request.readBody(MAX_CONFIGURATION_BYTES);
  const configuration = body.length === 0 ? null : parseXml(body, 'CreateBucketConfiguration');
  const location = configuration?.childText('LocationConstraint') ?? null;
  if (location !== null && location !== '' && !/^[\w-]{1,64}$/.test(location))
    throw new S3Error('InvalidLocationConstraint', 'The specified location-constraint is not valid');
  const owner = getNewBucketOwner(principal);
  // MinIO ignores both kinds of header.
  const ownershipHeader = (await mayEnableAcls(request, owner)) ? request.header('x-amz-object-ownership') : null;
  const ignoresAcl = ownershipHeader === null && (await store.buckets.minioConversion.isConverted());
  const requestedAcl = hasAclHeaders(request) && !ignoresAcl ? await parseAclHeaders(request, owner, owner) : null;
  const acl = requestedAcl && removeIgnoredGrants(requestedAcl, await store.buckets.getDefaults(owner));
  const ownership =
    ownershipHeader === null ? null : OBJECT_OWNERSHIPS.find((candidate) => candidate === ownershipHeader);
  if (ownership === undefined)
    throw new S3Error('InvalidArgument', `Invalid ObjectOwnership: ${ownershipHeader ?? ''}`);
  checkOwnership(ownership ?? null, requestedAcl, owner);
  const hasObjectLock = request.parseFlag('x-amz-bucket-object-lock-enabled');
  if ((request.header('x-amz-bucket-namespace') ?? 'global') !== 'global')
    throw new S3Error('NotImplemented', 'Only the global bucket namespace is supported.');
  const tags = configuration?.children.filter(({ name }) => name === 'Tags').flatMap(parseTags) ?? [];
  checkTags(tags, MAX_BUCKET_TAGS);
  if (acl !== null && !isPrivateAcl(acl, owner)) authorizeSettings(request, 's3:PutBucketAcl');
  if (ownership !== null) authorizeSettings(request, 's3:PutBucketOwnershipControls');
  if (hasObjectLock) authorizeSettings(request, 's3:PutBucketVersioning', 's3:PutBucketObjectLockConfiguration');
  if (tags.length > 0) authorizeSettings(request, 's3:PutBucketTagging');
  try {
    await store.buckets.create(
      bucket,
      {
        owner,
        acl,
        tags,
        location: location === '' ? null : location,
        ...(ownership !== null && { ownership }),
        ...(hasObjectLock && { versioning: 'enabled', objectLock: { default: null } }),
      },
      isAdmin(principal),
    );
  } catch (error) {
    // As on AWS, re-creating one's own bucket succeeds only in us-east-1.
    const isAlreadyOwned = error instanceof ModelError && error.code === 'BucketAlreadyOwnedByYou';
    if (!isAlreadyOwned || store.getS3Defaults().rejectsExistingBucket) throw error;
    if (hasObjectLock || !['', 'us-east-1'].includes(location ?? '')) throw error;
    const existing = await store.buckets.get(bucket);
    // The existing bucket is not modified, so fail if the request has tags or a different object ownership.
    if (tags.length > 0 || (ownership ?? existing.ownership) !== existing.ownership) throw error;
    if (acl !== null || existing.acl !== null)
      throw new S3Error('BucketAlreadyExists', 'The bucket already exists with a different ACL.');
  }
  request.respond(200, ['location', `/${bucket}`]);
}

/**
 * An initial setting needs the same permission as a later change. Source: [S3] CreateBucket, "Permissions".
 *
 * @throws S3Error AccessDenied.
 */
function authorizeSettings(request: S3Request, ...actions: readonly Action[]): void {
  const { store, principal, conditionValues, bucket, context } = request;
  for (const action of actions) {
    if (store.authorizer.isAllowedOnNewBucket({ principal, action, conditionValues }, bucket)) continue;
    context.audit?.recordDecision(false, action);
    throw accessDenied();
  }
}
