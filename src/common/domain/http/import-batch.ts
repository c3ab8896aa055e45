/** The request and the response of ImportBatch, both in JSON. Source: docs/internals/import.md. */
import { z } from 'zod';
import { storedVersionSchema } from './import-state.ts';

export const MAX_BATCH_ENTRIES = 256;
export const MAX_BATCH_BYTES = 2 * 2 ** 20;

const entrySchema = z.object({
  key: z.string().min(1),
  versionId: z.string(),
  /** Those of ImportObject or ImportDeleteMarker, by lowercase name. */
  headers: z.record(z.string(), z.string()),
  /** In base64. Null for a delete marker. */
  data: z.string().nullable(),
});

const resultSchema = z.object({
  /** Whether this request has added the version. */
  isAdded: z.boolean(),
  /** What dht has under the entry's version ID afterward. Null if it has nothing, or cannot read it. */
  stored: z
    .object({
      version: storedVersionSchema,
      /** Those of GetObject that describe the version. Empty for a delete marker. */
      headers: z.record(z.string(), z.string()),
      /** Of the data that was read back, in hex. Null for a delete marker, or if the size is not the entry's. */
      sha256: z.string().nullable(),
    })
    .nullable(),
});

export const batchRequestSchema = z.array(entrySchema).max(MAX_BATCH_ENTRIES);
/** In the order of the entries. */
export const batchResponseSchema = z.array(resultSchema);

export type BatchEntry = z.infer<typeof entrySchema>;
export type BatchResult = z.infer<typeof resultSchema>;
