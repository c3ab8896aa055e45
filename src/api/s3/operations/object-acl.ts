import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { getObjectOwner } from '../../../model/objects/authorizer.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { buildAclDocument, checkIgnoredAcl, checkObjectAcl, parseAclRequest } from '../acl-document.ts';
import { findRequestedVersion, MAX_SUBRESOURCE_BODY_BYTES, updateProtection } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectAcl(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const version = await findRequestedVersion(request, authz);
  request.respondXml(
    await buildAclDocument(
      request,
      getObjectOwner(version, bucket),
      bucket.access.hasAcls ? version.protection.acl : null,
    ),
  );
}

export async function putObjectAcl(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const body = await request.readBody(MAX_SUBRESOURCE_BODY_BYTES);
  const version = await findRequestedVersion(request, authz);
  if (await request.store.buckets.ignoresAcls(bucket)) {
    await checkIgnoredAcl(request, body);
    return request.respond(200);
  }
  const owner = getObjectOwner(version, bucket);
  const acl = await parseAclRequest(request, body, { owner, acl: version.protection.acl }, bucket.owner);
  // Reload the bucket, because its access settings may have changed while the request body was being read.
  checkObjectAcl(request, await request.store.buckets.get(bucket.name), acl);
  await updateProtection(request, authz, bucket, {
    event: 'ObjectAcl:Put',
    freesSpace: true,
    change: (current) => {
      if (getObjectOwner(current, bucket) !== owner)
        throw new S3Error('OperationAborted', 'The object was replaced during the request.');
      // If ACLs are disabled, keep the stored ACL unchanged. It applies again when ACLs are re-enabled.
      return bucket.access.hasAcls ? { owner, acl } : {};
    },
  });
}
