/** Bucket operations that have no S3 equivalent. */
import * as z from 'zod';
import {
  bucketListSchema,
  currentUsageSchema,
  hostListSchema,
  permissionsSchema,
  quotaSchema,
  rewindPageSchema,
  rewindStartSchema,
  sandboxSchema,
} from '../domain/http/bucket-types.ts';
import { replicationPageSchema, restorePageSchema, restoreStepSchema } from '../domain/http/replication-types.ts';
import { MAX_OBJECT_KEY_BYTES, MAX_OBJECT_NAME_BYTES } from '../domain/limits.ts';
import { allowPlaintextField, dryRunQuery, keyText, responseField, boundedText } from './inputs.ts';
import { ADMIN_READ, ADMIN_WRITE, AUTHENTICATED, defineOperation } from './operation.ts';

const quotaLimit = z.int().min(0).nullable().default(null).describe('Null for no limit.');
const replicationCursor = z.string().max(4096).nullable().default(null).describe('The cursor of the previous page.');
const restoreSource = z
  .string()
  .regex(/^[a-z0-9-]{1,63}\/[a-z0-9.-]{3,63}$/, 'Expected TARGET/BUCKET')
  .nullable()
  .default(null)
  .describe("TARGET/BUCKET. Defaults to the destination of the bucket's replication rules.");

const BUCKET_NOT_FOUND = { DHT_ERR_NOT_FOUND: 'The bucket does not exist.' };
const NOT_REPLICATED = { DHT_ERR_NOT_FOUND: 'The bucket does not exist or is not replicated.' };
const TARGET_ERRORS = { ...NOT_REPLICATED, DHT_ERR_CONFLICT: 'The target cannot be read.' };

export const ListBuckets = defineOperation({
  name: 'ListBuckets',
  route: 'GET /v1/buckets',
  summary: "List the buckets that the caller can access, with their usage and the caller's permissions",
  port: 'gateway',
  permission: 's3:ListAllMyBuckets',
  credentials: AUTHENTICATED,
  output: bucketListSchema,
});

export const GetBucketPermissions = defineOperation({
  name: 'GetBucketPermissions',
  route: 'GET /v1/buckets/:bucket/permissions',
  summary: "Get the caller's object permissions in a bucket",
  port: 'gateway',
  permission: 'none',
  credentials: AUTHENTICATED,
  query: z.object({ prefix: boundedText(MAX_OBJECT_NAME_BYTES).default('').describe('The key prefix to evaluate.') }),
  output: permissionsSchema,
});

export const GetBucketUsage = defineOperation({
  name: 'GetBucketUsage',
  route: 'GET /v1/buckets/:bucket/usage',
  summary: 'Count the objects and bytes in a bucket, or get the latest count of a large one',
  port: 'gateway',
  permission: 'none',
  credentials: AUTHENTICATED,
  output: currentUsageSchema,
});

export const GetBucketQuota = defineOperation({
  name: 'GetBucketQuota',
  route: 'GET /v1/buckets/:bucket/quota',
  summary: 'Get the quota and usage of a bucket',
  port: 'gateway',
  permission: 's3:GetBucketQuota',
  credentials: AUTHENTICATED,
  output: quotaSchema,
  errors: BUCKET_NOT_FOUND,
});

export const PutBucketQuota = defineOperation({
  name: 'PutBucketQuota',
  route: 'PUT /v1/buckets/:bucket/quota',
  summary: 'Set the quota of a bucket and recount its usage',
  port: 'gateway',
  permission: 's3:PutBucketQuota',
  credentials: AUTHENTICATED,
  body: z
    .strictObject({ bytes: quotaLimit, objects: quotaLimit, used: responseField, isUsageDenied: responseField })
    .refine(({ bytes, objects }) => bytes !== null || objects !== null, 'Specify bytes, objects, or both'),
  output: quotaSchema,
  errors: BUCKET_NOT_FOUND,
});

export const DeleteBucketQuota = defineOperation({
  name: 'DeleteBucketQuota',
  route: 'DELETE /v1/buckets/:bucket/quota',
  summary: 'Remove the quota of a bucket',
  port: 'gateway',
  permission: 's3:PutBucketQuota',
  credentials: AUTHENTICATED,
  errors: BUCKET_NOT_FOUND,
});

export const PutBucketOwner = defineOperation({
  name: 'PutBucketOwner',
  route: 'PUT /v1/buckets/:bucket/owner',
  summary: 'Transfer a bucket to another user. Returns once all nodes enforce the new ownership',
  ...ADMIN_WRITE,
  effects: ['s3:PutBucketAcl', 's3:PutBucketPolicy', 's3:PutBucketOwnershipControls'],
  body: z.strictObject({ user: z.string().describe('The name of the new owner.') }),
  errors: { DHT_ERR_NOT_FOUND: 'The bucket or the user does not exist.' },
});

const REWIND_SCOPE = {
  prefix: keyText(MAX_OBJECT_KEY_BYTES).default('').describe('Only the keys that start with this prefix.'),
  to: z.iso.datetime({ offset: true }).describe('The time whose state is restored.'),
};
/** The handlers authorize s3:ListBucketVersions with the prefix, and then each key. */
const REWIND = {
  port: 'gateway',
  permission: 'none',
  credentials: AUTHENTICATED,
  errors: { ...BUCKET_NOT_FOUND, DHT_ERR_CONFLICT: 'Versioning is not enabled.' },
} as const;

