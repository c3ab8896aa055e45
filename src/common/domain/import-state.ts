/** The response of GetImportState, which tells `dht import` what it has to change. Times are Unix milliseconds. */
import { hash } from 'node:crypto';
import { z } from 'zod';

/** Makes ListObjectVersions add ImportOrigin, ProtectionDigest and GrantCount to its entries. */
export const IMPORT_STATE_HEADER = 'x-amz-dht-import-state';

const storedVersionSchema = z.object({
  /** `edited`: imported, and then given other tags, another ACL or another lock by a client. */
  origin: z.enum(['client', 'imported', 'edited']),
  modifiedMs: z.number(),
  /** Null for a delete marker. */
  object: z
    .object({
      etag: z.string(),
      size: z.number(),
      tags: z.array(z.tuple([z.string(), z.string()]).readonly()).readonly(),
      retention: z.object({ mode: z.string(), untilMs: z.number() }).nullable(),
      legalHold: z.string().nullable(),
    })
    .nullable(),
});

export const importStateSchema = z.object({
  /** The requested version, or null if it does not exist. */
  version: storedVersionSchema.nullable(),
  /** The key's current version, or null if it has none. */
  current: storedVersionSchema.nullable(),
});

export type ImportStateJson = z.infer<typeof importStateSchema>;
export type StoredVersionJson = z.infer<typeof storedVersionSchema>;
export type Protection = Pick<NonNullable<StoredVersionJson['object']>, 'tags' | 'retention' | 'legalHold'>;

/** Returns a short text that is equal for equal tags and locks. Clients of other releases compute it too. */
export function digestProtection({ tags, retention, legalHold }: Protection): string {
  const sorted = tags.map((tag) => JSON.stringify(tag)).toSorted();
  const text = JSON.stringify([sorted, retention && [retention.mode, retention.untilMs], legalHold === 'ON']);
  return hash('sha256', text, 'base64url');
}
