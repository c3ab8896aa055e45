/** Response bodies that describe drives and hosts. See schema-parts.ts. */
import * as z from 'zod';
import { SERVICE_STATES } from '../drives/drive-control.ts';
import { boolean, int, number, string, type InferJson } from './schema-parts.ts';

export const scrubSeconds = int
  .nullable()
  .describe('Projected duration of a full scrub pass. Null if not measured yet.');

/** Described in docs/operations/health.md#drive-states. */
export const DRIVE_STATES = [
  'ok',
  'slow',
  'nearly-full',
  'full',
  'corrupt',
  'rebuilding',
  'catching-up',
  'leaving',
  'starting',
  'unresponsive',
  'down',
  'offline',
] as const;

const driveSchema = z.object({
  name: string.describe('HOST:/path, or the member name if the path is unknown or several members share it.'),
  path: string.nullable().describe('Null if the cluster has not recorded it.'),
  member: string.nullable().describe('The name in `members`. Null if the drive has yet to join, or has been removed.'),
  state: z.enum(DRIVE_STATES),
  isOnline: boolean.describe('Whether the drive serves requests.'),
  reason: string.nullable().describe("Why the drive is not online, such as its supervisor's finding."),
  totalBytes: int.nullable().describe('The recorded size if the drive does not report. Null if unknown.'),
  usedBytes: int.nullable().describe('Of the file system. Null if the drive does not report.'),
  fileSystemId: int.optional().describe('Online drives with the same ID and size share a file system.'),
  rebuild: z
    .object({ progress: number.describe('From 0 to 1.'), bytesLeft: int, estimatedSeconds: number.nullable() })
    .nullable()
    .describe('Null unless the drive is receiving token ranges. Estimates.'),
  scrubSeconds,
  inventoryProgress: number.optional().describe('From 0 to 1, while the drive checks for missing files after a start.'),
});
export type DriveJson = InferJson<typeof driveSchema>;

export const hostSchema = z.object({
  name: string,
  zone: string,
  isOnline: boolean.describe('Whether any of its nodes responds.'),
  isSupervised: boolean
    .optional()
    .describe(
      'Whether `dht drive` applies. Assumed to be as on the responding host, unless a supervisor reports a fault.',
    ),
  drives: z.array(driveSchema).describe('Sorted by path. A member and its replacement are one drive.'),
});
export type HostJson = InferJson<typeof hostSchema>;

export const driveServiceSchema = z.object({
  drive: string.describe('HOST:/path'),
  member: string.nullable().describe('Null if the drive has never had a node.'),
  state: z.enum(SERVICE_STATES).describe('No process uses an "offline" drive. A "stopped" one is being restarted.'),
  exposure: string.exactOptional().describe('What an offline drive yields if it is discarded.'),
});
export type DriveServiceJson = InferJson<typeof driveServiceSchema>;
