import type { Authorization } from '../../../model/access/decision.ts';
import { getAttribute } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { hasLegalHold } from '../../../model/objects/object-lock.ts';
import { S3Error } from '../../http/s3-error.ts';
import { findVersion, readSubresource, reauthorize, requireObjectLock, updateAttributes } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectLegalHold(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const { record } = await findVersion(request, authz);
  if (getAttribute(record, 'legal-hold') === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.respondXml(['LegalHold', [['Status', hasLegalHold(record) ? 'ON' : 'OFF']]]);
}

export async function putObjectLegalHold(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const status = (await readSubresource(request, 'LegalHold')).childEnum('Status', ['ON', 'OFF']);
  requireObjectLock(bucket);
  const finalAuthz = await reauthorize(request.withHeader('x-amz-object-lock-legal-hold', status), authz, bucket);
  await updateAttributes(request, finalAuthz, bucket, () => ({ 'legal-hold': status }));
}
