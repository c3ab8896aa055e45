/**
 * Drives the Paxos state machine of one write (register/write-operation.ts) over the network. It sends each request to
 * all of the key's replicas, feeds their replies to the state machine, and retries with a higher ballot after a
 * randomized backoff. An update that another coordinator preempted first waits for its turn (write-scheduler.ts).
 *
 * A round proceeds as soon as it has a quorum, and replies from earlier rounds are ignored. Every RPC has a timeout, so
 * the write meets its deadline without a timer of its own.
 *
 * If a replica is still downloading a large body, the coordinator polls it and extends the deadline as long as it makes
 * progress. The write aborts if no replica has the body, or if the client disconnects before anything is proposed.
 *
 * If the rounds find too few shards of a coded body (C1), or a large fragment is late, the body is restaged, and the
 * same operation continues.
 *
 * If a replica that may lack space misses the chosen record, the others get a second ACCEPT that marks it as chosen.
 * The client does not wait for that. Source: protocol#writes, R2, R3, R9, R19.
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import { ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { survivesLoss, type FailureDomain } from '../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord, OpResult, RecordBody } from '../../common/domain/registers/stored-object.ts';
import { hasQuorum } from '../../common/domain/cluster/quorum.ts';
import { getNamePosition } from '../../common/domain/cluster/hasher.ts';
import { isWritable, NO_OVERLOAD, type ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicaSets, isRemoved, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { AcceptRequest, PrepareRequest, ReplyOf, StaleEpochReply } from '../../rpc/protocol/message.ts';
import type { WriteOrigin } from '../../storage/io/store.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { isMarked } from '../register/chosen-mark.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import type { WriteIntent } from '../register/proposal.ts';
import {
  WriteOperation,
  type FirstAttemptTime,
  type WriteResult,
  type WriteStep,
} from '../register/write-operation.ts';
import { DownloadProgress } from '../bodies/repair/download-progress.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import { createDeadline, getRemainingMs } from '../bodies/body-context.ts';
import { listWriteDomains, rankReplicas, isQuorumOutOfSpace } from '../bodies/write/write-replicas.ts';
import {
  takeBackoffDelayMs,
  isUnreachable,
  shortenDeadlineIfUnreachable,
  type OperationContext,
} from './operation-context.ts';
import { buildOutOfSpaceRejection, isReclaiming, parseOutOfSpace, type WriteRejection } from '../bodies/rejection.ts';
import type { PendingBody } from '../bodies/write/pending-body.ts';

/** The cluster view and the accepting replicas (`chosenBy`) of the final round, which are reported to the client. */
export interface FinalRound {
  readonly view: ClusterView;
  readonly sets: ReplicaSets;
  readonly position: Position;
  readonly chosenBy: readonly NodeId[];
  /** The body of the last record that this write built, if any. */
  readonly body: RecordBody | null;
}

export interface WriteTask {
  readonly name: string;
  readonly intent: WriteIntent;
  readonly body: PendingBody | null;
  readonly origin: WriteOrigin;
  /** @see UpdateRequest.hasPriority */
  readonly hasPriority?: boolean;
  readonly deadline: MonotonicMs;
  /** The earliest time at which the client may have sent the write to another node. Null without an idempotency key. */
  readonly firstSent: FirstAttemptTime | null;
  readonly isClientWaiting: IsClientWaiting;
  /** The replies to PREPARE are held back until this resolves, as if the network had delayed them. Must not reject. */
  readonly holdUntil?: Promise<unknown> | undefined;
  /** Awaited before retrying a round that a replica rejected for its ballot. Must not reject. */
  readonly onConflict: (() => Promise<void>) | null;
  /** Called when the key's owner reports that other nodes are taking turns. */
  readonly onContended: () => void;
  /** See `DomainWaitInput`. */
  readonly isBacklogged: () => boolean;
}

