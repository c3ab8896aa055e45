import type { Permit } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { aclOf, objectOwnerOf } from '../../../model/objects/gatekeeper.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { aclDocument, checkObjectAcl, parseAclRequest } from '../acl-document.ts';
import { findVersion, MAX_SUBRESOURCE_BODY_BYTES, updateAttributes } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectAcl(request: S3Request, authz: Permit, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, authz);
  request.answerXml(aclDocument(objectOwnerOf(record, bucket), bucket.access.hasAcls ? aclOf(record) : null));
}

export async function putObjectAcl(request: S3Request, authz: Permit, bucket: Bucket): Promise<void> {
  const body = await request.body(MAX_SUBRESOURCE_BODY_BYTES);
  const { record } = await findVersion(request, authz);
  const owner = objectOwnerOf(record, bucket);
  const acl = await parseAclRequest(request, body, { owner, acl: aclOf(record) }, bucket.owner);
  // The settings may have changed while the body arrived.
  checkObjectAcl(request, await request.store.buckets.get(bucket.name), acl);
  await updateAttributes(request, authz, bucket, (current) => {
    if (objectOwnerOf(current, bucket) !== owner)
      throw new S3Error('OperationAborted', 'The object was replaced during the request.');
    // An ACL stored before ACLs were disabled applies again when they are re-enabled.
    return bucket.access.hasAcls ? { acl: JSON.stringify(acl) } : {};
  });
}
