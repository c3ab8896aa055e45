/** Authorizes and audits a rewind. Each key needs the permissions of the equivalent CopyObject or DeleteObject. */
import * as z from 'zod';
import type { RewindPageJson } from '../../common/domain/http/bucket-types.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError, ERRORS } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_NAME_BYTES } from '../../common/domain/limits.ts';
import { isOutcomeUnknown } from '../../common/domain/registers/register-update.ts';
import { RewindBucket, StartRewind } from '../../common/operations/buckets.ts';
import { keyText } from '../../common/operations/inputs.ts';
import type { ValidInput } from '../../common/operations/operation.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';
import { isPrivateAcl, isPublicAcl } from '../../iam/access/acl.ts';
import type { Action } from '../../iam/access/actions.ts';
import type { ConditionValues } from '../../iam/access/condition-keys.ts';
import { formatName, type Authorization } from '../../iam/access/decision.ts';
import { listNamedFolders } from '../../iam/access/visibility.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import type { AccessQuery } from '../../model/objects/authorizer.ts';
import {
  REWIND_PAGE_VERSIONS,
  type RewindResult,
  type RewindCursor,
  type RewindStart,
} from '../../model/objects/rewind.ts';
import type { ObjectVersion } from '../../model/records/object-version.ts';
import { createConditionValues } from '../http/auth/condition-values.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { authorizeAction, describeCaller } from '../http/auth/gate.ts';
import { invalidRequest, parseJsonBody } from '../http/routing/json-requests.ts';
import { toDhtError } from '../http/errors/problem.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { BULK_WRITE_BYTES, estimateListingBytes, estimatePolicyBytes } from '../http/admission/request-memory.ts';
import { describeStoredEncryption } from '../s3/encryption-headers.ts';
import { createS3ConditionValues } from '../s3/s3-request.ts';
import { encodeTagQuery, TAGS_HEADER } from '../s3/tag-document.ts';

const MAX_CHECKED_FOLDERS = 50;
/** Limits policy evaluation for all folders together to about 50 ms. */
const MAX_FOLDER_POLICY_STEPS = 20_000_000;
const ACL_CONDITION_KEYS = /^s3:x-amz-(?:acl|grant-)/;
const CURSOR = z.strictObject({
  key: keyText(MAX_OBJECT_NAME_BYTES),
  versionId: keyText(MAX_OBJECT_NAME_BYTES).nullable(),
  prev: z.hex().length(22).nullable(),
  prevModifiedMs: z.number().optional(),
});

export function implementRewind({ store }: { readonly store: ObjectModel }): Implementation[] {
  return [
    implement(StartRewind, async ({ bucket: name, body: { prefix, to } }, context) => {
      const { bucket } = await authorizeListing(store, context, name, prefix, to);
      if (!(await runInSlice(context.clock, () => mayWrite(store, context, bucket, prefix), context.client.key))) {
        context.audit?.recordDecision(false, 's3:PutObject');
        throw new DhtError('DHT_ERR_FORBIDDEN', 'Access denied: requires write permission under the prefix.');
      }
      const { startedMs, generation } = await store.rewinds.start(bucket);
      return { id: `${startedMs}-${generation}`, started: new Date(startedMs).toISOString() };
    }),
    implement(RewindBucket, (input, context) => rewindPage(store, context, input)),
  ];
}

async function rewindPage(
  store: ObjectModel,
  context: RequestContext,
  { bucket: name, body: { prefix, to, id, deleteNewer, isWholeName, cursor } }: ValidInput<typeof RewindBucket>,
): Promise<RewindPageJson> {
  const { bucket, authz } = await authorizeListing(store, context, name, prefix, to);
  const start = id === null ? null : parseId(id, bucket);
  const policyBytes = estimatePolicyBytes(context.identity.principal, bucket.policy);
  await context.memory.reserve(estimateListingBytes(REWIND_PAGE_VERSIONS) + BULK_WRITE_BYTES + policyBytes);
  const { results, next } = await store.rewinds.runPage(authz, {
    prefix,
    isWholeName,
    toMs: Date.parse(to),
    start,
    deletesNewer: deleteNewer,
    cursor: cursor === null ? null : parseCursor(cursor, prefix),
    authorize: (latest, key, source) => authorizeKey(store, context, latest, key, source),
    pace: () => context.pace().then(() => context.accessChecks.recheckIfDue()),
    ...(start !== null && { onResult: (result: RewindResult) => auditKey(context, result) }),
    isClientWaiting: context.isClientWaiting,
  });
  const keys = results.flatMap(({ key, outcome, versionId, error }) => {
    const failure = error && toDhtError(error);
    const problem = failure && { code: failure.code, detail: context.redactDetail(failure.code, failure.message) };
    return outcome === 'unchanged' ? [] : [{ key, outcome, versionId, ...(problem && { error: problem }) }];
  });
  const nextCursor = next && Buffer.from(JSON.stringify(next)).toString('base64url');
  return { keys, unchanged: results.length - keys.length, cursor: nextCursor };
}

/** A report reveals what ListObjectVersions would with the same prefix, so it needs the same permission. */
async function authorizeListing(
  store: ObjectModel,
  context: RequestContext,
  name: string,
  prefix: string,
  to: string,
): Promise<{ readonly bucket: Bucket; readonly authz: Authorization }> {
  context.audit?.set({ key: prefix || null, change: `to ${to}` });
  const values = { 's3:prefix': prefix, 's3:max-keys': String(REWIND_PAGE_VERSIONS) };
  const { bucket, authz } = await authorizeAction(store, context, 's3:ListBucketVersions', name, values);
  if (Date.parse(to) > store.clusterTime.getTimestamp()) throw invalidRequest('to: The time is in the future.');
  return { bucket: assertDefined(bucket, 'bucket'), authz };
}

