/**
 * Checks whether a set of nodes includes a quorum of each of the given token ranges and therefore covers their keys. A
 * range that is being rebalanced needs a majority of both its old and its new replica set. Source: protocol R4.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { hasQuorum } from '../../common/domain/cluster/quorum.ts';
import { getVotingSets, type VotingSets } from '../register/joint-quorum.ts';

export class RingQuorum {
  readonly #ranges: readonly VotingSets[];

  constructor(ranges: readonly VotingSets[], rules: Rules) {
    this.#ranges = ranges.map((sets) => getVotingSets(sets, rules));
  }

  /**
   * Returns a function that tells whether `responders` has become a quorum of all ranges. The set may only grow, so
   * each call resumes at the first range that had no quorum, and all calls together visit each range about once.
   */
  watch(responders: ReadonlySet<NodeId>): () => boolean {
    let index = 0;
    return () => {
      for (let sets = this.#ranges[index]; sets !== undefined; sets = this.#ranges[++index])
        if (!hasQuorum(sets, (nodeId) => responders.has(nodeId))) return false;
      return true;
    };
  }

  countRangesWithoutQuorum(responders: ReadonlySet<NodeId>): number {
    return this.#ranges.filter((sets) => !hasQuorum(sets, (nodeId) => responders.has(nodeId))).length;
  }
}
