/**
 * Determines which registers (per-key Paxos state) a node must discard when it adopts a newer cluster layout.
 *
 * A node can miss intermediate layouts. If one of them excluded the node from a token range, the other replicas may
 * have chosen values in the meantime. The node's earlier promises and values for that range must then not count toward
 * a quorum. To detect this case, each range has `replicaStartEpochs`, the epoch in which each node most recently
 * became a replica.
 *
 * The discard must reach the disk before or together with the new layout. Object bodies may remain as a cache. Source:
 * protocol L10, R14.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { compareLineage } from './lineage.ts';
import { filterRanges } from '../ring/replicated-ranges.ts';

export interface AdoptionPlan {
  /**
   * Token ranges whose registers are discarded. An index bucket's watermark (the highest ballot of a purged tombstone)
   * is cleared only if these ranges cover the whole bucket.
   */
  readonly rangesToDiscard: readonly TokenRange[];
}

/** @param current - The locally persisted layout, or null if there is none. Must be older than `next`. */
export function planAdoption(current: Layout | null, next: Layout, self: NodeId): AdoptionPlan {
  const currentEpoch = current?.epoch ?? 0;
  return {
    rangesToDiscard: filterRanges(
      next,
      (_sets, i) => (next.ranges[i]?.replicaStartEpochs.get(self) ?? 0) > currentEpoch,
    ),
  };
}

/** Whether `incoming` supersedes `current`, either as a later layout or as the result of disaster recovery. */
export function isNewerLayout(incoming: Layout, current: Layout | null): boolean {
  if (current === null) return true;
  const lineage = compareLineage(incoming, current);
  return lineage === 'descendant' || lineage === 'recovered';
}
