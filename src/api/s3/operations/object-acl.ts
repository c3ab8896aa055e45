import type { Authorization } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { getAcl, getObjectOwner } from '../../../model/objects/authorizer.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { buildAclDocument, checkObjectAcl, parseAclRequest } from '../acl-document.ts';
import { findVersion, MAX_SUBRESOURCE_BODY_BYTES, updateAttributes } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectAcl(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, authz);
  request.respondXml(buildAclDocument(getObjectOwner(record, bucket), bucket.access.hasAcls ? getAcl(record) : null));
}

export async function putObjectAcl(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const body = await request.readBody(MAX_SUBRESOURCE_BODY_BYTES);
  const { record } = await findVersion(request, authz);
  const owner = getObjectOwner(record, bucket);
  const acl = await parseAclRequest(request, body, { owner, acl: getAcl(record) }, bucket.owner);
  // Reload the bucket, because its access settings may have changed while the request body was being read.
  checkObjectAcl(request, await request.store.buckets.get(bucket.name), acl);
  await updateAttributes(request, authz, bucket, (current) => {
    if (getObjectOwner(current, bucket) !== owner)
      throw new S3Error('OperationAborted', 'The object was replaced during the request.');
    // If ACLs are disabled, keep the stored ACL unchanged. It applies again when ACLs are re-enabled.
    return bucket.access.hasAcls ? { acl: JSON.stringify(acl) } : {};
  });
}