export type QuorumWriteResult =
  | { readonly kind: 'completed'; readonly result: WriteResult; readonly round: FinalRound }
  /**
   * The write timed out, the node has not joined a cluster, the body was lost, or the client disconnected before the
   * proposal. If `isProposed` is true, the write may still take effect.
   */
  | {
      readonly kind: 'aborted';
      readonly isProposed: boolean;
      readonly reason: 'no-quorum' | 'no-layout' | 'body-lost' | 'client-disconnected';
    }
  /** Too many replicas are out of space, or the body could not be restaged. Nothing was proposed. */
  | { readonly kind: 'rejected'; readonly rejection: WriteRejection };

interface Round {
  /** Whether no earlier round of this run sent an ACCEPT. */
  readonly isFirstProposal: boolean;
  readonly view: ClusterView;
  readonly sets: ReplicaSets;
  readonly position: Position;
  readonly ballot: Ballot;
  readonly startedAt: MonotonicMs;
  /** The hosts and zones whose loss the write should survive (C1). */
  readonly domains: readonly FailureDomain[];
  /**
   * Replicas with which the layout (cluster configuration) was exchanged. At most one exchange per replica and round.
   */
  layoutSentTo: NodeId[] | null;
  /** Replicas to which the request could not be sent. */
  unreachableReplicas: NodeId[] | null;
  /** Replicas whose ACCEPT failed. Hints are stored for them once the value is chosen. */
  missed: NodeId[] | null;
  /** Replicas whose ACCEPT waits until another replica has accepted. */
  deferred: readonly NodeId[];
  /** The round's ACCEPT, and the replicas that store its record, or soon will, but have not been sent the mark. */
  unmarked: { readonly request: AcceptRequest; readonly replicas: NodeId[] } | null;
  /** Whether a replica lacks the record, and may be unable to accept a write-back of it. */
  needsMark: boolean;
  /** Whether a replica has promised a higher ballot. */
  isPreempted: boolean;
  /** Whether a PREPARE that carried a fragment of a large body timed out. */
  hasLateFragment: boolean;
  isChosen: boolean;
  acceptsInFlight: number;
  ackCount: number;
  outOfSpaceReplicas: { readonly id: NodeId; readonly rejection: WriteRejection }[] | null;
}

/** A slow disk can take several call timeouts to sync a promise and then the record. */
const MAX_ACCEPT_ATTEMPTS = 3;
/** Together, the attempts outlast the backoff of a dial that failed just before the replica started. */
const REDIAL_WAIT_MS = 450;
const MAX_BACKLOG_WAIT_MS = 250;
/** A PREPARE with a large fragment gets more time instead of a second attempt, which would queue behind the first. */
const LARGE_PREPARE_TIMEOUT_FACTOR = 2;
/** A body of this many chunks may not fit on an ample volume, and its mark costs little by comparison. */
const HUGE_BODY_CHUNKS = 16;
const NO_REPLICAS: readonly NodeId[] = [];

export class QuorumWrite {
  readonly #context: OperationContext;
  readonly #name: string;
  readonly #body: PendingBody | null;
  #startedAt: MonotonicMs;
  #deadline: MonotonicMs;
  readonly #operation: WriteOperation;
  readonly #task: WriteTask;
  readonly #onComplete: (outcome: QuorumWriteResult) => void;
  #round: Round | null = null;
  /** Null until a replica reports the body missing. */
  #downloadProgress: DownloadProgress | null = null;
  #attempt = 0;
  /** Whether a round has found too few shards of the present body. */
  #wasShortOfShards = false;
  #isRestaging = false;
  #isDone = false;
  #isApplied = false;

  /** @param done - Called exactly once. */
  constructor(context: OperationContext, task: WriteTask, done: (outcome: QuorumWriteResult) => void) {
    this.#context = context;
    this.#name = task.name;
    this.#body = task.body;
    this.#startedAt = context.clock.monotonicNow();
    this.#deadline = task.deadline;
    this.#operation = new WriteOperation(task.intent, context.rules);
    this.#task = task;
    this.#onComplete = done;
  }

