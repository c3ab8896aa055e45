/**
 * Determines which registers a node must discard when it adopts a newer layout. If the node has not replicated a token
 * range continuously since its current epoch, the other replicas may have chosen values without it. Its old promises
 * and values for that range must not count toward a quorum again. The newest layout is enough to decide this.
 *
 * The discard must be durable no later than the layout. Bodies may remain as a cache.
 * Source: protocol L10, R14.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { TokenRange } from '../../common/domain/ring-position.ts';
import { compareLineage } from './lineage.ts';
import { filterRanges } from '../ring/replicated-ranges.ts';

export interface AdoptionPlan {
  /**
   * Token ranges whose registers are discarded. A bucket's watermark is cleared only if they cover the whole bucket.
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
