import type { WriteCondition } from '../../../common/domain/object-operation.ts';
import type { Authorization } from '../../../model/access/decision.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { toS3WriteError } from '../../../model/objects/failures.ts';
import { isLocked } from '../../../model/objects/object-lock.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { NULL_VERSION } from '../../../model/objects/versions.ts';
import { parseDeleteCondition } from '../conditions.ts';
import { buildVersionHeader } from '../object-headers.ts';
import { parseVersionId } from '../object-version.ts';
import type { S3Request } from '../s3-request.ts';

export async function deleteObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const versionId = parseVersionId(request);
  const result = await deleteObjectOrVersion(request, authz, bucket, {
    versionId,
    condition: parseDeleteCondition(request.header),
  });
  const headers: string[] = [];
  if (result.isMarker) headers.push('x-amz-delete-marker', 'true');
  request.respond(204, [...headers, ...buildVersionHeader(result.versionId)]);
}

export interface DeleteResult {
  /** The ID of the deleted version or of the new delete marker, if any. */
  readonly versionId: string | null;
  readonly isMarker: boolean;
}

export async function deleteObjectOrVersion(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  { versionId, condition }: { readonly versionId: string | null; readonly condition: WriteCondition },
): Promise<DeleteResult> {
  const { store, exchange } = request;
  if (versionId === null) {
    const outcome = await store.objects.delete(authz, {
      condition,
      opId: null,
      isClientWaiting: exchange.isClientWaiting,
    });
    // A conditional delete of a missing object succeeds.
    if (outcome.kind === 'precondition-failed' && outcome.current === null) return { versionId: null, isMarker: false };
    if (outcome.kind !== 'deleted') throw toS3WriteError(outcome);
    const { marker = null } = outcome;
    return { versionId: marker, isMarker: marker !== null };
  }
  const bypassesGovernance = request.parseFlag('x-amz-bypass-governance-retention');
  if (bypassesGovernance) await request.authorize('s3:BypassGovernanceRetention', bucket, authz.key, versionId);
  const now = exchange.wallNow();
  const mayDelete = (record: FoundObject['record']): boolean => !isLocked(record, now, bypassesGovernance);
  const outcome = await store.objects.deleteVersion(authz, versionId, mayDelete, condition);
  if (outcome.kind === 'precondition-failed') throw toS3WriteError(outcome);
  if (outcome.kind === 'locked')
    throw new S3Error('AccessDenied', 'Access Denied because object protected by object lock.');
  const reportsVersionId = bucket.versioning !== 'off' || versionId !== NULL_VERSION;
  return { versionId: reportsVersionId ? versionId : null, isMarker: outcome.wasMarker };
}
