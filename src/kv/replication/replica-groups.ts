/**
 * A replica group consists of the token ranges that have the same replicas. Its number is the index of its first range
 * in the layout, so all nodes agree on it within an epoch.
 */
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { getAllReplicaSets } from '../../cluster/ring/placement.ts';

const cache = new WeakMap<Layout, readonly number[]>();

/** Returns the group number of each range, in layout order. */
export function getReplicaGroups(layout: Layout): readonly number[] {
  const cached = cache.get(layout);
  if (cached !== undefined) return cached;
  const numbers = new Map<string, number>();
  const groups = getAllReplicaSets(layout).map((sets, index) => {
    const members = `${sets.old.toSorted().join()}/${sets.new.toSorted().join()}`;
    if (!numbers.has(members)) numbers.set(members, index);
    return numbers.get(members) ?? index;
  });
  cache.set(layout, groups);
  return groups;
}
