/**
 * Background task state for the per-key Paxos model checker: anti-entropy, tombstone GC, and catch-up (streaming to new
 * replicas during a rebalance). `old` is the replica set from before the
 * rebalance. The transitions are in register-space.ts.
 */
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { PurgeTally, compareTombstone } from '../../../../src/kv/register/tombstone-purge.ts';
import { JointQuorum, type VotingSets } from '../../../../src/kv/register/joint-quorum.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import {
  formatBallotLabel,
  formatReplyState,
  toAcceptorState,
  formatValue,
  type AcceptorSnapshot,
} from './acceptor-model.ts';
import { Interner } from './interner.ts';
import { toReplicaIndex, replicaId } from './register-scope.ts';

export interface RepairSnapshot {
  readonly transferCount: number;
  readonly inFlight: { readonly layout: number; readonly value: AcceptedValue } | null;
}

export function createRepairSnapshots(): Interner<RepairSnapshot> {
  return new Interner(
    ({ transferCount, inFlight }) =>
      `${transferCount} ${inFlight === null ? '' : `${inFlight.layout} ${formatValue(inFlight.value)}`}`,
  );
}

/** The state that one replica returned. */
export interface ReplicaReply {
  readonly replica: number;
  readonly snapshot: AcceptorSnapshot;
}

export interface TombstoneGcSnapshot {
  readonly layout: number;
  /** Ballot of the tombstone, or null if none has been found yet. */
  readonly ballot: Ballot | null;
  /** Bitmask of the replicas that hold the same tombstone. */
  readonly matchingMask: number;
  /** A purge request is in flight to every replica. */
  readonly isPurging: boolean;
}

export const IDLE_TOMBSTONE_GC: TombstoneGcSnapshot = { layout: 0, ballot: null, matchingMask: 0, isPurging: false };

export function createTombstoneGcSnapshots(): Interner<TombstoneGcSnapshot> {
  return new Interner(
    ({ layout, ballot, matchingMask, isPurging }) =>
      `${layout} ${ballot === null ? '' : formatBallotLabel(ballot)} ${matchingMask} ${String(isPurging)}`,
  );
}

/** Applies one replica's reply. Returns null if the replica differs, which aborts the purge (R13). */
export function applyTombstoneGcReply(
  gcState: TombstoneGcSnapshot & { readonly ballot: Ballot },
  { replica, snapshot }: ReplicaReply,
  sets: VotingSets,
  rules: Rules,
): TombstoneGcSnapshot | null {
  if (compareTombstone(toAcceptorState(snapshot), gcState.ballot) === 'differs') return null;
  const matchingMask = gcState.matchingMask | (1 << replica);
  const tally = new PurgeTally(sets, rules);
  let decision = tally.decision;
  sets.old.forEach((id) => {
    if ((matchingMask & (1 << toReplicaIndex(id))) !== 0) decision = tally.add(id, 'equal');
  });
  return { ...gcState, matchingMask, isPurging: decision === 'purge' };
}

export interface CatchUpSnapshot {
  readonly pages: readonly ReplicaReply[];
  readonly isCaughtUp: boolean;
}

export const NOT_CAUGHT_UP: CatchUpSnapshot = { pages: [], isCaughtUp: false };

export function createCatchUpSnapshots(): Interner<CatchUpSnapshot> {
  const formatPage = ({ replica, snapshot }: ReplicaReply): string =>
    `${replica}${formatReplyState(snapshot)}~${formatBallotLabel(snapshot.promised)}`;
  return new Interner(({ pages, isCaughtUp }) => `${String(isCaughtUp)} ${pages.map(formatPage).join(' ')}`);
}

export interface MergedPages {
  readonly value: AcceptedValue | null;
  /** A majority holds the value. */
  readonly isChosen: boolean;
  readonly promised: Ballot;
  readonly watermark: Ballot;
}

/**
 * Merges the source replicas' replies by taking the highest record, promise and tombstone GC watermark. Returns null
 * until a majority of the previous replica set has replied (R11).
 */
export function mergeCatchUpPages(pages: readonly ReplicaReply[], sets: VotingSets): MergedPages | null {
  const quorum = new JointQuorum({ old: sets.old, new: sets.old, isMoving: false });
  let value: AcceptedValue | null = null;
  let watermark = ZERO_BALLOT;
  let promised = ZERO_BALLOT;
  for (const { replica, snapshot } of pages) {
    quorum.recordVote(replicaId(replica));
    promised = maxBallot(promised, snapshot.promised);
    // Also covers the promises that the replica may have lost in a crash.
    watermark = [watermark, snapshot.watermark, snapshot.recoveredPromiseCeiling].reduce(maxBallot);
    const isHigher =
      snapshot.accepted !== null &&
      (value === null || maxBallot(snapshot.accepted.ballot, value.ballot) !== value.ballot);
    if (isHigher) value = snapshot.accepted;
  }
  if (!quorum.isReached) return null;
  const valueQuorum = new JointQuorum({ old: sets.old, new: sets.old, isMoving: false });
  for (const { replica, snapshot } of pages)
    if (equalBallots(snapshot.accepted?.ballot ?? ZERO_BALLOT, value?.ballot ?? ZERO_BALLOT))
      valueQuorum.recordVote(replicaId(replica));
  const isChosen = value === null || valueQuorum.isReached;
  return { value, isChosen, promised: isChosen ? promised : maxBallot(promised, watermark), watermark };
}

export function sortByReplica(replies: readonly ReplicaReply[]): readonly ReplicaReply[] {
  return [...replies].sort((a, b) => a.replica - b.replica);
}

export function permuteReplies(
  replies: readonly ReplicaReply[],
  permutation: readonly number[],
): readonly ReplicaReply[] {
  return sortByReplica(
    replies.map(({ replica, snapshot }) => ({ replica: permutation[replica] ?? replica, snapshot })),
  );
}

/** Applies a replica permutation to a bitmask. */
export function permuteBits(bits: number, permutation: readonly number[]): number {
  return permutation.reduce(
    (permutedBits, target, replica) => ((bits & (1 << replica)) === 0 ? permutedBits : permutedBits | (1 << target)),
    0,
  );
}
