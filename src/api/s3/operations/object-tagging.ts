import type { Permit } from '../../../model/access/decision.ts';
import { tagsOf, tagsText } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { versionIdOf } from '../../../model/objects/versions.ts';
import { versionHeader } from '../object-headers.ts';
import { findVersion, readSubresource, reauthorize, updateAttributes } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';
import { checkTags, encodeTagQuery, parseTagging, taggingDocument, TAGS_HEADER } from '../tag-document.ts';

export async function getObjectTagging(request: S3Request, authz: Permit, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, authz);
  const version = versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record));
  request.answerXml(taggingDocument(tagsOf(record)), version);
}

export async function putObjectTagging(request: S3Request, authz: Permit, bucket: Bucket): Promise<void> {
  const tags = parseTagging(await readSubresource(request, 'Tagging'));
  checkTags(tags);
  const finalAuthz = await reauthorize(request.withHeader(TAGS_HEADER, encodeTagQuery(tags)), authz, bucket);
  await updateAttributes(request, finalAuthz, bucket, () => ({ tags: tagsText(tags) }));
}

export async function deleteObjectTagging(request: S3Request, authz: Permit, bucket: Bucket): Promise<void> {
  await updateAttributes(request, authz, bucket, () => ({ tags: null }), 204);
}
