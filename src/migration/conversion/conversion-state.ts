/** The record of a conversion, of which every drive has a copy. Does no I/O. Source: docs/internals/conversion.md. */
import * as z from 'zod';
import { computeHexDigest, fingerprintSchema } from './fingerprint.ts';

export const UNCARRIED_KINDS = [
  'damaged',
  'encrypted',
  'compressed',
  'tiered',
  'rejected',
  'identity',
  'setting',
] as const;
export type UncarriedKind = (typeof UNCARRIED_KINDS)[number];

/** A key that is verified in dht, and whose files may be partly deleted. `copies` has the digests of its xl.meta. */
const journalEntrySchema = z.object({ bucket: z.string(), key: z.string(), copies: z.array(z.string()) });
export type JournalEntry = z.infer<typeof journalEntrySchema>;

/** The keys of a bucket up to `after` are copied and verified, except for `failedKeys`. */
const checkpointSchema = z.object({
  bucket: z.string(),
  after: z.string().nullable(),
  /** The sum of their digests, as in the fingerprint. */
  keys: z.string(),
  versions: z.number(),
  bytes: z.number(),
  hasVersionIds: z.boolean(),
  hasLocks: z.boolean(),
  hasBacklog: z.boolean().default(false),
  failedKeys: z.array(z.string()).readonly(),
});
export type Checkpoint = z.infer<typeof checkpointSchema>;

const stateSchema = z.object({
  format: z.literal(1),
  /** Incremented by every change. */
  generation: z.number(),
  /**
   * - `discarding`: an outdated copy is being deleted.
   * - `copying`: the copy is incomplete.
   * - `checked`: no object is copied yet, but all have been read, and `uncarried` is not accepted.
   * - `blocked`: the copy is complete, but `uncarried` is not accepted.
   * - `converted`: clients may have used the cluster. It is final, and implies that `uncarried` is accepted.
   */
  phase: z.enum(['discarding', 'copying', 'checked', 'blocked', 'converted']),
  /** The cluster that has the copy. Set before anything is written to it. */
  clusterId: z.string().nullable().default(null),
  /** The nodes that the conversion has created. It erases no others. */
  nodeIds: z.array(z.string()).readonly().default([]),
  /** What MinIO's files held when they were last compared. */
  fingerprint: fingerprintSchema,
  /** One value for each of MinIO's drives at that time. It changes whenever MinIO runs. */
  traces: z.array(z.string()).readonly(),
  /** Keeps the result of `getConvertedUntil` once `traces` no longer are those of the conversion. */
  convertedUntilMs: z.number().optional(),
  /** Keeps the result of `readLastShutdown`, whose file is on only one drive. */
  shutdownMs: z.number().optional(),
  /** Unset until the copy of objects begins. Until then, each start may as well begin anew. */
  hasObjects: z.boolean().default(true),
  /** The digest that has let the copy begin. It still does after DHT_MINIO_ACCEPT has changed to a longer list. */
  acceptedDigest: z.string().nullable().default(null),
  /** Only for buckets whose copy was made from the keys in `fingerprint`. Empty once the phase is `converted`. */
  checkpoints: z.array(checkpointSchema).readonly().default([]),
  /** Set if part of the copy was made from other objects than the volume has now. */
  isRevised: z.boolean(),
  /** Set if MinIO's files may hold data that is neither in dht nor in the list. */
  hasDiverged: z.boolean(),
  /** Describes the list in UNCARRIED_FILE. Null until the copy is complete, and if the list is empty. */
  uncarried: z
    .object({
      digest: z.string(),
      counts: z.partialRecord(z.enum(UNCARRIED_KINDS), z.number()),
      /** The digest of the root user and of the entries about the whole volume, which the fingerprint omits. */
      findings: z.string(),
    })
    .nullable(),
  /** The disk space of MinIO's objects on all drives. */
  minioBytes: z.number(),
  /** The part of `minioBytes` that a complete deletion has left, and that another one would keep too. */
  keptBytes: z.number().default(0),
  /** Set before the first of MinIO's files is deleted, and never unset. From then on, .dht may have the only copy. */
  deletion: z
    .object({ journal: z.array(journalEntrySchema).readonly(), isRemovingSystem: z.boolean() })
    .nullable()
    .default(null),
});
export type ConversionState = Readonly<z.infer<typeof stateSchema>>;
export type UncarriedSummary = NonNullable<ConversionState['uncarried']>;

const fileSchema = z.object({ sha256: z.string(), state: z.unknown() });

export function encodeState(state: ConversionState): string {
  return `${JSON.stringify({ sha256: computeHexDigest(state), state })}\n`;
}

export function decodeState(text: string): ConversionState | 'corrupt' {
  try {
    const { sha256, state } = fileSchema.parse(JSON.parse(text));
    return computeHexDigest(state) === sha256 ? stateSchema.parse(state) : 'corrupt';
  } catch {
    return 'corrupt';
  }
}

/** Returns the newest copy. One that is `converted` beats all others, because clients may have written since. */
export function selectState(copies: readonly (ConversionState | 'corrupt' | null)[]): ConversionState | null {
  const getRank = ({ phase }: ConversionState): number => (phase === 'converted' ? 1 : 0);
  const valid = copies.filter((copy) => copy !== null && copy !== 'corrupt');
  return valid.sort((a, b) => getRank(b) - getRank(a) || b.generation - a.generation)[0] ?? null;
}

export function createState(fields: Pick<ConversionState, 'phase'> & Partial<ConversionState>): ConversionState {
  return {
    format: 1,
    generation: 0,
    clusterId: null,
    nodeIds: [],
    fingerprint: { identities: '', buckets: [] },
    traces: [],
    hasObjects: true,
    acceptedDigest: null,
    checkpoints: [],
    isRevised: false,
    hasDiverged: false,
    uncarried: null,
    minioBytes: 0,
    keptBytes: 0,
    deletion: null,
    ...fields,
  };
}
