/**
 * The only place that decides who may do what. Every bucket and object operation takes a permit, and only `decide`
 * issues one, so a route that skips authorization does not compile.
 *
 * In order: an administrator may do everything; a policy Deny is final; the bucket owner may do everything else; then
 * the user's grants, the policy, and the bucket and object ACLs may each allow. Everything else is denied.
 */
import { aclAllows, BUCKET_PERMISSIONS, OBJECT_PERMISSIONS, type Acl } from './acl.ts';
import { rightFor, type Action, type Right } from './actions.ts';
import {
  evaluatePolicy,
  isPublicPolicy,
  type ConditionValues,
  type Policy,
  type PolicyRequest,
  type Verdict,
} from './policy.ts';
import { canonicalIdOf, isOwner, type Principal } from './principal.ts';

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
  /** Versioning is enabled, so overwrites and deletes keep the previous version. */
  readonly isVersioned: boolean;
}

export interface ObjectAccess {
  readonly owner: string | null;
  readonly acl: Acl;
  /** The owner wrote it through the bucket's ACL or policy. Releases up to 0.2 did not record this. */
  readonly isWriterOwned: boolean;
}

/** What allowed an action. `implied`: see the mode `unless-denied`. */
export type PermitSource = 'user' | 'bucket-owner' | 'grant' | 'policy' | 'acl' | 'implied';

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
  readonly sharedBudget?: PolicyRequest['sharedBudget'];
  /** Unknown condition values count in the client's favor. The caller must authorize again once it knows them. */
  readonly isProvisional?: boolean;
  /**
   * For an action that accompanies another, already authorized one. `upload-option`: it sets the ACL, tags or lock of
   * the object being uploaded. `unless-denied`: only an explicit Deny prevents it.
   */
  readonly mode?: 'upload-option' | 'unless-denied';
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
  readonly source: PermitSource;

  constructor({ principal, action, bucket, key, settings, seen }: AccessRequest, source: PermitSource) {
    this.bucketCreatedMs = settings?.createdMs;
    this.seen = seen;
    this.source = source;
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

/** What WRITE in a bucket ACL includes for the object being uploaded. */
const UPLOAD_OPTIONS: readonly Action[] = ['s3:PutObjectAcl', 's3:PutObjectTagging'];

export function decide(request: AccessRequest): Decision {
  const { principal, action, settings } = request;
  if (isOwner(principal)) return granted(request, 'user');
  const id = canonicalIdOf(principal);
  // An empty list would tell an anonymous client that there are no buckets.
  if (action === 's3:ListAllMyBuckets') return id === null ? DENIED : granted(request, 'user');
  if (action === 's3:CreateBucket' && principal.kind === 'user' && principal.mayCreateBuckets)
    return granted(request, 'user');

  const isBucketOwner = settings !== null && settings.owner === id;
  const verdict = verdictOf(request);
  if (isBucketOwner && ABOUT_POLICY.includes(action)) return granted(request, 'bucket-owner');
  if (verdict === 'deny') return DENIED;
  if (verdict === 'unknown') return ASK_OBJECT;
  if (request.mode === 'unless-denied') return granted(request, 'implied');
  if (isBucketOwner) return granted(request, 'bucket-owner');
  if (hasGrant(request)) return granted(request, 'grant');
  if (settings === null) return DENIED;
  if (verdict === 'allow' && !isPolicyRestricted(settings)) return granted(request, 'policy');
  return settings.hasAcls ? decideByAcl(request, settings) : DENIED;
}

function granted(request: AccessRequest, source: PermitSource): Decision {
  return { kind: 'granted', permit: new IssuedPermit(request, source) };
}

function verdictOf(request: AccessRequest): Verdict {
  const { settings, bucket } = request;
  const policy = settings?.policy ?? null;
  if (policy === null || bucket === null) return 'none';
  const isPartOfUpload = request.mode !== undefined && request.action.startsWith('s3:PutObject');
  return evaluatePolicy(policy, { ...request, bucket, ...(isPartOfUpload && { partOf: 's3:PutObject' }) });
}

function isPolicyRestricted({ policy, publicAccessBlock }: BucketAccess): boolean {
  return publicAccessBlock?.restrictPublicBuckets === true && policy !== null && isPublicPolicy(policy);
}

function decideByAcl(request: AccessRequest, settings: BucketAccess): Decision {
  const { principal, action, key, object } = request;
  const isPublicIgnored = settings.publicAccessBlock?.ignorePublicAcls === true;
  const isUploadOption = request.mode === 'upload-option' && UPLOAD_OPTIONS.includes(action);
  const ofBucket = isUploadOption ? 'WRITE' : BUCKET_PERMISSIONS[action];
  if (ofBucket !== undefined)
    return aclAllows(settings.acl, principal, ofBucket, isPublicIgnored) ? granted(request, 'acl') : DENIED;
  const ofObject = key === null ? undefined : OBJECT_PERMISSIONS[action];
  if (ofObject === undefined || object === null) return DENIED;
  if (object === undefined) return ASK_OBJECT;
  const isObjectOwner = object.owner !== null && object.owner === canonicalIdOf(principal);
  if (isObjectOwner && (object.isWriterOwned || mayWriteWithoutGrant(request, settings)))
    return granted(request, 'acl');
  // Older releases made a user who wrote under a grant the owner. That must not outlive the grant.
  const acl = isObjectOwner ? object.acl.filter(({ grantee }) => 'group' in grantee) : object.acl;
  return aclAllows(acl, principal, ofObject, isPublicIgnored) ? granted(request, 'acl') : DENIED;
}

/** Whether the bucket's policy or ACL admits some upload of this key by the principal. */
function mayWriteWithoutGrant(request: AccessRequest, settings: BucketAccess): boolean {
  const valuesOf: ConditionValues = (key) => (key.startsWith('s3:') ? undefined : request.valuesOf(key));
  const upload = { ...request, action: 's3:PutObject', valuesOf, isProvisional: true } as const;
  if (verdictOf(upload) === 'allow' && !isPolicyRestricted(settings)) return true;
  return decideByAcl(upload, settings).kind === 'granted';
}

/** A grant covers everything below its prefix, and listings that stay below it. */
function hasGrant(request: AccessRequest): boolean {
  const { principal, action, bucket, key, valuesOf } = request;
  if (principal.kind !== 'user') return false;
  const below = key ?? (LISTINGS.includes(action) ? (valuesOf('s3:prefix')?.[0] ?? '') : '');
  const resource = bucket === null ? below : `${bucket}/${below}`;
  const covers = (right: Right): boolean => (right === 'backup' ? isBackupAction(request) : right === rightFor(action));
  return principal.grants.some((grant) => resource.startsWith(grant.resource) && grant.rights.some(covers));
}

/**
 * Whether the action leaves every existing version intact. Without versioning, writes and deletes do not. Retagging is
 * excluded because it could make a lifecycle rule expire the version.
 */
function isBackupAction({ action, settings, mode }: AccessRequest): boolean {
  if (action === 's3:PutObject' || action === 's3:DeleteObject') return settings?.isVersioned === true;
  if (action === 's3:PutObjectTagging') return mode === 'upload-option';
  if (action === 's3:AbortMultipartUpload' || action === 's3:ListMultipartUploadParts') return true;
  return rightFor(action) === 'list' || rightFor(action) === 'read';
}
