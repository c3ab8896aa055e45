/** Response bodies that describe buckets, their usage and rewinds. See schema-parts.ts. */
import * as z from 'zod';
import { boolean, int, nextCursor, s3Actions, string, strings, timestamp, type InferJson } from './schema-parts.ts';

/** @see docs/guides/versioning.md#rewind-a-bucket */
export const REWIND_OUTCOMES = [
  'restored',
  'deleted',
  'unchanged',
  'newer',
  'conflict',
  'missing',
  'denied',
  'failed',
] as const;
export type RewindOutcome = (typeof REWIND_OUTCOMES)[number];

export const rewindStartSchema = z.object({
  id: string.describe('Pass it with every page, also after an interruption.'),
  started: timestamp.describe('Rewinding to this time undoes the rewind.'),
});
export type RewindStartJson = InferJson<typeof rewindStartSchema>;

export const rewindPageSchema = z.object({
  keys: z.array(
    z.object({
      key: string,
      outcome: z.enum(REWIND_OUTCOMES),
      versionId: string.nullable().describe('The newest surviving version that is not newer than the time.'),
      error: z.object({ code: string, detail: string }).optional(),
    }),
  ),
  unchanged: int.describe('The number of keys that already have the earlier state. They are not listed.'),
  cursor: nextCursor,
});
export type RewindPageJson = InferJson<typeof rewindPageSchema>;

export const usageSchema = z.object({
  bytes: int.describe('Includes noncurrent versions and the parts of open multipart uploads.'),
  objects: int.describe('Includes noncurrent versions.'),
  counted: timestamp.describe('When the bucket was counted.'),
});
export type UsageJson = InferJson<typeof usageSchema>;

export const currentUsageSchema = z.object({
  used: usageSchema.nullable().describe('Null until the first count, or if the caller may not list the whole bucket.'),
  isCounting: boolean.describe('Whether a newer count is queued or running.'),
});

export const quotaLimitsSchema = z.object({
  bytes: int.nullable().describe('Null if unlimited.'),
  objects: int.nullable().describe('Null if unlimited. Includes noncurrent versions.'),
});
export type QuotaLimitsJson = InferJson<typeof quotaLimitsSchema>;

const bucketFeature = z.enum(['public', 'locked', 'versioned', 'encrypted', 'replicated']);
export type BucketFeature = InferJson<typeof bucketFeature>;

export const bucketSummarySchema = z.object({
  name: string,
  created: timestamp,
  owner: string.nullable().describe('The canonical ID of the owner. Null unless the caller has the admin role.'),
  may: s3Actions,
  folders: strings.describe('Prefixes that the caller may list. "" is the whole bucket.'),
  used: usageSchema
    .nullable()
    .describe('Null until the first count, or if the caller may neither list the whole bucket nor read its quota.'),
  features: z.array(bucketFeature).optional().describe('Omits those whose setting the caller may not read.'),
  quota: quotaLimitsSchema.optional().describe('Absent if there is none, or if the caller may not read it.'),
  isLost: boolean.optional().describe("The bucket's record is lost, so only its name is known."),
});
export type BucketSummaryJson = InferJson<typeof bucketSummarySchema>;

export const bucketListSchema = z.object({ buckets: z.array(bucketSummarySchema) });
export type BucketListJson = InferJson<typeof bucketListSchema>;

export const permissionsSchema = z.object({ may: s3Actions });

export const hostListSchema = z
  .array(z.string().regex(/^(?:[\w.-]{1,253}|\[[\da-f:]{2,39}\])(?::[1-9]\d{0,4})?$/, 'Expected HOST or HOST:PORT'))
  .max(20);

export const sandboxSchema = z.object({
  exemptHosts: strings.describe('Each HOST[:PORT] under which public and presigned objects have no sandbox.'),
});

export const quotaSchema = quotaLimitsSchema.extend({
  used: usageSchema
    .nullable()
    .describe('Null until the first count. With a quota, includes the later writes that the node knows of.'),
  isUsageDenied: boolean.optional().describe('`used` is null because the caller may not list the whole bucket.'),
});
export type QuotaJson = InferJson<typeof quotaSchema>;
