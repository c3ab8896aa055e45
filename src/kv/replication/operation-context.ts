/**
 * Dependencies and timeouts shared by all operations. They are passed as one context object to keep per-operation
 * allocation low.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import { listRequiredDomains, type FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { NotApplied } from '../../common/domain/registers/register-update.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { DescribeRequest } from '../../rpc/protocol/message.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { CallOutcome, PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { HybridClock } from '../register/hybrid-clock.ts';
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOfName, isRemoved, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import type { ReadAheadBudget, RemoteBodyReaderOptions } from '../bodies/body-reader.ts';
import type { DirectReads } from '../bodies/direct-reads.ts';
import type { PeerLatencies } from '../bodies/peer-latencies.ts';
import { buildOutOfSpaceRejection } from '../bodies/rejection.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { ReadInputs } from '../bodies/read-plan.ts';
import type { BodySourceDeps } from '../bodies/small-body-source.ts';
import type { RegisterStore } from '../../storage/io/store.ts';
import type { AcceptedBallots } from './accepted-ballots.ts';
import type { OperationTimers } from './operation-timers.ts';
import type { RetryBudget, RetryBudgetOptions } from './retry-budget.ts';

export interface OperationOptions {
  /** Overall timeout of an operation. A write that times out is reported as `not-applied` or `unknown`. */
  readonly operationTimeoutMs: number;
  /**
   * Timeout per RPC. Higher values tolerate slow replicas; lower values recover sooner from a lost message. A dead
   * replica causes no delay while a quorum replies.
   */
  readonly callTimeoutMs: number;
  /** Upper bound of the first backoff after a rejection. Doubles up to `backOffMaxMs`. */
  readonly backOffMinMs: number;
  readonly backOffMaxMs: number;
  readonly retries: RetryBudgetOptions;
  /** How long a read waits for slow replicas before it queries other replicas or starts a read repair. */
  readonly readHedgeDelayMs: number;
  /** Shorter timeout that applies when a quorum is unreachable and nothing has been proposed. */
  readonly unreachableTimeoutMs: number;
  readonly bodies: BodyLimits;
  /** Options for streaming large bodies to clients. */
  readonly streams: RemoteBodyReaderOptions;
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

/** State shared by all client transfers of large bodies. */
export interface LargeBodies {
  readonly sleeper: Sleeper;
  readonly readAheadBudget: ReadAheadBudget;
  /** Rereads the key and returns whether a body that no replica could supply is lost, not replaced. Never rejects. */
  readonly isBodyLost: (name: string, bodyId: BodyId) => Promise<boolean>;
  /** Rereads the key and returns its body if that is another file with the same data. Never rejects. */
  readonly findRecoded: (name: string, body: RecordBody) => Promise<RecordBody | null>;
}

/** Callbacks that report replica divergence to the repair subsystem. They must be fast and must not throw. */
export interface RepairListener {
  /** Reports that a replica did not accept a committed write, or that a read found the replica stale. */
  readonly onMissedWrite: (nodeId: NodeId, name: string, accepted: Ballot, cause: 'write' | 'read') => void;
  /** Reports that an acknowledged write does not survive some host or zone until this replica has it (C1). */
  readonly onUnprotectedWrite: (nodeId: NodeId, name: string, accepted: Ballot) => void;
  /** Reports the result of a write-back triggered by a read. */
  readonly onReadRepair: (isOk: boolean) => void;
}

export interface OperationContext {
  readonly repair: RepairListener;
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly rules: Rules;
  readonly ballots: HybridClock;
  readonly acceptedBallots: AcceptedBallots;
  /**
   * Predicts the body that a read will find, if the entry is in memory. It is no vote, because it may be neither
   * durable nor of this epoch.
   */
  readonly getLocalSummary: RegisterStore['getSummary'];
  /** Only for timing this node's disk. */
  readonly describeLocally: (request: DescribeRequest) => Promise<unknown>;
  /** Replicas that a write has waited for in vain, until they reply to a PREPARE or are suspected. */
  readonly stalledReplicas: Set<NodeId>;
  readonly latencies: PeerLatencies;
  readonly timers: OperationTimers;
  readonly largeBodies: LargeBodies;
  /** Absent if the node has no drive supervisor. */
  readonly directReads?: DirectReads | undefined;
  readonly retries: RetryBudget;
  readonly onRetry: (op: RetriedOp) => void;
  /** Called once for each stream that has to decode. */
  readonly onDegradedRead?: () => void;
  /** Called for each stored body that has been read and uploaded again. */
  readonly onRewrite?: ((reason: 'restage' | 'recode') => void) | undefined;
  /** Called once for each client write. */
  readonly onWrite: (result: WriteResultLabel) => void;
  readonly options: OperationOptions;
}

