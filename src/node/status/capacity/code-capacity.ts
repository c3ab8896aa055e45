/**
 * Estimates the usable capacity with another code or number of copies. Even a more efficient code can lower it: a wider
 * one leaves the weights less room, until the smallest drive limits all.
 */
import { computeInitialRangesInSteps } from '../../../cluster/layout/layout-ranges.ts';
import { applyUpdateInSteps, EMPTY_UPDATE } from '../../../cluster/layout/layout-update.ts';
import { formatCode, getCodeWidth, type ErasureCode } from '../../../common/domain/bodies/erasure-code.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { runSlice, type Steps } from '../../../common/domain/steps.ts';
import { computeUsableCapacity, type VolumeUsage } from './usable-capacity.ts';

export type Volumes = ReadonlyMap<NodeId, VolumeUsage>;

/** A status is built synchronously. In a large cluster, later requests continue the projection. */
const MAX_SLICES_PER_CALL = 4;

interface Projection {
  readonly steps: Steps<Layout>;
  result?: Layout | undefined;
}

const projections = new WeakMap<Layout, Map<string, Projection>>();

/** Returns the layout once the conversion is complete. One data shard means full copies. */
export function* projectLayout(layout: Layout, code: ErasureCode): Steps<Layout> {
  const coded = (yield* applyUpdateInSteps(layout, { ...EMPTY_UPDATE, code })) ?? layout;
  const narrowed = (yield* applyUpdateInSteps(coded, { ...EMPTY_UPDATE, replicas: getCodeWidth(code) })) ?? coded;
  return { ...narrowed, ranges: yield* computeInitialRangesInSteps(narrowed.members, narrowed) };
}

/**
 * Quotes a command that converts the cluster to `code`, with the usable capacity before and after it. While those are
 * unknown, quotes its dry run instead, which prints them.
 */
export function quoteConversion(command: string, layout: Layout, code: ErasureCode, volumes?: Volumes): string {
  const isKnown = volumes !== undefined && layout.members.every(({ nodeId }) => volumes.get(nodeId)?.totalBytes);
  const projected = isKnown && layout.phase === 'stable' ? continueProjection(layout, code) : undefined;
  const [before, after] =
    volumes && projected ? [layout, projected].map((it) => computeUsableCapacity(it, volumes)) : [];
  if (!before || !after) return quoteDryRun(command);
  const [from, to] = [formatBytes(before.totalBytes), formatBytes(after.totalBytes)];
  if (from === to) return `"${command}" (the usable capacity stays at ${from})`;
  const verb = after.totalBytes < before.totalBytes ? 'lowers' : 'raises';
  return `"${command}" (this ${verb} the usable capacity from ${from} to ${to})`;
}

/** Quotes a `dht topology` command whose effect on the usable capacity is unknown. */
export function quoteDryRun(command: string): string {
  return `"${command} --dry-run" (compare the usable capacity before and after, then omit --dry-run)`;
}

function continueProjection(layout: Layout, code: ErasureCode): Layout | undefined {
  const byCode = projections.get(layout) ?? new Map<string, Projection>();
  const projection = byCode.get(formatCode(code)) ?? { steps: projectLayout(layout, code) };
  projections.set(layout, byCode.set(formatCode(code), projection));
  for (let i = 0; i < MAX_SLICES_PER_CALL; i++) projection.result ??= runSlice(projection.steps)?.value;
  return projection.result;
}
