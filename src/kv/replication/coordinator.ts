/**
 * Coordinates client requests with a key's replicas. Any node can coordinate any request. The coordinator assigns
 * operation and body IDs, serializes writes per key, runs the read or the Paxos write, and reports the outcome.
 *
 * A write is reported as `not-applied` only if it was never proposed, or if the value that Paxos chose shows that the
 * write did not take effect. Any other incomplete write is reported as `unknown` and is resolved in the background. At
 * most `operationsMax` operations are in flight; additional operations are rejected before anything is sent. Source:
 * protocol#writes; [CASPaxos] "The protocol".
 */
import { hash } from 'node:crypto';
import { formatBallot, HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import type { ErrorCode } from '../../common/domain/error-catalog.ts';
import { assertNever } from '../../common/domain/assert.ts';
import { withFingerprint, type BodyId, type Epoch, type NodeId, type OpId } from '../../common/domain/ids.ts';
import { plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_CLIENT_CLOCK_SKEW_MS } from '../../common/domain/limits.ts';
import {
  CLIENT_ALWAYS_WAITING,
  type UpdateMetadataRequest,
  type DeleteOutcome,
  type DeleteRequest,
  type GetOutcome,
  type GetRequest,
  type ListOutcome,
  type ListRequest,
  type Meta,
  type PutOutcome,
  type PutRequest,
  type PutStreamRequest,
  type WriteReceipt,
  type WriteFailure,
  type WriteIdentity,
} from '../../common/domain/object-operation.ts';
import type { OpResult, RecordBody } from '../../common/domain/stored-object.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { HybridClock } from '../register/hybrid-clock.ts';
import { computeWriteFingerprint, isConditionMet, type WriteIntent } from '../register/proposal.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { getNamePosition } from '../../common/domain/hasher.ts';
import { findOwner } from '../../cluster/ring/owner.ts';
import { getEffectiveReplicas, findMember, findReplicaSets } from '../../cluster/ring/placement.ts';
import { ReadAheadBudget } from '../bodies/body-reader.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { readInline } from '../bodies/inline-body.ts';
import { AcceptedBallots } from './accepted-ballots.ts';
import { BodyStager, validateBody, type BodyStagerOptions } from './body-stager.ts';
import { KeyQueue } from './key-queue.ts';
import type { ReadRecordByName } from './listed-records.ts';
import { listNames } from './list-run.ts';
import { readNearest } from './nearest-read.ts';
import {
  isQuorumOutOfSpace,
  type OperationContext,
  type OperationOptions,
  type RepairListener,
  type RetriedOp,
  type WriteResultLabel,
} from './operation-context.ts';
import { OperationTimers } from './operation-timers.ts';
import { OutcomeResolver, type OutcomeResolverOptions } from './outcome-resolver.ts';
import { QuorumRead } from './quorum-read.ts';
import { buildOutOfSpaceRejection, type WriteRejection } from '../bodies/rejection.ts';
import { RetryBudget } from './retry-budget.ts';
import {
  QuorumWrite,
  type WriteRequester,
  type FinalRound,
  type WriteBody,
  type QuorumWriteResult,
} from './quorum-write.ts';

export interface CoordinatorDeps {
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly clock: Clock;
  /** Dedicated random stream for operation IDs, body IDs and backoff. */
  readonly random: Random;
  readonly rules: Rules;
  readonly repair: RepairListener;
  readonly onRetry: (op: RetriedOp) => void;
  readonly onWrite: (result: WriteResultLabel) => void;
}

export interface CoordinatorOptions extends OperationOptions, BodyStagerOptions {
  /** Maximum operations in flight. Further ones are rejected with DHT_ERR_OVERLOADED. */
  readonly operationsMax: number;
  readonly maxQueuedWritesPerKey: number;
  /** Maximum concurrent listing pages, at up to 2 MiB of memory each. */
  readonly listingsMax: number;
  readonly resolver: OutcomeResolverOptions;
  /** Total read-ahead bytes across all client reads. */
  readonly readAheadBytesMax: number;
}

/** The request fields that identify a write across client retries. */
type ClientWrite = WriteIdentity & Pick<DeleteRequest, 'isClientWaiting'>;

export class Coordinator {
  readonly #context: OperationContext;
  readonly #options: CoordinatorOptions;
  readonly #queue: KeyQueue;
  readonly #resolver: OutcomeResolver;
  readonly #stager: BodyStager;
  #inFlight = 0;
  #activeListings = 0;

  constructor(deps: CoordinatorDeps, options: CoordinatorOptions) {
    const timers = new OperationTimers(deps.clock);
    const largeBodies = {
      sleeper: new Sleeper(deps.clock),
      readAheadBudget: new ReadAheadBudget(options.readAheadBytesMax),
    };
    this.#context = {
      ...deps,
      ballots: new HybridClock(),
      acceptedBallots: new AcceptedBallots(deps.clock, deps.caller, options.callTimeoutMs),
      timers,
      largeBodies,
      retries: new RetryBudget(deps.clock.monotonicNow(), options.retries),
      options,
    };
    this.#options = options;
    this.#stager = new BodyStager(this.#context, options);
    this.#queue = new KeyQueue(options.maxQueuedWritesPerKey);
    this.#resolver = new OutcomeResolver(deps.clock, (name) => this.writeBack(name, ZERO_BALLOT), options.resolver);
  }

  /** Returns the number of operations in flight and of keys whose outcome is still being resolved. */
  getLoad(): { readonly inFlight: number; readonly unresolved: number } {
    return { inFlight: this.#inFlight, unresolved: this.#resolver.pendingCount };
  }

  /** Wakes all waiting operations, which then finish as if their deadline had passed. */
  stop(): void {
    this.#resolver.stop();
    this.#context.timers.stop();
    this.#context.largeBodies.sleeper.stop();
  }

  /**
   * Stores an object with an inline body. Failure codes: DHT_ERR_TOO_LARGE (above the inline limit),
   * DHT_ERR_OVERLOADED, DHT_ERR_NOT_READY, DHT_ERR_NO_QUORUM.
   */
  put(request: PutRequest): Promise<PutOutcome> {
    const rejection = this.#checkCapacity(request.name);
    if (rejection !== null) return Promise.resolve(this.#recordFailure({ kind: 'not-applied', ...rejection }));
    const { body: bytes } = request;
    const { inlineBytesMax } = this.#options.bodies;
    if (bytes.length > inlineBytesMax) {
      const detail = `the body is ${bytes.length} bytes; bodies over ${inlineBytesMax} bytes must be streamed`;
      return Promise.resolve(this.#recordFailure({ kind: 'not-applied', code: 'DHT_ERR_TOO_LARGE', detail }));
    }
    const body: RecordBody = {
      bodyId: this.#context.random.hex(16) as BodyId,
      size: bytes.length,
      sha256: request.sha256 ?? hash('sha256', bytes, 'hex'),
      where: 'inline',
      chunkCrcs: [],
    };
    return this.#putRecord(request, body, bytes);
  }

  /**
   * Stores an object of any size. A large body is staged on the replicas, with backpressure, before its record is
   * written. May resolve before the source is fully read.
   *
   * Failure codes: those of `put`, DHT_ERR_REQUEST_INVALID (aborted upload or length mismatch), DHT_ERR_DISK_FULL, and
   * any code returned by `verify`.
   */
  async putStream(request: PutStreamRequest): Promise<PutOutcome> {
    if (this.#inFlight >= this.#options.operationsMax)
      return this.#recordFailure(toOverloadFailure('too many concurrent operations'));
    // Check before reading any of the body.
    const capacityError = this.#checkCapacity(request.name);
    if (capacityError !== null) return this.#recordFailure({ kind: 'not-applied', ...capacityError });
    const clockError = this.#checkClientClock(request);
    if (clockError !== null) return this.#recordFailure(clockError);
    this.#inFlight++;
    const collectedBody = await readInline(request.source, this.#options.bodies.inlineBytesMax);
    this.#inFlight--;
    switch (collectedBody.kind) {
      case 'aborted':
        return this.#recordFailure({
          kind: 'not-applied',
          code: 'DHT_ERR_REQUEST_INVALID',
          detail: 'the client aborted the upload',
        });
      case 'small': {
        const { bytes } = collectedBody;
        const rejection = validateBody(request, bytes.length, () => hash('sha256', bytes, 'hex'));
        return rejection === null
          ? this.put({ ...request, meta: mergeMetadata(request), body: bytes })
          : this.#recordFailure({ kind: 'not-applied', ...rejection });
      }
      case 'large':
        return this.#putLarge({ ...request, source: collectedBody.source });
      default:
        return assertNever(collectedBody);
    }
  }

  async #putLarge(request: PutStreamRequest): Promise<PutOutcome> {
    const failure = await this.#checkPrecondition(request);
    if (failure !== null) return this.#recordFailure(failure);
    const outcome = await this.#stager.stage(request);
    if (outcome.kind === 'rejected')
      return this.#recordFailure({ kind: 'not-applied', code: outcome.code, detail: outcome.detail });
    return this.#putRecord({ ...request, meta: mergeMetadata(request) }, outcome.body, outcome.holders);
  }

  /** Replaces an object's metadata by writing a new record that references the existing body. */
  updateMetadata(request: UpdateMetadataRequest): Promise<PutOutcome> {
    const { current } = request;
    const condition = { kind: 'version', versions: [current.version] } as const;
    return this.#putRecord({ ...request, condition }, current.body, null);
  }

  /**
   * Avoids uploading a large body whose precondition already fails. Resolves to null if the upload should proceed. The
   * Paxos round evaluates the precondition again.
   */
  async #checkPrecondition(request: PutStreamRequest): Promise<WriteFailure | null> {
    const { name, condition } = request;
    if (condition.kind === 'none') return null;
    const outcome = await this.get({ name, consistency: 'linearizable', wantBody: false });
    if (outcome.kind === 'unavailable') return null;
    const record = outcome.kind === 'found' ? outcome.record : null;
    if (isConditionMet(condition, record)) return null;
    // If the client is retrying, its earlier attempt may have written the current record. Only the Paxos round can
    // detect that case. (`hlc` is a hybrid logical clock timestamp.)
    const { firstSent } = this.#getRequester(request);
    const isFirstAttempt =
      firstSent === null || (firstSent.isFromClient && record !== null && record.version.hlc < firstSent.hlc);
    if (!isFirstAttempt) return null;
    return { kind: 'precondition-failed', current: record?.version ?? null };
  }

  #putRecord(
    request: Omit<PutRequest, 'body' | 'sha256'>,
    body: RecordBody,
    stagedBody: WriteBody,
  ): Promise<PutOutcome> {
    const { name, condition, contentType, meta, onReplace } = request;
    const clockError = this.#checkClientClock(request);
    if (clockError !== null) return Promise.resolve(this.#recordFailure(clockError));
    const write = { kind: 'put', condition, body, contentType, meta } as const;
    const intent: WriteIntent = { ...write, opId: this.#assignOpId(request, write), onReplace };
    return new Promise((resolve) => {
      this.#write(
        name,
        intent,
        stagedBody,
        this.#getRequester(request),
        (outcome) => {
          const op = getAppliedOp(outcome);
          if (op === null || outcome.kind !== 'completed')
            resolve(this.#recordFailure(this.#toWriteFailure(name, outcome)));
          else
            resolve({
              kind: 'stored',
              isCreated: op.kind === 'created',
              receipt: buildReceipt(name, body, op, outcome.round),
            });
        },
        resolve,
      );
    });
  }

  /** Deletes an object. Deleting an absent key succeeds without writing. */
  delete(request: DeleteRequest): Promise<DeleteOutcome> {
    const { name, condition } = request;
    const clockError = this.#checkClientClock(request);
    if (clockError !== null) return Promise.resolve(this.#recordFailure(clockError));
    const write = { kind: 'delete', condition } as const;
    return new Promise((resolve) => {
      this.#write(
        name,
        { ...write, opId: this.#assignOpId(request, write), onReplace: request.onReplace },
        null,
        this.#getRequester(request),
        (outcome) => {
          if (getAppliedOp(outcome) !== null) resolve({ kind: 'deleted', wasPresent: true });
          else if (outcome.kind === 'completed' && outcome.result.kind === 'unchanged')
            resolve({ kind: 'deleted', wasPresent: false });
          else resolve(this.#recordFailure(this.#toWriteFailure(name, outcome)));
        },
        resolve,
      );
    });
  }

  get(request: GetRequest): Promise<GetOutcome> {
    const { name, wantBody } = request;
    if (this.#inFlight >= this.#options.operationsMax) {
      return Promise.resolve({
        kind: 'unavailable',
        code: 'DHT_ERR_OVERLOADED',
        detail: 'too many concurrent operations',
      });
    }
    this.#inFlight++;
    const deadline = this.#newDeadline();
    return new Promise((resolve) => {
      const done = (outcome: GetOutcome): void => {
        this.#inFlight--;
        resolve(outcome);
      };
      if (request.consistency === 'one') {
        void readNearest(this.#context, name, wantBody, deadline).then(done);
        return;
      }
      this.#read(name, wantBody, deadline, done);
    });
  }

  /**
   * Returns one page of a cluster-wide listing. Failure codes: DHT_ERR_REQUEST_INVALID, DHT_ERR_OVERLOADED,
   * DHT_ERR_NOT_READY, DHT_ERR_NO_QUORUM.
   */
  async list(request: ListRequest): Promise<ListOutcome> {
    if (this.#activeListings >= this.#options.listingsMax)
      return { kind: 'failed', code: 'DHT_ERR_OVERLOADED', detail: 'too many concurrent listings' };
    this.#activeListings++;
    const read: ReadRecordByName = (name, deadline) =>
      new Promise((resolve) => {
        this.#read(name, false, deadline, resolve);
      });
    const outcome = await listNames(this.#context, read, request, this.#newDeadline());
    this.#activeListings--;
    return outcome;
  }

  /**
   * Runs a write-back: a Paxos round that re-proposes the key's current value with a ballot higher than `minBallot`.
   * Resolves to true once a value, or its absence, is chosen. Never rejects.
   */
  writeBack(name: string, minBallot: Ballot): Promise<boolean> {
    return new Promise((resolve) => {
      this.#runWriteBack(name, minBallot, this.#newDeadline(), (outcome) => {
        resolve(outcome.kind === 'completed' && outcome.result.kind === 'unchanged');
      });
    });
  }

  /**
   * Runs a write-back and reports whether the key has a value. Fails if the round ran in a layout epoch other than
   * `epoch`.
   */
  writeBackInEpoch(name: string, epoch: Epoch): Promise<'chosen' | 'absent' | 'failed'> {
    return new Promise((resolve) => {
      this.#runWriteBack(name, ZERO_BALLOT, this.#newDeadline(), (outcome) => {
        if (
          outcome.kind !== 'completed' ||
          outcome.result.kind !== 'unchanged' ||
          outcome.round.view.layout.epoch !== epoch
        )
          resolve('failed');
        else resolve(outcome.result.current === null ? 'absent' : 'chosen');
      });
    });
  }

  #read(name: string, wantBody: boolean, deadline: MonotonicMs, done: (outcome: GetOutcome) => void): void {
    const writeBack = (onDone: (outcome: QuorumWriteResult) => void): void => {
      this.#runWriteBack(name, ZERO_BALLOT, deadline, onDone);
    };
    new QuorumRead(this.#context, name, wantBody, deadline, writeBack, done).begin();
  }

  /** Returns a rejection if so many of the key's replicas are nearly full that no quorum could store a body. */
  #checkCapacity(name: string): WriteRejection | null {
    const view = this.#context.views.current();
    if (view === null || view.overload.full.size === 0) return null;
    const replicaSets = findReplicaSets(view.layout, getNamePosition(name, view.layout.keyBits));
    if (!isQuorumOutOfSpace(view, replicaSets, [])) return null;
    const names = replicaSets.all
      .filter((id) => view.overload.full.has(id))
      .map((id) => findMember(view.layout, id)?.name ?? id)
      .join(', ');
    return buildOutOfSpaceRejection(names, {
      code: 'DHT_ERR_DISK_FULL',
      detail: 'the volume is nearly out of space or inodes',
    });
  }

  #assignOpId({ opId, fingerprint }: ClientWrite, write: Parameters<typeof computeWriteFingerprint>[0]): OpId {
    if (opId === null) return this.#context.random.hex(16) as OpId;
    return withFingerprint(opId, fingerprint ?? computeWriteFingerprint(write));
  }

  #getRequester({ opId, firstSentMs = null, isClientWaiting = CLIENT_ALWAYS_WAITING }: ClientWrite): WriteRequester {
    const { clock, ballots } = this.#context;
    if (opId === null) return { isClientWaiting, firstSent: null };
    const isFromClient = firstSentMs !== null;
    return {
      isClientWaiting,
      firstSent: {
        isFromClient,
        hlc: isFromClient ? firstSentMs * HLC_STEPS_PER_MS : ballots.next(clock.wallNow(), 0),
      },
    };
  }

  /**
   * Rejects an Idempotency-Key whose timestamp is in the future, because the write's version would inherit that time.
   */
  #checkClientClock({ firstSentMs = null }: ClientWrite): WriteFailure | null {
    const aheadMs = (firstSentMs ?? 0) - this.#context.clock.wallNow();
    if (aheadMs <= MAX_CLIENT_CLOCK_SKEW_MS) return null;
    const detail = `the Idempotency-Key timestamp is ${Math.round(aheadMs / 1000)} s ahead of this node's clock`;
    return { kind: 'not-applied', code: 'DHT_ERR_KEY_TIME_AHEAD', detail };
  }

  #newDeadline(): MonotonicMs {
    return plusMs(this.#context.clock.monotonicNow(), this.#options.operationTimeoutMs);
  }

  #runWriteBack(
    name: string,
    minBallot: Ballot,
    deadline: MonotonicMs,
    done: (outcome: QuorumWriteResult) => void,
  ): void {
    const isQueued = this.#enqueue(name, { kind: 'identity' }, null, minBallot, deadline, INTERNAL_REQUESTER, done);
    if (!isQueued) done({ kind: 'aborted', isProposed: false, reason: 'no-quorum' });
  }

  #write(
    name: string,
    intent: WriteIntent,
    body: WriteBody,
    requester: WriteRequester,
    done: (outcome: QuorumWriteResult) => void,
    onRejected: (failure: WriteFailure) => void,
  ): void {
    if (this.#inFlight >= this.#options.operationsMax) {
      onRejected(this.#recordFailure(toOverloadFailure('too many concurrent operations')));
      return;
    }
    this.#inFlight++;
    const isQueued = this.#enqueue(name, intent, body, ZERO_BALLOT, this.#newDeadline(), requester, (outcome) => {
      this.#inFlight--;
      done(outcome);
    });
    if (isQueued) return;
    this.#inFlight--;
    onRejected(this.#recordFailure(toOverloadFailure('too many queued writes for this key')));
  }

  #enqueue(
    name: string,
    intent: WriteIntent,
    body: WriteBody,
    minBallot: Ballot,
    deadline: MonotonicMs,
    requester: WriteRequester,
    done: (outcome: QuorumWriteResult) => void,
  ): boolean {
    return this.#queue.enter(name, () => {
      new QuorumWrite(this.#context, name, intent, body, deadline, requester, (outcome) => {
        done(outcome);
        this.#queue.leave(name);
      }).begin(minBallot);
    });
  }

  #toWriteFailure(name: string, outcome: QuorumWriteResult): WriteFailure {
    if (outcome.kind === 'rejected') return { kind: 'not-applied', ...outcome.rejection };
    if (outcome.kind === 'aborted') {
      if (outcome.isProposed) {
        return this.#resolveInBackground(
          name,
          outcome.reason === 'body-lost'
            ? 'the write was proposed, but its data is no longer on any replica'
            : 'the write was proposed, but a quorum did not acknowledge it before the deadline',
        );
      }
      if (outcome.reason === 'client-disconnected')
        return {
          kind: 'not-applied',
          code: 'DHT_ERR_NO_QUORUM',
          detail: 'the client disconnected before a quorum replied',
        };
      const [code, detail]: [ErrorCode, string] =
        outcome.reason === 'no-layout'
          ? ['DHT_ERR_NOT_READY', 'this node has not joined a cluster yet']
          : ['DHT_ERR_NO_QUORUM', 'too few replicas replied before the deadline'];
      return { kind: 'not-applied', code, detail };
    }
    const { result } = outcome;
    switch (result.kind) {
      case 'precondition-failed':
        return result;
      case 'key-reused':
        return {
          kind: 'not-applied',
          code: 'DHT_ERR_KEY_REUSED',
          detail: 'the Idempotency-Key was already used for a different write to this object',
        };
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
          'the write was proposed, but too many later writes have replaced the history needed to determine its ' +
            'outcome',
        );
      case 'applied':
      case 'unchanged':
        return this.#resolveInBackground(name, 'the operation ended with an unexpected result');
      default:
        return assertNever(result);
    }
  }

  #recordFailure(failure: WriteFailure): WriteFailure {
    this.#context.onWrite(failure.kind === 'unknown' ? 'unknown' : 'not_applied');
    return failure;
  }

  #resolveInBackground(name: string, detail: string): WriteFailure {
    this.#resolver.add(name);
    return { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail };
  }
}

