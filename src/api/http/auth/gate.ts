/**
 * The one gate of the JSON operations, MinIO's admin calls and the console's relays. The authenticator determines who
 * the caller is, and the gate checks that against the route's `AccessRule`. S3 actions are then decided per resource by
 * iam/access/decision.ts.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isFederatedName } from '../../../common/domain/identity/identity-names.ts';
import { ROLES, type Role } from '../../../common/domain/identity/permissions.ts';
import type { AccessRule, CredentialKind } from '../../../common/operations/operation.ts';
import { runInSlice } from '../../../common/pacing/time-slice.ts';
import { getRequiredPermission, type Action } from '../../../iam/access/actions.ts';
import { ADMIN_ACTIONS, findDeniedEffect, type Authorization, type Scope } from '../../../iam/access/decision.ts';
import {
  hasRole,
  isAdmin,
  isTemporary,
  isUnauthenticated,
  mayManageOwnKeys,
  type Principal,
  type User,
} from '../../../iam/access/principal.ts';
import type { Identities } from '../../../iam/identity/identities.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { listRuleEffects, type BucketRules } from '../../../model/buckets/rule-effects.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import type { AccessQuery } from '../../../model/objects/authorizer.ts';
import { createRejection, OPERATOR, rejectCrossSite, type Authenticator, type AuthRejection } from './authenticator.ts';
import { createConditionValues } from './condition-values.ts';
import { checkCrossSite, type HostNames } from '../browser/cross-site.ts';
import { getContext, type RequestContext } from '../request/request-context.ts';
import { S3Error } from '../errors/s3-error.ts';

export type CallerSource = Pick<Authenticator, 'authenticate' | 'hosts' | 'isSignedForBucket'>;

const UNACCEPTED_CREDENTIALS: Readonly<Record<CredentialKind, readonly [AuthRejection['code'], string]>> = {
  anonymous: ['DHT_ERR_UNAUTHORIZED', 'Missing credentials.'],
  'access-key': ['DHT_ERR_UNAUTHORIZED', 'This route does not accept an access key.'],
  'operator-token': ['DHT_ERR_UNAUTHORIZED', 'This route does not accept the operator token.'],
  'presigned-url': ['DHT_ERR_UNAUTHORIZED', 'Only the S3 API accepts presigned URLs.'],
  temporary: [
    'DHT_ERR_FORBIDDEN',
    'Temporary credentials cannot make administrative changes. Use a permanent access key.',
  ],
  console: ['DHT_ERR_FORBIDDEN', 'The console does not relay this operation.'],
};

const SELF_SERVICE_DENIAL =
  'Insufficient permissions. Without the admin role, managing access keys requires a key that has neither an inline ' +
  'policy nor an expiry, and no policy that denies an admin: action.';
const EXPIRING_KEY_DENIAL =
  'An access key that expires cannot create, change or export credentials. Use a key without an expiry.';

/** For a process that has no node, and therefore knows no credentials. */
export function createAnonymousSource(hosts: HostNames): CallerSource {
  return { hosts, authenticate: (req) => Promise.resolve(getContext(req).identity), isSignedForBucket: () => false };
}

/**
 * Authenticates the request and checks it against the rule.
 *
 * @returns Null if the request may proceed.
 * @throws DhtError if the credentials cannot be verified at the moment.
 */
export async function authorize(
  callers: CallerSource,
  context: RequestContext,
  declaredRule: AccessRule,
): Promise<AuthRejection | null> {
  const { req } = context;
  const rule = context.isConsole ? toRelayedRule(declaredRule) : declaredRule;
  if (rule.permission === 'public')
    return looksPresigned(req) ? deny(...UNACCEPTED_CREDENTIALS['presigned-url']) : null;
  context.beginAudit();
  context.isRecovery = (rule.requires ?? 'quorum') !== 'quorum';
  context.isAdminOperation = rule.port === 'admin';
  // A request signed for the key "v1/node/leave" on a virtual host would otherwise be valid on the admin port.
  if (callers.isSignedForBucket(req)) return deny('DHT_ERR_UNAUTHORIZED', 'The request is signed for a bucket.');
  const needsCredentials = !rule.credentials.includes('anonymous');
  const result = await callers.authenticate(req).catch((error: unknown) => {
    // The metrics are most needed when nothing can be authenticated.
    if (needsCredentials || !context.isRecovery || !(error instanceof DhtError)) throw error;
    return null;
  });
  // If none are needed, invalid credentials count as missing.
  if (result?.kind === 'rejected' && (needsCredentials || result.code === 'DHT_ERR_CROSS_SITE')) return result;
  const rejection = checkAccess(rule, context);
  if (rejection !== null || !needsCrossSiteCheck(rule, context)) return rejection;
  const detail = checkCrossSite(req, callers.hosts);
  return detail === null ? null : rejectCrossSite(detail);
}

