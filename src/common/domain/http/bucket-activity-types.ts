/** The response body with the figures of each bucket. See schema-parts.ts. */
import * as z from 'zod';
import { quotaLimitsSchema, usageSchema } from './bucket-types.ts';
import { count, string, strings, type InferJson } from './schema-parts.ts';

const bucketSchema = z.object({
  name: string,
  used: usageSchema.nullable().describe('Null if it has not been counted yet.'),
  quota: quotaLimitsSchema.nullable(),
  requests: count,
  clientErrors: count.describe('Responses with a 4xx status.'),
  serverErrors: count.describe('Responses with a 5xx status.'),
  receivedBytes: count,
  sentBytes: count,
});

export const bucketActivitySchema = z.object({
  buckets: z.array(bucketSchema).describe('Largest first.'),
  omittedBuckets: count,
  missingNodes: strings.describe('The members that reported no traffic figures.'),
});
export type BucketActivityJson = InferJson<typeof bucketActivitySchema>;
