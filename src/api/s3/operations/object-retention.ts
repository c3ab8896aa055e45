import type { Authorization } from '../../../model/access/decision.ts';
import type { Attributes } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { getRetention } from '../../../model/objects/object-lock.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { formatIsoDate } from '../dates.ts';
import { toRetentionAttributes } from '../object-headers.ts';
import {
  findVersion,
  parseVersionId,
  readSubresource,
  reauthorize,
  requireObjectLock,
  updateAttributes,
} from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function getObjectRetention(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const retention = getRetention((await findVersion(request, authz)).record);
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
  const now = request.exchange.wallNow();
  const mode = root.childText('Mode');
  const retainUntilDate = root.childText('RetainUntilDate');
  const isEmpty = mode === null && retainUntilDate === null;
  if (!isEmpty) root.childEnum('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const newAttributes: Attributes = isEmpty
    ? { 'retention-mode': null, 'retain-until': null }
    : toRetentionAttributes(mode ?? '', retainUntilDate ?? '', now);
  const bypassesGovernance = request.parseFlag('x-amz-bypass-governance-retention');
  const requestWithRetention = request
    .withHeader('x-amz-object-lock-mode', mode ?? '')
    .withHeader('x-amz-object-lock-retain-until-date', retainUntilDate ?? '');
  const finalAuthz = await reauthorize(requestWithRetention, authz, bucket);
  if (bypassesGovernance)
    await requestWithRetention.authorize('s3:BypassGovernanceRetention', bucket, request.key, parseVersionId(request));
  await updateAttributes(request, finalAuthz, bucket, (record) => {
    const existing = getRetention(record);
    const isExtension =
      existing !== null && mode === existing.mode && Number(newAttributes['retain-until'] ?? 0) >= existing.untilMs;
    const isExpired = existing === null || existing.untilMs <= now;
    if (!isExtension && !isExpired && !(bypassesGovernance && existing.mode === 'GOVERNANCE'))
      throw new S3Error('AccessDenied', 'An active retention period cannot be shortened or changed to another mode.');
    return newAttributes;
  });
}
