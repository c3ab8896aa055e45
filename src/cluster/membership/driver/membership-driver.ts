/**
 * Runs the membership state machine: feeds it ticks, messages and results one at a time, executes its effects in order,
 * and exposes the current cluster view.
 *
 * While a newer layout (the versioned cluster map) is being persisted, the layout barrier blocks replica requests. The
 * store has already discarded the data that the newer layout invalidates, so the node can serve neither the old nor the
 * new layout until the write is durable (R14).
 */
import { assertNever, assertDefined } from '../../../common/domain/errors/assert.ts';
import type { ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import { elapsedMs, isAtOrAfter, plusMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { Membership } from '../membership.ts';
import type { MembershipEffect } from '../membership-effect.ts';
import type { MembershipEvent, MembershipRequest } from '../membership-event.ts';
import type { MembershipMetrics } from '../membership-metrics.ts';
import { SOLE_MEMBER_TICK_MS } from '../membership-options.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import { alignDelay, type Clock, type Timer } from '../../../common/ports/clock.ts';
import type { BootstrapAuthorization } from '../../../common/ports/cluster-info.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { FaultReply, PeerReply, RequestKind } from '../../../rpc/protocol/message.ts';
import type { ClusterView, ViewSource } from '../../ring/cluster-view.ts';
import type { NodeStateStore } from '../../../storage/io/store.ts';

export interface MembershipDriverEvents {
  /** A newer layout is durable and current. */
  onLayout: (layout: Layout) => void;
  /** The layout or the set of reachable nodes changed. */
  onView: () => void;
  onJoinAttempted: MembershipMetrics['recordJoinAttempt'];
  onJoined: () => void;
  onJoinFailed: (code: ErrorCode, detail: string) => void;
  onLeft: () => void;
  /** The log lost acknowledged state (R16), or another process has the same identity. */
  onIdentityLost: (detail: string, isRolledBack: boolean) => void;
  onRecovered: (layout: Layout) => void;
  onRecoveryRejected: (detail: string) => void;
  onDiskFailed: (error: unknown) => void;
}

export interface MembershipDriverDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly caller: PeerCaller;
  readonly state: NodeStateStore;
  readonly membership: Membership;
  readonly rules: Rules;
  /**
   * The fsynced log offset to report to peers. After a restart, it stays at the recovered offset until peers confirm
   * that no log entries were lost (R16).
   */
  readonly getLogPosition: () => number;
  /**
   * Whether the local store has never held a record. Only then may the node abandon its single-node cluster to join
   * another.
   */
  readonly isEmpty: () => boolean;
  /** Awaited before each join request, because a node that rejoins discards its records (L10). Never rejects. */
  readonly prepareJoin: () => Promise<void>;
  /** Blocks replica requests while another process may have taken over the store. See `layoutBarrier`. */
  readonly getStoreBarrier?: (() => Promise<void> | null) | undefined;
  readonly recordPeerPosition: (peer: NodeId, bootCount: number, position: number) => void;
  /** Called before bootstrapping a cluster. Null if no authorization is required. */
  readonly authorizeBootstrap: (() => Promise<BootstrapAuthorization>) | null;
  /** Whether this node may join the cluster that has this layout. If absent, it may join any. */
  readonly authorizeJoin?: ((layout: Layout) => boolean) | undefined;
  readonly events: MembershipDriverEvents;
}

export interface MembershipDriverOptions {
  readonly tickMs: number;
  /** Maximum peer requests in flight. Further requests are rejected. */
  readonly requestsMax: number;
}

const MAX_EVENTS_PER_DISPATCH = 10_000;
/** A write that this node has logged may take this long to reach the other replicas. */
const QUIET_MARGIN_MS = 2_000;

export class MembershipDriver implements ViewSource {
  readonly #deps: MembershipDriverDeps;
  readonly #options: MembershipDriverOptions;
  readonly #replyCallbacks = new Map<number, (reply: PeerReply) => void>();
  readonly #queue: MembershipEvent[] = [];
  #isDispatching = false;
  #isAuthorizing = false;
  #nextRequestId = 1;
  #timer: Timer | null = null;
  #nextTickAt: MonotonicMs | null = null;
  #wasIdle = false;
  #quiet: { readonly since: MonotonicMs; readonly logPosition: number } | null = null;
  #isStopped = false;
  #layout: Layout | null;
  #view: ClusterView | null = null;
  /** The number of newer layouts that are still being persisted. */
  #pendingAdoptions = 0;
  /** Replica requests are blocked until peers confirm that this node lost no log entries in its restart (R16). */
  #isLogPositionConfirmed: boolean;
  #barrier: { readonly promise: Promise<void>; readonly open: () => void } | null = null;

  constructor(deps: MembershipDriverDeps, options: MembershipDriverOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#layout = deps.state.layout();
    this.#isLogPositionConfirmed = this.#layout === null;
    this.#updateBarrier();
  }

  current(): ClusterView | null {
    return this.#deps.membership.clusterView();
  }

  layoutBarrier(): Promise<void> | null {
    return this.#barrier?.promise ?? this.#deps.getStoreBarrier?.() ?? null;
  }

  isQuietSince(at: MonotonicMs): boolean {
    if (this.#quiet === null || elapsedMs(this.#quiet.since, at) < QUIET_MARGIN_MS) return false;
    return this.#quiet.logPosition === this.#deps.getLogPosition();
  }

  async adopt(layout: Layout): Promise<void> {
    this.dispatch({ kind: 'layout-seen', layout });
    while (this.#pendingAdoptions > 0 && this.#barrier !== null && this.#isLogPositionConfirmed)
      await this.#barrier.promise;
  }

  start(): void {
    this.#tick();
  }

  /** Call once a majority has confirmed the recovered log position, or if there is nothing to confirm. */
  confirmLogPosition(): void {
    this.#isLogPositionConfirmed = true;
    this.#updateBarrier();
  }

  /** Stops processing events and fails all pending requests. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const reply of this.#replyCallbacks.values()) reply(buildNotReadyFault('the node is stopping'));
    this.#replyCallbacks.clear();
    this.#pendingAdoptions = 0;
    this.#isLogPositionConfirmed = true;
    this.#updateBarrier();
  }

  /** Handles a membership request. Resolves with the state machine's reply. */
  handle(from: PeerIdentity, request: MembershipRequest, epoch: Epoch): Promise<PeerReply> {
    if (this.#isStopped || this.#replyCallbacks.size >= this.#options.requestsMax)
      return Promise.resolve(buildNotReadyFault('the node is not accepting membership requests'));
    const id = this.#nextRequestId++;
    return new Promise((resolve) => {
      this.#replyCallbacks.set(id, resolve);
      this.dispatch({ kind: 'request', id, from, epoch, request });
    });
  }

  /**
   * Records the layout epoch that a peer reported in a frame or handshake. The transport has already rejected peers of
   * other clusters.
   */
  onPeerSeen(peer: PeerIdentity, epoch: Epoch): void {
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
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    try {
      for (let eventCount = 0; eventCount < MAX_EVENTS_PER_DISPATCH; eventCount++) {
        const next = this.#queue.shift();
        if (next === undefined) break;
        for (const effect of this.#deps.membership.step(next, this.#deps.clock.monotonicNow()))
          this.#applyEffect(effect);
      }
    } finally {
      this.#isDispatching = false;
    }
    this.#wakeUp();
    this.#publishView();
  }

  #tick(earlyMs = 0): void {
    const lateMs = this.#nextTickAt === null ? 0 : elapsedMs(this.#nextTickAt, this.#deps.clock.monotonicNow());
    this.#wasIdle = false;
    this.dispatch({ kind: 'tick', position: this.#deps.getLogPosition(), lateMs, earlyMs });
    this.#scheduleTick();
  }

  /**
   * Moves the next tick earlier when the state machine stops being idle or quiet. An overdue tick is not rescheduled,
   * so that `lateMs` still measures its delay.
   */
  #wakeUp(): void {
    const { clock, membership } = this.#deps;
    const logPosition = this.#deps.getLogPosition();
    const hasNews =
      this.#quiet !== null && (this.#quiet.logPosition !== logPosition || !membership.isQuiet(logPosition));
    if (hasNews) this.#quiet = null;
    if (!this.#wasIdle || (!hasNews && membership.isIdle) || this.#nextTickAt === null) return;
    if (!isAtOrAfter(clock.monotonicNow(), this.#nextTickAt)) this.#scheduleTick();
  }

  #scheduleTick(): void {
    if (this.#isStopped) return;
    const { clock, membership } = this.#deps;
    const now = clock.monotonicNow();
    const logPosition = this.#deps.getLogPosition();
    this.#quiet = membership.isQuiet(logPosition) ? (this.#quiet ?? { since: now, logPosition }) : null;
    // Between frequent writes, the ticks keep their pace. Later, the node's health sample ends the long pause.
    const dueMs = this.isQuietSince(now) ? SOLE_MEMBER_TICK_MS : membership.nextTickMs(now);
    const delayMs = alignDelay(clock, dueMs);
    this.#wasIdle = membership.isIdle;
    this.#nextTickAt = plusMs(now, delayMs);
    this.#timer?.cancel();
    this.#timer = clock.after(delayMs, () => {
      this.#tick(Math.max(0, dueMs - delayMs));
    });
  }

  #publishView(): void {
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

  #applyEffect(effect: MembershipEffect): void {
    const deps = this.#deps;
    switch (effect.kind) {
      case 'send':
        void this.#send(effect);
        return;
      case 'reply':
        this.#replyCallbacks.get(effect.id)?.(effect.reply);
        this.#replyCallbacks.delete(effect.id);
        return;
      case 'adopt':
        this.#adopt(effect);
        return;
      case 'save-acceptor-state':
        this.#persist(effect.effectId, deps.state.saveLayoutPaxosState(effect.slot), false);
        return;
      case 'save-bootstrap-node':
        this.#persist(effect.effectId, deps.state.savePromisedBootstrapNode(effect.bootstrapNode), false);
        return;
      case 'abandon':
        if (deps.isEmpty()) this.#persist(effect.effectId, deps.state.abandonLayout(effect.clusterId), false);
        else this.#queue.push({ kind: 'abandon-rejected', effectId: effect.effectId });
        return;
      case 'record-peer-position':
        deps.recordPeerPosition(effect.peer, effect.bootCount, effect.position);
        return;
      case 'authorize-bootstrap':
        void this.#requestBootstrapAuthorization();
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
        deps.events.onIdentityLost(effect.detail, false);
        return;
      case 'recovered':
        deps.events.onRecovered(effect.layout);
        return;
      case 'recovery-rejected':
        deps.events.onRecoveryRejected(effect.detail);
        return;
      case 'log':
        deps.log[effect.level](effect.message, effect.fields);
        return;
      default:
        assertNever(effect);
    }
  }

  #adopt({ effectId, layout, discards }: Extract<MembershipEffect, { kind: 'adopt' }>): void {
    const { clock, rules, state } = this.#deps;
    const shouldDiscard = rules.discardsStaleRanges && rules.discardWithLayout;
    this.#pendingAdoptions += 1;
    this.#updateBarrier();
    this.#persist(effectId, state.adoptLayout(layout, shouldDiscard ? discards : []), true);
    if (!rules.discardWithLayout)
      clock.after(this.#options.tickMs, () => {
        if (state.layout() === layout) void state.adoptLayout(layout, discards);
      });
  }

  async #send({ effectId, target, request, timeoutMs }: Extract<MembershipEffect, { kind: 'send' }>): Promise<void> {
    const { authorizeJoin, caller, state } = this.#deps;
    // A member also forwards the join requests of others.
    if (authorizeJoin !== undefined && request.kind === 'join' && request.node.nodeId === state.nodeId) {
      const fetched = await caller.call<'layout-fetch'>(target, { kind: 'layout-fetch' }, timeoutMs);
      const layout = getReply(fetched, 'layout-reply')?.layout ?? null;
      if (layout === null || !authorizeJoin(layout))
        return this.dispatch({ kind: 'no-reply', effectId, failure: 'not-sent', detail: 'the join is not authorized' });
    }
    if (request.kind === 'join' && !this.#deps.isEmpty()) await this.#deps.prepareJoin();
    const outcome = await caller.call<RequestKind>(target, request, timeoutMs);
    if (outcome.kind === 'reply') this.dispatch({ kind: 'reply', effectId, from: outcome.from, reply: outcome.reply });
    else this.dispatch({ kind: 'no-reply', effectId, failure: outcome.kind, detail: outcome.detail });
  }

  async #requestBootstrapAuthorization(): Promise<void> {
    const { authorizeBootstrap } = this.#deps;
    if (authorizeBootstrap === null || this.#isAuthorizing) return;
    this.#isAuthorizing = true;
    const authorization = await authorizeBootstrap();
    this.#isAuthorizing = false;
    this.dispatch(
      authorization.kind === 'authorized'
        ? { kind: 'bootstrap-authorized' }
        : { kind: 'bootstrap-denied', detail: authorization.detail },
    );
  }

  #persist(effectId: number, write: Promise<void>, isAdoption: boolean): void {
    write.then(
      () => {
        if (isAdoption) this.#pendingAdoptions -= 1;
        this.dispatch({ kind: 'persisted', effectId });
        this.#updateBarrier();
      },
      (error: unknown) => {
        this.#deps.events.onDiskFailed(error);
      },
    );
  }

  #updateBarrier(): void {
    const isClosed = !this.#isLogPositionConfirmed || this.#pendingAdoptions > 0;
    if (isClosed && this.#barrier === null) {
      let open: (() => void) | null = null;
      const promise = new Promise<void>((resolve) => {
        open = resolve;
      });
      this.#barrier = { promise, open: assertDefined<() => void>(open, 'barrier resolver') };
    } else if (!isClosed && this.#barrier !== null) {
      const { open } = this.#barrier;
      this.#barrier = null;
      open();
    }
  }
}

function buildNotReadyFault(detail: string): FaultReply {
  return { kind: 'fault', code: 'DHT_ERR_NOT_READY', detail };
}
