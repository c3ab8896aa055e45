/**
 * Joint quorum: a majority of the old replica set and, while the token range is moving, also a majority of the new one.
 * Any two quorums of adjacent epochs intersect, so reads and writes continue during a rebalance.
 *
 * Duplicate votes count once, and nodes outside both sets never count. Cost: O(n) per reply, with n <= 6. Source:
 * [Raft] "Cluster membership changes" (joint consensus); protocol R4, L7.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';

/** A key's replicas before (`old`) and after (`new`) a rebalance. Unless `isMoving` is true, only `old` votes. */
export interface ReplicaSets {
  readonly old: readonly NodeId[];
  readonly new: readonly NodeId[];
  readonly isMoving: boolean;
}

export function majoritySize(count: number): number {
  return Math.floor(count / 2) + 1;
}

/** Returns the union of both replica sets, with the members of `old` first. */
export function listAllReplicas(sets: ReplicaSets): readonly NodeId[] {
  if (!sets.isMoving) return sets.old;
  return [...sets.old, ...sets.new.filter((id) => !sets.old.includes(id))];
}

/** Returns `sets` unchanged in production. A test can disable a protocol rule so that only one set votes. */
export function getVotingSets(sets: ReplicaSets, rules: Rules): ReplicaSets {
  if ((rules.jointQuorum && rules.requiresNewSetQuorum) || !sets.isMoving) return sets;
  return { old: rules.jointQuorum ? sets.old : sets.new, new: sets.new, isMoving: false };
}

export class JointQuorum {
  readonly #sets: ReplicaSets;
  readonly #minVotes: number;
  readonly #voters: NodeId[] = [];
  readonly #failedNodes: NodeId[] = [];

  /** @param minVotes - The votes needed in each set, if that is more than its majority. */
  constructor(sets: ReplicaSets, minVotes = 0) {
    this.#sets = sets;
    this.#minVotes = minVotes;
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

  get isReached(): boolean {
    const { old, new: newSet, isMoving } = this.#sets;
    return (
      this.#countVotes(old) >= this.#getThreshold(old) &&
      (!isMoving || this.#countVotes(newSet) >= this.#getThreshold(newSet))
    );
  }

  /** Returns whether a quorum can no longer be reached. `suspected` nodes that have not voted count as failed. */
  isImpossible(suspected: ReadonlySet<NodeId> | null = null): boolean {
    if (this.#failedNodes.length === 0 && suspected === null && this.#minVotes <= 1) return false;
    const { old, new: newSet, isMoving } = this.#sets;
    return (
      this.#countPossibleVotes(old, suspected) < this.#getThreshold(old) ||
      (isMoving && this.#countPossibleVotes(newSet, suspected) < this.#getThreshold(newSet))
    );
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
    for (const id of set) {
      if (this.#voters.includes(id) || !(this.#failedNodes.includes(id) || suspected?.has(id) === true)) count++;
    }
    return count;
  }
}
