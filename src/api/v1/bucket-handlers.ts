/** Bucket operations that have no S3 equivalent: permissions, usage, quotas, ownership and off-site copies. */
import type {
  BucketFeature,
  BucketListJson,
  BucketSummaryJson,
  QuotaJson,
  UsageJson,
} from '../../common/domain/http/bucket-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import * as operations from '../../common/operations/buckets.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';
import type { Action } from '../../iam/access/actions.ts';
import type { ConditionValues } from '../../iam/access/condition-keys.ts';
import { isPublicBucket } from '../../iam/access/decision.ts';
import { createAdminUser, hasIdentityPolicies, isAdmin, ROOT_USER, retainLimits } from '../../iam/access/principal.ts';
import { listNamedFolders } from '../../iam/access/visibility.ts';
import type { BucketReplication } from '../../services/bucket-replication/bucket-replication.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { Bucket, Usage } from '../../model/buckets/bucket.ts';
import type { ReplicationConfig } from '../../model/buckets/replication-rules.ts';
import type { UsageLookup } from '../../model/buckets/usage.ts';
import type { Identities } from '../../iam/identity/identities.ts';
import type { AccessQuery } from '../../model/objects/authorizer.ts';
import { isBuiltIn } from '../../model/records/records.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import { implement, type Implementation } from '../http/routing/dispatcher.ts';
import { checkEffects, checkRuleEffects, describeCaller } from '../http/auth/gate.ts';
import { invalidRequest } from '../http/routing/json-requests.ts';
import type { RequestContext } from '../http/request/request-context.ts';
import { BUCKET_LISTING_BYTES, estimateDocumentBytes, estimateListingBytes } from '../http/admission/request-memory.ts';
import type { Sandbox } from '../http/browser/sandbox.ts';

export interface BucketServices {
  readonly store: ObjectModel;
  readonly identities: Identities;
  readonly replication: BucketReplication;
}

type Caller = Omit<AccessQuery, 'action'>;

/** Per bucket. Each costs a policy evaluation. */
const MAX_CHECKED_FOLDERS = 50;
/** Limits policy evaluation to about 5 ms per bucket. Beyond that, actions and folders are omitted. */
const MAX_POLICY_STEPS_PER_BUCKET = 2_000_000;
/** The actions for which the console has controls. */
const OBJECT_ACTIONS: readonly Action[] = ['s3:PutObject', 's3:PutObjectTagging', 's3:DeleteObject'];
const BUCKET_ACTIONS: readonly Action[] = [
  's3:PutBucketVersioning',
  's3:PutBucketPolicy',
  's3:PutBucketObjectLockConfiguration',
  's3:PutEncryptionConfiguration',
  's3:PutReplicationConfiguration',
  's3:PutLifecycleConfiguration',
  's3:PutBucketCORS',
  's3:PutBucketNotification',
  's3:PutBucketQuota',
  's3:DeleteBucket',
];
/** Each has the action that reads its setting. */
const FEATURES: readonly (readonly [BucketFeature, Action, (bucket: Bucket) => boolean])[] = [
  ['public', 's3:GetBucketPolicyStatus', ({ access }) => isPublicBucket(access)],
  ['locked', 's3:GetBucketObjectLockConfiguration', ({ objectLock }) => objectLock !== null],
  ['versioned', 's3:GetBucketVersioning', ({ versioning }) => versioning === 'enabled'],
  ['encrypted', 's3:GetEncryptionConfiguration', ({ encryption }) => encryption !== null],
  ['replicated', 's3:GetReplicationConfiguration', ({ replication }) => replication !== null],
];
const LOST_BUCKET = {
  created: new Date(0).toISOString(),
  owner: null,
  may: [],
  folders: [''],
  used: null,
  isLost: true,
};

