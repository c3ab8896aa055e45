/**
 * Checks that no token range lists the same replica twice (invariant I3). Outside a rebalance, every replica must also
 * be a cluster member, and each range must have min(replication factor, member count) replicas. From five members on,
 * the system position must have at least five. `old` and `new` are a range's replica sets before and after a rebalance.
 */
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { SYSTEM_POSITION, SYSTEM_REPLICAS } from '../../../../src/common/domain/registers/partition.ts';

/** @param earlierFactors - After an update (L13), the ranges keep an earlier replication factor until a rebalance. */
export function checkReplicaSets(layout: Layout, earlierFactors: ReadonlySet<number> = new Set()): readonly string[] {
  const violations = findViolations(layout);
  const isEarlier = (replicas: number): boolean => findViolations({ ...layout, replicas }).length === 0;
  // A recovery or restore cannot keep two replicas that shared a slot. The next rebalance fills the set again.
  const mayBeShort = layout.code !== undefined && layout.epoch - (layout.recoveries.at(-1)?.epoch ?? -Infinity) <= 1;
  if (mayBeShort) return violations.filter((violation) => !violation.includes('instead of'));
  return violations.length === 0 || [...earlierFactors].some(isEarlier) ? [] : violations;
}

function findViolations({ epoch, phase, replicas, members, ranges }: Layout): readonly string[] {
  const ids = new Set(members.map(({ nodeId }) => nodeId));
  const systemEnd = ranges.find(({ end }) => end >= SYSTEM_POSITION)?.end;
  // With uneven zones or machines, the system position may have as few as three replicas.
  const hasLabels = members.some(({ zone, machine }) => zone !== '' || machine !== '');
  return ranges.flatMap(({ end, old, new: next }) => {
    for (const set of [old, next]) {
      if (new Set(set).size !== set.length)
        return [`epoch ${epoch}: the range ending at ${end} has a duplicate replica`];
      if (phase === 'stable' && !set.every((id) => ids.has(id)))
        return [`epoch ${epoch}: the range ending at ${end} has a non-member replica`];
    }
    const isSystemRange = end === systemEnd && members.length >= SYSTEM_REPLICAS;
    const expected = Math.min(isSystemRange ? Math.max(replicas, SYSTEM_REPLICAS) : replicas, members.length);
    const isReduced = isSystemRange && hasLabels && next.length === Math.max(replicas, 3);
    return phase === 'stable' && next.length !== expected && !isReduced
      ? [`epoch ${epoch}: the range ending at ${end} has ${next.length} replicas instead of ${expected}`]
      : [];
  });
}
