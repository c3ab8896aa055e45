/**
 * What the canary remembers, as text: kept in the ring itself beside the objects, and written before each write leaves.
 * So after a restart a write under way counts as one without an outcome, and nothing that was acknowledged is forgotten
 * but what the last write's answer said. Totals of what was found are kept too: a restart doesn't make a loss unseen.
 */
import { NOTHING_KNOWN, type Expectation, type Write } from './expectation.ts';

/** What is never right, counted since the set exists. */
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
  /** The version number in its body; ABSENT for a delete marker. */
  readonly version: number;
}

/** The S3 versions of one key. Always empty over /v1. */
export interface VersionHistory {
  /** Versions that must exist, oldest first. */
  readonly live: readonly KnownVersion[];
  /** The ID of the last permanently deleted version, which must stay deleted. */
  readonly deleted: string | null;
}

export interface SlotState {
  readonly history: VersionHistory;
  /** Which name of this slot is in use: another one when too many outcomes of the last are unknown. */
  readonly generation: number;
  readonly expectation: Expectation;
}

export interface CanaryState {
  readonly seed: string;
  /** The process that wrote it. */
  readonly run: string;
  readonly findings: Findings;
  /** The /v1 objects. They are separate from the S3 objects, so switching APIs or rolling back reports no loss. */
  readonly slots: readonly SlotState[];
  readonly s3: { readonly bucket: string; readonly slots: readonly SlotState[] } | null;
}

export const NO_FINDINGS: Findings = { lost: 0, stale: 0, corrupt: 0, resurrected: 0, unexpected: 0 };
export const NO_VERSIONS: VersionHistory = { live: [], deleted: null };
export const NEW_SLOT: SlotState = { generation: 0, expectation: NOTHING_KNOWN, history: NO_VERSIONS };

const FORMAT = 1;

/** The name of the object that keeps it. */
export function stateName(prefix: string): string {
  return `${prefix}state`;
}

/** Returns the slot of a key of the form PREFIX INDEX[.GENERATION]; null for any other key. */
export function slotIndexOf(key: string, prefix: string): number | null {
  const index = key.startsWith(prefix) ? /^(\d+)(?:\.\d+)?$/.exec(key.slice(prefix.length))?.[1] : undefined;
  return index === undefined ? null : Number(index);
}

export function stateText({ seed, run, findings, slots, s3 }: CanaryState): string {
  return JSON.stringify({
    format: FORMAT,
    seed,
    run,
    findings,
    slots: slots.map(encodeSlot),
    ...(s3 !== null && { s3: { bucket: s3.bucket, slots: s3.slots.map(encodeSlot) } }),
  });
}

function encodeSlot({ generation, expectation: { settled, next, pending }, history }: SlotState): readonly unknown[] {
  const register = [generation, settled, next, pending.map(({ result, replaces }) => [result, replaces])];
  const { live, deleted } = history;
  return live.length === 0 && deleted === null ? register : [...register, live.map((v) => [v.id, v.version]), deleted];
}

/** Null: it is no state of this format. Doubts are not kept: they begin again. */
export function parseState(text: string): CanaryState | null {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return null;
  }
  if (!isRecord(value) || value['format'] !== FORMAT) return null;
  const { seed, run, findings, slots } = value;
  if (
    typeof seed !== 'string' ||
    !/^[0-9a-f]{1,64}$/.test(seed) ||
    typeof run !== 'string' ||
    !isRecord(findings) ||
    !Array.isArray(slots)
  )
    return null;
  const parsed = slots.map(parseSlot);
  const s3 = value['s3'] === undefined ? null : parseS3State(value['s3']);
  if (s3 === null && value['s3'] !== undefined) return null;
  const counts = (['lost', 'stale', 'corrupt', 'resurrected', 'unexpected'] as const).map(
    (name) => [name, findings[name]] as const,
  );
  if (parsed.includes(null) || !counts.every(([, count]) => isCount(count))) return null;
  return {
    seed,
    run,
    findings: { ...NO_FINDINGS, ...Object.fromEntries(counts) },
    slots: parsed.filter((slot) => slot !== null),
    s3,
  };
}

function parseS3State(value: unknown): CanaryState['s3'] {
  if (!isRecord(value) || typeof value['bucket'] !== 'string' || !Array.isArray(value['slots'])) return null;
  const slots = value['slots'].map(parseSlot);
  return slots.every((slot) => slot !== null) ? { bucket: value['bucket'], slots } : null;
}

function parseHistory(pairs: unknown, deleted: unknown): VersionHistory | null {
  if (!Array.isArray(pairs) || !(deleted === null || typeof deleted === 'string')) return null;
  const live: KnownVersion[] = [];
  for (const pair of pairs as unknown[]) {
    if (!Array.isArray(pair) || typeof pair[0] !== 'string' || !isCount(pair[1])) return null;
    live.push({ id: pair[0], version: pair[1] });
  }
  return { live, deleted };
}

function parseSlot(value: unknown): SlotState | null {
  if (!Array.isArray(value)) return null;
  const [generation, settled, next, pending, live = [], deleted = null] = value as unknown[];
  if (!isCount(generation) || !(settled === null || isCount(settled)) || !isCount(next) || !Array.isArray(pending))
    return null;
  const writes: Write[] = [];
  for (const pair of pending as unknown[]) {
    if (!Array.isArray(pair) || !isCount(pair[0]) || !isCount(pair[1])) return null;
    writes.push({ result: pair[0], replaces: pair[1] });
  }
  const history = parseHistory(live, deleted);
  return history === null
    ? null
    : { generation, expectation: { settled, next, pending: writes, doubt: null }, history };
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}
