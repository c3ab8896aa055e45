/**
 * Checks whether a set of nodes includes a quorum of each of the given token ranges and therefore covers their keys. A
 * range that is being rebalanced needs a majority of both its old and its new replica set. Source: protocol R4.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { majoritySize, getVotingSets, type ReplicaSets } from '../register/joint-quorum.ts';

/** Token ranges that have the same replica sets. */
interface RangeGroup {
  readonly sets: ReplicaSets;
  rangeCount: number;
}

export class RingQuorum {
  readonly #groups: readonly RangeGroup[];

  constructor(ranges: readonly ReplicaSets[], rules: Rules) {
    const groups = new Map<string, RangeGroup>();
    for (const sets of ranges) {
      const key = `${sets.old.toSorted().join()};${sets.new.toSorted().join()}`;
      const group = groups.get(key);
      if (group === undefined) groups.set(key, { sets: getVotingSets(sets, rules), rangeCount: 1 });
      else group.rangeCount += 1;
    }
    this.#groups = [...groups.values()];
  }

  hasQuorumForAllRanges(responders: ReadonlySet<NodeId>): boolean {
    return this.#groups.every(({ sets }) => hasQuorum(sets, responders));
  }

  countRangesWithoutQuorum(responders: ReadonlySet<NodeId>): number {
    return this.#groups.reduce((sum, group) => sum + (hasQuorum(group.sets, responders) ? 0 : group.rangeCount), 0);
  }
}

function hasQuorum(sets: ReplicaSets, responders: ReadonlySet<NodeId>): boolean {
  return hasMajority(sets.old, responders) && (!sets.isMoving || hasMajority(sets.new, responders));
}

function hasMajority(set: readonly NodeId[], responders: ReadonlySet<NodeId>): boolean {
  let count = 0;
  for (const nodeId of set) if (responders.has(nodeId)) count += 1;
  return count >= majoritySize(set.length);
}
