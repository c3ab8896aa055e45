import { buildAclDocument, checkBucketAcl, checkIgnoredAcl, parseAclRequest } from '../acl-document.ts';
import { MAX_CONFIGURATION_BODY_BYTES } from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';

export const getBucketAcl: ResourceHandler = async (request, _authz, { owner, acl, access }) => {
  request.respondXml(await buildAclDocument(request, owner, access.hasAcls ? acl : null));
};

export const putBucketAcl: ResourceHandler = async (request, _authz, bucket) => {
  const body = await request.readBody(MAX_CONFIGURATION_BODY_BYTES);
  if (await request.store.buckets.ignoresAcls(bucket)) {
    await checkIgnoredAcl(request, body);
    return request.respond(200);
  }
  const acl = await parseAclRequest(request, body, bucket, bucket.owner);
  await request.store.buckets.update(bucket, (current) => {
    checkBucketAcl(request, current, acl);
    return { acl };
  });
  request.respond(200);
};
