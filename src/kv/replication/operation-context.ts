/**
 * Dependencies and timeouts shared by all operations. They are passed as one context object to keep per-operation
 * allocation low.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { DescribeRequest } from '../../rpc/protocol/message.ts';
import type { CallOutcome } from '../../rpc/peer/peer-caller.ts';
import type { HybridClock } from '../register/hybrid-clock.ts';
import type { ReplicaSets } from '../../cluster/ring/placement.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import type { BodyContext, BodyOptions } from '../bodies/body-context.ts';
import type { AcceptedBallots } from './accepted-ballots.ts';
import type { OperationTimers } from './operation-timers.ts';
import type { RetryBudget, RetryBudgetOptions } from './retry-budget.ts';

export interface OperationOptions extends BodyOptions {
  /** Upper bound of the first backoff after a rejection. Doubles up to `backOffMaxMs`. */
  readonly backOffMinMs: number;
  readonly backOffMaxMs: number;
  readonly retries: RetryBudgetOptions;
  /** Shorter timeout that applies when a quorum is unreachable and nothing has been proposed. */
  readonly unreachableTimeoutMs: number;
}

/**
 * The `op` label of the retry metric. `identity` is the label for a write-back, which re-proposes the current value.
 */
export type RetriedOp = 'update' | 'identity' | 'get' | 'list';
/**
 * The `result` label of the write metric. `full`: applied and acknowledged by all replicas. `quorum`: applied, but not
 * acknowledged by all replicas. `not_applied`: definitely changed nothing, including failed preconditions. `unknown`:
 * may have been applied. Deletes of absent keys and idempotent updates are not counted.
 */
export const WRITE_RESULT_LABELS = ['full', 'quorum', 'not_applied', 'unknown'] as const;
export type WriteResultLabel = (typeof WRITE_RESULT_LABELS)[number];

export const RETRIED_OPS: readonly RetriedOp[] = ['update', 'identity', 'get', 'list'];

/** Callbacks that report replica divergence to the repair subsystem. They must be fast and must not throw. */
export interface RepairListener {
  /** Reports that a replica did not accept a committed write, or that a read found the replica stale. */
  readonly onMissedWrite: (nodeId: NodeId, name: string, accepted: Ballot, cause: 'write' | 'read') => void;
  /** Reports that an acknowledged write does not survive some host or zone until this replica has it (C1). */
  readonly onUnprotectedWrite: (nodeId: NodeId, name: string, accepted: Ballot) => void;
  /** Reports the result of a write-back triggered by a read. */
  readonly onReadRepair: (isOk: boolean) => void;
}

export interface OperationContext extends BodyContext {
  readonly repair: RepairListener;
  readonly ballots: HybridClock;
  readonly acceptedBallots: AcceptedBallots;
  /** Only for timing this node's disk. */
  readonly describeLocally: (request: DescribeRequest) => Promise<unknown>;
  readonly timers: OperationTimers;
  readonly retries: RetryBudget;
  readonly onRetry: (op: RetriedOp) => void;
  /** Called once for each client write. */
  readonly onWrite: (result: WriteResultLabel) => void;
  readonly options: OperationOptions;
}

/**
 * Returns the delay in milliseconds after the given attempt (starting at 1): exponential backoff with full jitter, plus
 * any wait for the retry budget. Consumes a retry token, so call it once per retry. Source: [Backoff].
 *
 * @param rivalCount - The nodes that may be retrying the same key. Multiplies the maximum delay.
 */
export function takeBackoffDelayMs(context: OperationContext, attempt: number, op: RetriedOp, rivalCount = 1): number {
  const { backOffMinMs, backOffMaxMs } = context.options;
  context.onRetry(op);
  const bound = Math.min(backOffMaxMs * rivalCount, backOffMinMs * 2 ** Math.min(attempt - 1, 20));
  return bound * context.random.float() + context.retries.take(context.clock.monotonicNow());
}

/** A replica that has lost the key's index entry counts as unreachable, because a retry is as unlikely to succeed. */
export function isUnreachable(outcome: CallOutcome<'read' | 'prepare'>): boolean {
  if (outcome.kind !== 'reply') return outcome.kind === 'not-sent';
  return outcome.reply.kind === 'fault' && outcome.reply.code === 'DHT_ERR_DATA_DAMAGED';
}

/**
 * Returns an earlier deadline if no quorum is possible without the unreachable replicas. Use it only if the operation
 * has proposed nothing, because only then is it safe to fail early.
 */
export function shortenDeadlineIfUnreachable(
  context: OperationContext,
  unreachableReplicas: readonly NodeId[],
  sets: ReplicaSets,
  startedAt: MonotonicMs,
  deadline: MonotonicMs,
): MonotonicMs {
  const quorum = new JointQuorum(sets);
  for (const id of unreachableReplicas) quorum.recordFailure(id);
  return quorum.isImpossible() ? shortenDeadline(context, startedAt, deadline) : deadline;
}

/** Returns the deadline for an operation that needs a replica that is unreachable. */
export function shortenDeadline(context: OperationContext, startedAt: MonotonicMs, deadline: MonotonicMs): MonotonicMs {
  const shortDeadline = plusMs(startedAt, context.options.unreachableTimeoutMs);
  return shortDeadline < deadline ? shortDeadline : deadline;
}