/** The handler authorizes the listing of the prefix, and then the read of each object. */
export const DownloadArchive = defineOperation({
  name: 'DownloadArchive',
  route: 'GET /v1/buckets/:bucket/archive',
  summary: 'Download the objects under a prefix as one ZIP archive',
  port: 'gateway',
  permission: 'none',
  credentials: AUTHENTICATED,
  query: dryRunQuery.extend({
    prefix: keyText(MAX_OBJECT_KEY_BYTES).default('').describe('Entry names start after its last slash.'),
    only: boundedText(8192).optional().describe('A JSON array of the names to include, each without the prefix.'),
    except: boundedText(8192).optional().describe('Like `only`, for names to omit. A folder ends with a slash.'),
  }),
  outputType: 'application/zip',
  otherStatuses: { 204: 'The dry run succeeded.' },
  errors: { DHT_ERR_NOT_FOUND: 'The bucket or a named object does not exist, or nothing is selected.' },
});

export const StartRewind = defineOperation({
  name: 'StartRewind',
  route: 'POST /v1/buckets/:bucket/rewind/start',
  summary: 'Begin a rewind, which will keep all later writes. Changes no object',
  ...REWIND,
  body: z.strictObject(REWIND_SCOPE),
  output: rewindStartSchema,
});

export const RewindBucket = defineOperation({
  name: 'RewindBucket',
  route: 'POST /v1/buckets/:bucket/rewind',
  summary: 'Return one page of keys to their state at an earlier time, by adding versions and delete markers',
  ...REWIND,
  body: z
    .strictObject({
      ...REWIND_SCOPE,
      id: z
        .string()
        .regex(/^\d{1,15}-[0-9a-f]{22}$/, 'Expected the ID of a rewind')
        .nullable()
        .default(null)
        .describe('From StartRewind. Null for a dry run.'),
      dryRun: z.boolean().default(false).describe('Only report what would change.'),
      deleteNewer: z.boolean().default(false).describe('Add a delete marker to keys that have only newer versions.'),
      isWholeName: z.boolean().default(false).describe('Select only the key `prefix` and the keys under `prefix/`.'),
      cursor: z.string().max(16_384).nullable().default(null).describe('The cursor of the previous page.'),
    })
    .refine(({ id, dryRun }) => dryRun === (id === null), 'Specify either id or dryRun'),
  output: rewindPageSchema,
});

export const GetBucketSandbox = defineOperation({
  name: 'GetBucketSandbox',
  route: 'GET /v1/buckets/:bucket/sandbox',
  summary: "Get the hosts under which a bucket's pages may run scripts",
  ...ADMIN_READ,
  effects: ['s3:GetBucketWebsite'],
  output: sandboxSchema,
  errors: BUCKET_NOT_FOUND,
});

export const PutBucketSandbox = defineOperation({
  name: 'PutBucketSandbox',
  route: 'PUT /v1/buckets/:bucket/sandbox',
  summary: "Replace the hosts under which a bucket's pages may run scripts. Returns once all nodes apply them",
  ...ADMIN_WRITE,
  effects: ['s3:PutBucketWebsite'],
  body: z.strictObject({
    exemptHosts: hostListSchema.describe('Each is HOST[:PORT]. An empty list restores the sandbox.'),
  }),
  errors: { ...BUCKET_NOT_FOUND, DHT_ERR_CONFLICT: "Authentication is disabled, or a host is the console's." },
});

export const VerifyBucketReplication = defineOperation({
  name: 'VerifyBucketReplication',
  route: 'POST /v1/buckets/:bucket/replication/verify',
  summary: 'Compare one page of a bucket with its replication destination',
  ...ADMIN_WRITE,
  effects: ['s3:ListBucket', 's3:GetObject'],
  body: z
    .strictObject({ cursor: replicationCursor, deep: z.boolean().default(false).describe('Also compare every byte.') })
    .prefault({}),
  output: replicationPageSchema,
  isSlow: true,
  errors: TARGET_ERRORS,
});

export const ListRestorableObjects = defineOperation({
  name: 'ListRestorableObjects',
  route: 'POST /v1/buckets/:bucket/replication/missing',
  summary: 'List one page of the off-site copies whose keys a bucket lacks',
  ...ADMIN_WRITE,
  effects: ['s3:ListBucket'],
  body: z
    .strictObject({ from: restoreSource, cursor: replicationCursor, allowPlaintext: allowPlaintextField })
    .prefault({}),
  output: restorePageSchema,
  isSlow: true,
  errors: TARGET_ERRORS,
});

export const RestoreReplicatedObject = defineOperation({
  name: 'RestoreReplicatedObject',
  route: 'POST /v1/buckets/:bucket/replication/restore',
  summary: 'Restore an object, or its next part, from the off-site copy',
  ...ADMIN_WRITE,
  effects: ['s3:PutObject', 's3:PutObjectTagging'],
  body: z.strictObject({ from: restoreSource, key: z.string().min(1).max(4096), allowPlaintext: allowPlaintextField }),
  output: restoreStepSchema,
  isSlow: true,
  errors: TARGET_ERRORS,
});

export const ResumeBucketReplication = defineOperation({
  name: 'ResumeBucketReplication',
  route: 'POST /v1/buckets/:bucket/replication/resume',
  summary: 'Put the rules that an import, a conversion or a snapshot restore has held into effect',
  ...ADMIN_WRITE,
  effects: ['s3:PutReplicationConfiguration', 's3:ListBucket', 's3:GetObject'],
  errors: NOT_REPLICATED,
});
