/**
 * Models client operations (actors) for the Paxos register model checker. An `ActorCell` is an immutable snapshot of
 * one actor's state. The production state machines (WriteOperation, ReadTally) cannot be cloned, so a snapshot stores
 * the inputs received so far, and each step replays them before applying the next input.
 *
 * To keep the state space small, two snapshots compare equal if they will behave identically from now on. The replies
 * of a completed phase are therefore ignored in the comparison, unless the operation can still retry.
 */
import { assert, assertDefined } from '../../../../src/common/domain/assert.ts';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import type { BodyId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { WriteCondition } from '../../../../src/common/domain/object-operation.ts';
import { listAllReplicas, type ReplicaSets } from '../../../../src/kv/register/joint-quorum.ts';
import type { WriteIntent } from '../../../../src/kv/register/proposal.ts';
import { ReadTally, type AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import { WriteOperation, type WriteResult, type WriteStep } from '../../../../src/kv/register/write-operation.ts';
import type { ModelResult } from '../checkers/object-model.ts';
import { formatReplyState, formatValue, type AcceptorCell } from './acceptor-cells.ts';
import { Interner } from './interner.ts';
import { formatResult } from './linearizability-monitor.ts';
import {
  createBallot,
  toActorOpId,
  replicaId,
  toActorTag,
  getMatchingVersions,
  type ActorPlan,
  type RegisterScope,
} from './register-scope.ts';
import { permuteBits } from './maintenance-cells.ts';

const NO_NODES: ReadonlySet<NodeId> = new Set();

/** An in-flight ACCEPT, which may reach any replica at any later time. */
export interface SentAccept {
  readonly layout: number;
  readonly value: AcceptedValue;
}

type Input =
  | { readonly kind: 'begin'; readonly round: number; readonly layout: number }
  | { readonly kind: 'promise' | 'read'; readonly replica: number; readonly observed: AcceptorCell }
  | { readonly kind: 'accepted'; readonly replica: number };

export interface ActorCell {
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
  readonly cell: ActorCell;
  readonly result: ModelResult | null;
}

export class ActorCells {
  readonly #scope: RegisterScope;
  readonly cells = new Interner<ActorCell>(formatActor);

  constructor(scope: RegisterScope) {
    this.#scope = scope;
  }

  getPlan(cell: ActorCell): ActorPlan {
    return assertDefined(this.#scope.actors[cell.actor], 'the plan');
  }

  createInitial(actor: number): ActorCell {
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
  canStartRound(cell: ActorCell): boolean {
    const plan = this.getPlan(cell);
    if (cell.phase === 'done' || cell.round >= plan.rounds.length) return false;
    return plan.kind === 'get' ? cell.hasConflictingReplies || cell.round > 0 : true;
  }

  begin(cell: ActorCell, layout: number): ActorCell {
    const earlierReplies =
      cell.round === 0
        ? ''
        : `${cell.earlierReplies}/${cell.replies
            .map(({ text }) => text)
            .sort()
            .join(',')}${cell.phase}`;
    const input: Input = { kind: 'begin', round: cell.round, layout };
    return {
      ...cell,
      phase: 'preparing',
      round: cell.round + 1,
      layout,
      repliedMask: 0,
      replies: [],
      hasConflictingReplies: false,
      expectedResult: '',
      earlierReplies,
      inputs: [...cell.inputs, input],
    };
  }

  beginRead(cell: ActorCell, layout: number): ActorCell {
    return { ...cell, phase: 'reading', layout };
  }

  onPromise(cell: ActorCell, replica: number, observed: AcceptorCell): ActorStep {
    const updatedCell = this.#withInput(cell, { kind: 'promise', replica, observed });
    const step = this.#replay(updatedCell).last;
    if (step.kind === 'wait') return { cell: updatedCell, result: null };
    if (step.kind === 'finished') return this.#finish(updatedCell, step.result);
    // The ballot is below that of a purged tombstone. The model has no higher ballot to retry with, so the actor stops.
    if (step.kind === 'retry')
      return {
        cell: { ...this.createInitial(cell.actor), phase: 'done', sentAccepts: cell.sentAccepts },
        result: null,
      };
    assert(step.kind === 'accept', 'rejections are never delivered in a search');
    const { record } = step;
    const ballot = this.ballotAt(cell.actor, cell.round - 1, cell.layout);
    const sentAccepts = [...cell.sentAccepts, { layout: cell.layout, value: { ballot, record } }];
    const acceptingCell = { ...updatedCell, phase: 'accepting', sentAccepts } as const;
    // The promises affect later behavior only if the operation can retry.
    const decidingReplies =
      cell.round < this.getPlan(cell).rounds.length
        ? updatedCell.replies
            .map(({ text }) => text)
            .sort()
            .join(',')
        : '';
    const earlierReplies = decidingReplies === '' ? '' : `${cell.earlierReplies}/${decidingReplies}`;
    return {
      cell: {
        ...acceptingCell,
        repliedMask: 0,
        replies: [],
        earlierReplies,
        expectedResult: this.#predictResult(updatedCell),
      },
      result: null,
    };
  }

  onAccepted(cell: ActorCell, replica: number): ActorStep {
    const updatedCell = this.#withInput(cell, { kind: 'accepted', replica });
    const step = this.#replay(updatedCell).last;
    return step.kind === 'finished' ? this.#finish(updatedCell, step.result) : { cell: updatedCell, result: null };
  }

  /** Handles a reply to a single-round read. */
  read(cell: ActorCell, replica: number, observed: AcceptorCell): ActorStep {
    const updatedCell = this.#withInput(cell, { kind: 'read', replica, observed });
    const tally = new ReadTally(this.#getReplicaSets(cell.layout), this.#scope.rules);
    for (const input of updatedCell.inputs)
      if (input.kind === 'read') tally.add(replicaId(input.replica), input.observed.accepted);
    switch (tally.decision) {
      case 'agreed':
        return { cell: this.#toDoneState(updatedCell), result: { kind: 'value', tag: getVisibleTag(tally.highest) } };
      case 'split':
        return { cell: { ...updatedCell, hasConflictingReplies: true }, result: null };
      case 'wait':
        return { cell: updatedCell, result: null };
      case 'impossible':
        return { cell: updatedCell, result: null };
    }
  }

  /** Returns the cell with replica i renumbered to `to[i]`. */
  permute(cell: ActorCell, to: readonly number[]): ActorCell {
    const replies = cell.replies
      .map(({ replica, text }) => ({ replica: assertDefined(to[replica], 'a replica'), text }))
      .sort((a, b) => a.replica - b.replica);
    const inputs = cell.inputs.map((input) =>
      input.kind === 'begin' ? input : { ...input, replica: assertDefined(to[input.replica], 'a replica') },
    );
    return { ...cell, repliedMask: permuteBits(cell.repliedMask, to), replies, inputs };
  }

  #withInput(cell: ActorCell, input: Exclude<Input, { readonly kind: 'begin' }>): ActorCell {
    const reply = { replica: input.replica, text: input.kind === 'accepted' ? '' : formatReplyState(input.observed) };
    const replies = [...cell.replies, reply].sort((a, b) => a.replica - b.replica);
    return {
      ...cell,
      repliedMask: cell.repliedMask | (1 << input.replica),
      replies,
      inputs: [...cell.inputs, input],
    };
  }

  /** Returns the `done` state, which retains only the in-flight ACCEPTs. */
  #toDoneState(cell: ActorCell): ActorCell {
    return { ...this.createInitial(cell.actor), phase: 'done', sentAccepts: cell.sentAccepts };
  }

  #finish(cell: ActorCell, result: WriteResult): ActorStep {
    return { cell: this.#toDoneState(cell), result: this.#toModelResult(cell, result) };
  }

  /** Computes the result if the ACCEPT is chosen, using a throwaway state machine. */
  #predictResult(cell: ActorCell): string {
    const { machine } = this.#replay(cell);
    for (const id of listAllReplicas(this.#getReplicaSets(cell.layout))) {
      const step = machine.onAcceptReply(id, 'accepted', ZERO_BALLOT);
      if (step.kind !== 'finished') continue;
      const result = this.#toModelResult(cell, step.result);
      return result === null ? 'unknown' : formatResult(result);
    }
    return 'unknown';
  }

  #replay(cell: ActorCell): { readonly machine: WriteOperation; readonly last: WriteStep } {
    const machine = new WriteOperation(this.#buildIntent(cell), this.#scope.rules);
    let last: WriteStep = { kind: 'wait' };
    for (const input of cell.inputs) {
      switch (input.kind) {
        case 'begin':
          machine.begin(
            this.ballotAt(cell.actor, input.round, input.layout),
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

  #getReplicaSets(layout: number): ReplicaSets {
    return assertDefined(this.#scope.layouts[layout], 'the layout');
  }

  #buildIntent({ actor }: ActorCell): WriteIntent {
    const { kind, condition: plannedCondition } = assertDefined(this.#scope.actors[actor], 'the plan');
    if (kind === 'get') return { kind: 'identity' };
    const condition: WriteCondition =
      plannedCondition === 'none' || plannedCondition === 'absent'
        ? { kind: plannedCondition }
        : { kind: 'version', versions: getMatchingVersions(this.#scope, plannedCondition) };
    const opId = toActorOpId(actor);
    if (kind === 'delete') return { kind: 'delete', opId, condition };
    const body = {
      bodyId: toActorTag(actor) as BodyId,
      size: 1,
      sha256: toActorTag(actor),
      where: 'inline',
      chunkCrcs: [],
    } as const;
    return { kind: 'put', opId, condition, body, contentType: '', meta: [] };
  }

  /** Returns null for an unknown outcome. */
  #toModelResult({ actor }: ActorCell, result: WriteResult): ModelResult | null {
    const isGet = this.#scope.actors[actor]?.kind === 'get';
    switch (result.kind) {
      case 'applied':
        return result.op.kind === 'deleted'
          ? { kind: 'deleted', wasPresent: true }
          : { kind: 'stored', isCreated: result.op.kind === 'created' };
      case 'unchanged':
        return isGet ? { kind: 'value', tag: getVisibleTag(result.current) } : { kind: 'deleted', wasPresent: false };
      case 'precondition-failed':
        return { kind: 'precondition-failed' };
      case 'key-reused':
      case 'earlier-attempt-unknown':
      case 'unknown':
        return null;
    }
  }
}

/** Returns the identifier of the value that a client would read, or null if the key is absent. */
export function getVisibleTag(value: AcceptedValue | null): string | null {
  return value?.record.kind === 'object' ? value.record.body.sha256 : null;
}

function formatActor(cell: ActorCell): string {
  const replies = cell.replies.map(({ replica, text }) => `${replica}${text}`).join(' ');
  const sent = cell.sentAccepts.map(({ layout, value }) => `${layout}${formatValue(value)}`).join(' ');
  const state = `${cell.actor}${cell.phase}${cell.round}.${cell.layout}`;
  return [
    state,
    replies,
    sent,
    `${cell.hasConflictingReplies ? 'split' : ''}${cell.expectedResult}`,
    cell.earlierReplies,
  ].join('|');
}
