/**
 * Runs one linearizable read. It requests the record and inline body from one replica (this node if possible), and only
 * the accepted Paxos ballot from enough other replicas to form a quorum. If the ballots match (the decision is
 * 'agreed'), the read completes in one round trip.
 *
 * If the ballots differ ('split'), or a replica fails or exceeds `readHedgeDelayMs`, the remaining replicas are
 * queried. If they still disagree after another `readHedgeDelayMs`, a write-back re-proposes the highest value in a
 * full Paxos round. Without a quorum, the read backs off and restarts.
 *
 * A body that did not arrive with the record is looked up on the replicas (body-lookup.ts), and the first calls for its
 * shards may travel with the ballots (shard-prefetch.ts). If no replica has the body, the read restarts, and fails once
 * the same body has repeatedly been missing on every replica.
 * Source: protocol#reads, R8.
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { ByteRange, GetOutcome, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { ReadReply, ReadRequest, StaleEpochReply } from '../../rpc/protocol/message.ts';
import type { Timer } from '../../common/ports/clock.ts';
import { CorruptCopies, type CopyReport } from '../register/corrupt-copies.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import { ReadTally, type AcceptedValue } from '../register/read-decision.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { isLostRecord, RECORD_LOST, RECORD_UNAVAILABLE } from '../../common/domain/registers/lost-record.ts';
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { findReplicasOfName, isRemoved, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { matchesBody } from '../bodies/read/small-body-source.ts';
import { locateBody, toLocatedBody, type LocatedBody } from '../bodies/read/body-lookup.ts';
import { createFragments } from '../bodies/read/body-fragments.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import { getRemainingMs } from '../bodies/body-context.ts';
import { rankReplicas } from '../bodies/write/write-replicas.ts';
import {
  takeBackoffDelayMs,
  shortenDeadline,
  isUnreachable,
  shortenDeadlineIfUnreachable,
  type OperationContext,
} from './operation-context.ts';
import type { QuorumWriteResult } from './quorum-write.ts';
import { createShardPrefetch, type ShardPrefetch } from '../bodies/read/shard-prefetch.ts';

export interface QuorumReadOptions {
  readonly wantBody: boolean;
  /** See `GetRequest`. */
  readonly readsWhole?: boolean | undefined;
  readonly predictRange?: GetRequest['predictRange'];
  readonly copiesBody?: boolean | undefined;
  /**
   * Does not wait for a replica that is down. Returns a `corruptCopy` at once, and also a record that too few shards
   * remain to write back, although it may not be chosen.
   */
  readonly stopsAtCorruption?: boolean | undefined;
}

interface Round {
  readonly view: ClusterView;
  readonly sets: ReplicaSets;
  readonly tally: ReadTally;
  readonly corruptCopies: CorruptCopies;
  /** The replica from which the body was requested. */
  readonly bodyReplicaId: NodeId | null;
  bodyReply: ReadReply | null;
  readonly prefetch: ShardPrefetch | null;
  /** The replicas whose ballot is expected with their shard. */
  readonly shardVoters: NodeId[];
  unqueriedReplicas: readonly NodeId[];
  readsInFlight: number;
  /** Ballot-only replies not yet matched to a record. */
  readonly ballotReplies: { readonly id: NodeId; readonly accepted: Ballot }[];
  pendingReplyCount: number;
  isBodyPending: boolean;
  layoutSentTo: NodeId[] | null;
  /** The accepted ballot that each replica reported. */
  readonly replies: { readonly id: NodeId; readonly accepted: Ballot }[];
  /** Replicas to which the request could not be sent. */
  unreachableReplicas: NodeId[] | null;
  hedgeTimer: Timer | null;
  /** Set when the hedge delay expires, so the read proceeds with the replies that it has. */
  isHedgeDelayExpired: boolean;
  /** Replicas that replied that they lack the body. */
  readonly bodyMisses: NodeId[];
}

