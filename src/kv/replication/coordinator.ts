/**
 * Coordinates client requests with a key's replicas. Any node can coordinate any request. The coordinator admits
 * operations, passes them to the read, write, staging and listing paths, and counts the outcomes of writes.
 *
 * At most `operationsMax` operations are in flight; additional operations are rejected before anything is sent.
 * Source: protocol#writes; [CASPaxos] "The protocol".
 */
import { ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { getMinCodedBytes } from '../../common/domain/bodies/body-limits.ts';
import type { BodyAlgorithm } from '../../common/domain/bodies/digests.ts';
import type { BodyId, Epoch } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type {
  BodySource,
  GetOutcome,
  GetRequest,
  ListOutcome,
  ListRequest,
} from '../../common/domain/registers/object-operation.ts';
import type {
  CopyBodyRequest,
  NotApplied,
  RegisterChange,
  Registers,
  StagedBody,
  StageOutcome,
  UpdateOutcome,
  UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { UNKNOWN_DIGEST, type RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import { HybridClock } from '../register/hybrid-clock.ts';
import type { AcceptedValue } from '../register/read-decision.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { BodyHolds } from '../bodies/write/body-holds.ts';
import { ReadAheadBudget } from '../bodies/read/body-reader.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { AcceptedBallots } from './accepted-ballots.ts';
import { BodyStager } from '../bodies/write/body-stager.ts';
import { toPending } from '../bodies/write/pending-body.ts';
import type { UploaderOptions } from '../bodies/write/uploader.ts';
import type { ReadRecordByName } from './listed-records.ts';
import { Lister } from './list-run.ts';
import { PeerLatencies } from '../bodies/read/peer-latencies.ts';
import { createDeadline } from '../bodies/body-context.ts';
import type {
  OperationContext,
  OperationOptions,
  RepairListener,
  RetriedOp,
  WriteResultLabel,
} from './operation-context.ts';
import { OperationTimers } from './operation-timers.ts';
import { QuorumRead, type QuorumReadOptions } from './quorum-read.ts';
import { RegisterWriter, type RegisterWriterOptions } from './register-writer.ts';
import { RetryBudget } from './retry-budget.ts';
import type { QuorumWriteResult } from './quorum-write.ts';

export interface CoordinatorDeps {
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly clock: Clock;
  readonly log: Log;
  /** Dedicated random stream for operation IDs, body IDs and backoff. */
  readonly random: Random;
  readonly rules: Rules;
  readonly getLocalSummary: OperationContext['getLocalSummary'];
  readonly describeLocally: OperationContext['describeLocally'];
  readonly repair: RepairListener;
  readonly onRetry: (op: RetriedOp) => void;
  readonly latencies?: PeerLatencies;
  readonly directReads?: OperationContext['directReads'];
  readonly onDegradedRead?: () => void;
  readonly onRewrite?: OperationContext['onRewrite'];
  readonly onWrite: (result: WriteResultLabel) => void;
}

export interface CoordinatorOptions extends OperationOptions, UploaderOptions, RegisterWriterOptions {
  /** Maximum operations in flight. Further ones are rejected with DHT_ERR_OVERLOADED. */
  readonly operationsMax: number;
  /** Maximum running cluster-wide listings, and also range reads, at up to 2 MiB of memory each. Others queue. */
  readonly listingsMax: number;
  /** Total read-ahead bytes across all client reads. */
  readonly readAheadBytesMax: number;
}

export interface Settled {
  /** The epoch in which the round ran. */
  readonly epoch: Epoch;
  /** The value, with the ballot at which the round chose it. Null only if no tombstone was to be written. */
  readonly chosen: AcceptedValue | null;
}

const OVERLOADED: NotApplied = {
  kind: 'not-applied',
  code: 'DHT_ERR_OVERLOADED',
  detail: 'too many concurrent operations',
};

export class Coordinator implements Registers {
  readonly holds: BodyHolds;
  readonly acceptedBallots: AcceptedBallots;
  readonly #context: OperationContext;
  readonly #options: CoordinatorOptions;
  readonly #writer: RegisterWriter;
  readonly #lister: Lister;
  readonly #stager: BodyStager;
  #inFlight = 0;

  constructor(deps: CoordinatorDeps, options: CoordinatorOptions) {
    const scope = new TaskScope(deps.clock, deps.log);
    const timers = new OperationTimers(deps.clock);
    const largeBodies = {
      sleeper: scope,
      readAheadBudget: new ReadAheadBudget(options.readAheadBytesMax),
      isBodyLost: (name: string, bodyId: BodyId) => this.#isBodyLost(name, bodyId),
      findRecoded: (name: string, body: RecordBody) => this.#findRecoded(name, body),
    };
    this.acceptedBallots = new AcceptedBallots(deps.clock, deps.caller, options.callTimeoutMs);
    this.#context = {
      ...deps,
      latencies: deps.latencies ?? new PeerLatencies(deps.clock),
      ballots: new HybridClock(),
      acceptedBallots: this.acceptedBallots,
      stalledReplicas: new Set(),
      timers,
      largeBodies,
      retries: new RetryBudget(deps.clock.monotonicNow(), options.retries),
      options,
    };
    this.#options = options;
    const readRecord: ReadRecordByName = (name, deadline, stopsAtCorruption) =>
      new Promise((resolve) => {
        this.#read(name, { wantBody: false, stopsAtCorruption }, deadline, resolve);
      });
    this.#lister = new Lister(this.#context, readRecord, options.listingsMax);
    this.holds = new BodyHolds(deps.clock);
    this.#stager = new BodyStager(this.#context, options, this.holds, (name) => this.#writer.isBusy(name));
    this.#writer = new RegisterWriter(this.#context, scope, options);
  }

  /** Returns the number of operations in flight and of keys whose outcome is still being resolved. */
  getLoad(): { readonly inFlight: number; readonly unresolved: number } {
    return { inFlight: this.#inFlight, unresolved: this.#writer.unresolvedCount };
  }

  /** A suspected replica is not awaited anyway. Once it returns, its earlier stall must not exempt it from C1. */
  onView(): void {
    const { views, stalledReplicas } = this.#context;
    for (const id of stalledReplicas) if (views.current()?.unreachable.has(id) === true) stalledReplicas.delete(id);
  }

  /** Wakes all waiting operations, which then finish as if their deadline had passed. */
  stop(): void {
    this.#context.timers.stop();
    this.#context.largeBodies.sleeper.stop();
  }

  async update(request: UpdateRequest): Promise<UpdateOutcome> {
    let lastChange = null as RegisterChange | null;
    const change: UpdateRequest['change'] = (state, ballot) => (lastChange = request.change(state, ballot));
    const outcome = await this.#holdBody(request, () => this.#admit(() => this.#writer.update({ ...request, change })));
    const isNoOp = outcome.kind === 'kept' && lastChange?.kind === 'keep' && lastChange.ignoresEarlierAttempt === true;
    // A successful write is counted later, once every replica has replied.
    if (outcome.kind !== 'written' && request.isIdempotent !== true && !isNoOp)
      this.#context.onWrite(outcome.kind === 'unknown' ? 'unknown' : 'not_applied');
    return outcome;
  }

  async stage(name: string, data: Buffer | BodySource, algorithm?: BodyAlgorithm): Promise<StageOutcome> {
    const outcome = await this.#admit(() => this.#stager.stage(name, data, algorithm));
    if (outcome.kind !== 'staged') this.#context.onWrite('not_applied');
    return outcome;
  }

  copyBody(request: CopyBodyRequest): Promise<StageOutcome> {
    const outcome = this.#admit(() => this.#stager.copy(request));
    const mayBeRecoded = this.#context.views.current()?.layout.code !== undefined && request.recode === undefined;
    if (!mayBeRecoded || request.source.body.size < getMinCodedBytes(this.#context.options.bodies)) return outcome;
    return outcome.then(async (first) => {
      const body = first.kind === 'staged' ? null : await this.#findRecoded(request.sourceName, request.source.body);
      if (body === null) return first;
      return await this.#admit(() => this.#stager.copy({ ...request, source: { ...request.source, body } }));
    });
  }

  discardBody(body: StagedBody): void {
    this.#stager.discard(body);
  }

  serialize<T>(name: string, work: (onConflict: () => Promise<void>) => Promise<T>): Promise<T> {
    return this.#writer.serialize(name, work);
  }

  get(request: GetRequest): Promise<GetOutcome> {
    const { name, wantBody, readsWhole, predictRange, copiesBody } = request;
    if (this.#inFlight >= this.#options.operationsMax) return Promise.resolve({ ...OVERLOADED, kind: 'unavailable' });
    this.#inFlight++;
    const deadline = createDeadline(this.#context);
    return new Promise((resolve) => {
      const done = (outcome: GetOutcome): void => {
        this.#inFlight--;
        resolve(outcome);
      };
      this.#read(name, { wantBody, readsWhole, predictRange, copiesBody }, deadline, done);
    });
  }

  /** Returns one page of a listing. See `Lister.list`. */
  list(request: ListRequest): Promise<ListOutcome> {
    return this.#lister.list(request, createDeadline(this.#context));
  }

  /**
   * Runs a write-back: a Paxos round that re-proposes the key's current value with a ballot higher than `minBallot`.
   * Resolves to true once a value, or its absence, is chosen. Never rejects.
   */
  writeBack(name: string, minBallot: Ballot): Promise<boolean> {
    return this.#writer.writeBack(name, minBallot);
  }

  /**
   * Runs a write-back and reports whether the key has a value. Fails if the round ran in a layout epoch other than
   * `epoch`.
   */
  async writeBackInEpoch(name: string, epoch: Epoch): Promise<'chosen' | 'absent' | 'failed'> {
    const settled = await this.settle(name, ZERO_BALLOT, false);
    if (settled?.epoch !== epoch) return 'failed';
    return settled.chosen === null ? 'absent' : 'chosen';
  }

  /**
   * Runs a write-back above `minBallot`, after which no lower ballot can be chosen. An empty quorum alone would not
   * rule that out, so the round then writes a tombstone (C4, C6).
   *
   * @returns Null if the round failed or found the record to be lost. Never rejects.
   */
  settle(name: string, minBallot: Ballot, writesTombstone = true): Promise<Settled | null> {
    return new Promise((resolve) => {
      const done = (outcome: QuorumWriteResult): void => {
        if (outcome.kind !== 'completed' || outcome.result.kind !== 'unchanged') resolve(null);
        else resolve({ epoch: outcome.round.view.layout.epoch, chosen: outcome.result.current });
      };
      this.#writer.runWriteBack(name, minBallot, createDeadline(this.#context), done, writesTombstone);
    });
  }

  #read(name: string, options: QuorumReadOptions, deadline: MonotonicMs, done: (outcome: GetOutcome) => void): void {
    const writeBack = (onDone: (outcome: QuorumWriteResult) => void): void => {
      this.#writer.runWriteBack(name, ZERO_BALLOT, deadline, onDone);
    };
    new QuorumRead(this.#context, name, options, deadline, writeBack, done).begin();
  }

  async #findRecoded(name: string, { bodyId, size, digest }: RecordBody): Promise<RecordBody | null> {
    const outcome = await this.get({ name, wantBody: false });
    const body = outcome.kind === 'found' ? outcome.record.body : null;
    const isSameData = body?.size === size && body.digest === digest && digest !== UNKNOWN_DIGEST;
    return isSameData && body.where === 'file' && body.bodyId !== bodyId ? body : null;
  }

  async #isBodyLost(name: string, bodyId: BodyId): Promise<boolean> {
    const outcome = await this.get({ name, wantBody: true });
    // A body with a lost chunk is still found, because its other chunks are readable.
    if (outcome.kind === 'found') return outcome.record.body.bodyId === bodyId;
    return outcome.kind === 'unavailable' && outcome.code === 'DHT_ERR_DATA_LOST';
  }

  /** Keeps a body from being swept until no further update can offer it. Each PREPARE resends a small copy. */
  #holdBody({ body, isIdempotent }: UpdateRequest, update: () => Promise<UpdateOutcome>): Promise<UpdateOutcome> {
    if (!body || (toPending(body).isInline && body.descriptor.size <= this.#options.bodies.inlineBytesMax))
      return update();
    const isFinal = ({ kind }: UpdateOutcome): boolean =>
      isIdempotent === true || kind === 'written' || kind === 'unknown';
    return this.holds.holdDuring(body.name, toPending(body), update, isFinal);
  }

  async #admit<T>(operation: () => Promise<T>): Promise<T | NotApplied> {
    if (this.#inFlight >= this.#options.operationsMax) return OVERLOADED;
    this.#inFlight++;
    try {
      return await operation();
    } finally {
      this.#inFlight--;
    }
  }
}
