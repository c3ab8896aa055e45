import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { buildVersionHeader } from '../object-headers.ts';
import {
  findRequestedVersion,
  parseRequestedVersionId,
  readSubresource,
  reauthorize,
  updateProtection,
} from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';
import { checkTags, encodeTagQuery, parseTagging, buildTaggingDocument, TAGS_HEADER } from '../tag-document.ts';

export async function getObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { id, protection } = await findRequestedVersion(request, authz);
  request.respondXml(buildTaggingDocument(protection.tags), buildVersionHeader(bucket, id));
}

export async function putObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const tags = parseTagging(await readSubresource(request, 'Tagging'));
  checkTags(tags);
  const finalAuthz = await reauthorize(request.withHeader(TAGS_HEADER, encodeTagQuery(tags)), authz, bucket);
  if (tags.length === 0) {
    const versionId = parseRequestedVersionId(request);
    const action = versionId === null ? 's3:DeleteObjectTagging' : 's3:DeleteObjectVersionTagging';
    await request.authorize(action, bucket, request.key, versionId, { mode: 'unless-denied' });
  }
  // Policies and lifecycle rules match tags, so any change can revoke access or make the object expire.
  await updateProtection(request, finalAuthz, bucket, {
    event: 'ObjectTagging:Put',
    freesSpace: true,
    change: () => ({ tags }),
  });
}

export async function deleteObjectTagging(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const update = { event: 'ObjectTagging:Delete', freesSpace: true, change: () => ({ tags: [] }) } as const;
  await updateProtection(request, authz, bucket, update, 204);
}
