/**
 * Decides how a client's read gets a body. A replica's *fragment* of a body is its shard, or with k = 1 its copy.
 *
 * Source: docs/internals/protocol/registers.md#reading-the-body.
 */
import { isOneStripe, type BodyLimits } from '../../../common/domain/bodies/body-limits.ts';
import { findInShard, getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';

export type PlannedBody = Pick<RecordBody, 'size' | 'dataShards' | 'where'>;

export interface ReadInputs extends Pick<BodyLimits, 'inlineBytesMax' | 'chunkBytes'> {
  /** The most that a stream fetches of one fragment with one call. */
  readonly fetchBytes: number;
  /** What is left of the read-ahead budget. */
  readonly availableBytes: number;
  /** Whether this node can read the shard files of its sibling drives. */
  readonly hasSiblings: boolean;
}

export type ReadPlan =
  /** For logged bodies: the range is fetched from k fragments in one round trip, and is then served from memory. */
  | { readonly kind: 'fetch'; readonly range: ByteRange; readonly budgetBytes: number }
  /** For files: k fragments are probed, and are then streamed. `range` is expected to be opened first. */
  | { readonly kind: 'stream'; readonly range: ByteRange | null; readonly skipsProbes: boolean };

/** Up to this k, decoding a cell costs clearly less than receiving one from another host. */
const MAX_SHARDS_FOR_LOCAL_PARITY = 4;

/** @param range - What the caller is expected to read at once, if that is known. */
export function planRead(body: PlannedBody, range: ByteRange | null, inputs: ReadInputs): ReadPlan {
  const { size, dataShards = 1, where } = body;
  const { inlineBytesMax, chunkBytes, fetchBytes, availableBytes } = inputs;
  const whole = { offset: 0, length: size };
  const isWhole = size > 0 && range?.length === size;
  const isSmall = size <= inlineBytesMax;
  // Any read may hold one chunk outside the budget.
  const budgetBytes = size > chunkBytes ? size : 0;
  // An overwrite removes a logged copy at once, so a probe would promise nothing.
  if (where === 'inline') return { kind: 'fetch', range: isSmall ? whole : (range ?? whole), budgetBytes: 0 };
  if (dataShards > 1 && (isSmall || (isWhole && isOneStripe(body, inputs) && budgetBytes <= availableBytes)))
    return { kind: 'fetch', range: whole, budgetBytes };
  const isOneCall = isWhole && dataShards === 1 && size <= fetchBytes;
  return { kind: 'stream', range, skipsProbes: isOneCall || (range !== null && isShortRange(chunkBytes, range)) };
}

/**
 * Returns the first calls of a coded body's plan, if they should be sent with the quorum read. `range` is in the
 * shards, and is empty for probes.
 */
export function planShardReads(
  body: PlannedBody,
  plan: ReadPlan,
  ownIndex: number,
  inputs: ReadInputs,
): { readonly shards: readonly number[]; readonly range: ByteRange } | null {
  const { size, dataShards = 1 } = body;
  const shards = selectShards(body, ownIndex, inputs);
  if (plan.kind === 'fetch') return { shards, range: { offset: 0, length: getShardSize(size, dataShards) } };
  if (plan.skipsProbes && plan.range !== null) {
    const { index, offset, restBytes } = findInShard(size, dataShards, inputs.chunkBytes, plan.range.offset);
    if (plan.range.length <= restBytes) return { shards: [index], range: { offset, length: plan.range.length } };
  }
  // Other streams send their first fetches along with the probes, but a direct read must wait for them.
  return inputs.hasSiblings ? { shards, range: { offset: 0, length: 0 } } : null;
}

/** Returns the k shards that supply a whole stripe at the lowest cost. */
export function selectShards(body: PlannedBody, ownIndex: number, inputs: ReadInputs): readonly number[] {
  const { size, dataShards = 1 } = body;
  const isCheapToDecode = size <= inputs.chunkBytes || dataShards <= MAX_SHARDS_FOR_LOCAL_PARITY;
  const indexes: number[] = [];
  for (let index = 0; index < dataShards; index++) indexes.push(index);
  if (ownIndex >= dataShards && isCheapToDecode && !isReadDirectly(body, inputs)) indexes[dataShards - 1] = ownIndex;
  return indexes;
}

/** The shards of one stripe are usually in the log, which only their own node can read. */
export function isReadDirectly(body: PlannedBody, inputs: ReadInputs): boolean {
  return inputs.hasSiblings && !isOneStripe(body, inputs);
}

/** Whether sending a range costs less than a probe, or than opening its file for a direct read. */
export function isShortRange(chunkBytes: number, { length }: ByteRange): boolean {
  return length > 0 && length <= chunkBytes / 4;
}
