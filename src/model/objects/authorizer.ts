/** Loads the bucket and object state that access/decision.ts needs, and returns its authorization. */
import {
  ALL_BUCKETS,
  decide,
  DENIAL_REASONS,
  findDeniedEffect,
  formatName,
  type AccessRequest,
  type ObjectAccess,
  type Authorization,
  type Decision,
} from '../../iam/access/decision.ts';
import { OBJECT_PERMISSIONS } from '../../iam/access/acl.ts';
import type { Action } from '../../iam/access/actions.ts';
import { appliesToAllActions, EXISTING_TAG, type ConditionValues } from '../../iam/access/condition-keys.ts';
import { MAX_EVALUATION_STEPS } from '../../iam/access/policy.ts';
import { getNewBucketOwner, hasIdentityPolicies, isAdmin, type Principal } from '../../iam/access/principal.ts';
import { listExampleUploadKeys } from '../../iam/access/visibility.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import { createNoSuchBucketError } from '../../common/domain/errors/model-error.ts';
import { throwIfDisconnected, type IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import { runInSlice, yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { BUILT_IN_BUCKET, splitName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { KeyNames } from '../buckets/key-names.ts';
import { snapshotAccess, type ObjectVersion } from '../records/object-version.ts';
import { isBuiltIn } from '../records/records.ts';
import type { ObjectReader } from './object-reader.ts';

export interface AuthorizerDeps {
  readonly buckets: Buckets;
  readonly clock: Clock;
  readonly keyNames: Pick<KeyNames, 'normalize'>;
  readonly reader: Pick<ObjectReader, 'findForAuthorization'>;
}

export interface AccessQuery extends Pick<
  AccessRequest,
  'effects' | 'isProvisional' | 'minioAction' | 'mode' | 'sharedBudget'
> {
  readonly principal: Principal;
  readonly action: Action;
  readonly conditionValues: ConditionValues;
  /** The version whose ACL and tags apply. Null or omitted for the current version. */
  readonly versionId?: string | null;
  /** The client whose turn evaluates the policies (`identifyClient`). Omitted for the node's own work. */
  readonly clientKey?: string | undefined;
  /** Receives the reason for a denial, which is for administrators and must not be sent to the client. */
  readonly onDenial?: ((reason: string) => void) | undefined;
}

/** Each costs a policy evaluation. */
const MAX_EXAMPLE_KEYS = 50;

export class Authorizer {
  readonly #deps: AuthorizerDeps;

  constructor(deps: AuthorizerDeps) {
    this.#deps = deps;
  }

  /**
   * Authorizes an action on a bucket or object.
   *
   * @param key - The result of `KeyNames.normalize`, or null for a bucket-level action.
   * @returns Null if access is denied.
   * @throws DhtError if the object must be read and no quorum is available.
   */
  async authorize(query: AccessQuery, bucket: Bucket, key: string | null): Promise<Authorization | null> {
    // Policies can take milliseconds to parse and evaluate, and hundreds of requests can arrive in one turn.
    const hasPolicies = bucket.policy !== null || hasIdentityPolicies(query.principal);
    const evaluate = (): Decision => decide(toAccessRequest(query, bucket, key, undefined));
    const decision = hasPolicies ? await runInSlice(this.#deps.clock, evaluate, query.clientKey) : evaluate();
    // Without ACLs, the object cannot grant access, but a client that may list the key still learns that it is missing.
    const mayBeMissing =
      key !== null && isUngrantedRead(query, bucket, decision) && (await this.#mayList(query, bucket, key));
    if (decision.kind !== 'needs-object' && !mayBeMissing) return toAuthorization(query, decision);
    let version: ObjectVersion | null = null;
    try {
      if (key !== null)
        version = await this.#deps.reader.findForAuthorization(
          formatName(bucket.name, key),
          bucket.id,
          query.versionId ?? null,
        );
    } catch (error) {
      // The error reveals that the key exists.
      if (isDataLost(error) && !(await this.#mayList(query, bucket, key ?? ''))) return null;
      throw error;
    }
    const authz = this.authorizeVersion(query, bucket, key, version);
    if (authz !== null || version !== null || key === null || OBJECT_PERMISSIONS[query.action] !== 'READ') return authz;
    // A client that may list the key gets NoSuchKey instead of AccessDenied. The authorization is void if the key is
    // created.
    const mayList = await this.#mayList(query, bucket, key);
    return mayList ? this.authorizeVersion({ ...query, mode: 'unless-denied' }, bucket, key, null) : null;
  }

  async #mayList(query: AccessQuery, bucket: Bucket, key: string): Promise<boolean> {
    return (await this.authorize(toListingQuery(query, key), bucket, null)) !== null;
  }

  /** Authorizes ListBuckets, or CreateBucket for `bucket`. No bucket's settings apply. */
  authorizeService(query: AccessQuery, bucket: string | null): Authorization | null {
    const decision = decide({ ...toAccessRequest(query, null, null, null), bucket });
    return toAuthorization(query, decision);
  }

  /** Whether the principal may perform the action on a bucket that it is about to create. */
  isAllowedOnNewBucket(query: AccessQuery, bucket: string): boolean {
    const owner = getNewBucketOwner(query.principal);
    const settings = { owner, acl: [], policy: null, publicAccessBlock: null, hasAcls: false, isVersioned: false };
    return decide({ ...toAccessRequest(query, null, null, null), bucket, settings }).kind === 'granted';
  }

  /** Like `authorize`, for an object version that has already been read. `version` is null if it does not exist. */
  authorizeVersion(
    query: AccessQuery,
    bucket: Bucket,
    key: string | null,
    version: ObjectVersion | null,
  ): Authorization | null {
    const decision = decide(toAccessRequest(query, bucket, key, version));
    return toAuthorization(query, decision);
  }

  /** Authorizes s3:GetBucketQuota. A user who may upload to the bucket needs no Allow, but a Deny still applies. */
  authorizeQuotaRead(query: AccessQuery, bucket: Bucket): Authorization | null {
    const mode = this.#isWriter(query, bucket) ? 'unless-denied' : undefined;
    return this.authorizeVersion({ ...query, mode }, bucket, null, null);
  }

  #isWriter(query: AccessQuery, bucket: Bucket): boolean {
    const { principal, conditionValues: requestValues, sharedBudget = { steps: MAX_EVALUATION_STEPS } } = query;
    if (principal.kind !== 'user') return false;
    // The headers of an upload could have any value.
    const conditionValues: ConditionValues = (key) => (appliesToAllActions(key) ? requestValues(key) : undefined);
    const upload = { principal, action: 's3:PutObject', conditionValues, sharedBudget, isProvisional: true } as const;
    return ['x', ...listExampleUploadKeys(principal, bucket.name, bucket.access.policy, requestValues)]
      .slice(0, MAX_EXAMPLE_KEYS)
      .some((key) => this.authorizeVersion(upload, bucket, key, null) !== null);
  }

  /** Whether the principal may learn the bucket's size and object count, which cover all keys and versions. */
  mayReadUsage(query: Omit<AccessQuery, 'action'>, bucket: Bucket): boolean {
    // `filterAllowed` would also accept an action that a policy allows only under a condition, such as a key prefix.
    const isGranted = (action: Action): boolean =>
      this.authorizeVersion({ ...query, action }, bucket, null, null) !== null;
    const scope = { bucket: bucket.name, prefix: '', settings: bucket.access };
    if (findDeniedEffect(query, ['s3:ListBucket', 's3:ListBucketVersions'], scope) !== null) return false;
    return isGranted('s3:ListBucketVersions') || (isGranted('s3:ListBucket') && isGranted('s3:GetBucketQuota'));
  }

  /**
   * Returns the actions that are not denied, without reading any object.
   *
   * @param prefix - The key prefix that the actions apply to, or null for bucket-level actions.
   */
  filterAllowed(
    { principal, conditionValues, sharedBudget }: Omit<AccessQuery, 'action'>,
    { name, access }: Bucket,
    prefix: string | null,
    actions: readonly Action[],
  ): readonly Action[] {
    const request = { principal, conditionValues, sharedBudget, bucket: name, key: prefix, settings: access };
    return actions.filter((action) => decide({ ...request, action }).kind !== 'denied');
  }

  /**
   * Like `authorize`, for a /v1 name. Its first segment is its bucket. A name without a slash is in the built-in one.
   * The authorization has the normalized name.
   *
   * @throws ModelError NoSuchBucket, only to a principal that would have access.
   * @throws DhtError DHT_ERR_REQUEST_INVALID for a write to a bucket with a key that is too long for S3.
   */
  async authorizeName(query: AccessQuery, name: string): Promise<Authorization | null> {
    // S3 cannot address the name "photos/", so such an object would block DeleteBucket. Only an administrator may read
    // or delete an existing one.
    const isKeyless = name.indexOf('/') === name.length - 1;
    const isRestricted = query.action === 's3:PutObject' || !isAdmin(query.principal);
    if (isKeyless && (await this.#deps.buckets.find(name.slice(0, -1))) !== null)
      return isRestricted ? null : await this.authorize(query, BUILT_IN_BUCKET, name);
    const location = splitName(name);
    const bucket = location === null ? null : await this.#deps.buckets.find(location.bucket);
    if (bucket === null || location === null) return await this.#authorizeBuiltIn(query, name);
    const key = await this.#deps.keyNames.normalize(bucket, location.key);
    const authz = await this.authorize(query, bucket, key);
    if (authz !== null && query.action === 's3:PutObject' && Buffer.byteLength(key) > MAX_OBJECT_KEY_BYTES)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `A key in a bucket has at most ${MAX_OBJECT_KEY_BYTES} bytes.`);
    return authz;
  }

  /** An unadopted object, whose prefix is not a bucket, can still be read and deleted. */
  async #authorizeBuiltIn(query: AccessQuery, name: string): Promise<Authorization | null> {
    const authz = await this.authorize(query, BUILT_IN_BUCKET, name);
    if (authz === null || !name.includes('/')) return authz;
    const isStored = async (): Promise<boolean> =>
      (await this.#deps.reader.findForAuthorization(name, BUILT_IN_BUCKET.id, null)) !== null;
    if (query.action !== 's3:PutObject' && (await isStored())) return authz;
    throw createNoSuchBucketError(name.slice(0, name.indexOf('/')));
  }

  /** Authorizes a /v1 listing by prefix. If the prefix lies within a bucket, that bucket's settings apply. */
  async authorizeListing(query: Omit<AccessQuery, 'action'>, prefix: string): Promise<Authorization | null> {
    const at = prefix.indexOf('/');
    const bucket = at < 0 ? null : await this.#deps.buckets.find(prefix.slice(0, at));
    return bucket === null
      ? await this.authorize({ ...query, action: 's3:ListBucket' }, BUILT_IN_BUCKET, prefix)
      : await this.authorize(
          { ...toListingQuery(query, prefix.slice(at + 1)), onDenial: query.onDenial },
          bucket,
          null,
        );
  }

  /** Returns the "bucket/" prefixes among `names` that the principal may not list. For listings that span buckets. */
  async findUnlistable(
    query: Omit<AccessQuery, 'action'>,
    names: readonly string[],
    isClientWaiting?: IsClientWaiting,
  ): Promise<ReadonlySet<string>> {
    if (isAdmin(query.principal) && !hasIdentityPolicies(query.principal)) return new Set();
    const hidden = new Set<string>();
    const unseen = new Set(names.map(getBucketPrefix).map((location) => location.slice(0, -1)));
    // Every entry reveals the name of its bucket.
    const hidesBuckets = findDeniedEffect(query, ['s3:ListAllMyBuckets'], ALL_BUCKETS) !== null;
    await this.#deps.buckets.scan(
      [...unseen],
      async (bucket) => {
        throwIfDisconnected(isClientWaiting);
        unseen.delete(bucket.name);
        if (hidesBuckets || (await this.authorize(toListingQuery(query, ''), bucket, null)) === null)
          hidden.add(`${bucket.name}/`);
      },
      {
        onLost: (name) => {
          hidden.add(`${name}/`);
          return null;
        },
      },
    );
    // Identity policies also govern the names that have a first segment but are not in a bucket.
    const listing = { ...query, action: 's3:ListBucket' } as const;
    for (const segment of hasIdentityPolicies(query.principal) ? unseen : []) {
      await yieldIfDue(this.#deps.clock, query.clientKey);
      if (segment !== '' && this.authorizeVersion(listing, BUILT_IN_BUCKET, `${segment}/`, null) === null)
        hidden.add(`${segment}/`);
    }
    return hidden;
  }
}

function isUngrantedRead({ action }: AccessQuery, bucket: Bucket, decision: Decision): boolean {
  if (decision.kind !== 'denied' || isBuiltIn(bucket)) return false;
  return OBJECT_PERMISSIONS[action] === 'READ' && (decision.cause === 'implicit' || decision.cause === 'restricted');
}

function toAuthorization({ onDenial }: AccessQuery, decision: Decision): Authorization | null {
  if (decision.kind === 'denied') onDenial?.(`${decision.action} ${DENIAL_REASONS[decision.cause]}.`);
  return decision.kind === 'granted' ? decision.authorization : null;
}

/** @param version - Undefined if the object has not been read yet. */
function toAccessRequest(
  query: AccessQuery,
  bucket: Bucket | null,
  key: string | null,
  version: ObjectVersion | null | undefined,
): AccessRequest {
  const { versionId = null } = query;
  const areTagsKnown = version !== undefined && version?.hasUnverifiedTags !== true;
  const conditionValues: ConditionValues = (name) => {
    if (name === 's3:VersionId') return versionId === null ? [] : [versionId];
    if (!name.startsWith(EXISTING_TAG)) return query.conditionValues(name);
    if (!areTagsKnown) return undefined;
    return (version?.protection.tags ?? []).flatMap(([tag, value]) => (EXISTING_TAG + tag === name ? [value] : []));
  };
  // Every request passes through here, and a literal with a fixed shape is much cheaper than spreading the query.
  return {
    principal: query.principal,
    action: query.action,
    effects: query.effects,
    minioAction: query.minioAction,
    mode: query.mode,
    sharedBudget: query.sharedBudget,
    // Unknown object tags never count in the client's favor, because the handler would not authorize again.
    isProvisional: areTagsKnown && query.isProvisional === true,
    bucket: bucket?.name ?? null,
    key,
    settings: bucket?.access ?? null,
    conditionValues,
    object: version && toObjectAccess(version),
    objectSnapshot: version && snapshotAccess(version),
  };
}

function toListingQuery(
  { principal, conditionValues, clientKey }: Omit<AccessQuery, 'action'>,
  prefix: string,
): AccessQuery {
  return {
    principal,
    clientKey,
    action: 's3:ListBucket',
    conditionValues: (name) => (name === 's3:prefix' ? [prefix] : conditionValues(name)),
  };
}

function toObjectAccess({ protection: { owner, acl, isWriterOwned } }: ObjectVersion): ObjectAccess {
  return { owner, acl: acl ?? [], isWriterOwned };
}

/** Returns the owner to report for an object. */
export function getObjectOwner(version: ObjectVersion, bucket: Bucket): string {
  return (bucket.access.hasAcls ? version.protection.owner : null) ?? bucket.owner;
}

/** Returns the name up to and including its first "/", or "" if it has none. */
export function getBucketPrefix(name: string): string {
  return name.slice(0, name.indexOf('/') + 1);
}
