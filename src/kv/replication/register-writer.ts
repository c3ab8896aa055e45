/**
 * Runs updates and write-backs as Paxos writes, one at a time per key, and reports their outcomes.
 *
 * An update is reported as `not-applied` only if it was never proposed, or if the value that Paxos chose shows that it
 * did not take effect. Any other incomplete update is reported as `unknown` and is resolved in the background.
 * Source: protocol#writes; [CASPaxos] "The protocol".
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import { formatBallot, HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { withFingerprint, type NodeId, type OpId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_CLIENT_CLOCK_SKEW_MS, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { CLIENT_ALWAYS_WAITING, type WriteReceipt } from '../../common/domain/registers/object-operation.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import {
  KEEP,
  type NotApplied,
  type UpdateOutcome,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import { describeEmptyBody, type RecordBody } from '../../common/domain/registers/stored-object.ts';
import { createAttemptId } from '../../common/domain/registers/write-attempt.ts';
import { getDigestAlgorithm } from '../../common/encoding/body-digest.ts';
import { RetryQueue, type RetryQueueOptions } from '../../common/pacing/retry-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import { findOwner } from '../../cluster/ring/owner.ts';
import { findMember, getEffectiveReplicas } from '../../cluster/ring/placement.ts';
import type { WriteOrigin } from '../../storage/io/store.ts';
import type { UpdateIntent } from '../register/proposal.ts';
import type { FirstAttemptTime } from '../register/write-operation.ts';
import { toPending } from '../bodies/write/pending-body.ts';
import { KeyQueue } from './key-queue.ts';
import { createDeadline } from '../bodies/body-context.ts';
import { checkCapacity } from '../bodies/write/write-replicas.ts';
import type { OperationContext } from './operation-context.ts';
import { QuorumWrite, type FinalRound, type QuorumWriteResult, type WriteTask } from './quorum-write.ts';
import { WriteScheduler } from './write-scheduler.ts';

export interface RegisterWriterOptions {
  readonly maxQueuedWritesPerKey: number;
  readonly resolver: RetryQueueOptions;
}

type Completed = Extract<QuorumWriteResult, { kind: 'completed' }>;
type Aborted = Extract<QuorumWriteResult, { kind: 'aborted' }>;

export class RegisterWriter {
  readonly #context: OperationContext;
  readonly #scheduler: WriteScheduler;
  /** Write-backs share this queue with updates, but skip the scheduler, so a read never waits for a whole change. */
  readonly #queue: KeyQueue;
  /**
   * Writes back the keys with an unknown outcome until some value is chosen. A write that only a minority has accepted
   * could otherwise become visible days later. A key that does not fit is resolved by its next read or write.
   */
  readonly #resolver: RetryQueue<string>;

  constructor(context: OperationContext, scope: TaskScope, options: RegisterWriterOptions) {
    this.#context = context;
    this.#scheduler = new WriteScheduler(context, options.maxQueuedWritesPerKey);
    this.#queue = new KeyQueue(options.maxQueuedWritesPerKey);
    this.#resolver = new RetryQueue({ scope, attempt: (name) => this.writeBack(name, ZERO_BALLOT) }, options.resolver);
  }

  /** The number of keys whose outcome is still being resolved. */
  get unresolvedCount(): number {
    return this.#resolver.size;
  }

  /** See `Registers.update`. */
  update(request: UpdateRequest): Promise<UpdateOutcome> {
    return request.after === undefined ? this.#schedule(request) : this.#updateAfter(request, request.after);
  }

  /**
   * A waiting round blocks the key's write-backs, which `after` itself may need. It therefore ends without a change if
   * the wait is long, and the update starts over afterward.
   */
  async #updateAfter(request: UpdateRequest, after: Promise<unknown>): Promise<UpdateOutcome> {
    const { largeBodies, options } = this.#context;
    const state = { isSettled: false, hasRunChange: false };
    const markSettled = (): void => void (state.isSettled = true);
    const settled = after.then(markSettled, markSettled);
    const change: UpdateRequest['change'] = (register, ballot) => {
      state.hasRunChange = state.isSettled;
      return state.isSettled ? request.change(register, ballot) : KEEP;
    };
    const holdUntil = largeBodies.sleeper.withTimeout(settled, options.callTimeoutMs);
    const outcome = await this.#schedule({ ...request, change }, holdUntil);
    if (outcome.kind !== 'kept' || state.hasRunChange) return outcome;
    await settled;
    return await this.#schedule(request);
  }

  async #schedule(request: UpdateRequest, holdUntil?: Promise<unknown>): Promise<UpdateOutcome> {
    const rejection = this.#validate(request);
    if (rejection !== null) return rejection;
    const deadline = createDeadline(this.#context);
    const firstSent = this.#getFirstAttemptTime(request);
    try {
      return await this.#scheduler.run(request.name, 'single', deadline, (onConflict) =>
        this.#runUpdate(request, { deadline, firstSent, onConflict, holdUntil }),
      );
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return toNotApplied(error.code, error.message);
    }
  }

  /** See `WriteScheduler.isBusy`. */
  isBusy(name: string): boolean {
    return this.#scheduler.isBusy(name);
  }

  /** See `Registers.serialize`. */
  serialize<T>(name: string, work: (onConflict: () => Promise<void>) => Promise<T>): Promise<T> {
    return this.#scheduler.run(name, 'multi-step', createDeadline(this.#context), work);
  }

  /**
   * Re-proposes the key's current value above `minBallot`. Resolves to true once it, or its absence, is chosen, or if
   * its record is lost, which no retry would change.
   */
  writeBack(name: string, minBallot: Ballot): Promise<boolean> {
    return new Promise((resolve) => {
      this.runWriteBack(name, minBallot, createDeadline(this.#context), (outcome) => {
        resolve(outcome.kind === 'completed');
      });
    });
  }

  runWriteBack(
    name: string,
    minBallot: Ballot,
    deadline: MonotonicMs,
    done: (result: QuorumWriteResult) => void,
    writesTombstone = false,
  ): void {
    const task: WriteTask = {
      name,
      intent: { kind: 'identity', writesTombstone },
      body: null,
      origin: 'replica',
      deadline,
      firstSent: null,
      isClientWaiting: CLIENT_ALWAYS_WAITING,
      onConflict: null,
      onContended: () => undefined,
      isBacklogged: () => false,
    };
    if (!this.#enqueue(task, minBallot, done)) done({ kind: 'aborted', isProposed: false, reason: 'no-quorum' });
  }

  #validate(request: UpdateRequest): NotApplied | null {
    const { name, body } = request;
    if (Buffer.byteLength(name) > MAX_NAME_BYTES)
      return toNotApplied('DHT_ERR_TOO_LARGE', `the name exceeds ${MAX_NAME_BYTES} bytes`);
    if (body && body.name !== name) return toNotApplied('DHT_ERR_INTERNAL', 'the body was staged for another key');
    // The write's version would inherit a timestamp that is in the future.
    const aheadMs = (request.firstSentMs ?? 0) - this.#context.clock.wallNow();
    if (aheadMs > MAX_CLIENT_CLOCK_SKEW_MS) {
      const detail = `the Idempotency-Key timestamp is ${Math.round(aheadMs / 1000)} s ahead of this node's clock`;
      return toNotApplied('DHT_ERR_KEY_TIME_AHEAD', detail);
    }
    return getOrigin(request) === 'client' ? checkCapacity(this.#context, name) : null;
  }

  #getFirstAttemptTime({ opId, firstSentMs = null }: UpdateRequest): FirstAttemptTime | null {
    const { clock, ballots } = this.#context;
    if (opId === null) return null;
    if (firstSentMs !== null) return { isFromClient: true, hlc: firstSentMs * HLC_STEPS_PER_MS };
    return { isFromClient: false, hlc: ballots.next(clock.wallNow(), 0) };
  }

  #assignOpId({ opId, fingerprint, attempt, isIdempotent }: UpdateRequest): OpId | null {
    if (isIdempotent === true) return null;
    if (attempt !== undefined) return createAttemptId(attempt, this.#context.random.hex(16));
    if (opId === null) return this.#context.random.hex(16) as OpId;
    return fingerprint === undefined ? opId : withFingerprint(opId, fingerprint);
  }

  #runUpdate(
    request: UpdateRequest,
    {
      deadline,
      firstSent,
      onConflict,
      holdUntil,
    }: Pick<WriteTask, 'deadline' | 'firstSent' | 'onConflict' | 'holdUntil'>,
  ): Promise<UpdateOutcome> {
    const { name, change, body = null, above = ZERO_BALLOT, isClientWaiting = CLIENT_ALWAYS_WAITING } = request;
    const { replacesLost = false } = request;
    const opId = this.#assignOpId(request);
    const pending = body && toPending(body);
    const intent: UpdateIntent = {
      kind: 'update',
      opId,
      attempt: request.attempt,
      change,
      body: body?.descriptor ?? null,
      skipsShardCount: pending?.skipsShardCount === true,
      above,
      replacesLost,
    };
    if (pending !== null) pending.isOffered = true;
    const task: WriteTask = {
      name,
      intent,
      body: pending,
      origin: getOrigin(request),
      hasPriority: request.hasPriority === true,
      deadline,
      firstSent,
      isClientWaiting,
      holdUntil,
      onConflict,
      onContended: () => this.#scheduler.markContended(name),
      isBacklogged: () => this.#scheduler.isBacklogged(name),
    };
    return new Promise((resolve) => {
      const isQueued = this.#enqueue(task, above, (result) => resolve(this.#toOutcome(name, intent, result)));
      if (!isQueued) resolve(toNotApplied('DHT_ERR_OVERLOADED', 'too many queued writes for this key'));
    });
  }

  #enqueue(task: WriteTask, minBallot: Ballot, done: (result: QuorumWriteResult) => void): boolean {
    return this.#queue.enter(task.name, () => {
      new QuorumWrite(this.#context, task, (result) => {
        done(result);
        this.#queue.leave(task.name);
      }).begin(minBallot);
    });
  }

  #toOutcome(name: string, intent: UpdateIntent, result: QuorumWriteResult): UpdateOutcome {
    if (result.kind === 'rejected') return { kind: 'not-applied', ...result.rejection };
    return result.kind === 'aborted' ? this.#describeAbort(name, result) : this.#describeResult(name, intent, result);
  }

  #describeResult(name: string, intent: UpdateIntent, { result, round }: Completed): UpdateOutcome {
    switch (result.kind) {
      case 'applied': {
        const { version, kind, opId } = result.op;
        const receipt = buildReceipt(name, round.body ?? intent.body ?? describeEmptyBody(version), version, round);
        return { kind: 'written', version, opId, isCreated: kind === 'created', receipt };
      }
      case 'unchanged':
        return { kind: 'kept' };
      case 'invalid':
        return result.failure;
      case 'key-reused':
        return toNotApplied(
          'DHT_ERR_KEY_REUSED',
          'the Idempotency-Key was already used for a different write to this object',
        );
      case 'earlier-attempt-unknown':
        return {
          kind: 'unknown',
          code: 'DHT_ERR_EARLIER_TRY_UNKNOWN',
          detail:
            "an earlier attempt with this Idempotency-Key may have been applied, but the object's history no " +
            "longer reaches back to the key's timestamp",
        };
      case 'unknown':
        return this.#resolveInBackground(
          name,
          'the write was proposed, but too many later writes have replaced the history needed to determine its outcome',
        );
      default:
        return assertNever(result);
    }
  }

  #describeAbort(name: string, { isProposed, reason }: Aborted): UpdateOutcome {
    if (isProposed)
      return this.#resolveInBackground(
        name,
        reason === 'body-lost'
          ? 'the write was proposed, but its data is no longer on any replica'
          : 'the write was proposed, but a quorum did not acknowledge it before the deadline',
      );
    if (reason === 'no-layout') return toNotApplied('DHT_ERR_NOT_READY', 'this node has not joined a cluster yet');
    return toNotApplied(
      'DHT_ERR_NO_QUORUM',
      reason === 'client-disconnected'
        ? 'the client disconnected before a quorum replied'
        : 'too few replicas replied before the deadline',
    );
  }

  #resolveInBackground(name: string, detail: string): UpdateOutcome {
    this.#resolver.add(name);
    return { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
  }
}

