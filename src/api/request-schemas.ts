/** Request bodies and query parameters of the JSON APIs. The response schemas are in api-types.ts. */
import { z } from 'zod';
import { configFileSchema, userSchema } from '../common/domain/api-types.ts';
import { MAX_FILES_PAGE_SIZE, MAX_LIST_PAGE_SIZE, MAX_OBJECT_NAME_BYTES } from '../common/domain/limits.ts';
import { parseAddress } from '../common/domain/node-address.ts';
import { MAX_REPLICATION_FACTOR, MAX_WEIGHT, MIN_WEIGHT } from '../common/domain/topology.ts';
import { USER_PERMISSIONS, ROLES } from '../common/domain/permissions.ts';
import { WEBHOOK_FIELDS } from '../common/domain/webhook.ts';
import { PROVIDER_NAME, SUBJECT, RECORD_NAME } from '../common/domain/identity-names.ts';
import { TARGET_FIELDS } from '../common/domain/replication-target.ts';
import { isBucketName } from '../model/buckets/bucket.ts';
import { parseQueryText } from './http/object-name.ts';

const MAX_GRANTS = 1000;
/** The longest user name, access key ID or hash of a KMS key name. */
const MAX_CURSOR_BYTES = 128;
const MAX_SEEDS = 100;
const MAX_PRESIGNED_SECONDS = 7 * 24 * 3600;
export const MAX_MEMBER_BYTES = 4096;

/** An array of `values`, deduplicated and sorted into their declared order. */
const subsetOf = <T extends string>(values: readonly T[], minLength = 0) =>
  z
    .array(z.enum(values))
    .min(minLength)
    .transform((selected) => values.filter((value) => selected.includes(value)));

const percentEncoded = (maxBytes: number) =>
  z
    .string()
    .transform((encoded) => parseQueryText(encoded, maxBytes))
    .pipe(z.string(`Expected at most ${maxBytes} bytes of UTF-8 without NUL`));

const pageSize = (max: number) =>
  z
    .string()
    .regex(/^\d{1,6}$/, 'Expected an integer')
    .transform(Number)
    .pipe(z.int().min(1).max(max));

/** Any JSON object, or an empty body. */
export const anyObject = z.looseObject({}).prefault({});

