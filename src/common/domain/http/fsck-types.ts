/** Response bodies that describe integrity checks. See schema-parts.ts. */
import * as z from 'zod';
import { MAX_OBJECT_NAME_BYTES } from '../limits.ts';
import { boolean, count, int, nextCursor, number, string, strings, timestamp, type InferJson } from './schema-parts.ts';

/** Most severe first. */
export const FSCK_STATUSES = ['damaged', 'unavailable', 'unverifiable', 'under-replicated'] as const;

const fsckFindingSchema = z.object({
  bucket: string.nullable().describe('Null for a /v1 name that does not start with a valid bucket name.'),
  key: string,
  versionId: string.nullable().describe("Null if the key's versions cannot be read."),
  status: z.enum(FSCK_STATUSES),
  cause: string.describe('A stable identifier, such as "part-missing".'),
  detail: string,
});
export type FsckFindingJson = InferJson<typeof fsckFindingSchema>;

const unusedSpaceSchema = z.object({
  unreferencedBytes: int.describe('Data that no record on its node references, including writes in flight.'),
  setAsideBytes: int.describe('Damaged files that are kept until an operator deletes them.'),
  missingNodes: strings.describe('The members that did not reply, which the totals omit.'),
});
export type UnusedSpaceJson = InferJson<typeof unusedSpaceSchema>;

export const fsckPageSchema = z.object({
  versions: int.describe('Versions, including delete markers, whose check ended in this page.'),
  bytes: int.describe('Object bytes that this page covers, not counting replicas.'),
  findings: z.array(fsckFindingSchema),
  skippedRanges: z
    .array(z.object({ from: int, to: int, share: number, unreachable: strings }))
    .optional()
    .describe('The token ranges (from, to] without a quorum, whose keys this page omits.'),
  losses: z
    .array(z.object({ atMs: number, share: number }))
    .optional()
    .describe('On the first page: the recoveries that lost every replica of a share of the key space.'),
  space: unusedSpaceSchema.optional().describe('On the last page of a check of all objects: totals of all members.'),
  lastKey: string.nullable().describe('The full name at which the page ends, or null for the last page.'),
  cursor: nextCursor,
});
export type FsckPageJson = InferJson<typeof fsckPageSchema>;

/** The number of damaged versions that the stored results name. */
export const MAX_LISTED_DAMAGE = 50;

const fsckScope = {
  prefix: string.max(MAX_OBJECT_NAME_BYTES).describe('BUCKET/, BUCKET/PREFIX, or "" for all objects.'),
  isDeep: boolean,
};
const fsckTotals = {
  versions: count,
  bytes: count,
  damaged: count,
  unavailable: count,
  unverifiable: count,
  underReplicated: count,
};
const damagedVersion = {
  name: string.max(MAX_OBJECT_NAME_BYTES).describe('BUCKET/KEY'),
  versionId: string.max(64).nullable(),
  cause: string.max(64),
};

export const fsckReportSchema = z
  .object({
    ...fsckScope,
    ...fsckTotals,
    durationMs: count,
    inconclusive: count.describe('Versions that were unavailable, or unverifiable for a cause other than "sse-c".'),
    findings: z.array(z.object(damagedVersion)).max(MAX_LISTED_DAMAGE).describe('The first damaged versions.'),
  })
  .refine(({ findings, damaged }) => findings.length <= damaged, 'More findings than damaged versions')
  .refine(
    ({ findings, prefix }) => findings.every(({ name }) => name.startsWith(prefix)),
    'Finding outside the prefix',
  );
export type FsckReportJson = InferJson<typeof fsckReportSchema>;

const fsckRunSchema = z.object({ ...fsckScope, ...fsckTotals, finishedAt: timestamp });
export type FsckRunJson = InferJson<typeof fsckRunSchema>;

const knownDamageSchema = z.object({
  ...damagedVersion,
  isDeep: boolean.describe('Whether only a deep run can clear it.'),
  foundAt: timestamp,
});
export type KnownDamageJson = InferJson<typeof knownDamageSchema>;

/** Also the stored format. */
export const fsckResultsSchema = z.object({
  lastRun: fsckRunSchema.nullable(),
  lastFullRun: fsckRunSchema.nullable().describe('The last run that covered all objects.'),
  damaged: count.describe('Damaged versions that no later run has cleared. An estimate if overflow is set.'),
  listed: z.array(knownDamageSchema),
  overflow: z
    .object({ ...fsckScope, foundAt: timestamp, damaged: count })
    .nullable()
    .describe('Set if not all damage is listed: the scope of the run that can clear it.'),
});
export type FsckResultsJson = InferJson<typeof fsckResultsSchema>;

/** The results without the names of buckets and objects. */
export const fsckSummarySchema = z.object({
  damaged: fsckResultsSchema.shape.damaged,
  lastRun: fsckRunSchema.omit({ prefix: true, bytes: true }).extend({ isFull: boolean }).nullable(),
  lastFullRunAt: timestamp.nullable(),
});
export type FsckSummaryJson = InferJson<typeof fsckSummarySchema>;
