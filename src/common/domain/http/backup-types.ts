/** Response bodies that describe backups. See schema-parts.ts. */
import * as z from 'zod';

const strings = z.array(z.string()).readonly();

export const backupSchema = z.object({
  id: z.string(),
  drives: strings.describe('What the copy must include, named as in the status.'),
  problems: strings.describe('Empty unless the backup has failed.'),
  isRestorable: z.enum(['yes', 'no', 'unknown']).describe('Of a copy that has been made since the backup began.'),
  restoreWithout: strings.describe('The members whose copies are not usable.'),
});
export type BackupJson = Readonly<z.infer<typeof backupSchema>>;

export const backupStartSchema = backupSchema.extend({
  secret: z
    .enum(['none', 'on-drives', 'needs-kms-key', 'separate'])
    .describe('Where the cluster secret is, which a restore needs.'),
});
export type BackupStartJson = Readonly<z.infer<typeof backupStartSchema>>;

export const backupStatusSchema = z.object({
  running: z
    .object({
      id: z.string(),
      ageSeconds: z.int(),
      retainedBytes: z.int().describe('Deleted files that are kept until the backup ends, on all drives.'),
    })
    .nullable(),
  lastGoodAgeSeconds: z.int().nullable().describe('Since the start of the last backup that succeeded, if any.'),
});
export type BackupStatusJson = Readonly<z.infer<typeof backupStatusSchema>>;