/** One such round may have raced with an overwrite. More allow for a transient disk error. */
const MAX_ROUNDS_WITHOUT_BODY = 3;
const NO_HOLDERS: readonly NodeId[] = [];

export class QuorumRead {
  readonly #context: OperationContext;
  readonly #name: string;
  readonly #wantBody: boolean;
  readonly #predictRange: (size: number, record?: LiveRecord) => ByteRange | null;
  readonly #copiesBody: boolean;
  readonly #stopsAtCorruption: boolean;
  readonly #startedAt: MonotonicMs;
  #deadline: MonotonicMs;
  readonly #writeBack: (done: (outcome: QuorumWriteResult) => void) => void;
  readonly #onComplete: (outcome: GetOutcome) => void;
  #round: Round | null = null;
  #attempt = 0;
  #timeoutDetail = 'too few replicas replied before the deadline';
  /** The last body that was missing on every replica, and in how many rounds. */
  #missingBody: { readonly bodyId: BodyId; readonly rounds: number } | null = null;

  /**
   * @param writeBack - Queues a write-back for this key.
   * @param done - Called exactly once.
   */
  constructor(
    context: OperationContext,
    name: string,
    { wantBody, readsWhole = false, predictRange, copiesBody = false, stopsAtCorruption = false }: QuorumReadOptions,
    deadline: MonotonicMs,
    writeBack: (done: (outcome: QuorumWriteResult) => void) => void,
    done: (outcome: GetOutcome) => void,
  ) {
    this.#context = context;
    this.#name = name;
    this.#wantBody = wantBody;
    this.#predictRange = readsWhole ? (length) => ({ offset: 0, length }) : (predictRange ?? (() => null));
    this.#copiesBody = copiesBody;
    this.#stopsAtCorruption = stopsAtCorruption;
    this.#startedAt = context.clock.monotonicNow();
    this.#deadline = deadline;
    this.#writeBack = writeBack;
    this.#onComplete = done;
  }

