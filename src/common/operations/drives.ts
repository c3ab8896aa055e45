/** Servicing the drives of a supervisor, through any node of the cluster. */
import * as z from 'zod';
import { driveServiceSchema } from '../domain/http/drive-types.ts';
import { boundedText } from './inputs.ts';
import { AUTHENTICATED, defineOperation } from './operation.ts';

const MAX_DRIVE_BYTES = 4096;

const drive = boundedText(MAX_DRIVE_BYTES).describe('HOST:/path, or a member as host:port.');
const force = z.boolean().default(false).describe('Proceed even if data may become unavailable or be lost.');
const DRIVE_SERVICE = {
  port: 'admin',
  permission: 'admin',
  credentials: AUTHENTICATED,
  effects: [],
  requires: 'node',
  output: driveServiceSchema,
} as const;
const ERRORS = {
  DHT_ERR_NOT_FOUND: 'The drive does not exist.',
  DHT_ERR_CONFLICT: 'The drive is not in the required state, or no running node shares its supervisor.',
} as const;

export const TakeDriveOffline = defineOperation({
  name: 'TakeDriveOffline',
  route: 'POST /v1/drives/offline',
  summary: 'Stop the node of a drive and keep it stopped. Repeat until the state is "offline"; then unmount the drive',
  ...DRIVE_SERVICE,
  body: z.strictObject({ drive, force }),
  errors: { ...ERRORS, DHT_ERR_DRIVE_NEEDED: 'Some data would be unavailable without the drive.' },
});

export const BringDriveOnline = defineOperation({
  name: 'BringDriveOnline',
  route: 'POST /v1/drives/online',
  summary: 'Start the node of an offline drive that still has its data',
  ...DRIVE_SERVICE,
  body: z.strictObject({ drive }),
  errors: ERRORS,
});

export const ReplaceDrive = defineOperation({
  name: 'ReplaceDrive',
  route: 'POST /v1/drives/replace',
  summary: 'Accept the empty drive at the path of a failed or offline one, and start to rebuild it',
  ...DRIVE_SERVICE,
  body: z.strictObject({ drive, force }),
  errors: { ...ERRORS, DHT_ERR_DRIVE_NEEDED: 'The old drive may hold data that is still needed.' },
});
