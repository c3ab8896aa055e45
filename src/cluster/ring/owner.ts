/**
 * The owner of a ring position is the first reachable node in its preference list. During a rebalance, the previous
 * preference list (`old`) still applies. All positions therefore change owner together, when the rebalance completes.
 * Source: protocol#liveness, protocol#layouts; [Dynamo] "Execution of get () and put () operations" (coordinator).
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { ClusterView } from './cluster-view.ts';
import { findOrdinaryReplicas } from './placement.ts';

/** Returns null if no replica of the position is reachable. */
export function findOwner(view: ClusterView, position: Position): NodeId | null {
  return findReachableReplica(view, position, 0);
}

/** Returns the node that takes over if the current owner fails, or null. */
export function findNextOwner(view: ClusterView, position: Position): NodeId | null {
  return findReachableReplica(view, position, 1);
}

function findReachableReplica(view: ClusterView, position: Position, rank: number): NodeId | null {
  const { old } = findOrdinaryReplicas(view.layout, position);
  let skip = rank;
  for (const nodeId of old) {
    if (!view.unreachable.has(nodeId) && skip-- === 0) return nodeId;
  }
  return null;
}
