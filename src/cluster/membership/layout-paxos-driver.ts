/**
 * Connects the Paxos acceptor and proposer to messaging and storage. Each Paxos instance decides the next cluster
 * layout (membership and token assignment). `slot` is the acceptor's state for that instance.
 *
 * As an acceptor, the node adopts the request's layout, votes, and replies once the vote is durable. As a proposer, the
 * node runs one round at a time, with jittered exponential backoff to avoid dueling proposers. It announces a decided
 * layout to all members of that layout and of the previous one.
 *
 * A ballot's counter is round * 2^24 + the node's boot count. The boot count keeps ballots unique across restarts;
 * otherwise two values could be accepted under one ballot. The counter reuses the ballot's `hlc` field, which in
 * per-key Paxos holds a hybrid logical clock timestamp.
 *
 * Source: protocol L1, L2; [PaxosSimple] "Choosing a Value", "Progress".
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutDelta } from '../../common/domain/cluster/layout.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { computeLayoutDelta } from './layout-delta.ts';
import { stepLayoutAcceptor, type LayoutPaxosReply, type LayoutPaxosRequest } from '../layout/layout-paxos-acceptor.ts';
import {
  createLayoutBallot,
  stepLayoutProposer,
  startProposal,
  type ProposerState,
  type ProposerStep,
} from '../layout/layout-paxos-proposer.ts';
import type { Random } from '../../common/ports/random.ts';
import type { FaultReply, LayoutAcceptRequest, LayoutPrepareRequest, PeerReply } from '../../rpc/protocol/message.ts';
import { findMember, toTarget } from '../ring/placement.ts';
import type { RequestResult, EffectTracker } from './effect-tracker.ts';
import type { LayoutState } from './layout-state.ts';
import type { MembershipTimes } from './membership-options.ts';

/** The number of distinct boots that a ballot can encode. */
const BOOT_COUNT_RANGE = 2 ** 24;
/** Smaller clusters announce whole layouts, which take a few kilobytes. */
const MIN_MEMBERS_FOR_DELTA = 12;

export interface LayoutPaxosDriverDeps {
  readonly self: NodeId;
  readonly bootCount: number;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly random: Random;
  readonly times: MembershipTimes;
  readonly rules: Rules;
  /** Whether voting is suspended because a forced recovery may be in progress (recovery-coordinator.ts). */
  readonly isVotingSuspended: (now: MonotonicMs) => boolean;
}

interface Round {
  proposer: ProposerState;
  /** Outstanding requests in the current phase. */
  outstanding: number;
}

export class LayoutPaxosDriver {
  readonly #deps: LayoutPaxosDriverDeps;
  #round: Round | null = null;
  /** The highest round number used locally or seen in a rejection. */
  #roundNumber = 0;
  #backoffUntil: MonotonicMs | null = null;
  #failures = 0;

  constructor(deps: LayoutPaxosDriverDeps) {
    this.#deps = deps;
  }

  // --------------------------------------------------------------------------------------------------- acceptor

