/**
 * Decides when a tombstone can be purged, so that deleted keys do not occupy the index forever.
 *
 * A tombstone may be purged only while no rebalance is running, and only if every replica either holds exactly this
 * tombstone or has already purged it. Each replica rechecks its own state before purging. In the same durable step, the
 * replica raises the watermark (the minimum acceptable Paxos ballot) of the key's hash bucket to the tombstone's
 * ballot, so that a delayed write cannot recreate the key.
 *
 * A majority is not enough: one of the remaining replicas may hold an older value, which a later quorum would
 * resurrect. A fixed grace period is not enough either, because a replica can be down for longer. If the replicas
 * differ, the latest value is written back to all of them before the next pass. Source: [CASPaxos] "Deletes"; protocol
 * R13.
 */
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  getBallotWallMs,
  isFarAhead,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { AcceptorState } from './acceptor.ts';
import { JointQuorum, type VotingSets } from './joint-quorum.ts';

/** `equal`: the replica holds exactly this tombstone or has purged it. `differs`: any other value or promise. */
export type TombstoneComparison = 'equal' | 'differs';

/**
 * `purge`: purge on all replicas. `reconcile`: run a write-back first. `abort`: a replica did not reply, or the token
 * range is moving.
 */
export type PurgeDecision = 'wait' | 'purge' | 'reconcile' | 'abort';

/** Compares a replica's state with the tombstone at `ballot`. A ballot identifies exactly one value. */
export function compareTombstone(state: AcceptorState, ballot: Ballot): TombstoneComparison {
  if (isZeroBallot(state.accepted)) return compareBallots(state.watermark, ballot) >= 0 ? 'equal' : 'differs';
  return equalBallots(state.accepted, ballot) && equalBallots(state.promised, ballot) ? 'equal' : 'differs';
}

/** Decides from the replica's own state whether to honor a request to purge the tombstone at `ballot`. */
export function decidePurge(state: AcceptorState, ballot: Ballot): 'purge' | 'keep' {
  return !isZeroBallot(ballot) && equalBallots(state.accepted, ballot) && equalBallots(state.promised, ballot)
    ? 'purge'
    : 'keep';
}

/** Tallies the replicas' replies about one tombstone within one epoch. */
export class PurgeTally {
  readonly #replicaSets: VotingSets;
  readonly #rules: Rules;
  readonly #matchingQuorum: JointQuorum;
  readonly #responders = new Set<NodeId>();
  #hasMismatch = false;
  #isFailed = false;

  constructor(sets: VotingSets, rules: Rules) {
    this.#replicaSets = sets;
    this.#rules = rules;
    this.#matchingQuorum = new JointQuorum(sets);
    this.#isFailed = sets.isMoving;
  }

  add(nodeId: NodeId, comparison: TombstoneComparison): PurgeDecision {
    if (!this.#replicaSets.old.includes(nodeId)) return this.decision;
    this.#responders.add(nodeId);
    if (comparison === 'equal') this.#matchingQuorum.recordVote(nodeId);
    else this.#hasMismatch = true;
    return this.decision;
  }

  /** Records a missing reply, or a reply from another epoch. */
  fail(nodeId: NodeId): PurgeDecision {
    if (!this.#responders.has(nodeId)) this.#isFailed = true;
    return this.decision;
  }

  get decision(): PurgeDecision {
    if (!this.#rules.purgeRequiresAllReplicas && this.#matchingQuorum.isReached) return 'purge';
    if (this.#isFailed) return 'abort';
    if (this.#responders.size < this.#replicaSets.old.length) return 'wait';
    if (!this.#hasMismatch) return 'purge';
    return this.#rules.purgeReconcilesReplicas ? 'reconcile' : 'abort';
  }
}

/** Returns the time from which a tombstone ages, in Unix milliseconds. A write-back overrules a version far ahead. */
export function getDeletedMs(version: Ballot, accepted: Ballot, nowMs: number): number {
  return getBallotWallMs(isFarAhead(version, nowMs) ? accepted : version);
}
