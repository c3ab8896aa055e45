/**
 * Driver of the membership machine: feeds it time, messages and outcomes, one event at a time, and carries out
 * its effects in order. It also is where everyone asks for the present view.
 *
 * While a newer layout is being made durable the gate is closed: the store has already discarded registers for it, so
 * nothing may be answered in the old epoch any more, and not yet in the new one (rule R14).
 */
import { assertNever, must } from '../../../common/domain/assert.ts';
import type { ErrorCode } from '../../../common/domain/error-catalogue.ts';
import { elapsedMs, isAtOrAfter, plusMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Layout } from '../../../common/domain/layout.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { PeerIdentity } from '../../../common/domain/peer-identity.ts';
import type { Membership } from '../membership.ts';
import type { MembershipEffect } from '../membership-effect.ts';
import type { MembershipEvent, MembershipRequest } from '../membership-event.ts';
import type { MembershipMetrics } from '../membership-metrics.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock, Timer } from '../../../common/ports/clock.ts';
import type { FoundingPermit } from '../../../common/ports/cluster-info.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { FaultReply, PeerReply, RequestKind } from '../../../rpc/protocol/message.ts';
import type { ClusterView, ViewSource } from '../../ring/cluster-view.ts';
import type { NodeStateStore } from '../../../storage/register-store.ts';

export interface RingMemberEvents {
  /** A newer layout is durable and current. */
  onLayout: (layout: Layout) => void;
  /** The view is another one: its layout, or who is reachable. */
  onView: () => void;
  onJoinAttempted: MembershipMetrics['joinAttempted'];
  onJoined: () => void;
  onJoinFailed: (code: ErrorCode, detail: string) => void;
  onLeft: () => void;
  /** The log lost acknowledged state (rule R16), or another process runs with this identity. */
  onIdentityLost: (detail: string) => void;
  onRecovered: (layout: Layout) => void;
  onRecoverRefused: (detail: string) => void;
  /** The disk failed to keep a write. */
  onDiskFailed: (error: unknown) => void;
}

export interface MembershipDriverDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly caller: PeerCaller;
  readonly state: NodeStateStore;
  readonly membership: Membership;
  readonly rules: Rules;
  /** Fsynced log position to tell peers (the recovered one until the boot is confirmed, rule R16). */
  readonly position: () => number;
  /** Whether the local store never held a register: only then may a ring of one be given up. */
  readonly isEmpty: () => boolean;
  readonly remember: (peer: NodeId, boot: number, position: number) => void;
  /** Asked before a ring is founded; null: nobody has to be asked. */
  readonly mayFound: (() => Promise<FoundingPermit>) | null;
  readonly events: RingMemberEvents;
}

export interface MembershipDriverOptions {
  readonly tickMs: number;
  /** Requests of peers waiting for an answer at most; more are refused. */
  readonly requestsMax: number;
}

/** Events handled in one go before others get their turn. */
const EVENTS_IN_A_ROW_MAX = 10_000;

export class MembershipDriver implements ViewSource {
  readonly #deps: MembershipDriverDeps;
  readonly #options: MembershipDriverOptions;
  readonly #replies = new Map<number, (reply: PeerReply) => void>();
  readonly #queue: MembershipEvent[] = [];
  #isStepping = false;
  #isAskingToFound = false;
  #nextRequestId = 1;
  #timer: Timer | null = null;
  /** When the next tick is to come. */
  #tickAt: MonotonicMs | null = null;
  #isAtRest = false;
  #isStopped = false;
  #layout: Layout | null;
  #view: ClusterView | null = null;
  /** Adoptions that are not durable yet. */
  #adoptions = 0;
  /** Register messages wait for a confirmation of the recovered log (rule R16). */
  #isConfirmed: boolean;
  #gate: { readonly promise: Promise<void>; readonly open: () => void } | null = null;

  constructor(deps: MembershipDriverDeps, options: MembershipDriverOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#layout = deps.state.layout();
    this.#isConfirmed = this.#layout === null;
    this.#updateGate();
  }

