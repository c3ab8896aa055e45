/** Loads the bucket and object state that access/decision.ts needs, and returns its authorization. */
import { decide, type AccessRequest, type ObjectAccess, type Authorization } from '../access/decision.ts';
import { OBJECT_PERMISSIONS, type Acl } from '../access/acl.ts';
import type { Action } from '../access/actions.ts';
import { EXISTING_TAG, type ConditionValues } from '../access/condition-keys.ts';
import { isAdmin, type Principal } from '../access/principal.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { getAttribute, getTags, type Tags } from './attributes.ts';
import { splitName, type Bucket } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import { findNoncurrent, isDeleteMarker, isVersionId, NULL_VERSION, getVersionId, versionName } from './versions.ts';

export interface AuthorizerDeps {
  readonly buckets: Buckets;
  readonly registers: Pick<ObjectService, 'get' | 'list'>;
}

export interface AccessQuery extends Pick<AccessRequest, 'isProvisional' | 'mode' | 'sharedBudget'> {
  readonly principal: Principal;
  readonly action: Action;
  readonly conditionValues: ConditionValues;
  /** The version whose ACL and tags apply. Null or omitted for the current version. */
  readonly versionId?: string | null;
}

export class Authorizer {
  readonly #deps: AuthorizerDeps;

  constructor(deps: AuthorizerDeps) {
    this.#deps = deps;
  }

  /**
   * Authorizes an action on a bucket or object.
   *
   * @param key - Null for a bucket-level action.
   * @returns Null if access is denied.
   * @throws DhtError if the object must be read and no quorum is available.
   */
  async authorize(query: AccessQuery, bucket: Bucket | null, key: string | null): Promise<Authorization | null> {
    const decision = decide(toAccessRequest(query, bucket, key, undefined));
    if (decision.kind !== 'needs-object') return decision.kind === 'granted' ? decision.authorization : null;
    const record =
      key === null || bucket === null ? null : await this.#readVersion(bucket.name, key, query.versionId ?? null);
    const authz = this.authorizeRecord(query, bucket, key, record);
    if (authz !== null || record !== null || key === null || OBJECT_PERMISSIONS[query.action] !== 'READ') return authz;
    // A client that may list the key gets NoSuchKey instead of AccessDenied. The authorization is void if the key is
    // created.
    const mayList = (await this.authorize(toListingQuery(query, key), bucket, null)) !== null;
    return mayList ? this.authorizeRecord({ ...query, mode: 'unless-denied' }, bucket, key, null) : null;
  }

  /** Like `authorize`, for an object version that has already been read. `record` is null if it does not exist. */
  authorizeRecord(
    query: AccessQuery,
    bucket: Bucket | null,
    key: string | null,
    record: LiveRecord | null,
  ): Authorization | null {
    const decision = decide(toAccessRequest(query, bucket, key, record));
    return decision.kind === 'granted' ? decision.authorization : null;
  }

  /**
   * Returns the actions that are not denied, without reading any object.
   *
   * @param prefix - The key prefix that the actions apply to, or null for bucket-level actions.
   */
  filterAllowed(
    { principal, conditionValues }: Omit<AccessQuery, 'action'>,
    { name, access }: Bucket,
    prefix: string | null,
    actions: readonly Action[],
  ): readonly Action[] {
    const request = { principal, conditionValues, bucket: name, key: prefix, settings: access };
    return actions.filter((action) => decide({ ...request, action }).kind !== 'denied');
  }