  begin(): void {
    const view = this.#context.views.current();
    this.#round = null;
    if (view === null || getRemainingMs(this.#context, this.#deadline) === 0) {
      this.#onComplete(
        view === null
          ? { kind: 'unavailable', code: 'DHT_ERR_NOT_READY', detail: 'this node has not joined a cluster yet' }
          : { kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM', detail: this.#timeoutDetail },
      );
      return;
    }
    const { layout } = view;
    const sets = findReplicasOfName(layout, this.#name);
    const queriesAll = sets.isMoving || this.#attempt > 0;
    const prefetch =
      this.#wantBody && !queriesAll
        ? createShardPrefetch(this.#context, view, this.#name, sets, this.#predictRange)
        : null;
    const holders = prefetch?.holders ?? NO_HOLDERS;
    const order = this.#rankReplicas(view, sets, holders);
    const quorum = queriesAll ? order.length : Math.max(majoritySize(order.length), holders.length);
    const bodyReplicaId = this.#wantBody || this.#copiesBody ? (order[0] ?? null) : null;
    const round: Round = {
      view,
      sets,
      tally: new ReadTally(sets, this.#context.rules),
      corruptCopies: new CorruptCopies(sets, this.#context.rules, (id) => isRemoved(layout, id)),
      bodyReplicaId,
      bodyReply: null,
      prefetch,
      shardVoters: holders.slice(1),
      unqueriedReplicas: order.slice(quorum),
      readsInFlight: 0,
      ballotReplies: [],
      pendingReplyCount: quorum,
      isBodyPending: bodyReplicaId !== null,
      layoutSentTo: null,
      replies: [],
      unreachableReplicas: null,
      hedgeTimer: null,
      isHedgeDelayExpired: false,
      bodyMisses: [],
    };
    this.#round = round;
    this.#attempt++;
    this.#query(round, order.slice(0, quorum));
  }

  #query(round: Round, replicas: readonly NodeId[]): void {
    const isFastPath = round.unqueriedReplicas.length > 0;
    replicas.forEach((id, i) => {
      if (round.shardVoters.includes(id)) return;
      if (i === 0 || !isFastPath || !this.#context.acceptedBallots.canQuery(id))
        this.#requestRecord(round, id, id === round.bodyReplicaId && i === 0);
      else this.#requestBallot(round, id);
    });
    round.prefetch?.start(this.#getCallTimeoutMs(), (id, accepted) => {
      const index = round.shardVoters.indexOf(id);
      if (round !== this.#round || index < 0) return;
      round.shardVoters.splice(index, 1);
      if (accepted === null) this.#requestBallot(round, id);
      else this.#addBallot(round, id, accepted);
    });
    if (isFastPath) this.#startHedgeTimer(round);
  }

  #getCallTimeoutMs(): number {
    return Math.max(1, Math.min(this.#context.options.callTimeoutMs, getRemainingMs(this.#context, this.#deadline)));
  }

  /** Orders the replicas: `holders`, this node, healthy ones from a random offset, slow, then unreachable ones. */
  #rankReplicas(view: ClusterView, sets: ReplicaSets, holders: readonly NodeId[]): readonly NodeId[] {
    const order = rankReplicas(view, sets);
    const ranked = holders.slice();
    const healthy: NodeId[] = [];
    const degraded: NodeId[] = [];
    const slow = this.#context.latencies.listSlow();
    for (const id of order) {
      if (holders.includes(id)) continue;
      if (view.unreachable.has(id) || view.overload.slow.has(id)) degraded.push(id);
      else if (id === view.self) ranked.push(id);
      else if (slow.has(id)) degraded.unshift(id);
      else healthy.push(id);
    }
    const first = healthy.length > 1 ? this.#context.random.intBelow(healthy.length) : 0;
    for (let i = 0; i < healthy.length; i++) ranked.push(healthy[(first + i) % healthy.length] as NodeId);
    for (const id of degraded) ranked.push(id);
    return ranked;
  }

  #queryRemaining(round: Round, wantsRecords = true): void {
    const { unqueriedReplicas: unqueried } = round;
    round.unqueriedReplicas = [];
    round.pendingReplyCount += unqueried.length;
    for (const id of unqueried) {
      if (wantsRecords) this.#requestRecord(round, id, false);
      else this.#requestBallot(round, id);
    }
  }

  /** Requests only the accepted ballot. The record comes from the first replica. */
  #requestBallot(round: Round, id: NodeId): void {
    const { layout } = round.view;
    const key = objectKey(this.#name, layout.keyBits);
    this.#context.acceptedBallots.query(toTarget(layout, id), layout.epoch, key, (accepted) => {
      if (round !== this.#round) return;
      if (accepted === null) this.#requestRecord(round, id, false);
      else this.#addBallot(round, id, accepted);
    });
  }

  #addBallot(round: Round, id: NodeId, accepted: Ballot): void {
    round.ballotReplies.push({ id, accepted });
    this.#matchBallots(round);
  }

  /**
   * Counts ballot-only replies that match the highest known record, and requests the full record from replicas that
   * differ. Replies are held until the first record arrives.
   */
  #matchBallots(round: Round): void {
    const pendingReplies = round.ballotReplies.splice(0);
    for (const { id, accepted } of pendingReplies) {
      if (round !== this.#round) return;
      const { highest } = round.tally;
      if (isZeroBallot(accepted)) this.#recordReply(round, id, null);
      else if (highest !== null && equalBallots(highest.ballot, accepted)) this.#recordReply(round, id, highest);
      else if (round.replies.length > 0 || round.readsInFlight === 0) this.#requestRecord(round, id, false);
      else round.ballotReplies.push({ id, accepted });
    }
  }

  #requestRecord(round: Round, id: NodeId, wantBody: boolean): void {
    round.readsInFlight++;
    const request: ReadRequest = { kind: 'read', epoch: round.view.layout.epoch, name: this.#name, wantBody };
    const target = toTarget(round.view.layout, id);
    void this.#context.caller.call<'read'>(target, request, this.#getCallTimeoutMs()).then((outcome) => {
      const reply = getReply(outcome);
      if (round !== this.#round) return;
      round.readsInFlight--;
      if (reply?.kind === 'stale-epoch') {
        this.#onStaleEpoch(round, id, reply, () => {
          this.#requestRecord(round, id, wantBody);
        });
        return;
      }
      if (isUnreachable(outcome)) round.unreachableReplicas = [...(round.unreachableReplicas ?? []), id];
      if (reply?.kind === 'fault' && reply.code === 'DHT_ERR_DATA_DAMAGED')
        this.#timeoutDetail = 'too few replicas replied, and one has a damaged index or record; run "dht status"';
      if (id === round.bodyReplicaId) {
        round.isBodyPending = false;
        round.bodyReply = reply?.kind === 'read-reply' ? reply : null;
      }
      this.#recordReply(round, id, reply?.kind === 'read-reply' ? reply.accepted : 'failed');
    });
  }

  #recordReply(round: Round, id: NodeId, reported: CopyReport['accepted']): void {
    round.pendingReplyCount--;
    if (reported !== 'failed') round.replies.push({ id, accepted: reported?.ballot ?? ZERO_BALLOT });
    for (const { nodeId, accepted } of round.corruptCopies.add(id, reported)) {
      // Once a quorum of readable copies has replied, a higher corrupt one was never chosen.
      const isLost = accepted !== 'failed' && isLostRecord(accepted?.record);
      if (isLost && round.corruptCopies.hasFoundLoss && round.tally.decision !== 'wait') break;
      if (accepted === 'failed') round.tally.fail(nodeId);
      else round.tally.add(nodeId, accepted);
    }
    this.#evaluate(round);
    this.#matchBallots(round);
  }

  #evaluate(round: Round): void {
    const { tally } = round;
    const { decision, highest } = tally;
    // An error needs no write-back, which would replace the corrupt copies.
    if (decision === 'split' && round.corruptCopies.hasFoundLoss && isLostRecord(highest?.record))
      return this.#deliver(round, highest, []);
    if (
      decision !== 'agreed' &&
      round.unqueriedReplicas.length > 0 &&
      (round.pendingReplyCount === 0 || decision === 'split')
    ) {
      this.#queryRemaining(round);
      return;
    }
    switch (decision) {
      case 'wait':
        return;
      case 'impossible':
        if (this.#stopsAtCorruption && this.#reportCorruption(round)) return;
        if (round.unreachableReplicas !== null)
          this.#deadline = shortenDeadlineIfUnreachable(
            this.#context,
            round.unreachableReplicas,
            round.sets,
            this.#startedAt,
            this.#deadline,
          );
        this.#retry(round);
        return;
      case 'split':
        if (round.pendingReplyCount > 0 && !round.isHedgeDelayExpired) this.#startHedgeTimer(round);
        else this.#resolveByWriteBack(round);
        return;
      case 'agreed':
        if (this.#needsBody(tally.highest) && round.isBodyPending && !round.isHedgeDelayExpired)
          this.#startHedgeTimer(round);
        else {
          this.#hintStaleReplicas(round, tally.highest);
          this.#deliver(round, tally.highest, tally.holders);
        }
        return;
      default:
        assertNever(decision);
    }
  }

  /** Completes the read if a quorum has replied, the other replicas are down, and the newest record is corrupt. */
  #reportCorruption(round: Round): boolean {
    const { view, sets, replies, unreachableReplicas, corruptCopies } = round;
    const corruptCopy = corruptCopies.unavailable;
    const silent = sets.all.filter((id) => !replies.some((reply) => reply.id === id));
    const isDown = (id: NodeId): boolean => view.unreachable.has(id) || unreachableReplicas?.includes(id) === true;
    if (corruptCopy === null || !silent.every(isDown) || new JointQuorum(sets).isImpossible(new Set(silent)))
      return false;
    this.#endRound(round);
    this.#onComplete({ kind: 'unavailable', ...RECORD_UNAVAILABLE, corruptCopy });
    return true;
  }

  /** Stores hints for replicas that reported a ballot below the chosen one. */
  #hintStaleReplicas(round: Round, highest: AcceptedValue | null): void {
    if (highest === null) return;
    for (const { id, accepted } of round.replies) {
      if (compareBallots(accepted, highest.ballot) < 0)
        this.#context.repair.onMissedWrite(id, this.#name, highest.ballot, 'read');
    }
  }

  #needsBody(value: AcceptedValue | null): boolean {
    const record = value?.record;
    return this.#wantBody && record?.kind === 'object' && record.body.size > 0 && this.#travelsWithRecord(record);
  }

  #travelsWithRecord({ body }: LiveRecord): boolean {
    return body.where === 'inline' && body.size <= this.#context.options.bodies.inlineBytesMax;
  }

  /**
   * Queries the remaining replicas after `readHedgeDelayMs`. After a second delay, proceeds with the replies received.
   */
  #startHedgeTimer(round: Round): void {
    round.hedgeTimer ??= this.#context.timers.after(this.#context.options.readHedgeDelayMs, () => {
      round.hedgeTimer = null;
      if (round !== this.#round) return;
      if (round.unqueriedReplicas.length > 0) {
        // Replies that carry shards, or queue behind them, are often this late, so their substitute should be cheap.
        this.#queryRemaining(round, round.prefetch === null || round.tally.highest === null);
        this.#startHedgeTimer(round);
        return;
      }
      // A ballot is in memory, so a slow disk must not withhold it.
      for (const id of round.shardVoters.splice(0)) this.#requestBallot(round, id);
      round.isHedgeDelayExpired = true;
      this.#evaluate(round);
    });
  }

  #endRound(round: Round): void {
    round.hedgeTimer?.cancel();
    round.prefetch?.releaseBudget();
    this.#round = null;
  }

  #retry(round: Round): void {
    this.#endRound(round);
    const delayMs = Math.min(
      takeBackoffDelayMs(this.#context, this.#attempt, 'get'),
      getRemainingMs(this.#context, this.#deadline),
    );
    this.#context.timers.after(delayMs, () => {
      this.begin();
    });
  }

  #resolveByWriteBack(round: Round): void {
    this.#endRound(round);
    const { highest, holders } = round.tally;
    const record = highest?.record;
    const { rules, options } = this.#context;
    const mayLackShards =
      record?.kind === 'object' && record.body.dataShards !== undefined && round.replies.length < round.sets.all.length;
    if (!mayLackShards || !this.#stopsAtCorruption || !rules.listWithoutShards) return this.#startWriteBack(round);
    // A replica must rebuild its shard before it accepts the record (C2).
    const timeoutMs = Math.max(
      1,
      Math.min(options.callTimeoutMs, Math.floor(getRemainingMs(this.#context, this.#deadline) / 4)),
    );
    void locateBody(this.#context, { name: this.#name, body: record.body, holders }, null, timeoutMs).then(
      (located) => {
        if (located === null) this.#deliver(round, highest, holders);
        else this.#startWriteBack(round);
      },
    );
  }

  #startWriteBack(round: Round): void {
    this.#writeBack((outcome) => {
      this.#context.repair.onReadRepair(outcome.kind === 'completed');
      if (outcome.kind === 'completed' && outcome.result.kind === 'unchanged')
        this.#deliver(round, outcome.result.current, outcome.result.holders);
      else this.#retry(round);
    });
  }

  /** Completes the read with a chosen value. */
  #deliver(round: Round, value: AcceptedValue | null, holders: readonly NodeId[]): void {
    this.#endRound(round);
    if (value === null || value.record.kind === 'tombstone') {
      this.#context.retries.recordSuccess();
      this.#onComplete({ kind: 'absent' });
      return;
    }
    const { record } = value;
    if (isLostRecord(record)) return this.#onComplete({ kind: 'unavailable', ...RECORD_LOST, lostRecord: record });
    const { body } = record;
    const bytes =
      this.#travelsWithRecord(record) && round.bodyReplicaId !== null ? takeInlineBody(round, record) : null;
    if (bytes !== null) return this.#complete(record, toLocatedBody(bytes));
    const task = { name: this.#name, body, holders };
    if (!this.#wantBody)
      return this.#complete(record, { body: null, open: (range) => createFragments(this.#context, task).open(range) });
    const prefetch = round.prefetch?.bodyId === body.bodyId ? round.prefetch : undefined;
    // Shards that have been requested whole serve any range, even if the record changes the prediction.
    const range = prefetch?.plan.kind === 'fetch' ? prefetch.plan.range : this.#predictRange(body.size, record);
    const onMissing = (id: NodeId): number => round.bodyMisses.push(id);
    void locateBody(this.#context, { ...task, prefetch, onMissing }, range, this.#getCallTimeoutMs()).then(
      (located) => {
        if (located === null) this.#retryUnlessBodyLost(round, record);
        else this.#complete(record, located);
      },
    );
  }

  #retryUnlessBodyLost(round: Round, { body: { bodyId, dataShards = 1 } }: LiveRecord): void {
    if (round.sets.all.filter((id) => !round.view.unreachable.has(id)).length < dataShards)
      this.#deadline = shortenDeadline(this.#context, this.#startedAt, this.#deadline);
    const lacksBody = (id: NodeId): boolean => round.bodyMisses.includes(id) || isRemoved(round.view.layout, id);
    if (!round.sets.all.every(lacksBody)) return this.#retry(round);
    const rounds = this.#missingBody?.bodyId === bodyId ? this.#missingBody.rounds + 1 : 1;
    this.#missingBody = { bodyId, rounds };
    if (rounds < MAX_ROUNDS_WITHOUT_BODY) return this.#retry(round);
    const detail = 'the object data is missing or corrupt on every replica';
    this.#onComplete({ kind: 'unavailable', code: 'DHT_ERR_DATA_LOST', detail });
  }

  #complete(record: LiveRecord, { body, open, isDamaged = false }: LocatedBody): void {
    this.#context.retries.recordSuccess();
    this.#onComplete({ kind: 'found', record, body, open, isDamaged });
  }

  #onStaleEpoch(round: Round, id: NodeId, reply: StaleEpochReply, resend: () => void): void {
    const { layout } = round.view;
    if (round.layoutSentTo?.includes(id) === true) {
      this.#recordReply(round, id, 'failed');
      return;
    }
    round.layoutSentTo = [...(round.layoutSentTo ?? []), id];
    const target = toTarget(layout, id);
    void exchangeLayouts(this.#context, layout.epoch, target, reply).then((outcome) => {
      if (round !== this.#round) return;
      if (outcome === 'superseded') {
        this.#endRound(round);
        this.begin();
      } else if (outcome === 'peer-updated') resend();
      else this.#recordReply(round, id, 'failed');
    });
  }
}

/** Returns the record's inline body if the round has received it intact. */
function takeInlineBody({ bodyReply }: Round, { body }: LiveRecord): Buffer | null {
  const isSameBody =
    bodyReply?.accepted?.record.kind === 'object' && bodyReply.accepted.record.body.bodyId === body.bodyId;
  const bytes = isSameBody ? bodyReply.body : body.size === 0 ? Buffer.alloc(0) : null;
  return bytes !== null && matchesBody(body, bytes) ? bytes : null;
}
