/** Response bodies that describe imports from MinIO. See schema-parts.ts. */
import * as z from 'zod';
import { int, string, strings, type InferJson } from './schema-parts.ts';

export const LOST_RULE_KINDS = ['replication', 'lifecycle', 'notification'] as const;
export const MAX_LOST_RULE_BUCKETS = 100;
export const lostMinioRulesSchema = z
  .array(
    z.strictObject({
      kind: z.enum(LOST_RULE_KINDS),
      bucketCount: int.describe('The number of buckets that have lost such a rule.'),
      buckets: z.array(string.max(63)).max(MAX_LOST_RULE_BUCKETS).describe('The names of some or all of them.'),
    }),
  )
  .max(LOST_RULE_KINDS.length);
export type LostMinioRulesJson = z.infer<typeof lostMinioRulesSchema>;

export const iamImportSchema = z.object({
  entries: z.array(
    z.object({
      kind: z.enum(['policy', 'group', 'user', 'service-account', 'mapping', 'file']),
      name: string,
      outcome: z.enum(['created', 'unchanged', 'conflict', 'skipped']),
      /** What was not carried over. Empty if the entry was imported completely. */
      problems: strings,
      /** What an imported user or service account could do in MinIO, but cannot in dht. */
      losses: strings,
      /** Whether one of the problems may give a caller more access than in MinIO. */
      hasGain: z.boolean().optional(),
    }),
  ),
  total: int,
  /** The offset of the next page, or null on the last page. */
  offset: int.nullable(),
});
export type IamImportJson = InferJson<typeof iamImportSchema>;
