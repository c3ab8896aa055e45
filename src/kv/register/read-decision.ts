/**
 * Decides whether a Paxos read can complete in one round. That is safe if a quorum reports the same accepted ballot and
 * no replica reports a higher one, because the value is then chosen. Equal object versions under different ballots are
 * not enough: the later ballot may belong to an incomplete write-back, so a competing write with a ballot between the
 * two can still be chosen. If the highest ballot among a quorum is marked as chosen, the others need not match it.
 *
 * Cost: O(n) per reply. Source: [CASPaxos] "Optimizations" (one-round reads); protocol R8, R19.
 */
import { compareBallots, equalBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { isMarked } from './chosen-mark.ts';
import { JointQuorum, getVotingSets, type VotingSets } from './joint-quorum.ts';

export interface AcceptedValue {
  readonly ballot: Ballot;
  readonly record: ObjectRecord;
}

/**
 * `agreed`: a quorum replied, and the highest value is chosen. `split`: a quorum replied but disagrees, so the highest
 * value must be written back first. `impossible`: too many replicas failed to form a quorum.
 */
export type ReadDecision = 'wait' | 'agreed' | 'split' | 'impossible';

export class ReadTally {
  readonly #sets: VotingSets;
  readonly #rules: Rules;
  readonly #responders: JointQuorum;
  #highestValueQuorum: JointQuorum;
  #highest: AcceptedValue | null = null;

  constructor(sets: VotingSets, rules: Rules) {
    this.#sets = getVotingSets(sets, rules);
    this.#rules = rules;
    this.#responders = new JointQuorum(this.#sets);
    this.#highestValueQuorum = new JointQuorum(this.#sets);
  }

  /** The value to return once a quorum agrees, or null if the key is absent. */
  get highest(): AcceptedValue | null {
    return this.#highest;
  }

  /** Replicas that reported the highest value and therefore hold its body. */
  get holders(): readonly NodeId[] {
    return this.#highestValueQuorum.voters;
  }

  add(nodeId: NodeId, accepted: AcceptedValue | null): ReadDecision {
    this.#responders.recordVote(nodeId);
    const order = compareBallots(accepted?.ballot ?? ZERO_BALLOT, this.#highest?.ballot ?? ZERO_BALLOT);
    const isSameVersion =
      !this.#rules.readEqualBallots &&
      accepted !== null &&
      this.#highest !== null &&
      equalBallots(accepted.record.version, this.#highest.record.version);
    if (order > 0) {
      this.#highest = accepted;
      if (!isSameVersion) this.#highestValueQuorum = new JointQuorum(this.#sets);
    }
    if (order >= 0 || isSameVersion) this.#highestValueQuorum.recordVote(nodeId);
    return this.decision;
  }

  fail(nodeId: NodeId): ReadDecision {
    this.#responders.recordFailure(nodeId);
    return this.decision;
  }

  get decision(): ReadDecision {
    if (this.#highestValueQuorum.isReached) return 'agreed';
    if (!this.#responders.isReached) return this.#responders.isImpossible() ? 'impossible' : 'wait';
    return isMarked(this.#highest?.ballot ?? ZERO_BALLOT) || !this.#rules.readWriteBack ? 'agreed' : 'split';
  }
}

/** Returns the record's body ID, or null for a tombstone or an absent key. */
export function getBodyId(record: ObjectRecord | null | undefined): BodyId | null {
  return record?.kind === 'object' ? record.body.bodyId : null;
}
