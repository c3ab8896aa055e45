/** Response bodies that describe objects and their replicas. See schema-parts.ts. */
import * as z from 'zod';
import { liveness } from './cluster-types.ts';
import { boolean, int, string, strings, timestamp, type InferJson } from './schema-parts.ts';

export const listPageSchema = z.object({
  objects: z.array(z.object({ name: string, size: int, etag: string, version: string, modified: timestamp })),
  commonPrefixes: strings,
  cursor: string.optional().describe('Present if there are more results.'),
});
export type ListPageJson = InferJson<typeof listPageSchema>;

export const receiptSchema = z.object({
  name: string,
  key: int.describe('Position on the ring.'),
  size: int,
  sha256: string,
  etag: string.describe('Quoted. The same as in the S3 API.'),
  version: string.describe('The x-dht-version token, which is unique to this write.'),
  owner: string,
  replicas: z.array(z.object({ node: string, durable: boolean })),
  replicationFactor: int,
  durableCopies: int,
});

export const explanationSchema = z.object({
  name: string,
  /** SHA-256 of the object key, in hex. */
  hash: string,
  key: int,
  range: z.object({ from: int, to: int }).describe('The token range that contains the key.'),
  epoch: int,
  owner: string.nullable(),
  preferenceList: z.array(
    z.object({
      node: string,
      nodeId: string,
      reason: string,
      liveness,
      /** The object version that the replica has on disk. Null if the replica did not reply. */
      holds: z
        .object({
          version: string.nullable(),
          kind: z.enum(['object', 'tombstone', 'none']),
          size: int,
          sha256: string.nullable().describe('Of the bytes on its disk: the whole body, or one shard.'),
          durable: boolean,
          shard: z
            .object({ index: int.nullable(), dataShards: int, size: int })
            .optional()
            .describe('Present if the body is erasure-coded. The index is null if the shard is missing or unreadable.'),
        })
        .nullable(),
    }),
  ),
  /** The node that becomes the owner if the current owner fails. */
  nextOwner: string.nullable(),
  repairsPending: int,
});
export type ExplanationJson = InferJson<typeof explanationSchema>;
