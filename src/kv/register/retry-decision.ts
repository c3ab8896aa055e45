/**
 * Determines whether an earlier attempt of a write was applied. A blind retry is unsafe, because Paxos may have chosen
 * the first attempt, and another write may since have overwritten it.
 *
 * `decideRetry` covers ACCEPTs sent by this coordinator. `checkEarlierAttempt` covers attempts that the client sent
 * through other nodes. The ballots of those attempts are unknown, but their timestamps are never earlier than the
 * client's first attempt.
 *
 * `not-applied` permits a new proposal. That result is not final until the new proposal is chosen, because a replica
 * outside the quorum may still hold the earlier proposal. Source: protocol R9.
 */
import { compareBallots, equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { OpId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { MAX_OP_HISTORY, type ObjectRecord, type OpResult } from '../../common/domain/registers/stored-object.ts';

/** The ballot of the operation's first ACCEPT, and the version on which its latest proposal was based. */
export interface SentProposal {
  readonly firstBallot: Ballot;
  /** Null if the key was absent. */
  readonly baseVersion: Ballot | null;
}

export type RetryDecision =
  | { readonly kind: 'applied'; readonly op: OpResult }
  | { readonly kind: 'not-applied' }
  | { readonly kind: 'unknown' };

const NOT_APPLIED: RetryDecision = { kind: 'not-applied' };
const UNKNOWN: RetryDecision = { kind: 'unknown' };

/**
 * Determines whether the operation's earlier ACCEPTs took effect.
 *
 * @param current - The quorum's highest accepted value.
 * @param ops - The key's recent operation history up to `current`, without gaps.
 * @param watermark - The highest tombstone GC watermark that the quorum reported. History at or below it may have been
 *   purged.
 */
export function decideRetry(
  opId: OpId,
  sentProposal: SentProposal,
  current: ObjectRecord | null,
  ops: readonly OpResult[],
  watermark: Ballot,
  rules: Rules,
): RetryDecision {
  const op = ops.find((entry) => entry.opId === opId);
  if (op !== undefined) return { kind: 'applied', op };
  if (
    rules.retryChecksPurgedHistory &&
    compareBallots(current?.historyWatermark ?? watermark, sentProposal.firstBallot) >= 0
  )
    return UNKNOWN;
  if (current === null) return sentProposal.baseVersion === null ? NOT_APPLIED : UNKNOWN;
  if (sentProposal.baseVersion !== null && equalBallots(current.version, sentProposal.baseVersion)) return NOT_APPLIED;
  return isCompleteSince(ops, sentProposal.firstBallot) ? NOT_APPLIED : UNKNOWN;
}

/** Returns whether the history is at capacity, in which case older operations may have been evicted. */
export function isHistoryFull(ops: readonly OpResult[]): boolean {
  return ops.length >= MAX_OP_HISTORY;
}

/** Returns whether `ops` contains every operation since `ballot`. */
function isCompleteSince(ops: readonly OpResult[], ballot: Ballot): boolean {
  const [oldest] = ops;
  return !isHistoryFull(ops) || (oldest !== undefined && compareBallots(oldest.version, ballot) < 0);
}

/**
 * Checks whether an operation that is missing from `ops` could still have been applied.
 *
 * @param historyWatermark - Operations at or below this ballot may have been purged by tombstone GC.
 * @param firstSentHlc - The hybrid logical clock time at which the client first sent the operation.
 * @returns `evicted` if newer operations may have displaced the operation from the history, `purged` if tombstone GC
 *   may have removed it, or `none` if it was not applied.
 */
export function checkEarlierAttempt(
  ops: readonly OpResult[],
  historyWatermark: Ballot,
  firstSentHlc: number,
  rules: Rules,
): 'none' | 'evicted' | 'purged' {
  if (rules.retryChecksPurgedHistory && historyWatermark.hlc >= firstSentHlc) return 'purged';
  const [oldest] = ops;
  return isHistoryFull(ops) && oldest !== undefined && oldest.version.hlc > firstSentHlc ? 'evicted' : 'none';
}
