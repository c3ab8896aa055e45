/**
 * Determines which registers (per-key Paxos state) a node must discard when it adopts a newer cluster layout.
 *
 * If the node stopped replicating a token range in some layout that it missed, the other replicas may have chosen
 * values without it. Its earlier promises and values for that range must not count toward a quorum again. To detect
 * this, each range has a `since` map, which gives the epoch in which each node most recently became a replica.
 *
 * The discard must be durable no later than the layout. Object bodies may remain as a cache.
 * Source: protocol L10, R14.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { TokenRange } from '../../common/domain/ring-position.ts';
import { compareLineage } from './lineage.ts';
import { filterRanges } from '../ring/replicated-ranges.ts';

export interface AdoptionPlan {
  /**
   * Token ranges whose registers are discarded. The watermark of an index bucket is cleared only if they cover all of
   * it.
   */
  readonly discards: readonly TokenRange[];
}

/** @param current - The locally persisted layout, or null if there is none. Must be older than `next`. */
export function planAdoption(current: Layout | null, next: Layout, self: NodeId): AdoptionPlan {
  const currentEpoch = current?.epoch ?? 0;
  return { discards: filterRanges(next, (_sets, i) => (next.ranges[i]?.since.get(self) ?? 0) > currentEpoch) };
}

/** Whether `incoming` supersedes `current`. */
export function isNewerLayout(incoming: Layout, current: Layout | null): boolean {
  if (current === null) return true;
  const lineage = compareLineage(incoming, current);
  return lineage === 'follows' || lineage === 'recovered';
}
