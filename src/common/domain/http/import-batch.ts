/**
 * The request of ImportBatch is a line of JSON with the entries, followed by their data. The response is JSON.
 * Source: docs/internals/import.md.
 */
import * as z from 'zod';
import { storedVersionSchema } from './import-state.ts';

export const MAX_BATCH_ENTRIES = 256;
export const MAX_BATCH_BYTES = 2 * 2 ** 20;

const entrySchema = z.object({
  key: z.string().min(1),
  versionId: z.string(),
  /** Those of ImportObject or ImportDeleteMarker, by lowercase name. */
  headers: z.record(z.string(), z.string()),
  /** Of its data, in bytes. Null for a delete marker. */
  size: z.int().nonnegative().nullable(),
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
      /** Whether the bytes that were read back are those of the entry. */
      hasSameData: z.boolean(),
    })
    .nullable(),
});

const entriesSchema = z.array(entrySchema).max(MAX_BATCH_ENTRIES);
/** In the order of the entries. */
export const batchResponseSchema = z.array(resultSchema);

export type BatchEntry = Omit<z.infer<typeof entrySchema>, 'size'> & { readonly data: Buffer | null };
export type BatchResult = z.infer<typeof resultSchema>;

export function encodeBatch(entries: readonly BatchEntry[]): Buffer {
  const described = entries.map(({ key, versionId, headers, data }) => ({
    key,
    versionId,
    headers,
    size: data?.length ?? null,
  }));
  return Buffer.concat([Buffer.from(`${JSON.stringify(described)}\n`), ...entries.flatMap(({ data }) => data ?? [])]);
}

/** Returns null if the body is malformed. The data is copied, so that a cached object does not retain the body. */
export function decodeBatch(body: Buffer): readonly BatchEntry[] | null {
  let offset = body.indexOf('\n') + 1;
  try {
    const entries = entriesSchema
      .parse(JSON.parse(body.toString('utf8', 0, offset)))
      .map(({ key, versionId, headers, size }) => ({
        key,
        versionId,
        headers,
        data: size === null ? null : Buffer.from(body.subarray(offset, (offset += size))),
      }));
    return offset === body.length ? entries : null;
  } catch {
    return null;
  }
}
