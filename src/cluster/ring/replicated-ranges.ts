/** Finds the token ranges that a node replicates. Adjacent ranges are merged, even where the ring wraps around. */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { getAllReplicaSets, type ReplicaSets } from './placement.ts';

/** Returns the ranges that the node replicates before or after the current rebalance. */
export function findRangesReplicatedBy(layout: Layout, nodeId: NodeId): TokenRange[] {
  return filterRanges(layout, (replicaSets) => replicaSets.all.includes(nodeId));
}

/** Returns the ranges that both nodes replicate, excluding any that are being rebalanced. */
export function findSharedRanges(layout: Layout, a: NodeId, b: NodeId): TokenRange[] {
  return filterRanges(
    layout,
    (replicaSets) => !replicaSets.isMoving && replicaSets.all.includes(a) && replicaSets.all.includes(b),
  );
}

/** Returns the other members for which `findSharedRanges` is not empty, in layout order. */
export function findReplicaPeers(layout: Layout, self: NodeId): NodeId[] {
  const ranges = getAllReplicaSets(layout).filter(({ isMoving, all }) => !isMoving && all.includes(self));
  const replicas = new Set(ranges.flatMap(({ all }) => all));
  return layout.members.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== self && replicas.has(nodeId));
}

/** Returns the ranges that satisfy the condition, in clockwise order with adjacent ranges merged. */
export function filterRanges(
  layout: Layout,
  condition: (replicaSets: ReplicaSets, rangeIndex: number) => boolean,
): TokenRange[] {
  const ranges: TokenRange[] = [];
  getAllReplicaSets(layout).forEach((replicaSets, rangeIndex) => {
    if (!condition(replicaSets, rangeIndex)) return;
    const previous = ranges.at(-1);
    if (previous !== undefined && previous.to === replicaSets.from)
      ranges[ranges.length - 1] = { from: previous.from, to: replicaSets.end };
    else ranges.push({ from: replicaSets.from, to: replicaSets.end });
  });
  const first = ranges[0];
  const last = ranges.at(-1);
  if (first === undefined || last === undefined || ranges.length === 1 || last.to !== first.from) return ranges;
  return [...ranges.slice(1, -1), { from: last.from, to: first.to }];
}