  // ------------------------------------------------------------------------------------------------- ViewSource

  current(): ClusterView | null {
    return this.#deps.membership.clusterView();
  }

  gate(): Promise<void> | null {
    return this.#gate?.promise ?? null;
  }

  async adopt(layout: Layout): Promise<void> {
    this.dispatch({ kind: 'layout-seen', layout });
    while (this.#adoptions > 0 && this.#gate !== null && this.#isConfirmed) await this.#gate.promise;
  }

  // ----------------------------------------------------------------------------------------------------- running

  start(): void {
    this.#tick();
  }

  /** The recovered log position was confirmed by a majority, or there was nothing to confirm. */
  confirm(): void {
    this.#isConfirmed = true;
    this.#updateGate();
  }

  /** No event is taken any more; waiting requests are answered with a fault. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const reply of this.#replies.values()) reply(fault('the node is stopping'));
    this.#replies.clear();
    this.#adoptions = 0;
    this.#isConfirmed = true;
    this.#updateGate();
  }

  /** A message of the ring family; answered when the machine replies. */
  handle(from: PeerIdentity, request: MembershipRequest, epoch: Epoch): Promise<PeerReply> {
    if (this.#isStopped || this.#replies.size >= this.#options.requestsMax)
      return Promise.resolve(fault('the node does not take ring messages now'));
    const id = this.#nextRequestId++;
    return new Promise((resolve) => {
      this.#replies.set(id, resolve);
      this.dispatch({ kind: 'request', id, from, epoch, request });
    });
  }

  /** Any frame or HELLO: that peer has persisted this epoch. Layouts of another cluster never get this far. */
  peerSeen(peer: PeerIdentity, epoch: Epoch): void {
    this.dispatch({
      kind: 'peer-seen',
      peer,
      clusterId: epoch === 0 ? null : (this.#layout?.clusterId ?? null),
      epoch,
    });
  }

  dispatch(event: MembershipEvent): void {
    if (this.#isStopped) return;
    this.#queue.push(event);
    if (this.#isStepping) return;
    this.#isStepping = true;
    try {
      for (let handled = 0; handled < EVENTS_IN_A_ROW_MAX; handled++) {
        const next = this.#queue.shift();
        if (next === undefined) break;
        for (const effect of this.#deps.membership.step(next, this.#deps.clock.monotonicNow())) this.#carryOut(effect);
      }
    } finally {
      this.#isStepping = false;
    }
    this.#wakeUp();
    this.#noticeView();
  }

  #tick(): void {
    const lateMs = this.#tickAt === null ? 0 : elapsedMs(this.#tickAt, this.#deps.clock.monotonicNow());
    this.#isAtRest = false;
    this.dispatch({ kind: 'tick', position: this.#deps.position(), lateMs });
    this.#awaitTick();
  }

  /**
   * There is something to do again: the next tick is brought forward. One that is late comes by itself and says how
   * late.
   */
  #wakeUp(): void {
    const { clock, membership } = this.#deps;
    if (!this.#isAtRest || membership.isAtRest || this.#tickAt === null) return;
    if (!isAtOrAfter(clock.monotonicNow(), this.#tickAt)) this.#awaitTick();
  }

  #awaitTick(): void {
    if (this.#isStopped) return;
    const { clock, membership } = this.#deps;
    const now = clock.monotonicNow();
    const inMs = membership.nextTickMs(now);
    this.#isAtRest = membership.isAtRest;
    this.#tickAt = plusMs(now, inMs);
    this.#timer?.cancel();
    this.#timer = clock.after(inMs, () => {
      this.#tick();
    });
  }

  #noticeView(): void {
    const view = this.current();
    if (view === this.#view) return;
    this.#view = view;
    const layout = view?.layout ?? null;
    if (layout !== null && layout !== this.#layout) {
      this.#layout = layout;
      this.#deps.events.onLayout(layout);
    }
    this.#deps.events.onView();
  }

  #carryOut(effect: MembershipEffect): void {
    const deps = this.#deps;
    switch (effect.kind) {
      case 'send':
        void this.#send(effect);
        return;
      case 'reply':
        this.#replies.get(effect.id)?.(effect.reply);
        this.#replies.delete(effect.id);
        return;
      case 'adopt':
        this.#adopt(effect);
        return;
      case 'save-slot':
        this.#persist(effect.tag, deps.state.saveSlot(effect.slot), false);
        return;
      case 'save-bootstrap-node':
        this.#persist(effect.tag, deps.state.savePromisedFounder(effect.founder), false);
        return;
      case 'abandon':
        if (deps.isEmpty()) this.#persist(effect.tag, deps.state.abandonLayout(effect.clusterId), false);
        else this.#queue.push({ kind: 'abandon-rejected', tag: effect.tag });
        return;
      case 'record-peer-position':
        deps.remember(effect.peer, effect.boot, effect.position);
        return;
      case 'authorize-bootstrap':
        void this.#askToFound();
        return;
      case 'joined':
        deps.events.onJoined();
        return;
      case 'join-failed':
        deps.events.onJoinFailed(effect.code, effect.detail);
        return;
      case 'left':
        deps.events.onLeft();
        return;
      case 'duplicate-identity':
        deps.events.onIdentityLost(effect.detail);
        return;
      case 'recovered':
        deps.events.onRecovered(effect.layout);
        return;
      case 'recovery-rejected':
        deps.events.onRecoverRefused(effect.detail);
        return;
      case 'log':
        deps.log[effect.level](effect.message, effect.fields);
        return;
      default:
        assertNever(effect);
    }
  }

  #adopt({ tag, layout, discards }: Extract<MembershipEffect, { kind: 'adopt' }>): void {
    const { clock, rules, state } = this.#deps;
    const isDiscarded = rules.sinceDiscard && rules.discardWithLayout;
    this.#adoptions += 1;
    this.#updateGate();
    this.#persist(tag, state.adoptLayout(layout, isDiscarded ? discards : []), true);
    if (!rules.discardWithLayout)
      clock.after(this.#options.tickMs, () => {
        if (state.layout() === layout) void state.adoptLayout(layout, discards);
      });
  }

  async #send({ tag, target, request, timeoutMs }: Extract<MembershipEffect, { kind: 'send' }>): Promise<void> {
    const outcome = await this.#deps.caller.call<RequestKind>(target, request, timeoutMs);
    if (outcome.kind === 'reply') this.dispatch({ kind: 'reply', tag, from: outcome.from, reply: outcome.reply });
    else this.dispatch({ kind: 'no-reply', tag, failure: outcome.kind, detail: outcome.detail });
  }

  async #askToFound(): Promise<void> {
    const { mayFound } = this.#deps;
    if (mayFound === null || this.#isAskingToFound) return;
    this.#isAskingToFound = true;
    const permit = await mayFound();
    this.#isAskingToFound = false;
    this.dispatch(
      permit.kind === 'permitted'
        ? { kind: 'bootstrap-authorized' }
        : { kind: 'bootstrap-denied', detail: permit.detail },
    );
  }

  #persist(tag: number, write: Promise<void>, isAdoption: boolean): void {
    write.then(
      () => {
        if (isAdoption) this.#adoptions -= 1;
        this.dispatch({ kind: 'persisted', tag });
        this.#updateGate();
      },
      (error: unknown) => {
        this.#deps.events.onDiskFailed(error);
      },
    );
  }

  #updateGate(): void {
    const isClosed = !this.#isConfirmed || this.#adoptions > 0;
    if (isClosed && this.#gate === null) {
      let open: (() => void) | null = null;
      const promise = new Promise<void>((resolve) => {
        open = resolve;
      });
      this.#gate = { promise, open: must<() => void>(open, 'the executor ran') };
    } else if (!isClosed && this.#gate !== null) {
      const { open } = this.#gate;
      this.#gate = null;
      open();
    }
  }
}

function fault(detail: string): FaultReply {
  return { kind: 'fault', code: 'DHT_ERR_NOT_READY', detail };
}