function mergeMetadata({ meta, deriveMeta }: PutStreamRequest): Meta {
  return deriveMeta === undefined ? meta : [...meta, ...deriveMeta()];
}

const INTERNAL_REQUESTER: WriteRequester = { isClientWaiting: CLIENT_ALWAYS_WAITING, firstSent: null };

function toOverloadFailure(detail: string): WriteFailure {
  return { kind: 'not-applied', code: 'DHT_ERR_OVERLOADED', detail };
}

function getAppliedOp(outcome: QuorumWriteResult): OpResult | null {
  return outcome.kind === 'completed' && outcome.result.kind === 'applied' ? outcome.result.op : null;
}

function buildReceipt(name: string, body: RecordBody, op: OpResult, round: FinalRound): WriteReceipt {
  const { view, sets: replicaSets, position, chosenBy } = round;
  const version = formatBallot(op.version);
  const getNodeName = (nodeId: NodeId): string => findMember(view.layout, nodeId)?.name ?? nodeId;
  const owner = findOwner(view, position) ?? replicaSets.old[0];
  const replicas = replicaSets.all.map((nodeId) => ({ node: getNodeName(nodeId), durable: chosenBy.includes(nodeId) }));
  return {
    name,
    key: position,
    size: body.size,
    sha256: body.sha256,
    etag: `"${version}"`,
    version,
    owner: owner === undefined ? '' : getNodeName(owner),
    replicas,
    replicationFactor: getEffectiveReplicas(view.layout),
    durableCopies: replicas.filter((replica) => replica.durable).length,
  };
}
