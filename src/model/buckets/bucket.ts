/** Bucket settings. Their property names are part of the stored format. */
import { LRUCache } from 'lru-cache';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { WrittenPolicy } from '../../common/domain/identity/written-policy.ts';
import type { Acl } from '../../iam/access/acl.ts';
import type { BucketAccess, PublicAccessBlock } from '../../iam/access/decision.ts';
import { BUILT_IN_BUCKET_NAME } from '../../iam/access/grants.ts';
import {
  MAX_CACHED_POLICY_LENGTH,
  parseStoredPolicy,
  type Policy,
  type PrincipalIds,
} from '../../iam/access/policy.ts';
import type { ManagedKey } from '../encryption/object-cipher.ts';
import type { RetentionMode, Tags } from '../records/object-version.ts';
import type { Seq } from '../records/seq.ts';
import { BUILT_IN_STAMP } from '../records/records.ts';
import type { WaitCounts } from './copy-state.ts';
import type { LifecycleRule } from './lifecycle-rules.ts';
import { getTargetId, toSubscriptionId, type NotificationRule } from './notification-rules.ts';
import type { ReplicationConfig } from './replication-rules.ts';
import type { Website } from './website.ts';

export interface CorsRule {
  readonly id: string | null;
  readonly origins: readonly string[];
  readonly methods: readonly string[];
  readonly headers: readonly string[];
  readonly exposedHeaders: readonly string[];
  readonly maxAgeSeconds: number | null;
}

export interface ObjectLock {
  /** The default retention for new objects, or null for none. */
  readonly default: {
    readonly mode: RetentionMode;
    readonly unit: 'Days' | 'Years';
    readonly count: number;
  } | null;
}

export const OBJECT_OWNERSHIPS = ['BucketOwnerEnforced', 'BucketOwnerPreferred', 'ObjectWriter'] as const;
export type ObjectOwnership = (typeof OBJECT_OWNERSHIPS)[number];

export interface StorageAmount {
  readonly bytes: number;
  /** Includes noncurrent versions. */
  readonly objects: number;
  /** Approximate bytes of names, metadata and records, including those of delete markers and open uploads. */
  readonly metadataBytes: number;
  /** The versions and uploads that are encrypted with a key that the cluster stores. Only the scan counts them. */
  readonly encryptedObjects?: number | undefined;
  /** Only the scan counts them. */
  readonly waiting?: WaitCounts | undefined;
}

export interface Usage extends StorageAmount {
  /** When usage was measured, in Unix milliseconds. */
  readonly countedMs: number;
}

/** A null limit means unlimited. */
export interface QuotaLimits {
  readonly bytes: number | null;
  readonly objects: number | null;
}

/** A consumer of the bucket's outbox. */
export interface Subscription {
  readonly id: string;
  /** `events` receives every change that its rules select. `latest-state` is only told that a key has changed. */
  readonly kind: 'events' | 'latest-state';
}

/**
 * What a key's leading slash means. A new bucket is `literal`, as on AWS, or `dropped`, where "/a" is another spelling
 * of "a", as in MinIO. The others belong to the migration in key-names.ts: `pending` drops the slash, and `unset`,
 * `pinned` and `retained` keep it. `literal`, `dropped` and `retained` never change.
 */
export type LeadingSlash = 'literal' | 'dropped' | 'unset' | 'pending' | 'pinned' | 'retained';

export function dropsLeadingSlash(setting: LeadingSlash): boolean {
  return setting === 'dropped' || setting === 'pending';
}

/** Whether `dht server` would migrate the bucket. On other nodes it stays literal. */
export function isUnmigrated(setting: LeadingSlash): setting is 'unset' | 'pinned' {
  return setting === 'unset' || setting === 'pinned';
}