export function implementBucketOperations(
  { store, identities, replication }: BucketServices,
  sandbox: Sandbox,
): Implementation[] {
  return [
    implement(operations.ListBuckets, (_input, context) => listBuckets(store, context)),
    implement(operations.GetBucketPermissions, async ({ bucket: name, prefix }, context) => {
      const bucket = await store.buckets.find(name);
      // A missing bucket yields an empty list, because a 404 would reveal which buckets exist.
      if (bucket === null) return { may: [] };
      const listAllowed = (): readonly Action[] =>
        store.authorizer.filterAllowed(describeCaller(context), bucket, prefix, OBJECT_ACTIONS);
      return { may: await runInSlice(context.clock, listAllowed, context.client.key) };
    }),
    implement(operations.GetBucketUsage, async ({ bucket: name }, context) => {
      const bucket = await store.buckets.find(name);
      const mayRead = (): boolean => bucket !== null && store.authorizer.mayReadUsage(describeCaller(context), bucket);
      if (bucket === null || !(await runInSlice(context.clock, mayRead, context.client.key)))
        return { used: null, isCounting: false };
      // A count reads one page of keys and one of versions at a time.
      await context.memory.reserve(estimateListingBytes(2 * MAX_LIST_PAGE_SIZE));
      const { usage, isCounting } = await store.jobs.getCurrentUsage(bucket, context.isClientWaiting);
      return { used: toUsageJson(usage), isCounting };
    }),
    implement(operations.PutBucketOwner, async ({ bucket: name, body }, { audit }) => {
      const user = body.user === ROOT_USER ? createAdminUser(ROOT_USER) : await identities.readUser(body.user);
      if (user === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'The user does not exist.');
      audit?.set({ targetUser: user.name });
      await store.buckets.transferOwnership(await readBucket(store, name), user.id ?? user.name);
    }),
    ...implementSandbox(store, sandbox),
    ...implementQuotas(store),
    ...implementReplication(store, replication),
  ];
}

async function readBucket({ buckets }: ObjectModel, name: string): Promise<Bucket> {
  const bucket = await buckets.findUncached(name);
  if (bucket === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'The bucket does not exist.');
  return bucket;
}

function implementSandbox(store: ObjectModel, sandbox: Sandbox): Implementation[] {
  return [
    implement(operations.GetBucketSandbox, async ({ bucket }) => ({
      exemptHosts: (await readBucket(store, bucket)).sandboxExemptHosts,
    })),
    implement(operations.PutBucketSandbox, async ({ bucket, body: { exemptHosts } }, context) => {
      context.audit?.set({ exemptHosts: exemptHosts.join(',') });
      for (const host of exemptHosts) {
        const conflict = sandbox.findConflict(context, host);
        if (conflict !== null) throw new DhtError('DHT_ERR_CONFLICT', conflict);
      }
      await store.buckets.updateOnAllNodes(await readBucket(store, bucket), () => ({
        sandboxExemptHosts: exemptHosts,
      }));
    }),
  ];
}

function implementQuotas({ authorizer, buckets, jobs, quotas }: ObjectModel): Implementation[] {
  const describeQuota = async (bucket: Bucket, context: RequestContext): Promise<QuotaJson> => {
    const { bytes, objects } = bucket.quota ?? { bytes: null, objects: null };
    if (!authorizer.mayReadUsage(describeCaller(context), bucket))
      return { bytes, objects, used: null, isUsageDenied: true };
    const countNow = async (): Promise<Usage | null> => {
      await context.memory.reserve(estimateListingBytes(2 * MAX_LIST_PAGE_SIZE));
      return (await jobs.getCurrentUsage(bucket, context.isClientWaiting)).usage;
    };
    // The nodes track the writes only of buckets with a quota.
    const usage = await (bucket.quota === null ? jobs.getUsage(bucket) : quotas.estimateUsage(bucket, countNow));
    return { bytes, objects, used: toUsageJson(usage) };
  };
  return [
    implement(operations.GetBucketQuota, (_input, context, bucket) => describeQuota(bucket, context)),
    implement(operations.PutBucketQuota, async ({ body: { bytes, objects } }, context, bucket) => {
      await buckets.update(bucket, () => ({ quota: { bytes, objects } }));
      return await describeQuota(await buckets.get(bucket.name), context);
    }),
    implement(operations.DeleteBucketQuota, async (_input, _context, bucket) => {
      await buckets.update(bucket, () => ({ quota: null }));
    }),
  ];
}

function implementReplication({ buckets }: ObjectModel, replication: BucketReplication): Implementation[] {
  return [
    implement(operations.VerifyBucketReplication, ({ bucket, body }) =>
      replication.verify(bucket, body.cursor, body.deep),
    ),
    implement(operations.ListRestorableObjects, ({ bucket, body }, context) =>
      replication.restore(bucket, authorizeSource(context, body.from), (restore) =>
        restore.listMissing(body.cursor, body.allowPlaintext),
      ),
    ),
    implement(operations.RestoreReplicatedObject, ({ bucket, body }, context) => {
      context.audit?.set({ key: body.key });
      return replication.restore(bucket, authorizeSource(context, body.from), (restore) =>
        restore.step(body.key, body.allowPlaintext),
      );
    }),
    implement(operations.ResumeBucketReplication, async ({ bucket: name }, context) => {
      const bucket = await buckets.findUncached(name);
      if (bucket !== null)
        checkRuleEffects(context, name, { lifecycle: bucket.lifecycle, replication: bucket.replication });
      await replication.resume(name);
    }),
  ];
}

