import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { isRetentionActive, readWriteTime } from '../../../model/transaction/write-time.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { formatIsoDate } from '../dates.ts';
import { parseRetention } from '../object-headers.ts';
import {
  findRequestedVersion,
  parseRequestedVersionId,
  readSubresource,
  reauthorize,
  requireObjectLock,
  updateProtection,
} from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectRetention(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const { retention } = (await findRequestedVersion(request, authz)).protection;
  if (retention === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.respondXml([
    'Retention',
    [
      ['Mode', retention.mode],
      ['RetainUntilDate', formatIsoDate(retention.untilMs)],
    ],
  ]);
}

export async function putObjectRetention(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const root = await readSubresource(request, 'Retention');
  requireObjectLock(bucket);
  const { clusterTime } = request.store;
  const mode = root.childText('Mode');
  const retainUntilDate = root.childText('RetainUntilDate');
  const isEmpty = mode === null && retainUntilDate === null;
  if (!isEmpty) root.childEnum('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const retention = isEmpty ? null : parseRetention(mode ?? '', retainUntilDate ?? '', clusterTime.getEstimate());
  const bypassesGovernance = request.parseFlag('x-amz-bypass-governance-retention');
  const requestWithRetention = request
    .withHeader('x-amz-object-lock-mode', mode ?? '')
    .withHeader('x-amz-object-lock-retain-until-date', retainUntilDate ?? '');
  const finalAuthz = await reauthorize(requestWithRetention, authz, bucket);
  if (bypassesGovernance)
    await requestWithRetention.authorize(
      's3:BypassGovernanceRetention',
      bucket,
      request.key,
      parseRequestedVersionId(request),
    );
  await updateProtection(request, finalAuthz, bucket, {
    event: 'ObjectRetention:Put',
    // Only a bypass can shorten an active retention period.
    freesSpace: bypassesGovernance,
    change: ({ protection: { retention: existing } }) => {
      const isExtension =
        retention !== null && retention.mode === existing?.mode && retention.untilMs >= existing.untilMs;
      const isAllowed = existing === null || isExtension || (bypassesGovernance && existing.mode === 'GOVERNANCE');
      if (!isAllowed && isRetentionActive(existing, readWriteTime(clusterTime)))
        throw new S3Error('AccessDenied', 'An active retention period cannot be shortened or changed to another mode.');
      return { retention };
    },
  });
}
