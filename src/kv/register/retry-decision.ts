/**
 * Retry decision: what a new round may conclude about earlier ACCEPTs of the same operation, from the highest accepted
 * value that its quorum reports. To retry blindly is the commonest bug of all: the first one may have been chosen, and
 * overwritten, before.
 *
 * Earlier ACCEPTs of this round's own run are judged by `decideRetry`. Those of another node, which the client asked
 * before, are judged by `earlierTry`: nobody here knows their ballots, but none is below the time at which the client
 * first sent the write, because every coordinator goes at least that high and versions of a name only rise.
 *
 * `not-applied` allows to propose again; it isn't final until that proposal is chosen, because a replica outside the
 * quorum may still hold the earlier one.
 * Source: protocol R9.
 */
import { compareBallots, equalBallots, type Ballot } from '../../common/domain/ballot.ts';
import type { OpId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { OPS_KEPT_MAX, type ObjectRecord, type OpResult } from '../../common/domain/stored-object.ts';

/** What this operation sent: the ballot of its first ACCEPT, and the version its latest proposal was built on. */
export interface SentProposal {
  readonly firstBallot: Ballot;
  /** Null: the key was absent. */
  readonly baseVersion: Ballot | null;
}

export type RetryDecision =
  { readonly kind: 'applied'; readonly op: OpResult } | { readonly kind: 'not-applied' } | { readonly kind: 'unknown' };

const NOT_APPLIED: RetryDecision = { kind: 'not-applied' };
const UNKNOWN: RetryDecision = { kind: 'unknown' };

/**
 * `current`: highest accepted value of the quorum; `ops`: the latest operations on the name up to it, without gaps;
 * `watermark`: the highest watermark the quorum reported.
 */
export function decideRetry(
  opId: OpId,
  sent: SentProposal,
  current: ObjectRecord | null,
  ops: readonly OpResult[],
  watermark: Ballot,
  rules: Rules,
): RetryDecision {
  const op = ops.find((known) => known.opId === opId);
  if (op !== undefined) return { kind: 'applied', op };
  if (rules.retryAsksErased && compareBallots(current?.historyWatermark ?? watermark, sent.firstBallot) >= 0)
    return UNKNOWN;
  if (current === null) return sent.baseVersion === null ? NOT_APPLIED : UNKNOWN;
  if (sent.baseVersion !== null && equalBallots(current.version, sent.baseVersion)) return NOT_APPLIED;
  return isKnownSince(ops, sent.firstBallot) ? NOT_APPLIED : UNKNOWN;
}

/**
 * Whether older operations may have been dropped from the history. A name that was written often has a full one for
 * good.
 */
export function isHistoryFull(ops: readonly OpResult[]): boolean {
  return ops.length >= OPS_KEPT_MAX;
}

/** Whether `ops` hold every operation since `ballot`: none was dropped yet, or the oldest that is left is older. */
function isKnownSince(ops: readonly OpResult[], ballot: Ballot): boolean {
  const [oldest] = ops;
  return !isHistoryFull(ops) || (oldest !== undefined && compareBallots(oldest.version, ballot) < 0);
}

/**
 * Whether an operation that isn't among `ops` may have been applied at `sinceHlc` or later, and its trace dropped from
 * the history or erased with an earlier one. `erasedTo`: the watermark above which the name's present history began.
 */
export function earlierTry(
  ops: readonly OpResult[],
  erasedTo: Ballot,
  sinceHlc: number,
  rules: Rules,
): 'none' | 'dropped' | 'erased' {
  if (rules.retryAsksErased && erasedTo.hlc >= sinceHlc) return 'erased';
  const [oldest] = ops;
  return isHistoryFull(ops) && oldest !== undefined && oldest.version.hlc > sinceHlc ? 'dropped' : 'none';
}
