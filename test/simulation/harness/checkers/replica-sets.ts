/**
 * Checks that no token range lists the same replica twice (invariant I3). Outside a rebalance, every replica must also
 * be a cluster member, and each range must have min(replication factor, member count) replicas. `old` and `new` are a
 * range's replica sets before and after a rebalance.
 */
import type { Layout } from '../../../../src/common/domain/layout.ts';

export function checkReplicaSets({ epoch, phase, replicas, members, ranges }: Layout): readonly string[] {
  const ids = new Set(members.map(({ nodeId }) => nodeId));
  return ranges.flatMap(({ end, old, new: next }) => {
    for (const set of [old, next]) {
      if (new Set(set).size !== set.length)
        return [`epoch ${epoch}: the range ending at ${end} has a duplicate replica`];
      if (phase === 'stable' && !set.every((id) => ids.has(id)))
        return [`epoch ${epoch}: the range ending at ${end} has a non-member replica`];
    }
    const expected = Math.min(replicas, members.length);
    return phase === 'stable' && next.length !== expected
      ? [`epoch ${epoch}: the range ending at ${end} has ${next.length} replicas instead of ${expected}`]
      : [];
  });
}
