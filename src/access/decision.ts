/**
 * The one place that decides who may do what. It makes the permits without which nothing is done with buckets and
 * objects: a route that forgot to ask would have none to show, and doesn't compile.
 *
 * In this order: whoever owns the service may do everything; a policy that denies ends it; the bucket's owner may do
 * everything in it; then the user's grants, the policy, and the access lists of bucket and object may allow it. Nobody
 * else may. What isn't known yet and could change the answer is asked for: `ask-object`.
 */
import { aclAllows, BUCKET_PERMISSIONS, OBJECT_PERMISSIONS, type Acl } from './acl.ts';
import { rightFor, type Action } from './actions.ts';
import { evaluatePolicy, isPublicPolicy, type ConditionValues, type Policy } from './policy.ts';
import { isOwner, nameOf, type Principal } from './principal.ts';

/** What keeps strangers out whatever lists and policies say. */
export interface PublicAccessBlock {
  readonly blockPublicAcls: boolean;
  readonly ignorePublicAcls: boolean;
  readonly blockPublicPolicy: boolean;
  readonly restrictPublicBuckets: boolean;
}

/** What a bucket says about access to it. */
export interface BucketAccess {
  /** Creation time in Unix milliseconds. Distinguishes the bucket from others that had or will have its name. */
  readonly createdMs?: number;
  readonly owner: string;
  readonly acl: Acl;
  readonly policy: Policy | null;
  readonly publicAccessBlock: PublicAccessBlock | null;
  /** False: access lists count for nothing. */
  readonly hasAcls: boolean;
}

export interface ObjectAccess {
  readonly owner: string | null;
  readonly acl: Acl;
}

export interface AccessRequest {
  readonly principal: Principal;
  readonly action: Action;
  /** Null: the action is about none, or the name is in none. */
  readonly bucket: string | null;
  /** Null: the action is about the bucket itself. */
  readonly key: string | null;
  /** Null: there is no such bucket. */
  readonly settings: BucketAccess | null;
  /** Null: there is no such object. Undefined: nobody has looked yet. */
  readonly object?: ObjectAccess | null;
  /** What the object said of access to it, as one text; null: there was none. Undefined: nobody has looked. */
  readonly seen?: string | null;
  readonly valuesOf: ConditionValues;
}

class IssuedPermit {
  readonly #isIssued = true;
  /** The permit does not apply to another bucket of the same name. Undefined: it is not tied to a bucket. */
  readonly bucketCreatedMs: number | undefined;
  readonly principal: Principal;
  readonly action: Action;
  readonly bucket: string | null;
  readonly key: string | null;
  /** What it hangs on: it counts for an object that still says the same. Undefined: it hangs on no object. */
  readonly seen: string | null | undefined;
  /** The user has it by a grant: no owner, policy or access list gave it. */
  readonly isByGrant: boolean;

  constructor({ principal, action, bucket, key, settings, seen }: AccessRequest, isByGrant: boolean) {
    this.bucketCreatedMs = settings?.createdMs;
    this.seen = seen;
    this.isByGrant = isByGrant;
    this.principal = principal;
    this.action = action;
    this.bucket = bucket;
    this.key = key;
  }

  /** The object's name in the ring; the bucket's own for what is about the bucket. */
  get name(): string {
    if (this.bucket === null) return this.key ?? '';
    return this.key === null ? this.bucket : `${this.bucket}/${this.key}`;
  }

  get isIssued(): boolean {
    return this.#isIssued;
  }
}

/** That the principal may do this. Only `decide` gives one. */
export type Permit = IssuedPermit;

export type Decision =
  | { readonly kind: 'granted'; readonly permit: Permit }
  | { readonly kind: 'denied' }
  /** It hangs on the object's own access list or tags. */
  | { readonly kind: 'ask-object' };

const DENIED: Decision = { kind: 'denied' };
const ASK_OBJECT: Decision = { kind: 'ask-object' };

/** With these a bucket's owner can always take back a policy that locks everybody out. */
const ABOUT_POLICY: readonly Action[] = ['s3:GetBucketPolicy', 's3:PutBucketPolicy', 's3:DeleteBucketPolicy'];

const LISTINGS: readonly Action[] = ['s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads'];

export function decide(request: AccessRequest): Decision {
  const { principal, action, bucket, key, settings, object, valuesOf } = request;
  const granted = (isByGrant = false): Decision => ({
    kind: 'granted',
    permit: new IssuedPermit(request, isByGrant),
  });
  if (isOwner(principal)) return granted();
  const name = nameOf(principal);
  // Everybody sees their own. A stranger has none, and an empty list would look like an empty ring.
  if (action === 's3:ListAllMyBuckets') return name === null ? DENIED : granted();
  if (action === 's3:CreateBucket' && principal.kind === 'user' && principal.mayCreateBuckets) return granted();

  const isBucketOwner = settings !== null && name !== null && settings.owner === name;
  const policy = settings?.policy ?? null;
  const verdict =
    policy === null || bucket === null ? 'none' : evaluatePolicy(policy, { principal, action, bucket, key, valuesOf });
  if (verdict === 'deny') return isBucketOwner && ABOUT_POLICY.includes(action) ? granted() : DENIED;
  if (verdict === 'unknown') return ASK_OBJECT;
  if (isBucketOwner) return granted();
  if (hasGrant(request)) return granted(true);
  if (settings === null) return DENIED;
  const block = settings.publicAccessBlock;
  if (verdict === 'allow') {
    const isRestricted = block?.restrictPublicBuckets === true && policy !== null && isPublicPolicy(policy);
    return isRestricted ? DENIED : granted();
  }
  if (!settings.hasAcls) return DENIED;
  const isPublicIgnored = block?.ignorePublicAcls === true;
  const ofBucket = BUCKET_PERMISSIONS[action];
  if (ofBucket !== undefined && aclAllows(settings.acl, principal, ofBucket, isPublicIgnored)) return granted();
  const ofObject = key === null ? undefined : OBJECT_PERMISSIONS[action];
  if (ofObject === undefined) return DENIED;
  if (object === undefined) return ASK_OBJECT;
  if (object === null) return DENIED;
  const isObjectOwner = name !== null && object.owner === name;
  return isObjectOwner || aclAllows(object.acl, principal, ofObject, isPublicIgnored) ? granted() : DENIED;
}

/** A grant counts for everything below its prefix; a listing has to stay below it. */
function hasGrant({ principal, action, bucket, key, valuesOf }: AccessRequest): boolean {
  if (principal.kind !== 'user') return false;
  const right = rightFor(action);
  const below = key ?? (LISTINGS.includes(action) ? (valuesOf('s3:prefix')?.[0] ?? '') : '');
  const resource = bucket === null ? below : `${bucket}/${below}`;
  return principal.grants.some(({ resource: given, rights }) => rights.includes(right) && resource.startsWith(given));
}