export interface BucketSettings {
  /** `closing`: a DeleteBucket is checking that the bucket is empty. */
  readonly state: 'open' | 'closing';
  /** A canonical user ID. */
  readonly owner: string;
  /** Null if no ACL was set, in which case only the owner has access. */
  readonly acl: Acl | null;
  /** Null if not set, which is equivalent to ObjectWriter. */
  readonly ownership: ObjectOwnership | null;
  /** The LocationConstraint of CreateBucket. */
  readonly location: string | null;
  readonly versioning: 'off' | 'enabled' | 'suspended';
  readonly policy: string | null;
  /** Null unless `policy` was translated from one for MinIO. */
  readonly writtenPolicy: WrittenPolicy | null;
  /** Lists only the principals whose ID differs from their name. */
  readonly policyPrincipalIds: PrincipalIds;
  readonly leadingSlash: LeadingSlash;
  /** Implies `BucketAccess.deniesBothSpellings`, whatever `leadingSlash` is. */
  readonly hasDroppedSlash?: true;
  readonly publicAccessBlock: PublicAccessBlock | null;
  readonly cors: readonly CorsRule[];
  readonly website: Website | null;
  /** Each HOST[:PORT] under which objects are served without the sandbox. */
  readonly sandboxExemptHosts: readonly string[];
  readonly lifecycle: readonly LifecycleRule[];
  /** TransitionDefaultMinimumObjectSize. There are no transitions, so it is only read back. */
  readonly transitionMinimumSize?: string;
  readonly tags: Tags;
  /** Null if Object Lock is not enabled. */
  readonly objectLock: ObjectLock | null;
  /** Default encryption for new objects, or null for none. */
  readonly encryption: (ManagedKey & { readonly isBucketKeyEnabled?: boolean }) | null;
  /** Null if the bucket has no quota. */
  readonly quota: QuotaLimits | null;
  readonly subscriptions: readonly Subscription[];
  /** Absent if never set. Set them with `toNotificationSettings`, which keeps `subscriptions` in step. */
  readonly notifications?: readonly NotificationRule[];
  readonly replication: ReplicationConfig | null;
  /**
   * `held` after an import or a conversion, or after a change of `replication` during a hold. `resumed` once a hold
   * has ended. A recovery holds replication without setting it, so call `isHeld` or `wasRestored`.
   */
  readonly replicationHold?: 'held' | 'resumed';
  /** The cluster's recovery epoch when replication was last configured or resumed. */
  readonly recoveryEpoch: number;
  /** Null unless a declaration lists the bucket. */
  readonly declared: {
    /** The names of the settings that the declaration has set. */
    readonly settings: readonly string[];
    /** The revision that created the bucket, if any. */
    readonly createdIn?: number;
  } | null;
}

interface BucketIdentity {
  readonly name: string;
  /** Higher than the ID of every earlier bucket with this name. */
  readonly id: Seq;
  /** The ID of the first bucket with this name. All IDs from it up to `id` (exclusive) belong to deleted buckets. */
  readonly firstId: Seq;
}

/** The system record (bucket-codec.ts). Times are in Unix milliseconds. */
export type BucketRecord =
  | (BucketIdentity & BucketSettings & { readonly createdMs: number })
  | (BucketIdentity & { readonly state: 'deleted'; readonly deletedMs: number });

export interface Bucket extends BucketIdentity, BucketSettings {
  readonly createdMs: number;
  /** Increases with every change to the record. */
  readonly generation: Seq;
  readonly access: BucketAccess;
}

/**
 * Whether changes wait for `dht replication resume`, and no lifecycle rule applies. The hold after a recovery is
 * derived, because a stored one would race with the jobs that resume as soon as there is a quorum.
 *
 * @param recoveryEpoch - See `BucketsDeps.getRecoveryEpoch`.
 */
export function isHeld(bucket: BucketSettings, recoveryEpoch: number): boolean {
  if (bucket.replicationHold === 'held') return true;
  return bucket.replication !== null && bucket.recoveryEpoch !== recoveryEpoch;
}

/**
 * Whether the bucket has been through an import, a conversion, a recovery or a snapshot restore. After the last two,
 * the result is false until the resume, so check `isHeld` first.
 */
export function wasRestored(bucket: BucketSettings): boolean {
  return bucket.replicationHold !== undefined;
}

/** Returns the settings for these rules. A webhook that no rule names loses its subscription and its queued events. */
export function toNotificationSettings(
  { subscriptions }: Pick<BucketSettings, 'subscriptions'>,
  notifications: readonly NotificationRule[],
): Required<Pick<BucketSettings, 'notifications' | 'subscriptions'>> {
  const ids = new Set(notifications.map(({ webhook }) => toSubscriptionId(webhook)));
  const others = subscriptions.filter(({ id }) => getTargetId(id) === null);
  return { notifications, subscriptions: [...others, ...[...ids].map((id) => ({ id, kind: 'events' }) as const)] };
}

export const NO_OPTIONAL_SETTINGS = {
  writtenPolicy: null,
  policyPrincipalIds: [],
  website: null,
  sandboxExemptHosts: [],
  replication: null,
  recoveryEpoch: 0,
  declared: null,
} as const;