const GRANT_FIELDS = {
  resource: z
    .string()
    .regex(/^$|\//, 'Expected BUCKET/, BUCKET/PREFIX, or "" for all buckets')
    .describe('BUCKET/, BUCKET/PREFIX, or "" for all buckets.'),
  permissions: subsetOf(USER_PERMISSIONS, 1),
};

const recordNames = z.array(z.string().regex(RECORD_NAME, 'Expected the name of a policy or group')).max(100);
const createMode = z.literal('create').optional().describe('Fail if the name is taken.');
const PRECONDITION_FIELDS = {
  mode: createMode,
  version: z.string().optional().describe('From GET. Fail if the record has since been changed or deleted.'),
};
const HAS_ONE_PRECONDITION = [
  ({ mode, version }: { mode?: unknown; version?: unknown }) => mode === undefined || version === undefined,
  'Specify mode or version, not both',
] as const;
const policyText = z.string('Expected the policy as a string of JSON');
const expiry = z.string().transform(Date.parse).pipe(z.number('Expected a timestamp such as 2027-01-31T00:00:00Z'));

export const putPolicyBody = z
  .strictObject({ document: policyText, ...PRECONDITION_FIELDS })
  .refine(...HAS_ONE_PRECONDITION);

export const putGroupBody = z
  .strictObject({ policies: recordNames.exactOptional(), isDisabled: z.boolean().exactOptional(), mode: createMode })
  .prefault({});

export const patchGroupBody = z.strictObject({
  attach: recordNames.optional().describe('Policies to attach.'),
  detach: recordNames.optional().describe('Policies to detach.'),
  isDisabled: z.boolean().optional(),
});

export const patchUserBody = patchGroupBody.extend({
  join: recordNames.optional().describe('Groups to join.'),
  leave: recordNames.optional().describe('Groups to leave.'),
});

/** An omitted property keeps its value, and null removes it. */
export const patchKeyBody = z.strictObject({
  policy: policyText.nullish(),
  isDisabled: z.boolean().optional(),
  name: z.string().nullish(),
  description: z.string().nullish(),
  expires: expiry.nullish(),
});

export const dryRunQuery = z.object({
  dryRun: z.enum(['true', 'false']).optional().describe('Only check that the request would succeed.'),
});

const responseField = z.unknown().optional().describe('Ignored, so that a GET response can be sent back.');

export const putUserBody = z
  .strictObject({
    grants: z.array(z.strictObject(GRANT_FIELDS)).max(MAX_GRANTS).default([]),
    mayCreateBuckets: z.boolean().default(false),
    roles: subsetOf(ROLES).prefault([]),
    policies: recordNames.optional().describe('If omitted, the attached policies stay.'),
    groups: recordNames.optional().describe('If omitted, the memberships stay.'),
    isDisabled: z.boolean().optional().describe('If omitted, the status stays.'),
    ...PRECONDITION_FIELDS,
    webIdentities: userSchema.shape.webIdentities.describe('From GET. Fail if the user has other web identities.'),
    name: responseField,
    id: responseField,
    managedBy: responseField,
  })
  .refine(...HAS_ONE_PRECONDITION)
  .prefault({});

export const trustBody = z.strictObject({
  provider: z.string().regex(PROVIDER_NAME, 'Expected the name of an OIDC provider'),
  subject: z.string().regex(SUBJECT, 'Expected 1 to 255 printable characters').describe('The "sub" claim.'),
  trusted: z.boolean().describe('False removes the trust.'),
});

// Strict, because a misspelled `policy` would create an unrestricted key.
export const createKeyBody = z
  .strictObject({
    accessKey: z.string().optional().describe('Imports an existing key. If omitted, a random key is generated.'),
    secretKey: z.string().optional(),
    expires: expiry.optional(),
    policy: policyText.optional().describe("An inline policy, which limits the key to part of its user's permissions."),
    name: z.string().optional(),
    description: z.string().optional(),
  })
  .refine(
    ({ accessKey, secretKey }) => (accessKey === undefined) === (secretKey === undefined),
    'Specify both accessKey and secretKey, or neither to generate them',
  )
  .prefault({});

const quotaLimit = z.int().min(0).nullable().default(null).describe('Null for no limit.');

export const putQuotaBody = z
  .strictObject({ bytes: quotaLimit, objects: quotaLimit, used: responseField })
  .refine(({ bytes, objects }) => bytes !== null || objects !== null, 'Specify bytes, objects, or both');

export const putOwnerBody = z.strictObject({ user: z.string().describe('The name of the new owner.') });

export const putTargetBody = z.strictObject({
  endpoint: TARGET_FIELDS.endpoint,
  region: TARGET_FIELDS.region.default('us-east-1'),
  accessKey: TARGET_FIELDS.accessKey,
  secretKey: TARGET_FIELDS.secret,
  replace: z.boolean().default(false).describe('Replace the target if it exists.'),
});

export const putWebhookBody = z.strictObject({
  ...WEBHOOK_FIELDS,
  replace: z.boolean().default(false).describe('Replace the webhook if it exists.'),
});

const replicationCursor = z.string().max(4096).nullable().default(null).describe('The cursor of the previous page.');

export const verifyReplicationBody = z
  .strictObject({ cursor: replicationCursor, deep: z.boolean().default(false).describe('Also compare every byte.') })
  .prefault({});

const restoreSource = z
  .string()
  .refine((text) => isBucketName(/^[a-z0-9-]{1,63}\/(.*)$/.exec(text)?.[1] ?? ''), 'Expected TARGET/BUCKET')
  .nullable()
  .default(null)
  .describe("TARGET/BUCKET. Defaults to the destination of the bucket's replication rules.");

export const listMissingBody = z.strictObject({ from: restoreSource, cursor: replicationCursor }).prefault({});
export const restoreObjectBody = z.strictObject({ from: restoreSource, key: z.string().min(1).max(4096) });

export const importConfigBody = z.strictObject({
  file: configFileSchema,
  secrets: z.array(z.string().max(4096)).max(2).default([]).describe("The exporting cluster's secret, if it differs."),
  dryRun: z.boolean().default(false),
  offset: z.int().min(0).default(0).describe('The offset that the previous page returned.'),
});

export const validateDeclarationBody = z.strictObject({ text: z.string().describe('The file, in YAML or JSON.') });

export const permissionsQuery = z.object({
  prefix: percentEncoded(MAX_OBJECT_NAME_BYTES).default('').describe('The key prefix to evaluate.'),
});

export const nodeQuery = z.object({
  files: z
    .enum(['true', 'false'])
    .default('false')
    .describe(
      'Include the keys that this node stores as primary replica (files) and as secondary replica (backUpFiles). ' +
        'Requires the admin role.',
    ),
});

export const leaveQuery = z.object({
  force: z
    .enum(['true', 'false'])
    .default('false')
    .describe('Skip the safety checks, and leave even if fewer nodes than the replication factor would remain.'),
});

export const pageQuery = z.object({
  limit: pageSize(MAX_LIST_PAGE_SIZE).optional().describe('Maximum number of entries. If omitted, all are returned.'),
  cursor: percentEncoded(MAX_CURSOR_BYTES).optional().describe('The cursor of the previous page.'),
});

export const keysQuery = pageQuery.extend({
  user: percentEncoded(MAX_CURSOR_BYTES).optional().describe("Returns only this user's keys, in a single page."),
});

export const filesPageQuery = z.object({
  limit: pageSize(MAX_FILES_PAGE_SIZE).default(MAX_FILES_PAGE_SIZE).describe('Maximum number of keys per page.'),
  cursor: z
    .string()
    .regex(/^[A-Za-z0-9_.~=-]{1,200}$/, 'Expected the cursor of a previous page')
    .optional()
    .describe('The cursor of the previous page.'),
});

export const fsckQuery = z.object({
  prefix: percentEncoded(MAX_OBJECT_NAME_BYTES).default('').describe('BUCKET/, BUCKET/PREFIX, or "" for all objects.'),
  deep: z.enum(['true', 'false']).default('false').describe('Also read every byte of every replica.'),
  cursor: z.string().optional().describe('The cursor of the previous page, which must have the same prefix and deep.'),
});

export const previewQuery = z
  .object({
    add: percentEncoded(MAX_MEMBER_BYTES).optional().describe('The host of the new node. May be empty.'),
    remove: percentEncoded(MAX_MEMBER_BYTES).optional().describe('The member to remove, as host:port.'),
  })
  .refine(
    ({ add, remove }) => (add === undefined) !== (remove === undefined),
    'Specify either add=HOST or remove=MEMBER',
  );

const seed = z.string().refine((text) => (parseAddress(text)?.port ?? 0) !== 0, 'Expected host:port');

export const joinBody = z.strictObject({ seeds: z.array(seed).max(MAX_SEEDS) });
export const removeMemberBody = z.strictObject({ member: z.string().min(1).describe('host:port') });
export const topologyBody = z
  .strictObject({
    replicationFactor: z.int().min(1).max(MAX_REPLICATION_FACTOR).optional(),
    weights: z
      .record(z.string(), z.union([z.number().min(MIN_WEIGHT).max(MAX_WEIGHT), z.literal('auto')]))
      .optional()
      .describe('By member (host:port). "auto" is the usable GiB of the volume.'),
    dryRun: z.boolean().default(false),
    acceptFewerReplicas: z.boolean().default(false).describe('Required to lower the replication factor.'),
  })
  .refine(
    ({ replicationFactor, weights = {} }) => replicationFactor !== undefined || Object.keys(weights).length > 0,
    'Specify replicationFactor or weights',
  );
export const recoverBody = z.strictObject({
  acceptDataLoss: z.boolean().default(false),
  acceptSystemRecordLoss: z.boolean().default(false),
});

export const signInBody = z.union(
  [z.object({ link: z.string() }), z.object({ accessKey: z.string(), secretKey: z.string() })],
  'Specify accessKey and secretKey, or link',
);

export const startSsoBody = z.strictObject({ provider: z.string(), origin: z.string() });
export const finishSsoBody = z.strictObject({ query: z.string() });

export const shareLinkBody = z.looseObject({
  path: z.string().regex(/^\/[^?#\s]+$/, 'Expected /BUCKET/KEY, percent-encoded'),
});
export const shareLinkExpiry = z.object({ seconds: z.number().min(1).max(MAX_PRESIGNED_SECONDS) });