export function getBodySourceDeps({ caller, timers, options }: OperationContext): BodySourceDeps {
  return { caller, clock: timers, hedgeDelayMs: options.readHedgeDelayMs };
}

export function getReadInputs({ options, largeBodies, directReads }: OperationContext): ReadInputs {
  const { inlineBytesMax, chunkBytes } = options.bodies;
  const { fetchBytes } = options.streams;
  const { availableBytes } = largeBodies.readAheadBudget;
  return { inlineBytesMax, chunkBytes, fetchBytes, availableBytes, hasSiblings: directReads !== undefined };
}

/** Orders the replicas as healthy, slow, then unreachable, keeping preference order within each group. */
export function rankReplicas(view: ClusterView, sets: ReplicaSets): readonly NodeId[] {
  const { unreachable, overload } = view;
  if (unreachable.size + overload.slow.size === 0) return sets.all;
  const getRank = (id: NodeId): number => (unreachable.has(id) ? 2 : overload.slow.has(id) ? 1 : 0);
  return sets.all.toSorted((a, b) => getRank(a) - getRank(b));
}

/** Returns the hosts and zones whose loss a write must survive (C1), during a rebalance in both replica sets. */
export function listWriteDomains(
  { layout, unreachable }: ClusterView,
  sets: ReplicaSets,
  position: Position,
  rules: Rules,
): readonly FailureDomain[] {
  if (!rules.countDomains) return [];
  const isUp = (id: NodeId): boolean => !unreachable.has(id) && !isRemoved(layout, id);
  const dataShards = position === SYSTEM_POSITION ? 1 : undefined;
  const domains = listRequiredDomains(layout, sets.old, isUp, dataShards);
  return sets.isMoving ? [...domains, ...listRequiredDomains(layout, sets.new, isUp, dataShards)] : domains;
}

/** Returns whether the replicas that still have space for client uploads are too few to form a quorum. */
export function isQuorumOutOfSpace(
  { overload }: ClusterView,
  sets: ReplicaSets,
  additionalFullReplicas: readonly NodeId[],
): boolean {
  if (overload.full.size + additionalFullReplicas.length === 0) return false;
  const quorum = new JointQuorum(sets);
  for (const id of sets.all) if (overload.full.has(id) || additionalFullReplicas.includes(id)) quorum.recordFailure(id);
  return quorum.isImpossible();
}

/** Returns a rejection if so many of the key's replicas are nearly full that no quorum could store a client's write. */
export function checkCapacity({ views }: OperationContext, name: string): NotApplied | null {
  const view = views.current();
  if (view === null || view.overload.full.size === 0) return null;
  const sets = findReplicasOfName(view.layout, name);
  if (!isQuorumOutOfSpace(view, sets, [])) return null;
  const names = sets.all
    .filter((id) => view.overload.full.has(id))
    .map((id) => findMember(view.layout, id)?.name ?? id);
  const cause = { code: 'DHT_ERR_DISK_FULL', detail: 'the volume is nearly out of space or inodes' } as const;
  return { kind: 'not-applied', ...buildOutOfSpaceRejection(names.join(', '), cause) };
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

export function createDeadline({ clock, options }: OperationContext): MonotonicMs {
  return plusMs(clock.monotonicNow(), options.operationTimeoutMs);
}

/** Returns the milliseconds until the deadline, or 0 if it has passed or the node is shutting down. */
export function getRemainingMs(context: OperationContext, deadline: MonotonicMs): number {
  return context.timers.isStopped ? 0 : Math.max(0, elapsedMs(context.clock.monotonicNow(), deadline));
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
