/** The plaintext of a configuration file. All property names are part of the file format. */
import * as z from 'zod';
import { TARGET_FIELDS } from '../../common/domain/targets/replication-target.ts';
import { NOTIFICATION_TARGET_ID } from '../../common/domain/targets/notification-target.ts';
import { PERMISSIONS } from '../../iam/access/acl.ts';
import { USER_PERMISSIONS } from '../../common/domain/identity/permissions.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import { isUnmigrated, OBJECT_OWNERSHIPS } from '../../model/buckets/bucket.ts';
import type { Bucket, BucketSettings } from '../../model/buckets/bucket.ts';
import { REDIRECT_PROTOCOLS } from '../../model/buckets/website.ts';
import { writtenPolicySchema } from '../../common/domain/identity/written-policy.ts';
import { COLLECTIONS, type CollectionName, type RecordOf } from '../../documents/collections.ts';
import { RECORD_NAME } from '../../common/domain/identity/identity-names.ts';
import {
  DECLARATION_PREFIX,
  MINIO_CONVERSION_PREFIX,
  PROVISIONED_PREFIX,
  REVOKED_PREFIX,
  REVOKED_SESSIONS_PREFIX,
  REVOKED_TOKEN_PREFIX,
  USER_ID_PREFIX,
} from '../../documents/reserved-names.ts';
import { decodeLifecycleRule } from '../../model/buckets/bucket-codec.ts';
import { KEY_ID, USER_NAME } from '../../iam/identity/identities.ts';
import { STORED_ROLES } from '../../iam/identity/user-record.ts';

/** The state of this very bucket, as opposed to its settings. */
type LocalState = 'state' | 'subscriptions' | 'replicationHold' | 'recoveryEpoch';
export type PortableSettings = Omit<BucketSettings, LocalState>;

/** System records without secrets, which are copied as they are. */
export const MARKER_PREFIXES = [
  DECLARATION_PREFIX,
  MINIO_CONVERSION_PREFIX,
  USER_ID_PREFIX,
  PROVISIONED_PREFIX,
  REVOKED_PREFIX,
  REVOKED_SESSIONS_PREFIX,
  REVOKED_TOKEN_PREFIX,
] as const;

const [string, number, boolean] = [z.string(), z.number(), z.boolean()];
const name = string.regex(/^[^\0]{1,256}$/);
const strings = z.array(string);
const pairs = z.array(z.tuple([string, string]));
const HEX_KEY = /^[\da-f]{64}$/;
const hexKey = string.regex(HEX_KEY);
const sseKeyId = string.regex(/^[\da-f]{16}$/);
const recordName = string.regex(RECORD_NAME);
const managedBy = z.literal('declaration').exactOptional();
/** Keeps unlisted properties, so that an optional one is not lost. */
const object = z.looseObject;

const lifecycleRule = object({
  id: string,
  isEnabled: boolean,
  prefix: string,
  tags: pairs,
  sizeAbove: number.nullable(),
  sizeBelow: number.nullable(),
  form: z.enum(['filter', 'and', 'prefix']),
  expiration: z.union([
    object({ days: number }),
    object({ atMs: number }),
    object({ markers: z.literal(true) }),
    z.null(),
  ]),
  noncurrent: object({ days: number, kept: number }).nullable(),
  abortUploadsDays: number.nullable(),
});

const replication = object({
  role: string,
  destination: object({ target: TARGET_FIELDS.name, bucket: string.refine(isBucketName) }),
  rules: z.array(
    object({
      id: string.nullable(),
      priority: number,
      isEnabled: boolean,
      prefix: string,
      replicatesDeletes: boolean,
      sinceMs: number.nullable(),
    }),
  ),
  configuredMs: number,
});

const notificationRule = object({
  id: string,
  webhook: string.regex(NOTIFICATION_TARGET_ID),
  arn: string,
  events: strings,
  prefix: string,
  suffix: string,
});

const corsRule = object({
  id: string.nullable(),
  origins: strings,
  methods: strings,
  headers: strings,
  exposedHeaders: strings,
  maxAgeSeconds: number.nullable(),
});

const redirectOrigin = { protocol: z.enum(REDIRECT_PROTOCOLS).nullable(), hostName: string.nullable() };
const routingRule = object({
  ...redirectOrigin,
  prefix: string.nullable(),
  errorStatus: number.nullable(),
  replaceKey: string.nullable(),
  replacePrefix: string.nullable(),
  status: number.nullable(),
});
const website = z.union([
  object({ redirectAll: object(redirectOrigin) }),
  object({ indexSuffix: string, errorKey: string.nullable(), rules: z.array(routingRule) }),
]);

const grantee = z.union([object({ user: string }), object({ group: z.enum(['all', 'users']) })]);
const retention = object({
  mode: z.enum(['GOVERNANCE', 'COMPLIANCE']),
  unit: z.enum(['Days', 'Years']),
  count: number,
});

