/**
 * State machine for one put, delete or write-back (a re-proposal of the current value) across all of its Paxos rounds.
 * It performs no I/O: the caller sends the messages that each step requests and reports every reply.
 *
 * A failed precondition or a no-op delete skips the ACCEPT phase if the current value is already chosen.
 *
 * Every proposal is based on the highest accepted value among a quorum of promises, and every result is based on a
 * chosen value. After sending an ACCEPT, the operation reports "not applied" only once a later ballot is chosen,
 * because a replica outside the quorum may hold the earlier proposal.
 *
 * Each record lists the key's recent operations (its "history") to deduplicate retries. A possible retry is applied
 * only if that history reaches back to the client's first attempt.
 *
 * Source: [CASPaxos] "The protocol"; protocol#writes, R4 to R9.
 */
import { assertNever } from '../../common/domain/assert.ts';
import { compareBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { getOperationPrefix, type NodeId } from '../../common/domain/ids.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { ObjectRecord, OpResult } from '../../common/domain/stored-object.ts';
import { JointQuorum, getVotingSets, type ReplicaSets } from './joint-quorum.ts';
import {
  buildRecord,
  findOp,
  isConditionMet,
  type DeleteIntent,
  type PutIntent,
  type WriteIntent,
} from './proposal.ts';
import { getBodyId, type AcceptedValue } from './read-decision.ts';
import { findLongestHistory } from './operation-history.ts';
import { decideRetry, checkEarlierAttempt, isHistoryFull, type SentProposal } from './retry-decision.ts';

/**
 * A replica's reply to PREPARE. `watermark` is the highest ballot among the tombstones that the replica has purged.
 * `isStaged` is true if the replica has already received the new object's body.
 */
export interface PromiseReport {
  readonly state: 'promised' | 'rejected';
  readonly promised: Ballot;
  readonly accepted: AcceptedValue | null;
  readonly watermark: Ballot;
  readonly isStaged: boolean;
}

export type WriteResult =
  /** The write was chosen. */
  | { readonly kind: 'applied'; readonly op: OpResult }
  /** The chosen value is unchanged: a write-back, or a delete of an absent key. */
  | { readonly kind: 'unchanged'; readonly current: AcceptedValue | null; readonly holders: readonly NodeId[] }
  | { readonly kind: 'precondition-failed'; readonly current: Ballot | null }
  /** The client reused an idempotency key for a different write. Nothing was applied. */
  | { readonly kind: 'key-reused' }
  /** Nothing was proposed, because the history is too short to rule out an earlier attempt by the client. */
  | { readonly kind: 'earlier-attempt-unknown' }
  | { readonly kind: 'unknown' };

export type WriteStep =
  | { readonly kind: 'wait' }
  /** Send ACCEPT to all replicas. `holders` are the replicas that already have the record's body. */
  | { readonly kind: 'accept'; readonly record: ObjectRecord; readonly holders: readonly NodeId[] }
  /** The record's history is too short. Fetch the replicas' longer histories, then call `onHistories`. */
  | { readonly kind: 'fetch-history' }
  /** The round failed. Start another with a ballot above `conflictingBallot`. */
  | { readonly kind: 'retry'; readonly conflictingBallot: Ballot }
  | { readonly kind: 'finished'; readonly result: WriteResult };

const WAIT: WriteStep = { kind: 'wait' };
const NO_NODES: ReadonlySet<NodeId> = new Set();

/** The earliest time at which the client may have sent this write to another node. */
export interface FirstAttemptTime {
  /** Hybrid logical clock timestamp. No node applies the write with a lower one. */
  readonly hlc: number;
  /**
   * False if the client supplied no time. `hlc` is then the time of arrival at this node, so an earlier attempt may
   * predate it.
   */
  readonly isFromClient: boolean;
}

interface ReplicaReport {
  readonly nodeId: NodeId;
  readonly accepted: AcceptedValue | null;
  readonly isStaged: boolean;
}

export class WriteOperation {
  readonly intent: WriteIntent;
  readonly #rules: Rules;
  #phase: 'idle' | 'preparing' | 'fetching-history' | 'accepting' | 'finished' = 'idle';
  #ballot: Ballot = ZERO_BALLOT;
  #suspected = NO_NODES;
  #firstSent: FirstAttemptTime | null = null;
  #histories: readonly (readonly OpResult[])[] | null = null;
  #promises!: JointQuorum;
  #accepts!: JointQuorum;
  #highestValueQuorum!: JointQuorum;
  #replicaSets!: ReplicaSets;
  #highestAccepted: AcceptedValue | null = null;
  #watermark: Ballot = ZERO_BALLOT;
  #conflictingBallot: Ballot = ZERO_BALLOT;
  #replicaReports: ReplicaReport[] = [];
  #sentProposal: SentProposal | null = null;
  #resultWhenChosen: WriteResult | null = null;

  constructor(intent: WriteIntent, rules: Rules) {
    this.intent = intent;
    this.#rules = rules;
  }

  /** Whether an ACCEPT for this operation was sent or observed. If so, reporting "not applied" requires proof. */
  get hasProposed(): boolean {
    return this.#sentProposal !== null;
  }

  /** Replicas known so far to hold the value that this round chose. */
  get chosenBy(): readonly NodeId[] {
    return this.#resultWhenChosen === null ? this.#highestValueQuorum.voters : this.#accepts.voters;
  }

  /**
   * Starts a round. The caller then sends PREPARE to all replicas.
   *
   * @param suspected - Nodes that are probably down. After a rejection, the round does not wait for them.
   * @param firstSent - Null if the write was sent only to this node. Otherwise `ballot.hlc` must be at least
   *   `firstSent.hlc`.
   */
  begin(
    ballot: Ballot,
    sets: ReplicaSets,
    suspected: ReadonlySet<NodeId>,
    firstSent: FirstAttemptTime | null = null,
  ): void {
    this.#phase = 'preparing';
    this.#ballot = ballot;
    this.#suspected = suspected;
    this.#firstSent = firstSent;
    this.#histories = null;
    this.#replicaSets = getVotingSets(sets, this.#rules);
    this.#promises = new JointQuorum(this.#replicaSets);
    this.#accepts = new JointQuorum(this.#replicaSets);
    this.#highestValueQuorum = new JointQuorum(this.#replicaSets);
    this.#highestAccepted = null;
    this.#watermark = ZERO_BALLOT;
    this.#conflictingBallot = ZERO_BALLOT;
    this.#replicaReports = [];
    this.#resultWhenChosen = null;
  }

  onPrepareReply(nodeId: NodeId, report: PromiseReport): WriteStep {
    if (this.#phase !== 'preparing') return WAIT;
    this.#replicaReports.push({ nodeId, accepted: report.accepted, isStaged: report.isStaged });
    if (report.state === 'rejected') return this.#recordFailure(this.#promises, nodeId, report.promised);
    this.#watermark = maxBallot(this.#watermark, report.watermark);
    const order = compareBallots(report.accepted?.ballot ?? ZERO_BALLOT, this.#highestAccepted?.ballot ?? ZERO_BALLOT);
    if (order > 0) {
      this.#highestAccepted = report.accepted;
      this.#highestValueQuorum = new JointQuorum(this.#replicaSets);
    }
    if (order >= 0) this.#highestValueQuorum.recordVote(nodeId);
    this.#promises.recordVote(nodeId);
    return this.#promises.isReached ? this.#decide() : WAIT;
  }

  /** Resumes the round with the histories that replicas returned in time. */
  onHistories(histories: readonly (readonly OpResult[])[]): WriteStep {
    if (this.#phase !== 'fetching-history') return WAIT;
    this.#histories = histories;
    return this.#decide();
  }

  /** Handles a reply to ACCEPT. On a rejection, `promised` is the ballot to exceed. */
  onAcceptReply(nodeId: NodeId, state: 'accepted' | 'rejected' | 'body-missing', promised: Ballot): WriteStep {
    if (state === 'accepted') this.#accepts.recordVote(nodeId);
    if (this.#phase !== 'accepting') return WAIT;
    if (state !== 'accepted') return this.#recordFailure(this.#accepts, nodeId, promised);
    if (!this.#accepts.isReached || this.#resultWhenChosen === null) return WAIT;
    return this.#finish(this.#resultWhenChosen);
  }

  onPrepareFailure(nodeId: NodeId): WriteStep {
    return this.#phase === 'preparing' ? this.#recordFailure(this.#promises, nodeId, ZERO_BALLOT) : WAIT;
  }

  onAcceptFailure(nodeId: NodeId): WriteStep {
    return this.#phase === 'accepting' ? this.#recordFailure(this.#accepts, nodeId, ZERO_BALLOT) : WAIT;
  }

  #recordFailure(quorum: JointQuorum, nodeId: NodeId, promised: Ballot): WriteStep {
    quorum.recordFailure(nodeId);
    this.#conflictingBallot = maxBallot(this.#conflictingBallot, promised);
    const isPreempted = compareBallots(this.#conflictingBallot, this.#ballot) >= 0;
    if (!quorum.isImpossible(isPreempted ? this.#suspected : null)) return WAIT;
    this.#phase = 'idle';
    return { kind: 'retry', conflictingBallot: this.#conflictingBallot };
  }

  #finish(result: WriteResult): WriteStep {
    this.#phase = 'finished';
    return { kind: 'finished', result };
  }

  #decide(): WriteStep {
    const { intent } = this;
    const current = this.#highestAccepted?.record ?? null;
    switch (intent.kind) {
      case 'identity':
        return this.#finishOnceChosen({ kind: 'unchanged', current: this.#highestAccepted, holders: [] }, true);
      case 'put':
      case 'delete':
        return this.#decideChange(intent, current);
      default:
        return assertNever(intent);
    }
  }

  #decideChange(intent: PutIntent | DeleteIntent, current: ObjectRecord | null): WriteStep {
    const ops = findLongestHistory(current?.ops ?? [], this.#histories ?? []);
    if (this.#rules.idempotentRetry) {
      const existingOp = ops.find((op) => op.opId === intent.opId);
      if (existingOp !== undefined) {
        // An earlier request with the same operation ID may have made this proposal. Treat it as made by this
        // operation.
        this.#sentProposal ??= { firstBallot: existingOp.version, baseVersion: null };
        return this.#finishOnceChosen({ kind: 'applied', op: existingOp }, false);
      }
      if (
        this.#sentProposal !== null &&
        decideRetry(intent.opId, this.#sentProposal, current, ops, this.#watermark, this.#rules).kind === 'unknown'
      ) {
        return this.#finish({ kind: 'unknown' });
      }
      const step =
        this.#sentProposal === null && this.#firstSent !== null
          ? this.#checkForEarlierAttempt(intent, this.#firstSent, current, ops)
          : null;
      if (step !== null) return step;
    }
    if (!isConditionMet(intent.condition, current)) {
      const version = current?.kind === 'object' ? current.version : null;
      return this.#finishOnceChosen({ kind: 'precondition-failed', current: version }, false);
    }
    if (intent.kind === 'delete' && current?.kind !== 'object') {
      return this.#finishOnceChosen({ kind: 'unchanged', current: null, holders: [] }, false);
    }
    // Replicas reject an ACCEPT for an absent key at or below the tombstone GC watermark (R6), which a skewed clock may
    // have raised. Retrying now costs one round, whereas a rejected ACCEPT could make the outcome unknown (R9).
    if (this.#highestAccepted === null && compareBallots(this.#watermark, this.#ballot) >= 0) {
      this.#phase = 'idle';
      return { kind: 'retry', conflictingBallot: this.#watermark };
    }
    // Keep the timestamps of a key's versions increasing, even when a higher epoch already orders the ballots.
    if (current !== null && current.version.hlc >= this.#ballot.hlc) {
      this.#phase = 'idle';
      return { kind: 'retry', conflictingBallot: current.version };
    }
    const currentObject = current?.kind === 'object' ? current : null;
    if (intent.onReplace?.(currentObject) === false)
      return this.#finishOnceChosen({ kind: 'precondition-failed', current: currentObject?.version ?? null }, false);
    const record = buildRecord(intent, current, this.#ballot, this.#watermark);
    this.#sentProposal = {
      firstBallot: this.#sentProposal?.firstBallot ?? this.#ballot,
      baseVersion: current?.version ?? null,
    };
    const op = findOp(record, intent.opId);
    if (op === null) return this.#finish({ kind: 'unknown' });
    const bodyId = getBodyId(record);
    const hasBody = ({ isStaged, accepted }: ReplicaReport): boolean =>
      isStaged || getBodyId(accepted?.record) === bodyId;
    const holders = bodyId === null ? [] : this.#replicaReports.filter(hasBody).map((h) => h.nodeId);
    return this.#propose(record, holders, { kind: 'applied', op });
  }

  /**
   * Checks whether a write that is missing from `ops` may have been applied earlier. Returns null if it is safe to
   * apply.
   */
  #checkForEarlierAttempt(
    intent: PutIntent | DeleteIntent,
    { hlc, isFromClient }: FirstAttemptTime,
    current: ObjectRecord | null,
    ops: readonly OpResult[],
  ): WriteStep | null {
    if (ops.some(({ opId }) => getOperationPrefix(opId) === getOperationPrefix(intent.opId)))
      return this.#finish({ kind: 'key-reused' });
    // An unconditional delete of an absent key is a no-op, regardless of which request deleted it.
    const isNoOp = intent.kind === 'delete' && intent.condition.kind === 'none' && current?.kind !== 'object';
    if (isNoOp || !this.#rules.retryChecksHistoryCoverage) return null;
    const state = checkEarlierAttempt(ops, current?.historyWatermark ?? this.#watermark, hlc, this.#rules);
    if (this.#histories === null && (state === 'evicted' || (!isFromClient && isHistoryFull(ops)))) {
      this.#phase = 'fetching-history';
      return { kind: 'fetch-history' };
    }
    return state === 'none' ? null : this.#finish({ kind: 'earlier-attempt-unknown' });
  }

  /** Finishes with `result` once the highest accepted value is chosen, writing it back first if no quorum holds it. */
  #finishOnceChosen(result: WriteResult, forceWriteBack: boolean): WriteStep {
    const highest = this.#highestAccepted;
    // A quorum has no value, so none is chosen. An earlier ACCEPT of this operation may still exist on another replica.
    if (highest === null) return this.#finish(this.#sentProposal === null ? result : { kind: 'unknown' });
    const isChosen = this.#highestValueQuorum.isReached && (this.#sentProposal === null || result.kind === 'applied');
    if (isChosen && !forceWriteBack) return this.#finish(result);
    const bodyId = getBodyId(highest.record);
    const holders =
      bodyId === null
        ? []
        : this.#replicaReports.filter((h) => getBodyId(h.accepted?.record) === bodyId).map((h) => h.nodeId);
    const chosen = { ballot: this.#ballot, record: highest.record };
    return this.#propose(
      highest.record,
      holders,
      result.kind === 'unchanged' ? { kind: 'unchanged', current: chosen, holders } : result,
    );
  }

  #propose(record: ObjectRecord, holders: readonly NodeId[], resultWhenChosen: WriteResult): WriteStep {
    this.#phase = 'accepting';
    this.#resultWhenChosen = resultWhenChosen;
    return { kind: 'accept', record, holders };
  }
}
