/** A bucket's settings, as they are kept in the ring. */
import type { Acl } from '../access/acl.ts';
import type { BucketAccess, PublicAccessBlock } from '../access/decision.ts';
import { storedPolicy, type PrincipalIds } from '../access/policy.ts';
import type { Document } from '../documents/documents.ts';
import type { Tags } from './attributes.ts';
import type { ServiceKey } from './encryption.ts';
import type { LifecycleRule } from './lifecycle-rules.ts';

export interface CorsRule {
  readonly id: string | null;
  readonly origins: readonly string[];
  readonly methods: readonly string[];
  readonly headers: readonly string[];
  readonly exposedHeaders: readonly string[];
  readonly maxAgeSeconds: number | null;
}

export type RetentionMode = 'GOVERNANCE' | 'COMPLIANCE';

export interface ObjectLock {
  /** What new objects get; null: nothing. */
  readonly default: {
    readonly mode: RetentionMode;
    readonly unit: 'Days' | 'Years';
    readonly count: number;
  } | null;
}

export const OBJECT_OWNERSHIPS = ['BucketOwnerEnforced', 'BucketOwnerPreferred', 'ObjectWriter'] as const;
export type ObjectOwnership = (typeof OBJECT_OWNERSHIPS)[number];

export interface Amount {
  readonly bytes: number;
  /** Earlier versions count too. */
  readonly objects: number;
}

export interface Usage extends Amount {
  /** Milliseconds since 1970. */
  readonly countedMs: number;
}

/** Null: no limit. */
export interface QuotaLimits {
  readonly bytes: number | null;
  readonly objects: number | null;
}

export interface Quota extends QuotaLimits {
  /** Null: nobody has counted yet. */
  readonly used: Usage | null;
}

export interface BucketSettings {
  /** closing: somebody is deleting it and looks whether it is empty. */
  readonly state: 'open' | 'closing';
  readonly owner: string;
  /** Null: none was given, so the owner alone has access. */
  readonly acl: Acl | null;
  /** Null: none was given, which is the same as ObjectWriter. */
  readonly ownership: ObjectOwnership | null;
  /** As it was given when the bucket was made. */
  readonly location: string | null;
  readonly versioning: 'off' | 'enabled' | 'suspended';
  readonly policy: string | null;
  /** Lists only the principals whose ID differs from their name. */
  readonly policyPrincipalIds?: PrincipalIds;
  readonly publicAccessBlock: PublicAccessBlock | null;
  readonly cors: readonly CorsRule[];
  readonly lifecycle: readonly LifecycleRule[];
  /** TransitionDefaultMinimumObjectSize. There are no transitions, so it is only read back. */
  readonly transitionMinimumSize?: string;
  readonly tags: Tags;
  /** Null: objects can't be locked, and never will be. */
  readonly objectLock: ObjectLock | null;
  /** What new objects are encrypted with; null: nothing, unless they ask for it. */
  readonly encryption: (ServiceKey & { readonly isBucketKeyEnabled?: boolean }) | null;
  /** Null: it may hold any amount. */
  readonly quota: Quota | null;
}

export interface Bucket extends BucketSettings {
  readonly name: string;
  readonly createdMs: number;
  readonly access: BucketAccess;
}

export function newBucket(owner: string): BucketSettings {
  return {
    state: 'open',
    owner,
    acl: null,
    ownership: null,
    location: null,
    versioning: 'off',
    policy: null,
    publicAccessBlock: null,
    cors: [],
    lifecycle: [],
    tags: [],
    objectLock: null,
    encryption: null,
    quota: null,
  };
}

/** Text of all policies that stay parsed. Parsed, a character takes up to 100 bytes of heap. */
const PARSED_POLICY_CHARACTERS_MAX = 512 * 1024;
/** Oldest first. Kept outside the buckets, so that neither cached buckets nor requests in flight retain a policy. */
const parsedPolicies = new Map<PolicySource, BucketAccess['policy']>();
let parsedCharacters = 0;

interface PolicySource {
  readonly text: string;
  readonly bucket: string;
  readonly principalIds: BucketSettings['policyPrincipalIds'];
}

function loadPolicy(source: PolicySource): BucketAccess['policy'] {
  const cached = parsedPolicies.get(source);
  if (cached !== undefined) return cached;
  const policy = storedPolicy(source.text, source.bucket, source.principalIds);
  parsedPolicies.set(source, policy);
  parsedCharacters += source.text.length;
  for (const oldest of parsedPolicies.keys()) {
    if (parsedCharacters <= PARSED_POLICY_CHARACTERS_MAX) break;
    parsedPolicies.delete(oldest);
    parsedCharacters -= oldest.text.length;
  }
  return policy;
}

export function bucketOf(name: string, { value, createdMs }: Omit<Document, 'byteCount'>): Bucket {
  // Settings that a later version added have their defaults in older documents.
  const settings = { ...newBucket(''), ...(value as BucketSettings) };
  const { owner, acl, ownership, publicAccessBlock } = settings;
  const { policy: text, policyPrincipalIds: principalIds } = settings;
  const source = text === null ? null : { text, bucket: name, principalIds };
  const hasAcls = ownership !== 'BucketOwnerEnforced';
  const isVersioned = settings.versioning === 'enabled';
  const access = {
    createdMs,
    owner,
    acl: acl ?? [],
    get policy() {
      return source === null ? null : loadPolicy(source);
    },
    publicAccessBlock,
    hasAcls,
    isVersioned,
  };
  return { ...settings, name, createdMs, access };
}

const NAME = /^[a-z0-9](?:[a-z0-9.-]{1,61})[a-z0-9]$/;
const IP_ADDRESS = /^\d+\.\d+\.\d+\.\d+$/;

/** Whether S3 allows the name: it has to be a host name too. */
export function isBucketName(name: string): boolean {
  return NAME.test(name) && !IP_ADDRESS.test(name) && !/\.\.|\.-|-\./.test(name);
}

/** The bucket and the key that make the name; null: it is in none. */
export function splitName(name: string): { readonly bucket: string; readonly key: string } | null {
  const at = name.indexOf('/');
  if (at < 0 || at === name.length - 1) return null;
  const bucket = name.slice(0, at);
  return isBucketName(bucket) ? { bucket, key: name.slice(at + 1) } : null;
}