  /** Starts a round with a ballot above `conflictingBallot`. */
  begin(conflictingBallot: Ballot): void {
    if (this.#isDone) return;
    const { views, clock, ballots } = this.#context;
    const view = views.current();
    this.#round = null;
    if (view === null || getRemainingMs(this.#context, this.#deadline) === 0) {
      this.#finish({
        kind: 'aborted',
        isProposed: this.#operation.hasProposed,
        reason: view === null ? 'no-layout' : 'no-quorum',
      });
      return;
    }
    const isFirstProposal = !this.#operation.hasProposed;
    if (this.#abortIfClientDisconnected(isFirstProposal)) return;
    const { layout } = view;
    const position = getNamePosition(this.#name, layout.keyBits);
    const sets = findReplicaSets(layout, position);
    const hlc = Math.max(ballots.next(clock.wallNow(), conflictingBallot.hlc), this.#task.firstSent?.hlc ?? 0);
    const ballot = { epoch: layout.epoch, hlc, nodeId: view.self };
    const round: Round = {
      isFirstProposal,
      view,
      sets,
      position,
      ballot,
      startedAt: clock.monotonicNow(),
      domains: this.#protect(view, sets, position),
      layoutSentTo: null,
      unreachableReplicas: null,
      outOfSpaceReplicas: null,
      missed: null,
      deferred: NO_REPLICAS,
      unmarked: null,
      needsMark: false,
      isPreempted: false,
      hasLateFragment: false,
      isChosen: false,
      acceptsInFlight: 0,
      ackCount: 0,
    };
    this.#round = round;
    this.#attempt++;
    this.#operation.begin(ballot, sets, view.unreachable, this.#task.firstSent, (id) => isRemoved(layout, id));
    const { name, hasPriority = false } = this.#task;
    const { intent } = this.#operation;
    const body = this.#body?.isInline === true && this.#body.descriptor.size > 0 ? (this.#body.bytes ?? null) : null;
    const descriptor = intent.kind === 'update' && body !== null ? intent.body : null;
    const staged = descriptor && { bodyId: descriptor.bodyId, digest: descriptor.digest };
    // Without a body, a replica on an exhausted volume accepts this origin for longer than `frees-space`.
    const origin =
      hasPriority && staged === null && this.#task.origin === 'frees-space' ? 'replica' : this.#task.origin;
    const request: PrepareRequest = { kind: 'prepare', epoch: layout.epoch, name, ballot, origin, staged, body };
    const coded = intent.kind === 'update' && intent.body?.dataShards !== undefined ? intent.body : null;
    const sent = coded === null ? request : { ...request, codedBodyId: coded.bodyId };
    for (const id of rankReplicas(view, sets)) this.#prepare(round, id, sent);
  }

  /** Applies the rule for hosts and zones to the next round, and returns the domains that it covers. */
  #protect(view: ClusterView, sets: ReplicaSets, position: Position): readonly FailureDomain[] {
    if (this.#operation.intent.kind !== 'update') return [];
    const { rules, stalledReplicas } = this.#context;
    const body = this.#body;
    // Like its upload, a recode does not depend on departing replicas.
    const needed = body?.isRecode === true ? { ...sets, old: sets.new } : sets;
    const domains = listWriteDomains(view, needed, position, rules);
    this.#operation.protect({
      domains,
      skipsDomains: body?.skipsDomains === true,
      stalled: stalledReplicas,
      isBacklogged: this.#task.isBacklogged,
    });
    return domains;
  }

  /** Gives up on replicas that take twice as long as the quorum. The last write of a backlog waits for them again. */
  #limitWait(round: Round): void {
    const { clock, timers } = this.#context;
    const waitMs = elapsedMs(round.startedAt, clock.monotonicNow());
    timers.after(Math.min(waitMs, MAX_BACKLOG_WAIT_MS), () => {
      if (round === this.#round) this.#executeStep(round, this.#operation.onWaitExpired());
    });
  }

  /** Makes the status count a write that is acknowledged although it would not survive a domain, for any reason. */
  #reportIfUnprotected({ domains, ballot }: Round): void {
    const { chosenBy } = this.#operation;
    const hasAccepted = (id: NodeId): boolean => chosenBy.includes(id);
    const body = this.#body;
    // Otherwise, the promises have already shown enough shards.
    const required = body?.skipsDomains === true ? (body.descriptor.dataShards ?? 1) : 1;
    for (const domain of domains) {
      if (survivesLoss(domain, hasAccepted, required)) continue;
      for (const id of domain.outside)
        if (!hasAccepted(id)) this.#context.repair.onUnprotectedWrite(id, this.#name, ballot);
    }
  }