/** A large body was admitted when it was staged. Its commit must not fail because the body itself filled the disk. */
function getOrigin({ freesSpace, body }: UpdateRequest): WriteOrigin {
  if (freesSpace === true) return 'frees-space';
  return body?.descriptor.where === 'file' ? 'replica' : 'client';
}

function toNotApplied(code: ErrorCode, detail: string): NotApplied {
  return { kind: 'not-applied', code, detail };
}

function buildReceipt(name: string, body: RecordBody, ballot: Ballot, round: FinalRound): WriteReceipt {
  const { view, sets: replicaSets, position, chosenBy } = round;
  const version = formatBallot(ballot);
  const getNodeName = (nodeId: NodeId): string => findMember(view.layout, nodeId)?.name ?? nodeId;
  const owner = findOwner(view, position) ?? replicaSets.old[0];
  const replicas = replicaSets.all.map((nodeId) => ({ node: getNodeName(nodeId), durable: chosenBy.includes(nodeId) }));
  return {
    name,
    key: position,
    size: body.size,
    sha256: getDigestAlgorithm(body.digest) === 'SHA256' ? body.digest : '',
    etag: `"${version}"`,
    version,
    owner: owner === undefined ? '' : getNodeName(owner),
    replicas,
    // On a small ring, a client key can share the position of the system records and their additional replicas.
    replicationFactor: position === SYSTEM_POSITION ? replicaSets.old.length : getEffectiveReplicas(view.layout),
    durableCopies: replicas.filter((replica) => replica.durable).length,
  };
}
