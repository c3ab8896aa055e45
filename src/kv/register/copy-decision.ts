/**
 * Decides whether a replica may copy a record that another replica has accepted. A copy acts as a Paxos ACCEPT, so it
 * must honor promises. If a copy is unsafe, the replica runs a write-back: a full Paxos round that re-proposes the
 * key's current value. The caller fetches the body first and checks that both nodes are in the same layout epoch.
 *
 * Repair (`decideRepair`): a delayed copy may arrive after the key's tombstone was purged. A replica that has no value
 * for the key therefore rejects copies at or below the watermark, which is the highest ballot of a purged tombstone.
 *
 * Catch-up (`decideCatchUp`) streams data to a new replica during a rebalance. It ignores the watermark, because the
 * record was just read from a quorum. Catch-up must also transfer that quorum's promises, because a higher promise may
 * belong to a round that supersedes the record.
 *
 * Example: node D replaces B in the replica set {A, B, C}. Only A has accepted X, at ballot 1. B and C have promised
 * ballot 2, and only C has accepted Y at that ballot. Neither value is chosen. If D read A and B and simply copied X, a
 * read from A and D would return X, yet a later round that includes C would choose Y.
 *
 * A plain copy is therefore safe in two cases: no member of the quorum promised a ballot above the record's ballot, or
 * the record was written in the current epoch, in which writes need both the old and the new replica set.
 *
 * The `rules` flags are always true in production; tests disable them to show that each check is needed. Source:
 * protocol R10, R11, R12; [Reconfig] on state transfer.
 */
import { compareBallots, isZeroBallot, maxBallot, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { AcceptorState } from './acceptor.ts';

/** `blocked-by-promise`: only a write-back can store the record on this replica. */
export type CopyDecision = 'copy' | 'already-higher' | 'blocked-by-promise';

export function decideCopy(state: AcceptorState, ballot: Ballot, rules: Rules): CopyDecision {
  if (compareBallots(ballot, state.accepted) <= 0) return 'already-higher';
  if (rules.repairRespectsPromise && compareBallots(ballot, state.promised) < 0) return 'blocked-by-promise';
  return 'copy';
}

/** `skip`: nothing to do. `write-back`: re-propose the current value with a ballot higher than `above`. */
export type RepairDecision =
  | { readonly kind: 'copy' | 'already-higher' | 'skip' }
  | { readonly kind: 'write-back'; readonly above: Ballot };

/** Decides how to handle a record received through anti-entropy, hinted handoff or another repair. */
export function decideRepair(
  state: AcceptorState,
  ballot: Ballot,
  recordKind: 'object' | 'tombstone',
  rules: Rules,
): RepairDecision {
  const isBelowWatermark = isZeroBallot(state.accepted) && compareBallots(ballot, state.watermark) <= 0;
  const above = maxBallot(state.promised, state.watermark);
  if (rules.watermarkStopsRepair && isBelowWatermark)
    return recordKind === 'tombstone' ? { kind: 'skip' } : { kind: 'write-back', above };
  const decision = decideCopy(state, ballot, rules);
  return decision === 'blocked-by-promise' ? { kind: 'write-back', above } : { kind: decision };
}

/** `promise`: neither node has a record, so only the remote promise is copied. */
export type CatchUpDecision = RepairDecision | { readonly kind: 'promise'; readonly ballot: Ballot };

/**
 * Decides how to catch up on one key during the rebalance with the given epoch.
 *
 * @param remote - The highest promised and highest accepted ballots among a majority of the old replica set.
 */
export function decideCatchUp(
  local: AcceptorState,
  remote: Omit<AcceptorState, 'watermark'>,
  epoch: Epoch,
  rules: Rules,
): CatchUpDecision {
  const promised = maxBallot(local.promised, remote.promised);
  const accepted = maxBallot(local.accepted, remote.accepted);
  if (rules.catchUpKeepsPromises && isZeroBallot(accepted)) {
    return compareBallots(remote.promised, local.promised) > 0
      ? { kind: 'promise', ballot: remote.promised }
      : { kind: 'skip' };
  }
  if (rules.catchUpKeepsPromises && accepted.epoch < epoch && compareBallots(promised, accepted) > 0)
    return { kind: 'write-back', above: promised };
  const decision = decideCopy(local, remote.accepted, rules);
  return decision === 'blocked-by-promise' ? { kind: 'write-back', above: local.promised } : { kind: decision };
}

/**
 * Whether the merged state of a majority of the old replica set proves that it adopts no lower ballot, and that
 * every higher one belongs to this epoch (C6). A higher promise may hide a round of an earlier epoch, unless the ballot
 * itself is of this epoch.
 *
 * @param remote - `holderCount` is the number of old replicas that have accepted exactly `accepted`.
 */
export function isFinalBallot(
  remote: Omit<AcceptorState, 'watermark'> & { readonly holderCount: number },
  oldReplicaCount: number,
  epoch: Epoch,
): boolean {
  const { accepted, promised, holderCount } = remote;
  return 2 * holderCount > oldReplicaCount && (accepted.epoch === epoch || compareBallots(promised, accepted) <= 0);
}
