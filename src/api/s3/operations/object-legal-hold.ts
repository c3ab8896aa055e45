import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import {
  findRequestedVersion,
  readSubresource,
  reauthorize,
  requireObjectLock,
  updateProtection,
} from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectLegalHold(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const { legalHold } = (await findRequestedVersion(request, authz)).protection;
  if (legalHold === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.respondXml(['LegalHold', [['Status', legalHold]]]);
}

export async function putObjectLegalHold(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const status = (await readSubresource(request, 'LegalHold')).childEnum('Status', ['ON', 'OFF']);
  requireObjectLock(bucket);
  const finalAuthz = await reauthorize(request.withHeader('x-amz-object-lock-legal-hold', status), authz, bucket);
  await updateProtection(request, finalAuthz, bucket, {
    event: 'ObjectLegalHold:Put',
    freesSpace: status === 'OFF',
    change: () => ({ legalHold: status }),
  });
}
