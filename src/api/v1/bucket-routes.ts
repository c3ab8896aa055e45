/**
 * Bucket routes that have no S3 equivalent: the caller's effective permissions, usage,
 * quotas and ownership transfer.
 */
import type { Request, RequestHandler, Response, Router } from 'express';
import type { z } from 'zod';
import type {
  BucketListJson,
  BucketSummaryJson,
  PermissionsJson,
  QuotaJson,
  UsageJson,
} from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { getRequiredPermission, type Action } from '../../model/access/actions.ts';
import { ADMIN_ACTIONS } from '../../model/access/decision.ts';
import type { ConditionValues } from '../../model/access/condition-keys.ts';
import { ANONYMOUS, createAdminUser, hasIdentityPolicies, isAdmin, ROOT_USER } from '../../model/access/principal.ts';
import { listNamedFolders } from '../../model/access/visibility.ts';
import type { Bucket, Usage } from '../../model/buckets/bucket.ts';
import type { UsageLookup } from '../../model/buckets/usage.ts';
import type { Identities } from '../../model/identity/identities.ts';
import type { AccessQuery } from '../../model/objects/authorizer.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import { rejectMissingCredentials, type Authenticator } from '../http/authenticator.ts';
import { requireRole } from '../http/express-app.ts';
import {
  jsonMiddleware,
  rejectUnknownParameters,
  requireStarted,
  validate,
  validateQuery,
  type JsonRequest,
} from '../http/json-requests.ts';
import type { RequestIds } from '../http/request-ids.ts';
import { createConditionValues } from '../http/condition-values.ts';
import { getAudit, getContext } from '../http/request-context.ts';
import { BUCKET_LISTING_BYTES, estimateDocumentBytes } from '../http/request-memory.ts';
import { anyObject, permissionsQuery, putOwnerBody, putQuotaBody } from '../request-schemas.ts';

export interface BucketRoutesDeps {
  /** Returns null while the node is starting. */
  readonly store: () => ObjectModel | null;
  readonly identities: () => Identities | null;
  readonly access: Authenticator;
  readonly requestIds: RequestIds;
}

type Caller = Omit<AccessQuery, 'action'>;

interface BucketRequest extends JsonRequest<unknown> {
  readonly store: ObjectModel;
  readonly caller: Caller;
}

/** Per bucket. Each costs a policy evaluation. */
const MAX_CHECKED_FOLDERS = 50;
/** The actions for which the console has controls. */
const OBJECT_ACTIONS: readonly Action[] = ['s3:PutObject', 's3:PutObjectTagging', 's3:DeleteObject'];
const BUCKET_ACTIONS: readonly Action[] = [
  's3:PutBucketVersioning',
  's3:PutBucketPolicy',
  's3:PutLifecycleConfiguration',
  's3:PutBucketCORS',
  's3:PutBucketNotification',
  's3:PutBucketQuota',
  's3:DeleteBucket',
];
/** Either action already reveals the size of the whole bucket. */
const USAGE_ACTIONS: readonly Action[] = ['s3:GetBucketQuota', 's3:ListBucketVersions'];

export function addBucketRoutes(router: Router, deps: BucketRoutesDeps): void {
  const jsonRoute = jsonMiddleware(deps.requestIds, deps.store);
  const withAuthentication =
    (handler: (request: BucketRequest) => Promise<unknown>): RequestHandler =>
    async (req: Request, res: Response) => {
      const caller = await authenticate(deps, req);
      const serve = jsonRoute({ schema: anyObject }, (store, request) => handler({ ...request, store, caller }));
      await getContext(req).runHandler(() => serve(req, res));
    };
  router.get('/v1/buckets', withAuthentication(listBuckets));
  router.get('/v1/buckets/:name/permissions', withAuthentication(getPermissions));
  router
    .route('/v1/buckets/:name/quota')
    .get(withAuthentication(getQuota))
    .put(withAuthentication(putQuota))
    .delete(withAuthentication(deleteQuota));
  router.put(
    '/v1/buckets/:name/owner',
    requireRole('admin', deps),
    jsonRoute({ schema: putOwnerBody }, (store, request) =>
      putOwner(store, requireStarted(deps.identities()), request),
    ),
  );
}

/** @throws DhtError if the credentials are missing or invalid. */
async function authenticate({ access, requestIds }: BucketRoutesDeps, req: Request): Promise<Caller> {
  getContext(req).beginAudit();
  const identity = await access.authenticate(req, requestIds.next());
  if (identity.kind === 'accepted' && identity.principal !== ANONYMOUS) {
    const conditionValues = createConditionValues(getContext(req), () => undefined);
    return { principal: identity.principal, conditionValues };
  }
  const { code, detail } = identity.kind === 'rejected' ? identity : rejectMissingCredentials();
  throw new DhtError(code, detail);
}