/** Parses TARGET/BUCKET. It can be the copy of any bucket, so a Deny of reading any bucket applies. */
function authorizeSource(context: RequestContext, from: string | null): ReplicationConfig['destination'] | null {
  if (from === null) return null;
  checkEffects({ effects: ['s3:ListBucket', 's3:GetObject'] }, context, {});
  const [target = '', bucket = ''] = from.split('/');
  if (!isBucketName(bucket)) throw invalidRequest('from: Expected TARGET/BUCKET.');
  return { target, bucket };
}

async function listBuckets(store: ObjectModel, context: RequestContext): Promise<BucketListJson> {
  const { memory, isClientWaiting } = context;
  await memory.reserve(BUCKET_LISTING_BYTES);
  const { conditionValues } = describeCaller(context);
  const principal = await runInSlice(context.clock, () => retainLimits(context.identity.principal), context.client.key);
  let allUsage: Promise<UsageLookup> | undefined;
  let resultLength = 0;
  const summarize = async (bucket: Bucket): Promise<BucketSummaryJson> => {
    if (isBuiltIn(bucket)) return { ...LOST_BUCKET, name: bucket.name };
    const caller = { principal, conditionValues, sharedBudget: { steps: MAX_POLICY_STEPS_PER_BUCKET } };
    const findUsage = store.authorizer.mayReadUsage(caller, bucket)
      ? await (allUsage ??= store.jobs.getAllUsage())
      : null;
    const summary = {
      name: bucket.name,
      created: new Date(bucket.createdMs).toISOString(),
      owner: isAdmin(principal) ? bucket.owner : null,
      // `may` (the allowed actions) and `folders` (the listable prefixes) are public field names.
      may: store.authorizer.filterAllowed(caller, bucket, null, BUCKET_ACTIONS),
      folders: findListablePrefixes(store, caller, bucket),
      used: toUsageJson(findUsage?.(bucket) ?? null),
      features: listFeatures(store, caller, bucket),
      ...(bucket.quota !== null &&
        store.authorizer.authorizeQuotaRead({ ...caller, action: 's3:GetBucketQuota' }, bucket) !== null && {
          quota: bucket.quota,
        }),
    };
    // Nothing limits the number of buckets, so the reservation grows with the result.
    resultLength += JSON.stringify(summary).length;
    await memory.reserve(estimateDocumentBytes(resultLength));
    return summary;
  };
  const buckets = await store.buckets.listFor(principal, summarize, isClientWaiting, { conditionValues });
  // Recheck access, because the listing may have taken minutes.
  if (!(await context.accessChecks.recheck()))
    throw new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
  return { buckets };
}

function listFeatures({ authorizer }: ObjectModel, caller: Caller, bucket: Bucket): BucketFeature[] {
  const isAllowed = (action: Action): boolean =>
    authorizer.authorizeVersion({ ...caller, action }, bucket, null, null) !== null;
  return FEATURES.filter(([, action, isSet]) => isSet(bucket) && isAllowed(action)).map(([name]) => name);
}

/** Returns `['']` if the caller is not restricted to particular prefixes. */
function findListablePrefixes(store: ObjectModel, caller: Caller, bucket: Bucket): readonly string[] {
  const { principal } = caller;
  const mayList = (prefix: string): boolean => {
    const values: Readonly<Record<string, string[]>> = { 's3:prefix': [prefix], 's3:delimiter': ['/'] };
    const conditionValues: ConditionValues = (key) => values[key] ?? caller.conditionValues(key);
    return store.authorizer.filterAllowed({ ...caller, conditionValues }, bucket, null, ['s3:ListBucket']).length > 0;
  };
  if (principal.kind !== 'user' || mayList('')) return [''];
  const folders = listNamedFolders(principal, bucket.name, caller.conditionValues);
  // A folder from a grant needs no check unless a policy can deny it.
  const prefixes = hasIdentityPolicies(principal) ? folders.slice(0, MAX_CHECKED_FOLDERS).filter(mayList) : folders;
  return prefixes.length === 0 ? [''] : prefixes;
}

export function toUsageJson(usage: Usage | null): UsageJson | null {
  return usage && { bytes: usage.bytes, objects: usage.objects, counted: new Date(usage.countedMs).toISOString() };
}
