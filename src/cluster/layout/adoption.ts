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
import type { RingArc } from '../../common/domain/ring-position.ts';
import { descentOf } from './descent.ts';
import { arcsWhere } from '../ring/held-arcs.ts';

export interface Adoption {
  /**
   * Token ranges whose registers are discarded. A bucket's watermark is cleared only if they cover the whole bucket.
   */
  readonly discards: readonly RingArc[];
}

/** @param current - The locally persisted layout, or null if there is none. Must be older than `next`. */
export function adoption(current: Layout | null, next: Layout, self: NodeId): Adoption {
  const currentEpoch = current?.epoch ?? 0;
  return { discards: arcsWhere(next, (_sets, i) => (next.arcs[i]?.since.get(self) ?? 0) > currentEpoch) };
}

/** Whether `incoming` supersedes `current`. */
export function isNewer(incoming: Layout, current: Layout | null): boolean {
  if (current === null) return true;
  const lineage = descentOf(incoming, current);
  return lineage === 'follows' || lineage === 'recovered';
}
