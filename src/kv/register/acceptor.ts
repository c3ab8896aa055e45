/**
 * Paxos acceptor logic: a replica's reply to PREPARE and ACCEPT as a pure function of its state for the key. Callers
 * must decide and apply in one synchronous step, and decide again after any await.
 *
 * PREPARE requires a ballot strictly above the promise. A ballot therefore gains at most one quorum of promises, even
 * if a node restarts with its clock set back and reuses the ballot. For a key without a value, the watermark stands
 * for a promise that may have been purged.
 *
 * ACCEPT requires a ballot at or above the promise and, for a key without a value, above the tombstone watermark. The
 * object body must also be stored locally, so every replica that accepts a record also has its data.
 *
 * Tests use `rules` to disable individual safety checks. Source: [CASPaxos] "Acceptor"; protocol R5, R6.
 */
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  maxBallot,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import type { Rules } from '../../common/domain/rules.ts';

export interface AcceptorState {
  readonly promised: Ballot;
  /** ZERO_BALLOT if the key has no value. */
  readonly accepted: Ballot;
  /**
   * The highest ballot of any purged tombstone in this key's hash bucket. A key without a value accepts only ballots
   * above it, so that a delayed ACCEPT cannot resurrect a deleted object.
   */
  readonly watermark: Ballot;
}

export type PrepareDecision = 'promise' | 'reject';

/** `fetch-body`: fetch the body, then decide again. */
export type AcceptDecision = 'accept' | 'duplicate' | 'reject' | 'fetch-body';

export function decidePrepare(state: AcceptorState, ballot: Ballot, rules: Rules): PrepareDecision {
  const order = compareBallots(ballot, rules.watermarkStopsAccept ? getBallotToExceed(state) : state.promised);
  return order > 0 || (order === 0 && !rules.promiseStrictlyAbove) ? 'promise' : 'reject';
}

export function decideAccept(
  state: AcceptorState,
  ballot: Ballot,
  isBodyStored: boolean,
  rules: Rules,
): AcceptDecision {
  if (compareBallots(ballot, state.promised) < 0) return 'reject';
  if (isZeroBallot(state.accepted)) {
    if (rules.watermarkStopsAccept && compareBallots(ballot, state.watermark) <= 0) return 'reject';
  } else if (isBodyStored && equalBallots(ballot, state.accepted)) {
    return 'duplicate';
  }
  return isBodyStored ? 'accept' : 'fetch-body';
}

/**
 * Returns the ballot that a rejected proposer must exceed: the promise and, for a key without a value, also the
 * watermark. Otherwise the proposer would retry below the watermark until its clock caught up, which can take hours if
 * the purged tombstone came from a badly skewed clock.
 */
export function getBallotToExceed(state: AcceptorState): Ballot {
  return isZeroBallot(state.accepted) ? maxBallot(state.promised, state.watermark) : state.promised;
}