  serve(id: number, from: NodeId, request: LayoutPrepareRequest | LayoutAcceptRequest, now: MonotonicMs): void {
    const { effectTracker, layoutState, rules } = this.#deps;
    const localLayout = layoutState.layout;
    if (localLayout !== null && localLayout.clusterId !== request.layout.clusterId)
      return this.#reject(id, 'DHT_ERR_CLUSTER_FOREIGN', 'vote request is for another cluster');
    if (request.kind === 'layout-accept' && !isSuccessor(request.value, request.layout)) {
      return this.#reject(id, 'DHT_ERR_PEER_PROTOCOL', 'proposed layout is not the successor of the current layout');
    }
    const isQueued = layoutState.runAfterAdoption((resumedAt) => {
      if (this.#deps.isVotingSuspended(resumedAt))
        return this.#reject(id, 'DHT_ERR_NOT_READY', 'a recovery is in progress');
      const paxosRequest: LayoutPaxosRequest =
        request.kind === 'layout-prepare'
          ? { kind: 'prepare', layout: request.layout, ballot: request.ballot }
          : { kind: 'accept', layout: request.layout, ballot: request.ballot, value: request.value };
      const step = stepLayoutAcceptor(
        { self: this.#deps.self, layout: layoutState.layout, slot: layoutState.slot },
        paxosRequest,
      );
      switch (step.kind) {
        case 'adopt':
          if (layoutState.adoptIfNewer(step.layout, from) && layoutState.isChanging)
            this.serve(id, from, request, resumedAt);
          else this.#reject(id, 'DHT_ERR_NOT_READY', 'not a member of that cluster');
          return;
        case 'vote':
          layoutState.setAcceptorState(step.slot);
          effectTracker.write(
            (effectId) => ({ kind: 'save-acceptor-state', effectId, slot: step.slot }),
            () => {
              effectTracker.emit({ kind: 'reply', id, reply: toPeerReply(request.kind, step.reply) });
            },
          );
          if (!rules.acceptedIsNotDecided && request.kind === 'layout-accept')
            layoutState.adoptIfNewer(request.value, from);
          return;
        case 'reply':
          effectTracker.afterWrites(() => {
            effectTracker.emit({ kind: 'reply', id, reply: toPeerReply(request.kind, step.reply) });
          }, resumedAt);
          return;
        default:
          assertNever(step);
      }
    }, now);
    if (!isQueued) this.#reject(id, 'DHT_ERR_OVERLOADED', 'too many requests are waiting for a layout change');
  }

  // --------------------------------------------------------------------------------------------------- proposer

  /** Whether a round can start: none is running, the backoff has expired, and no layout is being adopted. */
  canPropose(now: MonotonicMs): boolean {
    return (
      this.#round === null &&
      !this.#deps.layoutState.isChanging &&
      (this.#backoffUntil === null || isAtOrAfter(now, this.#backoffUntil))
    );
  }

  /** Proposes the next layout. A null proposal is a probe that completes another proposer's unfinished round. */
  propose(proposal: Layout | null, now: MonotonicMs): void {
    const { layout } = this.#deps.layoutState;
    if (layout === null || !this.canPropose(now)) return;
    this.#roundNumber += 1;
    const counter = this.#roundNumber * BOOT_COUNT_RANGE + (this.#deps.bootCount % BOOT_COUNT_RANGE);
    const step = startProposal(layout, createLayoutBallot(layout, counter, this.#deps.self), proposal);
    const round: Round = { proposer: step.state, outstanding: 0 };
    this.#round = round;
    this.#applyStep(round, step, now);
  }

  /** Discards the current round, which belongs to the Paxos instance of an older layout. */
  onLayoutChanged(): void {
    this.#round = null;
    this.#failures = 0;
    this.#backoffUntil = null;
  }

  #applyStep(round: Round, step: ProposerStep, now: MonotonicMs): void {
    round.proposer = step.state;
    for (const effect of step.effects) {
      switch (effect.kind) {
        case 'send':
          round.outstanding = effect.to.length;
          for (const voter of effect.to) this.#sendToVoter(round, voter, effect.request);
          break;
        case 'decided':
          this.#round = null;
          this.#announce(round.proposer.layout, effect.layout);
          this.#deps.layoutState.adoptIfNewer(effect.layout, this.#deps.self);
          break;
        case 'superseded':
          this.#round = null;
          this.#deps.layoutState.adoptIfNewer(effect.layout, null);
          break;
        case 'rejected':
          this.#roundNumber = Math.max(this.#roundNumber, Math.floor(effect.promised.hlc / BOOT_COUNT_RANGE));
          this.#backOff(now);
          break;
        case 'idle':
          this.#backOff(now);
          break;
        default:
          assertNever(effect);
      }
    }
  }

  #sendToVoter(round: Round, voter: NodeId, request: LayoutPaxosRequest): void {
    const { effectTracker, rules, times } = this.#deps;
    const { phase, layout } = round.proposer;
    const target = toTarget(layout, voter);
    const onResult = (result: RequestResult<'layout-prepare' | 'layout-accept'>, now: MonotonicMs): void => {
      if (this.#round !== round) return;
      if (result.kind === 'reply') {
        const reply = toPaxosReply(result.reply);
        const effectiveReply = reply?.kind === 'promised' && !rules.adoptHighest ? { ...reply, accepted: null } : reply;
        if (effectiveReply !== null)
          this.#applyStep(round, stepLayoutProposer(round.proposer, voter, effectiveReply), now);
      }
      if (this.#round !== round || round.proposer.phase !== phase) return;
      round.outstanding -= 1;
      if (round.outstanding === 0) this.#backOff(now);
    };
    if (request.kind === 'prepare') {
      effectTracker.request<'layout-prepare'>(
        target,
        { kind: 'layout-prepare', layout: request.layout, ballot: request.ballot },
        times.requestTimeoutMs,
        onResult,
      );
    } else {
      effectTracker.request<'layout-accept'>(
        target,
        { kind: 'layout-accept', layout: request.layout, ballot: request.ballot, value: request.value },
        times.requestTimeoutMs,
        onResult,
      );
    }
  }

  #backOff(now: MonotonicMs): void {
    const { random, times } = this.#deps;
    this.#round = null;
    const backoffMs = Math.min(times.proposalBackoffMaxMs, times.proposalBackoffMs * 2 ** Math.min(this.#failures, 10));
    this.#failures += 1;
    this.#backoffUntil = plusMs(now, backoffMs * (0.5 + random.float()));
  }

  #announce(current: Layout, decided: Layout): void {
    const delta = current.members.length < MIN_MEMBERS_FOR_DELTA ? null : computeLayoutDelta(current, decided);
    for (const member of listAllMembers(current, decided))
      if (member.nodeId !== this.#deps.self) this.#announceTo(member, decided, delta);
  }

  /** Falls back to the whole layout if the member cannot apply the delta. */
  #announceTo(member: PeerTarget, layout: Layout, delta: LayoutDelta | null): void {
    const { effectTracker, layoutState, times } = this.#deps;
    effectTracker.request<'layout-announce' | 'layout-delta'>(
      member,
      delta === null ? { kind: 'layout-announce', layout } : { kind: 'layout-delta', delta },
      times.requestTimeoutMs,
      (result) => {
        if (result.kind === 'none') {
          if (delta !== null && result.failure === 'fault') this.#announceTo(member, layout, null);
        } else if (result.reply.layout !== null) layoutState.adoptIfNewer(result.reply.layout, result.from);
      },
    );
  }

  #reject(id: number, code: FaultReply['code'], detail: string): void {
    this.#deps.effectTracker.emit({ kind: 'reply', id, reply: { kind: 'fault', code, detail } });
  }
}

function isSuccessor(value: Layout, layout: Layout): boolean {
  return value.epoch === layout.epoch + 1 && value.clusterId === layout.clusterId;
}

function listAllMembers(
  current: Layout,
  decided: Layout,
): readonly { readonly nodeId: NodeId; readonly advertise: string }[] {
  const removed = current.members.filter((member) => findMember(decided, member.nodeId) === undefined);
  return [...decided.members, ...removed].map(({ nodeId, advertise }) => ({ nodeId, advertise }));
}

function toPeerReply(requestKind: 'layout-prepare' | 'layout-accept', reply: LayoutPaxosReply): PeerReply {
  switch (reply.kind) {
    case 'promised':
      return { kind: 'layout-prepare-reply', state: 'promised', promised: reply.ballot, accepted: reply.accepted };
    case 'accepted':
      return { kind: 'layout-accept-reply', state: 'accepted', promised: reply.ballot };
    case 'rejected':
      return buildRejection(requestKind, reply.promised);
    case 'layout':
      return { kind: 'layout-reply', layout: reply.layout };
    default:
      return assertNever(reply);
  }
}

function buildRejection(requestKind: 'layout-prepare' | 'layout-accept', promised: Ballot): PeerReply {
  return requestKind === 'layout-prepare'
    ? { kind: 'layout-prepare-reply', state: 'rejected', promised, accepted: null }
    : { kind: 'layout-accept-reply', state: 'rejected', promised };
}

function toPaxosReply(
  reply: Extract<PeerReply, { kind: 'layout-prepare-reply' | 'layout-accept-reply' | 'layout-reply' }>,
): LayoutPaxosReply | null {
  switch (reply.kind) {
    case 'layout-reply':
      return reply.layout === null ? null : { kind: 'layout', layout: reply.layout };
    case 'layout-prepare-reply':
      return reply.state === 'promised'
        ? { kind: 'promised', ballot: reply.promised, accepted: reply.accepted }
        : { kind: 'rejected', promised: reply.promised };
    case 'layout-accept-reply':
      return reply.state === 'accepted'
        ? { kind: 'accepted', ballot: reply.promised }
        : { kind: 'rejected', promised: reply.promised };
    default:
      return assertNever(reply);
  }
}
