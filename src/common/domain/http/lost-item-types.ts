/** Response bodies that describe lost data and its recovery. See schema-parts.ts. */
import * as z from 'zod';
import { boolean, int, nextCursor, string, strings, timestamp, type InferJson } from './schema-parts.ts';

const lostItemSchema = z.object({
  kind: z
    .enum(['object', 'upload', 'events', 'system'])
    .describe('A version, a multipart upload that no known version uses, undelivered events, or a system record.'),
  bucket: string.nullable().describe('Null for a system record, and for a /v1 name without a bucket.'),
  key: string,
  versionId: string.nullable().describe('Null if it is unknown.'),
  uploadId: string.nullable(),
  partNumber: int.nullable(),
  lost: z.enum(['data', 'metadata']),
  since: timestamp.describe('When a running node first found the loss.'),
});
export type LostItemJson = InferJson<typeof lostItemSchema>;

export const lostItemPageSchema = z.object({
  items: z.array(lostItemSchema),
  missingNodes: strings.describe('The members that did not report.'),
  cursor: nextCursor,
});

export const adoptionSchema = z.object({
  name: string,
  versionId: string,
  restoredBytes: int.describe('The size of the object, or of its lost parts.'),
  isDryRun: boolean,
});
export type AdoptionJson = InferJson<typeof adoptionSchema>;

export const discardSchema = z.object({
  name: string,
  versionId: string.nullable().describe('Null if it is unknown.'),
  discarded: z
    .enum(['version', 'duplicate', 'events', 'upload', 'alias'])
    .describe(
      "The version, only a lost internal duplicate of an intact version, the key's undelivered events, its unused " +
        'uploads, or the index entries of its imported version IDs, which are rebuilt.',
    ),
  current: z
    .object({ kind: z.enum(['unchanged', 'absent', 'delete-marker', 'older-version']), versionId: string.nullable() })
    .describe('What a read without a version ID finds afterward.'),
  isLockUnknown: boolean.describe(
    'The bucket has Object Lock, and any lock of the version was lost with its metadata.',
  ),
  isDryRun: boolean,
});
export type DiscardJson = InferJson<typeof discardSchema>;

export const recordDiscardSchema = z.object({
  record: string,
  action: z.enum(['restored', 'replaced', 'deleted']),
  effect: string.describe('What follows from it, as text.'),
  isDryRun: boolean,
});
export type RecordDiscardJson = InferJson<typeof recordDiscardSchema>;