  #prepare(round: Round, id: NodeId, request: PrepareRequest): void {
    const target = toTarget(round.view.layout, id);
    const onFailure = (): void => {
      this.#executeStep(round, this.#operation.onPrepareFailure(id));
    };
    const { caller } = this.#context;
    const shards = this.#body?.shards;
    const slot = round.sets.slots?.get(id);
    const isLarge = (this.#body?.bytes?.length ?? 0) > this.#context.options.bodies.inlineBytesMax;
    const timeoutMs = this.#getCallTimeoutMs(isLarge ? LARGE_PREPARE_TIMEOUT_FACTOR : 1);
    const call =
      shards === undefined || slot === undefined
        ? caller.call<'prepare'>(target, request, timeoutMs)
        : shards.prepare(caller, target, slot, request, timeoutMs);
    void (this.#task.holdUntil?.then(() => call) ?? call).then((outcome) => {
      const reply = getReply(outcome);
      if (reply?.kind === 'prepare-reply') this.#context.stalledReplicas.delete(id);
      // The owner may reply after the round has ended.
      if (reply?.kind === 'prepare-reply' && reply.isContended) this.#task.onContended();
      if (round !== this.#round) return;
      if (reply?.kind === 'prepare-reply') {
        round.isPreempted ||= reply.state === 'rejected';
        this.#executeStep(round, this.#operation.onPrepareReply(id, reply));
      } else if (reply?.kind === 'stale-epoch')
        this.#onStaleEpoch(
          round,
          id,
          reply,
          () => {
            this.#prepare(round, id, request);
          },
          onFailure,
          () => undefined,
        );
      else {
        if (isUnreachable(outcome)) round.unreachableReplicas = [...(round.unreachableReplicas ?? []), id];
        round.hasLateFragment ||= isLarge && outcome.kind === 'no-reply';
        const rejection = parseOutOfSpace(reply);
        if (rejection !== null) round.outOfSpaceReplicas = [...(round.outOfSpaceReplicas ?? []), { id, rejection }];
        onFailure();
      }
    });
  }

  #accept(round: Round, id: NodeId, request: AcceptRequest, attempt = 1): void {
    const target = toTarget(round.view.layout, id);
    const onFailure = (): void => {
      this.#executeStep(round, this.#operation.onAcceptFailure(id));
    };
    round.acceptsInFlight++;
    void this.#context.caller.call<'accept'>(target, request, this.#getCallTimeoutMs()).then((outcome) => {
      const reply = getReply(outcome);
      if (
        (outcome.kind === 'no-reply' || outcome.kind === 'not-sent') &&
        this.#shouldResendAccept(round, id, attempt)
      ) {
        // The ACCEPT stays in flight during the wait, so that the write is not counted both before and after it.
        const resend = (): void => {
          round.acceptsInFlight--;
          this.#accept(round, id, request, attempt + 1);
        };
        if (outcome.kind === 'no-reply') resend();
        else this.#context.timers.after(REDIAL_WAIT_MS, resend);
        return;
      }
      round.acceptsInFlight--;
      if (reply?.kind === 'accept-reply' && reply.state === 'accepted') round.ackCount++;
      if (round.isChosen) this.#recordWriteMetric(round);
      if (reply?.kind === 'accept-reply' && reply.state === 'body-missing') this.#onBodyMissing(round, id);
      const willStoreValue =
        reply?.kind === 'accept-reply' && (reply.state === 'accepted' || reply.state === 'body-downloading');
      if (willStoreValue) round.unmarked?.replicas.push(id);
      round.needsMark ||= this.#mayStayBehind(round, id, request.record, reply);
      this.#markIfNeeded(round);
      // A replica in a different epoch may still be retried in this round, so it gets no hint yet.
      if (!willStoreValue && (reply?.kind !== 'stale-epoch' || round !== this.#round)) this.#hintMissedWrite(round, id);
      if (round !== this.#round) return;
      if (reply?.kind === 'accept-reply') {
        round.isPreempted ||= reply.state === 'rejected';
        if (reply.state === 'accepted') this.#sendDeferred(round, request);
        if (reply.state === 'body-downloading')
          this.#onDownloading(
            round,
            id,
            reply.downloadedBytes,
            () => {
              this.#accept(round, id, request);
            },
            onFailure,
          );
        else this.#executeStep(round, this.#operation.onAcceptReply(id, reply.state, reply.promised));
      } else if (reply?.kind === 'stale-epoch')
        this.#onStaleEpoch(
          round,
          id,
          reply,
          () => {
            this.#accept(round, id, request);
          },
          onFailure,
          () => {
            this.#hintMissedWrite(round, id);
          },
        );
      else onFailure();
    });
  }

  #sendDeferred(round: Round, request: AcceptRequest): void {
    const { deferred } = round;
    round.deferred = NO_REPLICAS;
    for (const id of deferred) this.#accept(round, id, request);
  }

  /** Whether the reply to an ACCEPT leaves the replica without a record that it may have no space for later. */
  #mayStayBehind(round: Round, id: NodeId, record: ObjectRecord, reply: ReplyOf<'accept'> | null): boolean {
    const state = reply?.kind === 'accept-reply' ? reply.state : null;
    if (state === 'accepted') return false;
    const { views, options } = this.#context;
    const { full, low } = (views.current() ?? round.view).overload;
    if (full.has(id) || state === 'body-missing' || parseOutOfSpace(reply) !== null) return true;
    // Contention and a lagging upload are normal in a healthy cluster. If the download fails, repair writes it back.
    if (state === 'rejected' || reply?.kind === 'stale-epoch') return false;
    if (state === 'body-downloading') return this.#operation.intent.kind === 'identity';
    return getBodySize(record) >= (low.has(id) ? 1 : HUGE_BODY_CHUNKS * options.bodies.chunkBytes);
  }

  /** A mark that is lost or rejected is not repeated, because the repair of the replica that is behind sets it too. */
  #markIfNeeded({ view, isChosen, needsMark, unmarked }: Round): void {
    const ballot = isChosen && needsMark ? this.#operation.chosenMark : null;
    if (ballot === null || unmarked === null) return;
    const { caller, options } = this.#context;
    for (const id of new Set(unmarked.replicas.splice(0)))
      void caller.call<'accept'>(toTarget(view.layout, id), { ...unmarked.request, ballot }, options.callTimeoutMs);
  }

  /** An unanswered or unsent ACCEPT is repeated if a host or zone depends on it (C1), until the replica is given up. */
  #shouldResendAccept(round: Round, id: NodeId, attempt: number): boolean {
    const { views, stalledReplicas } = this.#context;
    if (round !== this.#round || !this.#operation.needsAcceptFrom(id)) return false;
    if (views.current()?.unreachable.has(id) === true) return false;
    if (attempt === MAX_ACCEPT_ATTEMPTS) stalledReplicas.add(id);
    return !stalledReplicas.has(id) && getRemainingMs(this.#context, this.#deadline) > 0;
  }

  #executeStep(round: Round, step: WriteStep): void {
    switch (step.kind) {
      case 'wait':
        if (this.#operation.waitsBriefly) this.#limitWait(round);
        return;
      case 'accept': {
        if (this.#abortIfClientDisconnected(round.isFirstProposal)) return;
        this.#body?.settle();
        const { epoch } = round.view.layout;
        const request: AcceptRequest = {
          kind: 'accept',
          epoch,
          name: this.#name,
          ballot: this.#operation.acceptBallot,
          record: step.record,
          holders: this.#listHolders(step.record, step.holders),
          freesSpace: this.#task.origin === 'frees-space',
        };
        round.unmarked = { request, replicas: [] };
        round.deferred = listDeferredReplicas(round, request, this.#operation);
        for (const id of rankReplicas(round.view, round.sets))
          if (!round.deferred.includes(id)) this.#accept(round, id, request);
        return;
      }
      case 'fetch-history':
        this.#fetchHistories(round);
        return;
      case 'retry':
        // An upload, unlike a round, can wait for a slow link or disk, so it includes the late replicas.
        if (round.hasLateFragment) void this.#restage([]);
        else this.#retry(round, step.conflictingBallot);
        return;
      case 'too-few-shards':
        // Restaging rewrites the body, so a lost message or a shard that is just being synced gets a second chance.
        if (round.hasLateFragment) void this.#restage([]);
        else if (this.#wasShortOfShards) void this.#restage(step.unresponsive);
        else this.#retry(round, round.ballot);
        this.#wasShortOfShards = true;
        return;
      case 'finished': {
        const { view, sets, position } = round;
        const { intent, chosenBy, proposedBody } = this.#operation;
        round.isChosen = true;
        this.#isApplied = intent.kind === 'update' && intent.opId !== null && step.result.kind === 'applied';
        this.#context.retries.recordSuccess();
        this.#recordWriteMetric(round);
        this.#markIfNeeded(round);
        for (const id of round.missed ?? []) this.#hintMissedWrite(round, id);
        if (step.result.kind === 'applied') this.#reportIfUnprotected(round);
        this.#finish({
          kind: 'completed',
          result: step.result,
          round: { view, sets, position, chosenBy, body: proposedBody },
        });
        return;
      }
      default:
        assertNever(step);
    }
  }

  #retry(round: Round, conflictingBallot: Ballot): void {
    this.#round = null;
    const rejection = this.#operation.hasProposed ? null : findOutOfSpaceRejection(round, this.#task.origin);
    if (rejection !== null) {
      this.#finish({ kind: 'rejected', rejection });
      return;
    }
    if (round.unreachableReplicas !== null && !this.#operation.hasProposed) {
      this.#deadline = shortenDeadlineIfUnreachable(
        this.#context,
        round.unreachableReplicas,
        round.sets,
        this.#startedAt,
        this.#deadline,
      );
    }
    const { kind } = this.#operation.intent;
    // Write-backs take no turns, and every replica of a coded range may need its own (C4, C6).
    const isCrowded = round.isPreempted && kind === 'identity' && round.view.layout.code !== undefined;
    const rivalCount = isCrowded ? Math.max(1, round.sets.all.length - 1) : 1;
    const backOff = (): void => {
      const delayMs = Math.min(
        takeBackoffDelayMs(this.#context, this.#attempt, kind, rivalCount),
        getRemainingMs(this.#context, this.#deadline),
      );
      this.#context.timers.after(delayMs, () => this.begin(conflictingBallot));
    };
    if (round.isPreempted && this.#task.onConflict !== null) void this.#task.onConflict().then(backOff);
    else backOff();
  }

  /** The copy has its own progress timeouts, and the rounds that follow get a new deadline. */
  async #restage(unresponsive: readonly NodeId[]): Promise<void> {
    const body = this.#body as PendingBody;
    const isProposed = this.#operation.hasProposed;
    this.#round = null;
    this.#isRestaging = true;
    const rejection = await body.restage(unresponsive, isProposed);
    this.#isRestaging = false;
    if (rejection !== null) {
      this.#finish(isProposed ? { kind: 'aborted', isProposed, reason: 'no-quorum' } : { kind: 'rejected', rejection });
      return;
    }
    this.#operation.replaceBody(body.descriptor, body.skipsShardCount);
    this.#downloadProgress = null;
    this.#attempt = 0;
    this.#wasShortOfShards = false;
    this.#startedAt = this.#context.clock.monotonicNow();
    this.#deadline = createDeadline(this.#context);
    this.begin(ZERO_BALLOT);
  }

  /**
   * Collects the key's history of applied operation IDs, which shows whether a retried write already took effect. Waits
   * for a quorum, or for fewer replicas if the rest fail.
   */
  #fetchHistories(round: Round): void {
    const { all } = round.sets;
    const responders = new JointQuorum(round.sets);
    const histories: (readonly OpResult[])[] = [];
    let pendingReplyCount = all.length;
    for (const id of all) {
      const target = toTarget(round.view.layout, id);
      void this.#context.caller
        .call<'history'>(target, { kind: 'history', name: this.#name }, this.#getCallTimeoutMs())
        .then((outcome) => {
          pendingReplyCount--;
          if (outcome.kind === 'reply' && outcome.reply.kind === 'history-reply') {
            histories.push(outcome.reply.ops);
            responders.recordVote(id);
          }
          if (round === this.#round && (responders.isReached || pendingReplyCount === 0))
            this.#executeStep(round, this.#operation.onHistories(histories));
        });
    }
  }

  /**
   * Lists the nodes that hold the record's body: those that staged this run's upload, and those reported in this round.
   */
  #listHolders(record: ObjectRecord, reportedHolders: readonly NodeId[]): readonly NodeId[] {
    const { intent } = this.#operation;
    const isBodyFromThisWrite =
      intent.kind === 'update' && record.kind === 'object' && record.body.bodyId === intent.body?.bodyId;
    if (!isBodyFromThisWrite || this.#body === null) return reportedHolders;
    return [...this.#body.holders, ...reportedHolders];
  }

  /** Stores a hint that the replica missed this write, or defers that until the value is chosen. */
  #hintMissedWrite(round: Round, id: NodeId): void {
    const ballot = (round.needsMark ? this.#operation.chosenMark : null) ?? this.#operation.acceptBallot;
    if (round.isChosen) this.#context.repair.onMissedWrite(id, this.#name, ballot, 'write');
    else round.missed = [...(round.missed ?? []), id];
  }

  /** Updates the write metric once every ACCEPT has completed, which is usually after the client has its response. */
  #recordWriteMetric(round: Round): void {
    if (round.acceptsInFlight > 0 || !this.#isApplied) return;
    this.#context.onWrite(round.ackCount === round.sets.all.length ? 'full' : 'quorum');
  }

  /** Runs even after the round has ended, because a late reply may show that no replica has the body. */
  #onBodyMissing(round: Round, id: NodeId): void {
    this.#downloadProgress ??= new DownloadProgress(this.#context.options.bodies.progressTimeoutMs);
    this.#downloadProgress.onMissing(id);
    this.#abortIfBodyLost(round);
  }

  /** Polls a replica that is downloading the body. The replica delays each reply, so this is not a busy loop. */
  #onDownloading(round: Round, id: NodeId, downloadedBytes: number, resend: () => void, onFailure: () => void): void {
    const { clock, timers, options } = this.#context;
    const now = clock.monotonicNow();
    this.#downloadProgress ??= new DownloadProgress(options.bodies.progressTimeoutMs);
    const state = this.#downloadProgress.onDownloading(id, downloadedBytes, now);
    this.#abortIfBodyLost(round);
    if (round !== this.#round) return;
    if (state === 'stalled') {
      onFailure();
      return;
    }
    const extendedDeadline = plusMs(now, options.bodies.progressTimeoutMs);
    if (state === 'progress' && extendedDeadline > this.#deadline) this.#deadline = extendedDeadline;
    timers.after(options.backOffMinMs, () => {
      if (round === this.#round) resend();
    });
  }

  /** Aborts the run if no replica can get its body. Each has also asked the previous replicas that staged it. */
  #abortIfBodyLost(round: Round): void {
    if (this.#isDone || this.#isRestaging || this.#body === null || this.#body.isInline) return;
    const replicas = round.sets.all.filter((id) => !isRemoved(round.view.layout, id));
    if (this.#downloadProgress?.isMissingOnAll(replicas) === true)
      this.#finish({ kind: 'aborted', isProposed: this.#operation.hasProposed, reason: 'body-lost' });
  }

  /**
   * Aborts if the client disconnected before any ACCEPT was sent. The client may have issued a newer write through
   * another node, and this write must not overwrite it.
   */
  #abortIfClientDisconnected(isFirstProposal: boolean): boolean {
    if (!isFirstProposal || this.#task.isClientWaiting()) return false;
    this.#finish({ kind: 'aborted', isProposed: false, reason: 'client-disconnected' });
    return true;
  }

  #finish(outcome: QuorumWriteResult): void {
    this.#body?.settle();
    this.#isDone = true;
    this.#round = null;
    this.#onComplete(outcome);
  }

  /** Handles a `stale-epoch` reply. Calls `onNotResent` if the request will not be resent in this round. */
  #onStaleEpoch(
    round: Round,
    id: NodeId,
    reply: StaleEpochReply,
    resend: () => void,
    onFailure: () => void,
    onNotResent: () => void,
  ): void {
    const { layout } = round.view;
    if (round.layoutSentTo?.includes(id) === true) {
      onNotResent();
      onFailure();
      return;
    }
    round.layoutSentTo = [...(round.layoutSentTo ?? []), id];
    const target = toTarget(layout, id);
    void exchangeLayouts(this.#context, layout.epoch, target, reply).then((outcome) => {
      if (outcome !== 'peer-updated' || round !== this.#round) onNotResent();
      if (round !== this.#round) return;
      if (outcome === 'superseded') this.begin(round.ballot);
      else if (outcome === 'peer-updated') resend();
      else onFailure();
    });
  }

  #getCallTimeoutMs(factor = 1): number {
    const timeoutMs = factor * this.#context.options.callTimeoutMs;
    return Math.max(1, Math.min(timeoutMs, getRemainingMs(this.#context, this.#deadline)));
  }
}

/**
 * Returns the replicas that accept only after another one has, because a replica without space leaves no vote to spare.
 * No read could choose or ignore a record that they had accepted in vain (R19). These are all replicas that are ready
 * to accept if they are no quorum, and otherwise this node, in case a peer crashes during the round.
 */
function listDeferredReplicas({ view, sets }: Round, request: AcceptRequest, write: WriteOperation): readonly NodeId[] {
  const { promisedBy } = write;
  // Without a mark, a replica that lacks the body is merely lagging.
  const lacksBody = (id: NodeId): boolean =>
    write.hasFoundMark && getBodySize(request.record) > 0 && promisedBy.includes(id) && !request.holders.includes(id);
  if (isMarked(request.ballot) || !sets.all.some((id) => view.overload.full.has(id) || lacksBody(id)))
    return NO_REPLICAS;
  const isHealthy = (id: NodeId): boolean => isWritable(view, id) && !lacksBody(id);
  const isReady = (id: NodeId): boolean => isHealthy(id) && (id === view.self || promisedBy.includes(id));
  if (!hasQuorum(sets, isReady)) return sets.all.filter(isReady);
  return hasQuorum(sets, (id) => id !== view.self && isHealthy(id)) ? NO_REPLICAS : [view.self];
}

function getBodySize(record: ObjectRecord): number {
  return record.kind === 'object' ? record.body.size : 0;
}

/** Returns a rejection if so many replicas are out of space that retrying cannot help. */
function findOutOfSpaceRejection(
  { view, sets, outOfSpaceReplicas }: Round,
  origin: WriteOrigin,
): WriteRejection | null {
  const first = outOfSpaceReplicas?.find(({ rejection }) => isReclaiming(rejection)) ?? outOfSpaceReplicas?.[0];
  const ids = outOfSpaceReplicas?.map(({ id }) => id) ?? [];
  // Nodes that report a full disk still accept writes that free space, so only actual rejections count against those.
  const known = origin === 'frees-space' ? { ...view, overload: NO_OVERLOAD } : view;
  if (first === undefined || !isQuorumOutOfSpace(known, sets, ids)) return null;
  const name = findMember(view.layout, first.id)?.name ?? first.id;
  return buildOutOfSpaceRejection(name, first.rejection, origin === 'frees-space');
}
