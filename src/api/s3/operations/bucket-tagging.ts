import {
  createDeleteHandler,
  createGetHandler,
  readConfiguration,
  updateConfiguration,
  createSizeLimitedChange,
} from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';
import { checkTags, MAX_BUCKET_TAGS, parseTagging, buildTaggingDocument } from '../tag-document.ts';

export const getBucketTagging = createGetHandler(
  ({ tags }) => (tags.length === 0 ? null : buildTaggingDocument(tags)),
  ['NoSuchTagSet', 'The TagSet does not exist'],
);

export const putBucketTagging: ResourceHandler = async (request, _authz, bucket) => {
  const tags = parseTagging(await readConfiguration(request, 'Tagging'));
  checkTags(tags, MAX_BUCKET_TAGS);
  await updateConfiguration(request, bucket, createSizeLimitedChange({ tags }));
};

export const deleteBucketTagging = createDeleteHandler({ tags: [] });
