import type { Authorization } from '../../../model/access/decision.ts';
import { getTags, encodeTags } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { getVersionId } from '../../../model/objects/versions.ts';
import { buildVersionHeader } from '../object-headers.ts';
import { findVersion, readSubresource, reauthorize, updateAttributes } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';
import { checkTags, encodeTagQuery, parseTagging, buildTaggingDocument, TAGS_HEADER } from '../tag-document.ts';

export async function getObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, authz);
  const version = buildVersionHeader(bucket.versioning === 'off' ? null : getVersionId(record));
  request.respondXml(buildTaggingDocument(getTags(record)), version);
}

export async function putObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const tags = parseTagging(await readSubresource(request, 'Tagging'));
  checkTags(tags);
  const finalAuthz = await reauthorize(request.withHeader(TAGS_HEADER, encodeTagQuery(tags)), authz, bucket);
  await updateAttributes(request, finalAuthz, bucket, () => ({ tags: encodeTags(tags) }));
}

export async function deleteObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  await updateAttributes(request, authz, bucket, () => ({ tags: null }), 204);
}