  /**
   * Like `authorize`, for a /v1 name. The name is in a bucket if its first segment is the name of one.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for a write to a bucket with a key that is too long for S3.
   */
  async authorizeName(query: AccessQuery, name: string): Promise<Authorization | null> {
    // S3 cannot address the name "photos/", so such an object would block DeleteBucket. Only an administrator may read
    // or delete an existing one.
    const isKeyless = name.indexOf('/') === name.length - 1;
    const isRestricted = query.action === 's3:PutObject' || !isAdmin(query.principal);
    if (isKeyless && isRestricted && (await this.#deps.buckets.find(name.slice(0, -1))) !== null) return null;
    const location = splitName(name);
    const bucket = location === null ? null : await this.#deps.buckets.find(location.bucket);
    if (bucket === null || location === null) return await this.authorize(query, null, name);
    const authz = await this.authorize(query, bucket, location.key);
    if (authz !== null && query.action === 's3:PutObject' && Buffer.byteLength(location.key) > MAX_OBJECT_KEY_BYTES)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `A key in a bucket has at most ${MAX_OBJECT_KEY_BYTES} bytes.`);
    return authz;
  }

  /** Authorizes a /v1 listing by prefix. If the prefix lies within a bucket, that bucket's settings apply. */
  async authorizeListing(query: Omit<AccessQuery, 'action'>, prefix: string): Promise<Authorization | null> {
    const at = prefix.indexOf('/');
    const bucket = at < 0 ? null : await this.#deps.buckets.find(prefix.slice(0, at));
    return bucket === null
      ? await this.authorize({ ...query, action: 's3:ListBucket' }, null, prefix)
      : await this.authorize(toListingQuery(query, prefix.slice(at + 1)), bucket, null);
  }

  /** Returns the "bucket/" prefixes among `names` that the principal may not list. For listings that span buckets. */
  async findUnlistable(query: Omit<AccessQuery, 'action'>, names: readonly string[]): Promise<ReadonlySet<string>> {
    if (isAdmin(query.principal)) return new Set();
    const hidden = new Set<string>();
    const buckets = [...new Set(names.map(getBucketPrefix))].map((location) => location.slice(0, -1));
    await this.#deps.buckets.scan(buckets, async (bucket) => {
      if ((await this.authorize(toListingQuery(query, ''), bucket, null)) === null) hidden.add(`${bucket.name}/`);
    });
    return hidden;
  }

  /** Returns null if the object or version does not exist. */
  async #readVersion(bucket: string, key: string, versionId: string | null): Promise<LiveRecord | null> {
    const current = await this.#read(`${bucket}/${key}`);
    if (versionId === null || (current !== null && getVersionId(current) === versionId)) return current;
    if (!isVersionId(versionId)) return null;
    if (versionId !== NULL_VERSION) return await this.#read(versionName(bucket, key, parseInt(versionId, 16)));
    const isNull = (record: LiveRecord): boolean => getVersionId(record) === NULL_VERSION;
    const noncurrent = await findNoncurrent(this.#deps.registers, bucket, key, isNull);
    return noncurrent === null || isDeleteMarker(noncurrent.record) ? null : noncurrent.record;
  }

  async #read(name: string): Promise<LiveRecord | null> {
    const found = await this.#deps.registers.get({ name, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    return found.kind === 'absent' || isDeleteMarker(found.record) ? null : found.record;
  }
}

/** @param record - Undefined if the object has not been read yet. */
function toAccessRequest(
  query: AccessQuery,
  bucket: Bucket | null,
  key: string | null,
  record: LiveRecord | null | undefined,
): AccessRequest {
  const { versionId = null } = query;
  let tags: Tags | undefined;
  const conditionValues: ConditionValues = (name) => {
    if (name === 's3:VersionId') return versionId === null ? [] : [versionId];
    if (!name.startsWith(EXISTING_TAG)) return query.conditionValues(name);
    tags ??= record === null ? [] : record && getTags(record);
    return tags?.flatMap(([tag, value]) => (EXISTING_TAG + tag === name ? [value] : []));
  };
  const request = {
    ...query,
    bucket: bucket?.name ?? null,
    key,
    settings: bucket?.access ?? null,
    conditionValues,
  };
  // Unknown object tags never count in the client's favor, because the handler would not authorize again.
  if (record === undefined) return { ...request, isProvisional: false };
  return { ...request, object: record && objectAccess(record), objectSnapshot: record && snapshotAccess(record) };
}

function toListingQuery({ principal, conditionValues }: Omit<AccessQuery, 'action'>, prefix: string): AccessQuery {
  return {
    principal,
    action: 's3:ListBucket',
    conditionValues: (name) => (name === 's3:prefix' ? [prefix] : conditionValues(name)),
  };
}

export function objectAccess(record: LiveRecord): ObjectAccess {
  const isWriterOwned = getAttribute(record, 'writer-owned') !== null;
  return { owner: getAttribute(record, 'owner'), acl: getAcl(record) ?? [], isWriterOwned };
}

/** Returns the owner to report for an object. */
export function getObjectOwner(record: LiveRecord, bucket: Bucket): string {
  return (bucket.access.hasAcls ? getAttribute(record, 'owner') : null) ?? bucket.owner;
}

/** Serializes the attributes that an authorization decision can depend on. */
export function snapshotAccess(record: LiveRecord): string {
  return JSON.stringify((['owner', 'acl', 'tags'] as const).map((name) => getAttribute(record, name)));
}

/** Returns the object's ACL, or null if none was set. */
export function getAcl(record: Pick<LiveRecord, 'meta'>): Acl | null {
  const text = getAttribute(record, 'acl');
  return text === null ? null : (JSON.parse(text) as Acl);
}

/** Returns the name up to and including its first "/", or "" if it has none. */
export function getBucketPrefix(name: string): string {
  return name.slice(0, name.indexOf('/') + 1);
}
