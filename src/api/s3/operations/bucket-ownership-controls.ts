import { OBJECT_OWNERSHIPS, type Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { checkOwnership, mayEnableAcls } from '../acl-document.ts';
import { createGetHandler, readConfiguration, updateConfiguration } from '../bucket-configuration.ts';
import type { ResourceHandler, S3Request } from '../s3-request.ts';

export const getBucketOwnershipControls = createGetHandler(
  ({ ownership }) => (ownership === null ? null : ['OwnershipControls', [['Rule', [['ObjectOwnership', ownership]]]]]),
  ['OwnershipControlsNotFoundError', 'The bucket ownership controls were not found'],
);

export const putBucketOwnershipControls: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'OwnershipControls');
  const ownership = root.requireChild('Rule').childEnum('ObjectOwnership', OBJECT_OWNERSHIPS);
  if (ownership !== 'BucketOwnerEnforced') await authorizeAcls(request, bucket);
  await updateConfiguration(request, bucket, ({ acl, owner }) => {
    checkOwnership(ownership, acl, owner);
    return { ownership };
  });
};

export const deleteBucketOwnershipControls: ResourceHandler = async (request, _authz, bucket) => {
  await authorizeAcls(request, bucket);
  await updateConfiguration(request, bucket, () => ({ ownership: null }), 204);
};

async function authorizeAcls(request: S3Request, { owner }: Bucket): Promise<void> {
  if (!(await mayEnableAcls(request, owner)))
    throw new S3Error(
      'AccessDenied',
      "After a conversion from MinIO, only an administrator or the bucket's owner can enable ACLs.",
    );
}