/** @throws DhtError DHT_ERR_FORBIDDEN, or DHT_ERR_NOT_FOUND if the action is allowed but the bucket does not exist. */
async function authorize({ store, caller, name, req }: BucketRequest, action: Action): Promise<Bucket> {
  const bucket = await store.buckets.findUncached(name);
  const query = { ...caller, action };
  const { authorizer } = store;
  const authz =
    bucket === null ? authorizer.authorizeService(query, null) : await authorizer.authorize(query, bucket, null);
  getAudit(req)?.recordDecision(authz !== null, action);
  if (authz === null) {
    const required = ADMIN_ACTIONS.includes(action)
      ? 'the admin role'
      : `${getRequiredPermission(action)} permission on the bucket`;
    throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: requires ${required}.`);
  }
  if (bucket === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'The bucket does not exist.');
  return bucket;
}

async function listBuckets({ store, caller, req, res }: BucketRequest): Promise<BucketListJson> {
  if (store.authorizer.authorizeService({ ...caller, action: 's3:ListAllMyBuckets' }, null) === null)
    throw new DhtError('DHT_ERR_FORBIDDEN', 'Access denied: a policy denies s3:ListAllMyBuckets.');
  const { memory } = getContext(req);
  await memory.reserve(BUCKET_LISTING_BYTES);
  let allUsage: Promise<UsageLookup> | undefined;
  const findUsage = async (bucket: Bucket): Promise<Usage | null> =>
    mayReadUsage(store, caller, bucket) ? (await (allUsage ??= store.jobs.getAllUsage()))(bucket) : null;
  const summarize = async (bucket: Bucket): Promise<BucketSummaryJson> => ({
    name: bucket.name,
    created: new Date(bucket.createdMs).toISOString(),
    owner: isAdmin(caller.principal) ? bucket.owner : null,
    // `may` (the allowed actions) and `folders` (the listable prefixes) are public field names.
    may: store.authorizer.filterAllowed(caller, bucket, null, BUCKET_ACTIONS),
    folders: findListablePrefixes(store, caller, bucket),
    used: toUsageJson(await findUsage(bucket)),
  });
  // Nothing limits the number of buckets, so the reservation grows with the result.
  let resultLength = 0;
  const collect = async (bucket: Bucket): Promise<BucketSummaryJson> => {
    const summary = await summarize(bucket);
    resultLength += JSON.stringify(summary).length;
    await memory.reserve(estimateDocumentBytes(resultLength));
    return summary;
  };
  const { principal, conditionValues } = caller;
  const buckets = await store.buckets.listFor(principal, collect, () => !res.closed, { conditionValues });
  // Recheck access, because the listing may have taken minutes.
  if (!(await getContext(req).accessChecks.recheck()))
    throw new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
  return { buckets };
}

/** `filterAllowed` would also accept an action that a policy allows only under a condition, such as a key prefix. */
function mayReadUsage({ authorizer }: ObjectModel, caller: Caller, bucket: Bucket): boolean {
  const isGranted = (action: Action): boolean =>
    authorizer.authorizeVersion({ ...caller, action }, bucket, null, null) !== null;
  return USAGE_ACTIONS.some(isGranted);
}

/** Returns `['']` if the caller is not restricted to particular prefixes. */
function findListablePrefixes(store: ObjectModel, caller: Caller, bucket: Bucket): readonly string[] {
  const { principal } = caller;
  const mayList = (prefix: string): boolean => {
    const values: Readonly<Record<string, string[]>> = { 's3:prefix': [prefix], 's3:delimiter': ['/'] };
    const conditionValues: ConditionValues = (key) => values[key] ?? caller.conditionValues(key);
    return store.authorizer.filterAllowed({ principal, conditionValues }, bucket, null, ['s3:ListBucket']).length > 0;
  };
  if (principal.kind !== 'user' || mayList('')) return [''];
  const folders = listNamedFolders(principal, bucket.name, caller.conditionValues);
  // A folder from a grant needs no check unless a policy can deny it.
  const prefixes = hasIdentityPolicies(principal) ? folders.slice(0, MAX_CHECKED_FOLDERS).filter(mayList) : folders;
  return prefixes.length === 0 ? [''] : prefixes;
}

async function getPermissions({ store, caller, name, req }: BucketRequest): Promise<PermissionsJson> {
  const { prefix } = validateQuery(permissionsQuery, req);
  const bucket = await store.buckets.find(name);
  // A missing bucket yields an empty list, because a 404 would reveal which buckets exist.
  return { may: bucket === null ? [] : store.authorizer.filterAllowed(caller, bucket, prefix, OBJECT_ACTIONS) };
}

async function getQuota(request: BucketRequest): Promise<QuotaJson> {
  return await describeQuota(request, await authorize(request, 's3:GetBucketQuota'));
}

async function putQuota(request: BucketRequest): Promise<QuotaJson> {
  const { store, name, body } = request;
  const bucket = await authorize(request, 's3:PutBucketQuota');
  const { bytes, objects } = validate(putQuotaBody, body);
  await store.buckets.update(bucket, () => ({ quota: { bytes, objects } }));
  // Not awaited, because computing the usage of a large bucket takes minutes.
  void store.jobs.recountUsage(name);
  return await describeQuota(request, await store.buckets.get(name));
}

async function deleteQuota(request: BucketRequest): Promise<void> {
  rejectUnknownParameters(request.req, []);
  const bucket = await authorize(request, 's3:PutBucketQuota');
  await request.store.buckets.update(bucket, () => ({ quota: null }));
}

async function describeQuota({ store }: BucketRequest, bucket: Bucket): Promise<QuotaJson> {
  const { bytes, objects } = bucket.quota ?? { bytes: null, objects: null };
  return { bytes, objects, used: toUsageJson(await store.jobs.getUsage(bucket)) };
}

function toUsageJson(usage: Usage | null): UsageJson | null {
  return usage && { bytes: usage.bytes, objects: usage.objects, counted: new Date(usage.countedMs).toISOString() };
}

/** Returns once every node enforces the new ownership. */
async function putOwner(
  store: ObjectModel,
  identities: Identities,
  { req, name, body: { user: userName } }: JsonRequest<z.infer<typeof putOwnerBody>>,
): Promise<void> {
  const user = userName === ROOT_USER ? createAdminUser(ROOT_USER) : await identities.readUser(userName);
  if (user === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'The user does not exist.');
  getAudit(req)?.set({ targetUser: user.name });
  const bucket = await store.buckets.findUncached(name);
  if (bucket === null) throw new DhtError('DHT_ERR_NOT_FOUND', 'The bucket does not exist.');
  await store.buckets.transferOwnership(bucket, user.id ?? user.name);
}
