import { OBJECT_OWNERSHIPS } from '../../../model/buckets/bucket.ts';
import { checkOwnership } from '../acl-document.ts';
import {
  createDeleteHandler,
  createGetHandler,
  readConfiguration,
  updateConfiguration,
} from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';

export const getBucketOwnershipControls = createGetHandler(
  ({ ownership }) => (ownership === null ? null : ['OwnershipControls', [['Rule', [['ObjectOwnership', ownership]]]]]),
  ['OwnershipControlsNotFoundError', 'The bucket ownership controls were not found'],
);

export const putBucketOwnershipControls: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'OwnershipControls');
  const ownership = root.requireChild('Rule').childEnum('ObjectOwnership', OBJECT_OWNERSHIPS);
  await updateConfiguration(request, bucket, ({ acl, owner }) => {
    checkOwnership(ownership, acl, owner);
    return { ownership };
  });
};

export const deleteBucketOwnershipControls = createDeleteHandler({ ownership: null });
