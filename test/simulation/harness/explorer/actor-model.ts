/**
 * Models client operations (actors) for the Paxos register model checker. The production state machines
 * (WriteOperation, ReadTally) cannot be cloned, so a snapshot stores the inputs received so far, and each step replays
 * them before applying the next input.
 *
 * To keep the state space small, two snapshots compare equal if they will behave identically from now on. The replies
 * of a completed phase are therefore ignored in the comparison, unless the operation can still retry.
 */
import { assert, assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { isConditionMet, type WriteCondition } from '../../../support/conditional-writes.ts';
import { listAllReplicas, type VotingSets } from '../../../../src/kv/register/joint-quorum.ts';
import type { WriteIntent } from '../../../../src/kv/register/proposal.ts';
import { ReadTally, type AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import { WriteOperation, type WriteResult, type WriteStep } from '../../../../src/kv/register/write-operation.ts';
import { buildDeleteIntent, buildPutIntent } from '../../../support/register-replica.ts';
import type { ModelResult } from '../checkers/object-model.ts';
import { formatReplyState, formatValue, type AcceptorSnapshot } from './acceptor-model.ts';
import { Interner } from './interner.ts';
import { formatResult } from './linearizability-monitor.ts';
import {
  createBallot,
  toActorOpId,
  replicaId,
  toActorWriteId,
  getMatchingVersions,
  type ActorPlan,
  type RegisterScope,
} from './register-scope.ts';
import { permuteBits } from './maintenance-model.ts';

const NO_NODES: ReadonlySet<NodeId> = new Set();

/** An in-flight ACCEPT, which may reach any replica at any later time. */
export interface SentAccept {
  readonly layout: number;
  readonly value: AcceptedValue;
}

type Input =
  | { readonly kind: 'begin'; readonly round: number; readonly layout: number }
  | { readonly kind: 'promise' | 'read'; readonly replica: number; readonly observed: AcceptorSnapshot }
  | { readonly kind: 'accepted'; readonly replica: number };

export interface ActorSnapshot {
  readonly actor: number;
  readonly phase: 'idle' | 'reading' | 'preparing' | 'accepting' | 'done';
  /** Number of rounds started. */
  readonly round: number;
  readonly layout: number;
  /** Bitmask of the replicas that replied in this phase. */
  readonly repliedMask: number;
  readonly replies: readonly { readonly replica: number; readonly text: string }[];
  readonly sentAccepts: readonly SentAccept[];
  /** The replicas returned different values, so the read may start a Paxos round to write back the newest value. */
  readonly hasConflictingReplies: boolean;
  /** The operation's result if its ACCEPT reaches a quorum. */
  readonly expectedResult: string;
  /** Replies from earlier rounds; empty once no retry can depend on them. */
  readonly earlierReplies: string;
  readonly inputs: readonly Input[];
}

/**
 * If `result` is non-null, the operation returns at this step. If the phase is `done` and `result` is null, the outcome
 * is unknown.
 */
export interface ActorStep {
  readonly snapshot: ActorSnapshot;
  readonly result: ModelResult | null;
}

export class ActorModel {
  readonly #scope: RegisterScope;
  readonly snapshots = new Interner<ActorSnapshot>(formatActor);

  constructor(scope: RegisterScope) {
    this.#scope = scope;
  }

  getPlan(snapshot: ActorSnapshot): ActorPlan {
    return assertDefined(this.#scope.actors[snapshot.actor], 'the plan');
  }

  createInitial(actor: number): ActorSnapshot {
    return {
      actor,
      phase: 'idle',
      round: 0,
      layout: 0,
      repliedMask: 0,
      replies: [],
      sentAccepts: [],
      hasConflictingReplies: false,
      expectedResult: '',
      earlierReplies: '',
      inputs: [],
    };
  }

  /** Whether a round can start now: the first attempt, a retry after a timeout, or a read's write-back. */
  canStartRound(snapshot: ActorSnapshot): boolean {
    const plan = this.getPlan(snapshot);
    if (snapshot.phase === 'done' || snapshot.round >= plan.rounds.length) return false;
    return plan.kind === 'get' ? snapshot.hasConflictingReplies || snapshot.round > 0 : true;
  }

  begin(snapshot: ActorSnapshot, layout: number): ActorSnapshot {
    const earlierReplies =
      snapshot.round === 0
        ? ''
        : `${snapshot.earlierReplies}/${snapshot.replies
            .map(({ text }) => text)
            .sort()
            .join(',')}${snapshot.phase}`;
    const input: Input = { kind: 'begin', round: snapshot.round, layout };
    return {
      ...snapshot,
      phase: 'preparing',
      round: snapshot.round + 1,
      layout,
      repliedMask: 0,
      replies: [],
      hasConflictingReplies: false,
      expectedResult: '',
      earlierReplies,
      inputs: [...snapshot.inputs, input],
    };
  }

  beginRead(snapshot: ActorSnapshot, layout: number): ActorSnapshot {
    return { ...snapshot, phase: 'reading', layout };
  }

  onPromise(snapshot: ActorSnapshot, replica: number, observed: AcceptorSnapshot): ActorStep {
    const updatedSnapshot = this.#withInput(snapshot, { kind: 'promise', replica, observed });
    const { machine, last: step } = this.#replay(updatedSnapshot);
    if (step.kind === 'wait') return { snapshot: updatedSnapshot, result: null };
    if (step.kind === 'finished') return this.#finish(updatedSnapshot, step.result);
    // The ballot is below that of a purged tombstone. The model has no higher ballot to retry with, so the actor stops.
    if (step.kind === 'retry')
      return {
        snapshot: { ...this.createInitial(snapshot.actor), phase: 'done', sentAccepts: snapshot.sentAccepts },
        result: null,
      };
    assert(step.kind === 'accept', 'rejections are never delivered in a search');
    const { record } = step;
    const ballot = machine.acceptBallot;
    const sentAccepts = [...snapshot.sentAccepts, { layout: snapshot.layout, value: { ballot, record } }];
    const acceptingSnapshot = { ...updatedSnapshot, phase: 'accepting', sentAccepts } as const;
    // The promises affect later behavior only if the operation can retry.
    const decidingReplies =
      snapshot.round < this.getPlan(snapshot).rounds.length
        ? updatedSnapshot.replies
            .map(({ text }) => text)
            .sort()
            .join(',')
        : '';
    const earlierReplies = decidingReplies === '' ? '' : `${snapshot.earlierReplies}/${decidingReplies}`;
    return {
      snapshot: {
        ...acceptingSnapshot,
        repliedMask: 0,
        replies: [],
        earlierReplies,
        expectedResult: this.#predictResult(updatedSnapshot),
      },
      result: null,
    };
  }

  onAccepted(snapshot: ActorSnapshot, replica: number): ActorStep {
    const updatedSnapshot = this.#withInput(snapshot, { kind: 'accepted', replica });
    const { machine, last: step } = this.#replay(updatedSnapshot);
    const ballot = this.#scope.hasMarks ? machine.chosenMark : null;
    const { layout, value } = assertDefined(snapshot.sentAccepts.at(-1), 'the ACCEPT');
    const marks = ballot === null ? [] : [{ layout, value: { ballot, record: value.record } }];
    const next = { ...updatedSnapshot, sentAccepts: [...snapshot.sentAccepts, ...marks] };
    return step.kind === 'finished' ? this.#finish(next, step.result) : { snapshot: next, result: null };
  }

  /** Handles a reply to a single-round read. */
  read(snapshot: ActorSnapshot, replica: number, observed: AcceptorSnapshot): ActorStep {
    const updatedSnapshot = this.#withInput(snapshot, { kind: 'read', replica, observed });
    const tally = new ReadTally(this.#getReplicaSets(snapshot.layout), this.#scope.rules);
    for (const input of updatedSnapshot.inputs)
      if (input.kind === 'read') tally.add(replicaId(input.replica), input.observed.accepted);
    switch (tally.decision) {
      case 'agreed':
        return {
          snapshot: this.#toDoneState(updatedSnapshot),
          result: { kind: 'value', writeId: getVisibleWriteId(tally.highest) },
        };
      case 'split':
        return { snapshot: { ...updatedSnapshot, hasConflictingReplies: true }, result: null };
      case 'wait':
        return { snapshot: updatedSnapshot, result: null };
      case 'impossible':
        return { snapshot: updatedSnapshot, result: null };
    }
  }

  /** Returns the snapshot with replica i renumbered to `to[i]`. */
  permute(snapshot: ActorSnapshot, to: readonly number[]): ActorSnapshot {
    const replies = snapshot.replies
      .map(({ replica, text }) => ({ replica: assertDefined(to[replica], 'a replica'), text }))
      .sort((a, b) => a.replica - b.replica);
    const inputs = snapshot.inputs.map((input) =>
      input.kind === 'begin' ? input : { ...input, replica: assertDefined(to[input.replica], 'a replica') },
    );
    return { ...snapshot, repliedMask: permuteBits(snapshot.repliedMask, to), replies, inputs };
  }

  #withInput(snapshot: ActorSnapshot, input: Exclude<Input, { readonly kind: 'begin' }>): ActorSnapshot {
    const reply = { replica: input.replica, text: input.kind === 'accepted' ? '' : formatReplyState(input.observed) };
    const replies = [...snapshot.replies, reply].sort((a, b) => a.replica - b.replica);
    return {
      ...snapshot,
      repliedMask: snapshot.repliedMask | (1 << input.replica),
      replies,
      inputs: [...snapshot.inputs, input],
    };
  }

  /** Returns the `done` state, which retains only the in-flight ACCEPTs. */
  #toDoneState(snapshot: ActorSnapshot): ActorSnapshot {
    return { ...this.createInitial(snapshot.actor), phase: 'done', sentAccepts: snapshot.sentAccepts };
  }

  #finish(snapshot: ActorSnapshot, result: WriteResult): ActorStep {
    return { snapshot: this.#toDoneState(snapshot), result: this.#toModelResult(snapshot, result) };
  }

  /** Computes the result if the ACCEPT is chosen, using a throwaway state machine. */
  #predictResult(snapshot: ActorSnapshot): string {
    const { machine } = this.#replay(snapshot);
    for (const id of listAllReplicas(this.#getReplicaSets(snapshot.layout))) {
      const step = machine.onAcceptReply(id, 'accepted', ZERO_BALLOT);
      if (step.kind !== 'finished') continue;
      const result = this.#toModelResult(snapshot, step.result);
      return result === null ? 'unknown' : formatResult(result);
    }
    return 'unknown';
  }

  #replay(snapshot: ActorSnapshot): { readonly machine: WriteOperation; readonly last: WriteStep } {
    const machine = new WriteOperation(this.#buildIntent(snapshot), this.#scope.rules);
    let last: WriteStep = { kind: 'wait' };
    for (const input of snapshot.inputs) {
      switch (input.kind) {
        case 'begin':
          machine.begin(
            this.ballotAt(snapshot.actor, input.round, input.layout),
            this.#getReplicaSets(input.layout),
            NO_NODES,
          );
          break;
        case 'promise': {
          const { promised, accepted, watermark } = input.observed;
          last = machine.onPrepareReply(replicaId(input.replica), {
            state: 'promised',
            promised,
            accepted,
            watermark,
            isStaged: true,
          });
          break;
        }
        case 'accepted':
          last = machine.onAcceptReply(replicaId(input.replica), 'accepted', ZERO_BALLOT);
          break;
        case 'read':
          break;
      }
    }
    return { machine, last };
  }

  ballotAt(actor: number, round: number, layout: number): Ballot {
    return createBallot(this.#scope, assertDefined(this.#scope.actors[actor]?.rounds[round], 'the round'), layout);
  }

  #getReplicaSets(layout: number): VotingSets {
    return assertDefined(this.#scope.layouts[layout], 'the layout');
  }

  #getCondition(snapshot: ActorSnapshot): WriteCondition {
    const { condition } = this.getPlan(snapshot);
    if (condition === 'none' || condition === 'absent') return { kind: condition };
    return { kind: 'version', versions: getMatchingVersions(this.#scope, condition) };
  }

  #buildIntent(snapshot: ActorSnapshot): WriteIntent {
    const { kind } = this.getPlan(snapshot);
    if (kind === 'get') return { kind: 'identity' };
    const opId = toActorOpId(snapshot.actor);
    const condition = this.#getCondition(snapshot);
    if (kind === 'delete') return buildDeleteIntent(opId, condition);
    return buildPutIntent(opId, condition, toActorWriteId(snapshot.actor));
  }

  /** Returns null for an unknown outcome. */
  #toModelResult(snapshot: ActorSnapshot, result: WriteResult): ModelResult | null {
    switch (result.kind) {
      case 'applied':
        return result.op.kind === 'deleted'
          ? { kind: 'deleted', wasPresent: true }
          : { kind: 'stored', isCreated: result.op.kind === 'created' };
      case 'unchanged':
        if (this.getPlan(snapshot).kind === 'get') return { kind: 'value', writeId: getVisibleWriteId(result.current) };
        return isConditionMet(this.#getCondition(snapshot), result.current?.record ?? null)
          ? { kind: 'deleted', wasPresent: false }
          : { kind: 'precondition-failed' };
      case 'invalid':
      case 'key-reused':
      case 'earlier-attempt-unknown':
      case 'unknown':
        return null;
    }
  }
}

/** Returns the identifier of the value that a client would read, or null if the key is absent. */
export function getVisibleWriteId(value: AcceptedValue | null): string | null {
  return value?.record.kind === 'object' ? value.record.body.digest : null;
}

function formatActor(snapshot: ActorSnapshot): string {
  const replies = snapshot.replies.map(({ replica, text }) => `${replica}${text}`).join(' ');
  const sent = snapshot.sentAccepts.map(({ layout, value }) => `${layout}${formatValue(value)}`).join(' ');
  const state = `${snapshot.actor}${snapshot.phase}${snapshot.round}.${snapshot.layout}`;
  return [
    state,
    replies,
    sent,
    `${snapshot.hasConflictingReplies ? 'split' : ''}${snapshot.expectedResult}`,
    snapshot.earlierReplies,
  ].join('|');
}