/** A new bucket setting, even an optional one, fails the type check until it is listed here or in `LocalState`. */
const SETTINGS = {
  owner: name,
  acl: z.array(object({ grantee, permission: z.enum(PERMISSIONS) })).nullable(),
  ownership: z.enum(OBJECT_OWNERSHIPS).nullable(),
  location: string.nullable(),
  versioning: z.enum(['off', 'enabled', 'suspended']),
  policy: string.nullable(),
  writtenPolicy: writtenPolicySchema.nullable().default(null),
  policyPrincipalIds: pairs.readonly().default([]),
  // If a file has none, the bucket gets the default of the importing cluster.
  leadingSlash: z.enum(['literal', 'dropped', 'retained']).exactOptional(),
  hasDroppedSlash: z.literal(true).exactOptional(),
  publicAccessBlock: object({
    blockPublicAcls: boolean,
    ignorePublicAcls: boolean,
    blockPublicPolicy: boolean,
    restrictPublicBuckets: boolean,
  }).nullable(),
  cors: z.array(corsRule),
  website: website.nullable().default(null),
  sandboxExemptHosts: strings.readonly().default([]),
  lifecycle: z.array(lifecycleRule.transform(decodeLifecycleRule)),
  transitionMinimumSize: string.exactOptional(),
  tags: pairs,
  objectLock: object({ default: retention.nullable() }).nullable(),
  encryption: z.union([
    object({ kind: z.literal('sse-s3') }),
    object({ kind: z.literal('sse-kms'), keyId: string }),
    z.null(),
  ]),
  quota: object({ bytes: number.nullable(), objects: number.nullable() }).nullable(),
  notifications: z.array(notificationRule).exactOptional(),
  replication: replication.nullable().default(null),
  declared: object({ settings: strings, createdIn: number.exactOptional() }).nullable().default(null),
} satisfies { readonly [Name in keyof PortableSettings]-?: z.ZodType<PortableSettings[Name]> };

const accessKey = z.strictObject({
  id: string.regex(KEY_ID),
  user: string.regex(USER_NAME),
  userId: name.exactOptional(),
  secret: string.min(1),
  createdMs: number,
  expiresMs: number.nullable(),
  policy: string.exactOptional(),
  writtenPolicy: writtenPolicySchema.exactOptional(),
  isDisabled: boolean.exactOptional(),
  name: string.exactOptional(),
  description: string.exactOptional(),
  declared: z.strictObject({ revision: number, secretMac: hexKey }).exactOptional(),
});

/** A file that is older than a collection lacks its section. */
const COLLECTION_SECTIONS = Object.fromEntries(
  Object.entries(COLLECTIONS).map(([section, { schema }]) => [section, z.array(schema).default([])]),
) as unknown as { readonly [Name in CollectionName]: z.ZodType<readonly RecordOf<Name>[]> };

/** Strict, so that a setting of a newer release is rejected and not dropped. Times are Unix milliseconds. */
export const exportedConfigSchema = z.strictObject({
  /** The master keys of earlier imports, on which the revocations of declared secrets depend. */
  formerMasterKeys: z.array(hexKey),
  markers: z.array(
    z.strictObject({
      name: string.max(512).refine((text) => MARKER_PREFIXES.some((prefix) => text.startsWith(prefix))),
      value: object({}),
    }),
  ),
  ...COLLECTION_SECTIONS,
  users: z.array(
    z.strictObject({
      name: string.regex(USER_NAME),
      id: name.exactOptional(),
      grants: z.array(z.strictObject({ resource: string, rights: z.array(z.enum(USER_PERMISSIONS)) })),
      mayCreateBuckets: boolean,
      roles: z.array(z.enum(STORED_ROLES)),
      policies: z.array(recordName).default([]),
      groups: z.array(recordName).default([]),
      webIdentities: z
        .array(z.strictObject({ provider: string, subject: string }))
        .min(1)
        .exactOptional(),
      isDisabled: boolean.default(false),
      managedBy,
    }),
  ),
  accessKeys: z.array(accessKey.transform(({ user, userId = user, ...key }) => ({ ...key, user, userId }))),
  /** Absent if the cluster has never used a key service, so that an older release can import the file. */
  sseKey: z
    .strictObject({
      isExternal: boolean,
      currentId: sseKeyId.nullable(),
      movedMs: number.optional(),
      versions: z.array(z.strictObject({ id: sseKeyId, createdMs: number, service: name.nullable(), secret: string })),
    })
    .refine(({ versions }) => versions.every(({ service, secret }) => service !== null || HEX_KEY.test(secret)))
    .refine(({ isExternal, currentId, versions }) => {
      const current = versions.find(({ id }) => id === currentId);
      return current === undefined ? currentId === null : isExternal === (current.service !== null);
    })
    .optional(),
  kmsKeys: z.array(
    z.strictObject({
      // A migrated key may have any name that the legacy object model accepts as an ID.
      name: string,
      isEnabled: boolean,
      createdMs: number,
      rotatedMs: number.nullable(),
      versions: z.array(hexKey.or(string.regex(/^[\da-f]{16}:[\dA-Za-z+/]{80}$/))).min(1),
    }),
  ),
  buckets: z.array(z.strictObject({ name: string.refine(isBucketName), settings: z.strictObject(SETTINGS) })),
  /** Null if the cluster did not require authentication. */
  revokedRootKeys: z.array(z.strictObject({ salt: name, revoked: strings })).nullable(),
});

export type ExportedConfig = z.infer<typeof exportedConfigSchema>;

type ExportedSettings = ExportedConfig['buckets'][number]['settings'];

export function toPortableSettings(bucket: Bucket): ExportedSettings {
  const entries = Object.entries(bucket).filter(([setting]) => Object.hasOwn(SETTINGS, setting));
  return { ...Object.fromEntries(entries), leadingSlash: getFinalLeadingSlash(bucket) } as ExportedSettings;
}

/** A migration in progress does not carry over to a new bucket. */
function getFinalLeadingSlash({ leadingSlash }: Bucket): ExportedSettings['leadingSlash'] {
  if (isUnmigrated(leadingSlash)) return 'literal';
  return leadingSlash === 'pending' ? 'dropped' : leadingSlash;
}