/** Checks the credential kinds and the role of an authenticated request. Returns null if it may proceed. */
export function checkAccess(rule: AccessRule, context: RequestContext): AuthRejection | null {
  const { permission, credentials, isSelfService = false, yieldsCredentials = false } = rule;
  const { principal, key } = context.identity;
  const isFederated = rule.acceptsFederated === true && isFederatedSession(principal);
  const isAccepted = (kind: CredentialKind): boolean =>
    credentials.includes(kind) || (kind === 'temporary' && isFederated);
  const unaccepted = listCredentialKinds(context).find((kind) => !isAccepted(kind));
  if (unaccepted !== undefined) return deny(...UNACCEPTED_CREDENTIALS[unaccepted]);
  const keyExpiresMs = key?.expiresMs ?? context.session?.keyExpiresMs;
  if (!isRole(permission) || hasRole(context.identity.principal, permission))
    return yieldsCredentials && keyExpiresMs !== undefined ? deny('DHT_ERR_FORBIDDEN', EXPIRING_KEY_DENIAL) : null;
  if (isSelfService)
    return mayManageOwnKeys(principal, keyExpiresMs) ? null : deny('DHT_ERR_UNAUTHORIZED', SELF_SERVICE_DENIAL);
  const alternative = rule.port === 'admin' ? ', or the operator token derived from the cluster secret' : '';
  return deny(
    'DHT_ERR_UNAUTHORIZED',
    `Insufficient permissions. Use the access key of a user with the ${permission} role${alternative}.`,
  );
}

/**
 * Returns the caller of a self-service route, or null for an administrator, who may manage the keys of any user. A
 * federated administrator may only list and delete those, because a new key would outlast the session.
 */
export function getSelfServiceUser({ identity: { principal }, req }: RequestContext): User | null {
  const isCreating = isFederatedSession(principal) && req.method !== 'GET' && req.method !== 'DELETE';
  return principal.kind === 'user' && (isCreating || !isAdmin(principal)) ? principal : null;
}

function isFederatedSession(principal: Principal): boolean {
  return principal.kind === 'user' && principal.signIn !== undefined;
}

/** The access keys on which a self-service route acts: one key, those of one user, or else all. */
export interface KeyScope {
  readonly accessKey?: string | undefined;
  readonly user?: string | undefined;
}

/**
 * Confines a caller without the admin role to their own access keys. A missing key is denied like another user's.
 *
 * @throws DhtError DHT_ERR_FORBIDDEN
 */
export async function authorizeKeys(identities: Identities, context: RequestContext, scope: KeyScope): Promise<void> {
  const caller = getSelfServiceUser(context);
  if (caller === null) {
    if (!isFederatedSession(context.identity.principal) || context.req.method === 'GET') return;
    const owner = scope.accessKey === undefined ? scope.user : (await identities.describeKey(scope.accessKey))?.user;
    if (isFederatedName(owner ?? '')) return;
    context.audit?.recordDecision(false);
    throw new DhtError('DHT_ERR_FORBIDDEN', 'Access denied: single sign-on can delete only keys of single sign-on.');
  }
  // The key that is named after a user is their password in MinIO. A service account must not lock them out.
  if (scope.accessKey === caller.name && (context.identity.key?.id ?? context.session?.keyId) !== caller.name)
    rejectKeyAccess(context, `only the key ${caller.name} can manage itself`);
  const isOwn =
    scope.accessKey === undefined
      ? await isNameOf(identities, caller, scope.user)
      : await identities.isKeyOf(caller, scope.accessKey);
  if (!isOwn)
    rejectKeyAccess(context, `you can manage only the access keys of the user ${caller.displayName ?? caller.name}`);
}

/** A federated user may share a name with others, so the handler must then select their keys by canonical ID. */
async function isNameOf(identities: Identities, caller: User, name = ''): Promise<boolean> {
  if (caller.signIn === undefined) return name === caller.name && (await identities.isCurrentUser(caller));
  return [caller.id, caller.name, caller.displayName].includes(name);
}

