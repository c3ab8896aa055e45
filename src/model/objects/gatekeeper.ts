/** Loads the bucket and object state that access/decision.ts needs, and returns its permit. */
import { decide, type AccessRequest, type ObjectAccess, type Permit } from '../access/decision.ts';
import { OBJECT_PERMISSIONS, type Acl } from '../access/acl.ts';
import type { Action } from '../access/actions.ts';
import { EXISTING_TAG, type ConditionValues } from '../access/condition-keys.ts';
import { isOwner, type Principal } from '../access/principal.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { OBJECT_KEY_BYTES_MAX } from '../../common/domain/limits.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { attributeOf, tagsOf, type Tags } from './attributes.ts';
import { splitName, type Bucket } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import { findFiled, isMarker, isVersionId, NULL_VERSION, versionIdOf, versionName } from './versions.ts';

export interface GatekeeperDeps {
  readonly buckets: Buckets;
  readonly registers: Pick<ObjectService, 'get' | 'list'>;
}

export interface Asked extends Pick<AccessRequest, 'isProvisional' | 'mode' | 'sharedBudget'> {
  readonly principal: Principal;
  readonly action: Action;
  readonly valuesOf: ConditionValues;
  /** The version that it is about, with an access list and tags of its own; null or left out: the latest. */
  readonly versionId?: string | null;
}

export class Gatekeeper {
  readonly #deps: GatekeeperDeps;

  constructor(deps: GatekeeperDeps) {
    this.#deps = deps;
  }

  /** `key` null: about the bucket itself. Null: denied. Rejects with a DhtError when the ring can't tell. */
  async permit(asked: Asked, bucket: Bucket | null, key: string | null): Promise<Permit | null> {
    const first = decide(accessRequest(asked, bucket, key, undefined));
    if (first.kind !== 'needs-object') return first.kind === 'granted' ? first.permit : null;
    const record =
      key === null || bucket === null ? null : await this.#record(bucket.name, key, asked.versionId ?? null);
    const permit = this.permitOn(asked, bucket, key, record);
    if (permit !== null || record !== null || key === null || OBJECT_PERMISSIONS[asked.action] !== 'READ')
      return permit;
    // A client that may list the key gets NoSuchKey instead of AccessDenied. The permit is void if the key appears.
    const mayList = (await this.permit(listingOf(asked, key), bucket, null)) !== null;
    return mayList ? this.permitOn({ ...asked, mode: 'unless-denied' }, bucket, key, null) : null;
  }

  /** Like `permit`, for an object version that has already been read. `record` is null if it does not exist. */
  permitOn(asked: Asked, bucket: Bucket | null, key: string | null, record: LiveRecord | null): Permit | null {
    const decision = decide(accessRequest(asked, bucket, key, record));
    return decision.kind === 'granted' ? decision.permit : null;
  }

  /**
   * Which of these actions the principal may do in the bucket, as far as that hangs on no single object. `prefix`: of
   * objects whose names begin so; null: the actions are about the bucket itself.
   */
  allowed(
    { principal, valuesOf }: Omit<Asked, 'action'>,
    { name, access }: Bucket,
    prefix: string | null,
    actions: readonly Action[],
  ): readonly Action[] {
    const request = { principal, valuesOf, bucket: name, key: prefix, settings: access };
    return actions.filter((action) => decide({ ...request, action }).kind !== 'denied');
  }

