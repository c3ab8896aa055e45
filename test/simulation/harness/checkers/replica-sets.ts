/** Checks I3: every token range has distinct replicas. In a stable layout they are exactly min(n, members) members. */
import type { Layout } from '../../../../src/common/domain/layout.ts';

/** Returns one violation per invalid token range. */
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