function rejectKeyAccess({ audit }: RequestContext, reason: string): never {
  audit?.recordDecision(false);
  throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: without the admin role, ${reason}.`);
}

/**
 * Authorizes an S3 action on a bucket, or on the service if `bucketName` is undefined.
 *
 * @param extraValues - Condition keys of the operation.
 * @returns The authorization, and the bucket to which it applies or null for the service.
 * @throws DhtError DHT_ERR_FORBIDDEN, or DHT_ERR_NOT_FOUND if the action is allowed but the bucket does not exist.
 */
export async function authorizeAction(
  { authorizer, buckets }: ObjectModel,
  context: RequestContext,
  action: Action,
  bucketName: string | undefined,
  extraValues?: Readonly<Record<string, string>>,
): Promise<{ readonly bucket: Bucket | null; readonly authz: Authorization }> {
  const query = { ...describeCaller(context, extraValues), action };
  const bucket = bucketName === undefined ? null : await buckets.findUncached(bucketName);
  const inSlice = (authorize: () => Authorization | null): Authorization | null | Promise<Authorization | null> =>
    runInSlice(context.clock, authorize, context.client.key);
  let authz: Authorization | null;
  if (bucket === null) authz = await inSlice(() => authorizer.authorizeService(query, null));
  else if (action === 's3:GetBucketQuota') authz = await inSlice(() => authorizer.authorizeQuotaRead(query, bucket));
  else authz = await authorizer.authorize(query, bucket, null);
  context.audit?.recordDecision(authz !== null, action);
  if (authz === null) {
    if (bucketName === undefined) throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: a policy denies ${action}.`);
    const permission = action === 's3:GetBucketQuota' ? 'write or administer' : getRequiredPermission(action);
    const required = ADMIN_ACTIONS.includes(action) ? 'the admin role' : `${permission} permission on the bucket`;
    throw new DhtError('DHT_ERR_FORBIDDEN', `Access denied: requires ${required}.`);
  }
  if (bucketName !== undefined && bucket === null)
    throw new DhtError('DHT_ERR_NOT_FOUND', 'The bucket does not exist.');
  return { bucket, authz };
}

/**
 * Applies the caller's Deny statements, which override the admin role, to the effects of an operation.
 *
 * @param input - The operation's valid input.
 * @throws DhtError DHT_ERR_FORBIDDEN
 */
export function checkEffects(
  { effects = [] }: Pick<AccessRule, 'effects'>,
  context: RequestContext,
  input: object,
): void {
  if (effects.length === 0) return;
  const scope = toScope(input);
  // An operation that spans buckets also reveals their names.
  const actions = scope.bucket === null ? [...effects, 's3:ListAllMyBuckets'] : effects;
  const denied = findDeniedEffect(describeCaller(context), actions as readonly Action[], scope);
  if (!denied) return;
  context.audit?.recordDecision(false, denied);
  throw new DhtError(
    'DHT_ERR_FORBIDDEN',
    `Access denied: the request has the effect of ${denied}, which a policy denies.`,
  );
}

/** Like `checkEffects`, for an operation that puts a bucket's rules into effect. */
export function checkRuleEffects(context: RequestContext, bucket: string, rules: BucketRules): void {
  for (const { effects, prefix } of listRuleEffects(rules))
    checkEffects({ effects }, context, { prefix: `${bucket}/${prefix}` });
}

function toScope(input: { bucket?: string; prefix?: string; name?: string; body?: { key?: string } }): Scope {
  if (input.bucket !== undefined) return { bucket: input.bucket, prefix: input.body?.key ?? '' };
  const [, bucket = null, prefix = ''] = /^([^/]+)\/(.*)$/s.exec(input.prefix ?? input.name ?? '') ?? [];
  return { bucket, prefix };
}

/** Returns the principal and its policy condition values. `extraValues` are condition keys of the operation. */
export function describeCaller(
  context: RequestContext,
  extraValues: Readonly<Record<string, string | undefined>> = {},
): Omit<AccessQuery, 'action'> {
  const { principal } = context.identity;
  const getExtraValues = (key: string): readonly string[] => (extraValues[key] === undefined ? [] : [extraValues[key]]);
  const conditionValues = createConditionValues(context, getExtraValues);
  return { principal, conditionValues, clientKey: context.client.key, onDenial: context.trace?.recordCause };
}

/** A route that is open only because the admin port is private needs the viewer role when the console relays it. */
function toRelayedRule(rule: AccessRule): AccessRule {
  if (rule.port !== 'admin' || isRole(rule.permission)) return rule;
  return { ...rule, permission: 'viewer', credentials: rule.credentials.filter((kind) => kind !== 'anonymous') };
}

/** Anything that a route reveals without credentials, it also reveals to any page that the user's browser opens. */
function needsCrossSiteCheck({ credentials }: AccessRule, { identity: { principal } }: RequestContext): boolean {
  return credentials.includes('anonymous') && !hasRole(principal, 'viewer');
}

function listCredentialKinds({
  identity: { principal, isPresigned },
  isConsole,
  session,
}: RequestContext): CredentialKind[] {
  const kinds: CredentialKind[] = [];
  if (isPresigned) kinds.push('presigned-url');
  if (principal.kind === 'anonymous') kinds.push('anonymous');
  else if (principal === OPERATOR) kinds.push('operator-token');
  else if (session === null && !isUnauthenticated(principal)) kinds.push('access-key');
  if (isTemporary(principal)) kinds.push('temporary');
  if (isConsole) kinds.push('console');
  return kinds;
}

function looksPresigned({ url = '' }: HttpRequest): boolean {
  return /[?&](?:X-Amz-)?Signature=/.test(url);
}

function isRole(permission: string): permission is Role {
  return ROLES.some((role) => role === permission);
}

function deny(code: AuthRejection['code'], detail: string): AuthRejection {
  return createRejection(code, new S3Error('AccessDenied', detail));
}