export function newBucket(owner: string): BucketSettings {
  return {
    ...NO_OPTIONAL_SETTINGS,
    state: 'open',
    owner,
    acl: null,
    ownership: null,
    location: null,
    versioning: 'off',
    policy: null,
    leadingSlash: 'literal',
    publicAccessBlock: null,
    cors: [],
    lifecycle: [],
    tags: [],
    objectLock: null,
    encryption: null,
    quota: null,
    subscriptions: [],
  };
}

/** Kept outside the buckets, so that neither cached buckets nor requests in flight retain a parsed policy. */
const parsedPolicies = new LRUCache<PolicySource, Policy>({
  maxSize: MAX_CACHED_POLICY_LENGTH,
  sizeCalculation: (_policy, { text }) => text.length || 1,
  memoMethod: ({ text, bucket, principalIds }) => parseStoredPolicy(text, bucket, principalIds),
});

interface PolicySource {
  readonly text: string;
  readonly bucket: string;
  readonly principalIds: PrincipalIds;
}

/** Lists of rules with less JSON than this stay parsed. */
const MIN_COMPACTED_RULES_LENGTH = 4096;
const parsedRules = new LRUCache<Buffer, object>({
  maxSize: 2 ** 20,
  sizeCalculation: (_rules, json) => json.length,
  memoMethod: (json) => JSON.parse(json.toString()) as object,
});

/**
 * Replaces a long list of rules by its JSON, which is parsed on access. Each request in flight can hold its own copy of
 * a bucket, outside the memory budget, and parsed rules take several times as much memory.
 */
function compactRules(bucket: Bucket, name: 'lifecycle' | 'cors'): void {
  const text = JSON.stringify(bucket[name]);
  if (text.length < MIN_COMPACTED_RULES_LENGTH) return;
  const json = Buffer.from(text);
  Object.defineProperty(bucket, name, { enumerable: true, get: () => parsedRules.memo(json) });
}

/** @param migratesLeadingSlash - See `Buckets`. */
export function toBucket(
  settings: Exclude<BucketRecord, { state: 'deleted' }>,
  generation: Seq,
  migratesLeadingSlash = false,
): Bucket {
  const { name, id, owner, acl, ownership, publicAccessBlock } = settings;
  const { policy: text, policyPrincipalIds: principalIds } = settings;
  const source = text === null ? null : { text, bucket: name, principalIds };
  const hasAcls = ownership !== 'BucketOwnerEnforced';
  const isVersioned = settings.versioning === 'enabled';
  const { leadingSlash, hasDroppedSlash = false } = settings;
  // While the setting was `unset`, `dht server` may have dropped slashes, even in a bucket that now keeps them.
  const wasServed = isUnmigrated(leadingSlash) ? migratesLeadingSlash : leadingSlash !== 'literal';
  const access = {
    id,
    owner,
    acl: acl ?? [],
    get policy() {
      return source === null ? null : parsedPolicies.memo(source);
    },
    publicAccessBlock,
    hasAcls,
    isVersioned,
    deniesBothSpellings: wasServed || hasDroppedSlash,
  };
  const bucket = { ...settings, generation, access };
  compactRules(bucket, 'lifecycle');
  compactRules(bucket, 'cors');
  return bucket;
}

/** Like `retainLimits`, for the bucket policy. */
export function retainPolicy(bucket: Bucket): Bucket {
  if (bucket.policy === null) return bucket;
  // Spreading the bucket would also parse its compacted rules.
  const properties = {
    ...Object.getOwnPropertyDescriptors(bucket),
    access: { value: { ...bucket.access }, enumerable: true },
  };
  return Object.defineProperties({}, properties) as Bucket;
}

/**
 * Holds the /v1 names without a slash, under those names. It also serves the unadopted objects (`isInBucket`),
 * whose prefix is not a bucket. It has default settings and no owner, and S3 cannot address it.
 */
export const BUILT_IN_BUCKET: Bucket = {
  ...newBucket(''),
  ...BUILT_IN_STAMP,
  name: BUILT_IN_BUCKET_NAME,
  firstId: BUILT_IN_STAMP.id,
  createdMs: 0,
  // Without an ID, an authorization can cover a listing that spans buckets.
  access: { owner: '', acl: [], policy: null, publicAccessBlock: null, hasAcls: false, isVersioned: false },
};

/** Splits "bucket/key". Returns null if the name does not have that form. */
export function splitName(name: string): { readonly bucket: string; readonly key: string } | null {
  const at = name.indexOf('/');
  if (at < 0 || at === name.length - 1) return null;
  const bucket = name.slice(0, at);
  return isBucketName(bucket) ? { bucket, key: name.slice(at + 1) } : null;
}

export function getBucketName(name: string): string {
  return splitName(name)?.bucket ?? '';
}
