/**
 * The canary's persistent state: one entry ("slot") per test object, and cumulative violation counts. The state is
 * stored in the cluster under test and saved before every write. After a restart, the canary treats the outcome of its
 * last write as unknown.
 *
 * The JSON field names are part of the stored format.
 */
import { z } from 'zod';
import { INITIAL_EXPECTATION, type Expectation } from './expectation.ts';

/** Cumulative counts of consistency and durability violations. */
export interface Findings {
  readonly lost: number;
  readonly stale: number;
  readonly corrupt: number;
  readonly resurrected: number;
  readonly unexpected: number;
}

export interface KnownVersion {
  /** The S3 version ID. */
  readonly id: string;
  /** The canary's own version number, which is embedded in the object body. ABSENT for a delete marker. */
  readonly version: number;
}

/** The S3 versions of one key. */
export interface VersionHistory {
  /** Versions that must exist, oldest first. */
  readonly live: readonly KnownVersion[];
  /** The ID of the last permanently deleted version, which must stay deleted. */
  readonly deleted: string | null;
}

export interface SlotState {
  readonly history: VersionHistory;
  /** Key suffix. Incremented when too many writes to the current key have unknown outcomes. */
  readonly generation: number;
  readonly expectation: Expectation;
}

export interface CanaryState {
  readonly seed: string;
  /** Random ID of the process that saved this state. */
  readonly run: string;
  readonly findings: Findings;
  readonly slots: readonly SlotState[];
}

export const NO_FINDINGS: Findings = { lost: 0, stale: 0, corrupt: 0, resurrected: 0, unexpected: 0 };
export const NO_VERSIONS: VersionHistory = { live: [], deleted: null };
export const NEW_SLOT: SlotState = { generation: 0, expectation: INITIAL_EXPECTATION, history: NO_VERSIONS };

const FORMAT_VERSION = 2;

/**
 * The state is rewritten before every write, so it needs a bucket without versioning. It also has to outlive the loss
 * of the other bucket, or that loss would go unnoticed.
 */
export function getStateBucket(bucket: string): string {
  return `${bucket}-state`;
}

export function getStateKey(prefix: string): string {
  return `${prefix}state`;
}

/** Returns the slot index from a key of the form `<prefix><index>[.<generation>]`, or null for any other key. */
export function parseSlotIndex(key: string, prefix: string): number | null {
  const index = key.startsWith(prefix) ? /^(\d+)(?:\.\d+)?$/.exec(key.slice(prefix.length))?.[1] : undefined;
  return index === undefined ? null : Number(index);
}

/**
 * @param sequence - Differs for each save of a run. An ETag depends only on the content, so without it a delayed save
 *   could overwrite a later state that equals the one it was meant to replace.
 */
export function serializeState({ slots, ...state }: CanaryState, sequence: number): string {
  return JSON.stringify({ format: FORMAT_VERSION, sequence, ...state, slots: slots.map(encodeSlot) });
}

function encodeSlot({ generation, expectation: { confirmed, next, pending }, history }: SlotState): readonly unknown[] {
  const fields = [generation, confirmed, next, pending.map(({ result, replaces }) => [result, replaces])];
  const { live, deleted } = history;
  return live.length === 0 && deleted === null ? fields : [...fields, live.map((v) => [v.id, v.version]), deleted];
}

const countSchema = z.int().nonnegative();

/** The inverse of `encodeSlot`. An anomalous read is not stored, so the canary must detect it again after a restart. */
const slotSchema = z
  .tuple([
    countSchema,
    countSchema.nullable(),
    countSchema,
    z.array(z.tuple([countSchema, countSchema])),
    z.array(z.tuple([z.string(), countSchema])).optional(),
    z.string().nullable().optional(),
  ])
  .transform(([generation, confirmed, next, pending, live = [], deleted = null]): SlotState => ({
    generation,
    expectation: {
      confirmed,
      next,
      pending: pending.map(([result, replaces]) => ({ result, replaces })),
      anomaly: null,
    },
    history: { live: live.map(([id, version]) => ({ id, version })), deleted },
  }));

const stateSchema = z.object({
  format: z.literal(FORMAT_VERSION),
  seed: z.string().regex(/^[0-9a-f]{1,64}$/),
  run: z.string(),
  findings: z.object({
    lost: countSchema,
    stale: countSchema,
    corrupt: countSchema,
    resurrected: countSchema,
    unexpected: countSchema,
  }),
  slots: z.array(slotSchema),
});

/** Returns null if the text is not a valid state in the current format. */
export function parseState(text: string): CanaryState | null {
  try {
    const { seed, run, findings, slots } = stateSchema.parse(JSON.parse(text));
    return { seed, run, findings, slots };
  } catch {
    return null;
  }
}
