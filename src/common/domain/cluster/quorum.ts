/** Majorities and joint quorums. Source: protocol R4. */
import type { NodeId } from '../ids.ts';

type NodeFilter = (nodeId: NodeId) => boolean;

export function majoritySize(count: number): number {
  return Math.floor(count / 2) + 1;
}

export function isMajority(nodeIds: readonly NodeId[], isCounted: NodeFilter): boolean {
  let count = 0;
  for (const nodeId of nodeIds) if (isCounted(nodeId)) count += 1;
  return count >= majoritySize(nodeIds.length);
}

/** Whether the counted nodes are a majority of a range's old replica set and, while it is moving, of its new one. */
export function hasQuorum(
  sets: { readonly old: readonly NodeId[]; readonly new: readonly NodeId[]; readonly isMoving: boolean },
  isCounted: NodeFilter,
): boolean {
  return isMajority(sets.old, isCounted) && (!sets.isMoving || isMajority(sets.new, isCounted));
}