  /**
   * Like `permit`, for a /v1 name. The name is in a bucket if its first segment names one.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID for a write to a bucket with a key that is too long for S3.
   */
  async permitName(asked: Asked, name: string): Promise<Permit | null> {
    // S3 cannot address "photos/", which would block DeleteBucket. An owner may only read or delete an existing one.
    const isKeyless = name.indexOf('/') === name.length - 1;
    const isRestricted = asked.action === 's3:PutObject' || !isOwner(asked.principal);
    if (isKeyless && isRestricted && (await this.#deps.buckets.find(name.slice(0, -1))) !== null) return null;
    const place = splitName(name);
    const bucket = place === null ? null : await this.#deps.buckets.find(place.bucket);
    if (bucket === null || place === null) return await this.permit(asked, null, name);
    const permit = await this.permit(asked, bucket, place.key);
    if (permit !== null && asked.action === 's3:PutObject' && Buffer.byteLength(place.key) > OBJECT_KEY_BYTES_MAX)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `A key in a bucket has at most ${OBJECT_KEY_BYTES_MAX} bytes.`);
    return permit;
  }

  /** For a listing of all names that begin so, in a bucket if they are all in one. */
  async permitListing(asked: Omit<Asked, 'action'>, prefix: string): Promise<Permit | null> {
    const at = prefix.indexOf('/');
    const bucket = at < 0 ? null : await this.#deps.buckets.find(prefix.slice(0, at));
    return bucket === null
      ? await this.permit({ ...asked, action: 's3:ListBucket' }, null, prefix)
      : await this.permit(listingOf(asked, prefix.slice(at + 1)), bucket, null);
  }

  /** Of the places that these names are in, the buckets that may not be listed: `permitListing` judges only one. */
  async unlisted(asked: Omit<Asked, 'action'>, names: readonly string[]): Promise<ReadonlySet<string>> {
    if (isOwner(asked.principal)) return new Set();
    const hidden = new Set<string>();
    const buckets = [...new Set(names.map(placeOf))].map((place) => place.slice(0, -1));
    await this.#deps.buckets.scan(buckets, async (bucket) => {
      if ((await this.permit(listingOf(asked, ''), bucket, null)) === null) hidden.add(`${bucket.name}/`);
    });
    return hidden;
  }

  /** Null: there is no such object or version. */
  async #record(bucket: string, key: string, versionId: string | null): Promise<LiveRecord | null> {
    const latest = await this.#read(`${bucket}/${key}`);
    if (versionId === null || (latest !== null && versionIdOf(latest) === versionId)) return latest;
    if (!isVersionId(versionId)) return null;
    if (versionId !== NULL_VERSION) return await this.#read(versionName(bucket, key, parseInt(versionId, 16)));
    const isNull = (record: LiveRecord): boolean => versionIdOf(record) === NULL_VERSION;
    const filed = await findFiled(this.#deps.registers, bucket, key, isNull);
    return filed === null || isMarker(filed.record) ? null : filed.record;
  }

  async #read(name: string): Promise<LiveRecord | null> {
    const found = await this.#deps.registers.get({ name, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    return found.kind === 'absent' || isMarker(found.record) ? null : found.record;
  }
}

/** @param record - Undefined if the object has not been read yet. */
function accessRequest(
  asked: Asked,
  bucket: Bucket | null,
  key: string | null,
  record: LiveRecord | null | undefined,
): AccessRequest {
  const { versionId = null } = asked;
  let tags: Tags | undefined;
  const valuesOf: ConditionValues = (name) => {
    if (name === 's3:VersionId') return versionId === null ? [] : [versionId];
    if (!name.startsWith(EXISTING_TAG)) return asked.valuesOf(name);
    tags ??= record === null ? [] : record && tagsOf(record);
    return tags?.flatMap(([tag, value]) => (EXISTING_TAG + tag === name ? [value] : []));
  };
  const request = { ...asked, bucket: bucket?.name ?? null, key, settings: bucket?.access ?? null, valuesOf };
  // The object's tags are never assumed in the client's favor: the handler could not tell that they were.
  if (record === undefined) return { ...request, isProvisional: false };
  return { ...request, object: record && objectAccess(record), seen: record && accessText(record) };
}

function listingOf({ principal, valuesOf }: Omit<Asked, 'action'>, prefix: string): Asked {
  return {
    principal,
    action: 's3:ListBucket',
    valuesOf: (name) => (name === 's3:prefix' ? [prefix] : valuesOf(name)),
  };
}

export function objectAccess(record: LiveRecord): ObjectAccess {
  const isWriterOwned = attributeOf(record, 'writer-owned') !== null;
  return { owner: attributeOf(record, 'owner'), acl: aclOf(record) ?? [], isWriterOwned };
}

/** Returns the owner to report for an object. */
export function objectOwnerOf(record: LiveRecord, bucket: Bucket): string {
  return (bucket.access.hasAcls ? attributeOf(record, 'owner') : null) ?? bucket.owner;
}

/** All that a decision can hang on. */
export function accessText(record: LiveRecord): string {
  return JSON.stringify((['owner', 'acl', 'tags'] as const).map((name) => attributeOf(record, name)));
}

/** Null: none was given. */
export function aclOf(record: Pick<LiveRecord, 'meta'>): Acl | null {
  const text = attributeOf(record, 'acl');
  return text === null ? null : (JSON.parse(text) as Acl);
}

/** Up to the first "/", which ends the name of the bucket if it is in one; "": it is in none. */
export function placeOf(name: string): string {
  return name.slice(0, name.indexOf('/') + 1);
}
