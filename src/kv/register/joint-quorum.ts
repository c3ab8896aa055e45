/**
 * Joint quorum: a majority of the old replica set and, while the token range is moving, also a majority of the new one.
 * Any two quorums of adjacent epochs intersect, so reads and writes continue during a rebalance.
 *
 * Duplicate votes count once, and nodes outside both sets never count. Cost: O(n) per reply, with n <= 6. Source:
 * [Raft] "Cluster membership changes" (joint consensus); protocol R4, L7.
 */
import { survivesLoss, type FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { listReplicas } from '../../common/domain/cluster/layout.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';

/** A key's replicas before (`old`) and after (`new`) a rebalance. Unless `isMoving` is true, only `old` votes. */
export interface VotingSets {
  readonly old: readonly NodeId[];
  readonly new: readonly NodeId[];
  readonly isMoving: boolean;
}

/** Returns the replicas that vote, with the members of `old` first. */
export function listAllReplicas(sets: VotingSets): readonly NodeId[] {
  return sets.isMoving ? listReplicas(sets) : sets.old;
}

/** Returns `sets` unchanged in production. A test can disable a protocol rule so that only one set votes. */
export function getVotingSets(sets: VotingSets, rules: Rules): VotingSets {
  if ((rules.jointQuorum && rules.requiresNewSetQuorum) || !sets.isMoving) return sets;
  return { old: rules.jointQuorum ? sets.old : sets.new, new: sets.new, isMoving: false };
}

/** Requires `dataShards` voters outside each of the domains (C1). */
export interface DomainSpread {
  readonly domains: readonly FailureDomain[];
  readonly dataShards: number;
}

const NO_SPREAD: DomainSpread = { domains: [], dataShards: 1 };

export class JointQuorum {
  readonly #sets: VotingSets;
  readonly #minVotes: number;
  readonly #spread: DomainSpread;
  readonly #voters: NodeId[] = [];
  readonly #failedNodes: NodeId[] = [];

  /** @param minVotes - The votes needed in each set, if that is more than its majority. */
  constructor(sets: VotingSets, minVotes = 0, spread = NO_SPREAD) {
    this.#sets = sets;
    this.#minVotes = minVotes;
    this.#spread = spread;
  }

  /** Records a vote in favor. A node that failed earlier may still vote on a retry. */
  recordVote(nodeId: NodeId): void {
    if (!this.#voters.includes(nodeId)) this.#voters.push(nodeId);
  }

  /** Records that the node is not expected to vote in this round. */
  recordFailure(nodeId: NodeId): void {
    if (!this.#failedNodes.includes(nodeId)) this.#failedNodes.push(nodeId);
  }

  get voters(): readonly NodeId[] {
    return this.#voters;
  }

  get failedNodes(): readonly NodeId[] {
    return this.#failedNodes;
  }

  get isReached(): boolean {
    const { old, new: newSet, isMoving } = this.#sets;
    return (
      this.#countVotes(old) >= this.#getThreshold(old) &&
      (!isMoving || this.#countVotes(newSet) >= this.#getThreshold(newSet)) &&
      this.#isSpread((id) => this.#voters.includes(id))
    );
  }

  /** Returns whether a quorum can no longer be reached. `suspected` nodes that have not voted count as failed. */
  isImpossible(suspected: ReadonlySet<NodeId> | null = null): boolean {
    if (this.#failedNodes.length === 0 && suspected === null && this.#minVotes <= 1) return false;
    const { old, new: newSet, isMoving } = this.#sets;
    return (
      this.#countPossibleVotes(old, suspected) < this.#getThreshold(old) ||
      (isMoving && this.#countPossibleVotes(newSet, suspected) < this.#getThreshold(newSet)) ||
      !this.#isSpread((id) => this.mayVote(id, suspected))
    );
  }

  /** Returns whether the node has voted, or is still expected to. */
  mayVote(nodeId: NodeId, suspected: ReadonlySet<NodeId> | null): boolean {
    return this.#voters.includes(nodeId) || !(this.#failedNodes.includes(nodeId) || suspected?.has(nodeId) === true);
  }

  #isSpread(isVoter: (nodeId: NodeId) => boolean): boolean {
    const { domains, dataShards } = this.#spread;
    return domains.every((domain) => survivesLoss(domain, isVoter, dataShards));
  }

  #getThreshold(set: readonly NodeId[]): number {
    return Math.max(majoritySize(set.length), this.#minVotes);
  }

  #countVotes(set: readonly NodeId[]): number {
    let count = 0;
    for (const id of this.#voters) if (set.includes(id)) count++;
    return count;
  }

  #countPossibleVotes(set: readonly NodeId[], suspected: ReadonlySet<NodeId> | null): number {
    let count = 0;
    for (const id of set) if (this.mayVote(id, suspected)) count++;
    return count;
  }
}
