/**
 * Finds the token ranges that a node replicates (to stream them) or does not replicate (to clean them up). Adjacent
 * ranges are merged, including across position 0.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { TokenRange } from '../../common/domain/ring-position.ts';
import { getAllReplicaSets, type ReplicaSets } from './placement.ts';

/** Returns the ranges that the node replicates before or after the current rebalance. */
export function findRangesHeldBy(layout: Layout, nodeId: NodeId): TokenRange[] {
  return filterRanges(layout, (sets) => sets.all.includes(nodeId));
}

/** Returns the ranges that the node does not replicate. Any data it has there is left over from earlier layouts. */
export function findRangesNotHeldBy(layout: Layout, nodeId: NodeId): TokenRange[] {
  return filterRanges(layout, (sets) => !sets.all.includes(nodeId));
}

/** Returns the ranges that both nodes replicate, excluding any that are being rebalanced. */
export function findSharedRanges(layout: Layout, a: NodeId, b: NodeId): TokenRange[] {
  return filterRanges(layout, (sets) => !sets.isMoving && sets.all.includes(a) && sets.all.includes(b));
}

/** Returns the ranges that satisfy the condition, in clockwise order with adjacent ranges merged. */
export function filterRanges(
  layout: Layout,
  condition: (sets: ReplicaSets, rangeIndex: number) => boolean,
): TokenRange[] {
  const ranges: TokenRange[] = [];
  getAllReplicaSets(layout).forEach((sets, rangeIndex) => {
    if (!condition(sets, rangeIndex)) return;
    const previous = ranges.at(-1);
    if (previous !== undefined && previous.to === sets.from)
      ranges[ranges.length - 1] = { from: previous.from, to: sets.end };
    else ranges.push({ from: sets.from, to: sets.end });
  });
  const first = ranges[0];
  const last = ranges.at(-1);
  if (first === undefined || last === undefined || ranges.length === 1 || last.to !== first.from) return ranges;
  return [...ranges.slice(1, -1), { from: last.from, to: first.to }];
}