/** Starting a rewind rewrites the bucket's record, which a caller who can only read must not cause. */
function mayWrite({ authorizer }: ObjectModel, context: RequestContext, bucket: Bucket, prefix: string): boolean {
  const caller = describeCaller(context);
  const { principal, conditionValues } = caller;
  const folders = principal.kind === 'user' ? listNamedFolders(principal, bucket.name, conditionValues) : [];
  const candidates = [prefix, ...folders.filter((folder) => folder.startsWith(prefix)).slice(0, MAX_CHECKED_FOLDERS)];
  // Conditions on the new object are decided for each key.
  const query = {
    principal,
    conditionValues: createConditionValues(context, () => undefined),
    sharedBudget: { steps: MAX_FOLDER_POLICY_STEPS },
  };
  return candidates.some(
    (key) => authorizer.filterAllowed(query, bucket, key, ['s3:PutObject', 's3:DeleteObject']).length > 0,
  );
}

async function authorizeKey(
  { authorizer }: ObjectModel,
  context: RequestContext,
  bucket: Bucket,
  key: string,
  source: ObjectVersion | null,
): Promise<Authorization | null> {
  const caller = describeCaller(context);
  if (source === null) return await authorizer.authorize({ ...caller, action: 's3:DeleteObject' }, bucket, key);
  const { tags, owner } = source.protection;
  const acl = (bucket.access.hasAcls ? source.protection.acl : null) ?? [];
  if (bucket.access.publicAccessBlock?.blockPublicAcls === true && isPublicAcl(acl)) return null;
  const isShared = !isPrivateAcl(acl, owner ?? bucket.owner, bucket.owner);
  const reads: Action[] = tags.length > 0 ? ['s3:GetObjectVersionTagging'] : [];
  const read: AccessQuery = {
    ...caller,
    action: 's3:GetObjectVersion',
    effects: reads,
    minioAction: 's3:GetObject',
    versionId: source.id,
  };
  const mayRead = (): boolean => authorizer.authorizeVersion(read, bucket, key, source) !== null;
  if (!(await runInSlice(context.clock, mayRead, context.client.key))) return null;
  const copyValues = describeCopy(formatName(bucket.name, key), source);
  // The headers that set the ACL are not stored, so a condition on them cannot be shown to hold.
  const getValues: ConditionValues = (name) =>
    isShared && ACL_CONDITION_KEYS.test(name) ? undefined : copyValues(name);
  const write = { ...caller, conditionValues: createConditionValues(context, getValues) };
  const isAllowed = async (action: Action): Promise<boolean> =>
    (await authorizer.authorize({ ...write, action, mode: 'upload-option' }, bucket, key)) !== null;
  if (tags.length > 0 && !(await isAllowed('s3:PutObjectTagging'))) return null;
  if (isShared && !(await isAllowed('s3:PutObjectAcl'))) return null;
  return await authorizer.authorize({ ...write, action: 's3:PutObject' }, bucket, key);
}

/** Returns the condition values of the CopyObject request that would create the same version. */
function describeCopy(name: string, { content, metadata, protection }: ObjectVersion): ConditionValues {
  const headers: Readonly<Record<string, string | undefined>> = {
    ...describeStoredEncryption(content.encryption),
    [TAGS_HEADER]: encodeTagQuery(protection.tags),
    'x-amz-copy-source': encodeURIComponent(name),
    'x-amz-metadata-directive': 'COPY',
    'x-amz-storage-class': metadata.headers['storage-class'],
    'x-amz-website-redirect-location': metadata.headers['website-redirect-location'],
  };
  return createS3ConditionValues({ header: (header) => headers[header] ?? null, query: new Map() }, () => 0);
}

function auditKey({ audit, requestId }: RequestContext, result: RewindResult): void {
  const { key, outcome, versionId: sourceVersionId, createdVersionId, error } = result;
  if (outcome === 'denied') return audit?.finishItem({ key, action: null }, false, { requestId, status: 403 });
  if (error !== undefined) {
    const { code } = toDhtError(error);
    const failure = { requestId, status: ERRORS[code].status, error: code };
    const applied = isOutcomeUnknown(code) ? 'unknown' : 'not-applied';
    return audit?.finishItem({ key, action: null, sourceVersionId }, true, { ...failure, outcome: applied });
  }
  if (createdVersionId === undefined) return;
  const fields =
    outcome === 'deleted'
      ? { action: 's3:DeleteObject', deleteMarker: true }
      : { action: 's3:PutObject', sourceVersionId };
  audit?.finishItem({ key, createdVersionId, ...fields }, true, { requestId, status: 200 });
}

/** A forged ID gains nothing: each key is authorized, and the caller could start another rewind. */
function parseId(id: string, bucket: Bucket): RewindStart {
  const [startedMs = '', generation = ''] = id.split('-');
  if (generation >= bucket.generation) throw invalidRequest('id: No rewind of this bucket has this ID.');
  return { startedMs: Number(startedMs), generation };
}

function parseCursor(text: string, prefix: string): RewindCursor {
  const { data } = CURSOR.safeParse(parseJsonBody(Buffer.from(text, 'base64url')));
  // The cursor's key is rewound too, so it must be one that the caller may list.
  if (data?.key.startsWith(prefix) !== true) throw invalidRequest('cursor: The cursor is invalid.');
  return data;
}
