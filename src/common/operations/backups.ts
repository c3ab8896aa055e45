/** Keeps the drives of all members consistent for a file copy, through any node of the cluster. */
import * as z from 'zod';
import { MAX_BACKUP_ID_LENGTH, MAX_BACKUP_SECONDS } from '../domain/cluster/backup.ts';
import { backupSchema, backupStartSchema } from '../domain/http/backup-types.ts';
import { boundedText } from './inputs.ts';
import { defineOperation, DIRECT } from './operation.ts';

const BACKUP = { port: 'admin', permission: 'operator', credentials: DIRECT, requires: 'node' } as const;
const NOT_FOUND = { DHT_ERR_NOT_FOUND: 'The backup has been ended, or all nodes have restarted.' } as const;

const id = boundedText(MAX_BACKUP_ID_LENGTH);
const durationSeconds = z.int().min(1).max(MAX_BACKUP_SECONDS).describe('The time until the backup expires.');

export const BeginBackup = defineOperation({
  name: 'BeginBackup',
  route: 'POST /v1/backup/begin',
  summary: 'Begin a backup. Copy the drives of all members afterward, and then end it',
  ...BACKUP,
  body: z.strictObject({
    durationSeconds,
    requiresId: z.boolean().default(false).describe('Whether only a request with its ID may end it.'),
  }),
  output: backupStartSchema,
  errors: { DHT_ERR_CONFLICT: 'Another backup is running.' },
});

export const RenewBackup = defineOperation({
  name: 'RenewBackup',
  route: 'POST /v1/backup/renew',
  summary: 'Set a new expiry for the running backup',
  ...BACKUP,
  body: z.strictObject({ id, durationSeconds }),
  output: backupSchema,
  errors: NOT_FOUND,
});

export const EndBackup = defineOperation({
  name: 'EndBackup',
  route: 'POST /v1/backup/end',
  summary: 'End the backup. It is good if the copy has succeeded and the response has no problems',
  ...BACKUP,
  body: z.strictObject({
    id: id.optional().describe('Defaults to the last backup, unless that requires its ID.'),
    isCopied: z.boolean().describe('Whether the copy has succeeded.'),
  }),
  output: backupSchema,
  errors: NOT_FOUND,
});
