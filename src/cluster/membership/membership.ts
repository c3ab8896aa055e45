/**
 * Cluster membership for one node, as a pure state machine: each step takes an event and the time, and returns effects.
 *
 * ```
 *                    Bootstrap   Join   LeaveProcedure    membership requests
 *                         \       |       /
 *   FailureDetector --> LayoutLeader -> LayoutPaxosDriver planning and voting
 *   (MemberTable)               \   /
 *                            LayoutState                  newest persisted layout
 *                                 |
 *                           EffectTracker                 requests, replies, writes
 * ```
 * Liveness only affects which nodes are contacted and what is proposed. Ownership comes solely from decided layouts.
 * The machine does no I/O and uses only the injected time and randomness, so whole clusters can be simulated
 * deterministically (test/simulation/harness/membership).
 * Source: protocol#identities, protocol#liveness, protocol#layouts, protocol#bootstrap.
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutDelta } from '../../common/domain/cluster/layout.ts';
import { isNewerLayout } from '../layout/adoption.ts';
import type { DownMember, RemovalDecision } from '../layout/automatic-removal.ts';
import { applyLayoutDelta } from './layout-delta.ts';
import type { Random } from '../../common/ports/random.ts';
import type { FaultReply, NodeRef, PeerReply } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../ring/cluster-view.ts';
import { findMember } from '../ring/placement.ts';
import { findSuccessor } from '../ring/neighbors.ts';
import { Bootstrap } from './bootstrap.ts';
import { LayoutPaxosDriver, type LayoutPaxosDriverDeps } from './layout-paxos-driver.ts';
import { EffectTracker } from './effect-tracker.ts';
import { FailureDetector, type MemberLiveness } from './failure-detector.ts';
import { ForkDetector, type ClusterFork } from './fork-detector.ts';
import { Join, findMemberWithSameName, describeReplacement } from './join.ts';
import { LayoutState } from './layout-state.ts';
import { LeaveProcedure } from './leave.ts';
import { LocationSync } from './location-sync.ts';
import { MemberTable, type Outages } from './member-table.ts';
import type { MembershipEffect } from './membership-effect.ts';
import type { MembershipEvent } from './membership-event.ts';
import { NOOP_MEMBERSHIP_METRICS, type MembershipMetrics, type PeerSuspicion } from './membership-metrics.ts';
import type { DurableState, MembershipOptions } from './membership-options.ts';
import { RecoveryCoordinator } from './recovery-coordinator.ts';
import { LayoutLeader, toLayoutUpdate } from './layout-leader.ts';
import { SOLE_MEMBER_TICK_MS } from './membership-options.ts';

export interface MembershipDeps {
  readonly random: Random;
  readonly durable: DurableState;
  readonly now: MonotonicMs;
  readonly metrics?: MembershipMetrics;
}

/** `idle`: waiting for a join command. `replaced`: another node took this node's name. `failed`: the join failed. */
export interface MembershipState {
  readonly kind: 'idle' | 'joining' | 'member' | 'leaving' | 'left' | 'replaced' | 'failed';
  /** Human-readable reason for the state. */
  readonly detail: string;
}

interface NewerEpochPeer {
  readonly target: NodeRef;
  readonly epoch: Epoch;
}

export class Membership {
  readonly outages: Outages;
  readonly #options: MembershipOptions;
  readonly #effectTracker = new EffectTracker();
  readonly #memberTable: MemberTable;
  readonly #layoutState: LayoutState;
  readonly #failureDetector: FailureDetector;
  readonly #paxos: LayoutPaxosDriver;
  readonly #leader: LayoutLeader;
  readonly #recovery: RecoveryCoordinator;
  readonly #forkDetector: ForkDetector;
  readonly #bootstrap: Bootstrap;
  readonly #join: Join;
  readonly #leave: LeaveProcedure;
  readonly #locationSync: LocationSync;
  /**
   * Peers that reported a newer epoch. A peer reports each epoch only once, so its entry is kept until the layout is
   * fetched.
   */
  readonly #newerEpochPeers = new Map<NodeId, NewerEpochPeer>();
  #isFetching = false;
  #view: ClusterView | null = null;

  constructor(deps: MembershipDeps, options: MembershipOptions) {
    this.#options = options;
    const { self, bootCount, times } = options;
    const { random, durable, now, metrics = NOOP_MEMBERSHIP_METRICS } = deps;
    const effectTracker = this.#effectTracker;
    this.#memberTable = new MemberTable(self, times, metrics);
    this.#layoutState = new LayoutState(
      {
        self: self.nodeId,
        effectTracker,
        canAdoptFirst: (layout, from) => this.#join.canAdoptFirst(layout, from),
        canAdoptRecovered: (incoming, current) => this.#forkDetector.canAdopt(incoming, current),
        onForked: (incoming) => {
          this.#forkDetector.recordFork(incoming);
        },
        onChanged: (layout, at) => {
          this.#onLayoutChanged(layout, at);
        },
      },
      durable.layout,
      durable.layoutAcceptorState,
      now,
    );
    const layoutState = this.#layoutState;
    const table = this.#memberTable;
    const { rules } = options;
    const commonDeps = { self, effectTracker, layoutState, table, times, rules };
    // The labels passed to random.fork() only seed the generators. Renaming a label would change every simulated run.
    const failureDetector = new FailureDetector({
      ...commonDeps,
      bootCount,
      metrics,
      random: random.fork('failure-watch'),
    });
    this.#failureDetector = failureDetector;
    const isUp = (nodeId: NodeId): boolean => failureDetector.isUp(nodeId);
    const isVotingSuspended: LayoutPaxosDriverDeps['isVotingSuspended'] = (at) => this.#recovery.isVotingSuspended(at);
    this.#paxos = new LayoutPaxosDriver({
      ...commonDeps,
      self: self.nodeId,
      bootCount,
      isVotingSuspended,
      random: random.fork('chain'),
    });
    this.#recovery = new RecoveryCoordinator({ ...commonDeps, isUp, random: random.fork('recover') });
    this.outages = table;
    this.#forkDetector = new ForkDetector(commonDeps);
    this.#leader = new LayoutLeader(
      {
        ...commonDeps,
        isUp,
        versionMin: options.versionMin,
        versionMax: options.versionMax,
        getDrives: options.getDrives,
        getStoredBytes: options.getStoredBytes,
        getBackupAgeMs: options.getBackupAgeMs,
        weightRequest: options.weightRequest,
        paxos: this.#paxos,
        unreachable: () => failureDetector.unreachable,
        full: () => failureDetector.overload.full,
        random: random.fork('steward'),
      },
      durable.caughtUpRanges,
    );
    this.#bootstrap = new Bootstrap({ effectTracker, options }, durable.promisedBootstrapNode);
    this.#join = new Join({
      options,
      effectTracker,
      layoutState,
      bootstrap: this.#bootstrap,
      failureDetector,
      table,
      metrics,
    });
    this.#leave = new LeaveProcedure({ ...commonDeps, failureDetector });
    this.#locationSync = new LocationSync({ options, layoutState, leader: this.#leader });
    if (durable.layout !== null) {
      table.applyLayout(durable.layout, now);
      failureDetector.onLayoutChanged();
      // A node that was removed before it stopped rejoins, unless another node has taken its name.
      if (!this.#leave.isRequested) this.#join.onLayoutChanged(durable.layout, now);
    }
    this.#refreshView();
  }

  /** Processes one event. `now` must be monotonic. The caller must execute the returned effects in order. */
  step(event: MembershipEvent, now: MonotonicMs): readonly MembershipEffect[] {
    this.#dispatch(event, now);
    this.#failureDetector.flush(now);
    this.#refreshView();
    return this.#effectTracker.takeEffects();
  }

  /** Returns the delay until the next tick. */
  nextTickMs(now: MonotonicMs): number {
    const { tickMs } = this.#options.times;
    if (!this.isIdle) return tickMs;
    const { layout } = this.#layoutState;
    // After a recovery, even a sole member polls the lost addresses.
    const isAlone = layout?.members.length === 1 && layout.recoveries.length === 0;
    return isAlone ? SOLE_MEMBER_TICK_MS : Math.max(tickMs, this.#failureDetector.nextPingMs(now));
  }

  /** Whether even the pings are redundant, so that the node may tick as seldom as a sole member. */
  isQuiet(logPosition: number): boolean {
    return this.#failureDetector.isQuiet(logPosition) && this.isIdle;
  }

  /** Whether the only pending work is periodic pings. An idle node ticks less often. */
  get isIdle(): boolean {
    return (
      this.#layoutState.isIdle &&
      this.#join.isIdle &&
      !this.#leave.isRequested &&
      this.#newerEpochPeers.size === 0 &&
      this.#leader.isIdle &&
      this.#failureDetector.isIdle
    );
  }

  // ------------------------------------------------------------------------------------------------------- getters

  /**
   * Returns the current view, or null if this node has no layout. The same object is returned until the view changes. A
   * node that was removed from the cluster still has a view.
   */
  clusterView(): ClusterView | null {
    return this.#view;
  }

  /**
   * Returns the largest relative increase in client latency that a ring neighbor reports. 0 means baseline latency, and
   * 1 means twice the baseline.
   */
  getNeighborSlowdown(now: MonotonicMs): number {
    return this.#failureDetector.getNeighborSlowdown(now);
  }

  memberLiveness(nodeId: NodeId): MemberLiveness {
    return this.#failureDetector.getLiveness(nodeId);
  }

  /** Whether a leaving member has announced its departure, which it does only once a later layout has removed it. */
  get isLayoutSuperseded(): boolean {
    const members = this.#layoutState.layout?.members ?? [];
    return members.some(({ nodeId, state }) => state === 'leaving' && this.#memberTable.getState(nodeId) === 'left');
  }

  get incarnation(): number {
    return this.#failureDetector.incarnation;
  }

  get state(): MembershipState {
    if (this.#leave.hasLeft) return { kind: 'left', detail: this.#leave.detail };
    if (this.#leave.isRequested) return { kind: 'leaving', detail: this.#leave.detail };
    const { layout } = this.#layoutState;
    const ownEntry = layout === null ? undefined : findMember(layout, this.#options.self.nodeId);
    if (ownEntry?.state === 'member') return { kind: 'member', detail: '' };
    if (ownEntry?.state === 'joining')
      return { kind: 'joining', detail: 'added to the layout; catching up on its token ranges' };
    if (ownEntry?.state === 'lost')
      return { kind: 'joining', detail: 'removed from the cluster while down; will rejoin once the removal completes' };
    if (ownEntry === undefined && this.#join.isInProgress) return { kind: 'joining', detail: this.#join.detail };
    if (layout !== null && (ownEntry !== undefined || findMemberWithSameName(layout, this.#options.self) !== null)) {
      return { kind: 'replaced', detail: describeReplacement(layout, this.#options.self) };
    }
    return this.#join.detail === ''
      ? { kind: 'idle', detail: 'waiting for a join command' }
      : { kind: 'failed', detail: this.#join.detail };
  }

  /** @see LayoutLeader.obstacles */
  get obstacles(): readonly string[] {
    return this.#leader.obstacles;
  }

  /** Whether this node has yet to complete its first join, as opposed to a member or one that returns. */
  get isNewcomer(): boolean {
    return this.#join.isJoining;
  }

  /** The downtime and automatic removal decision of each down member. */
  get downMembers(): ReadonlyMap<NodeId, DownMember & { readonly decision: RemovalDecision }> {
    const { downMembers: down } = this.#memberTable;
    const decisions = [...this.#leader.removalDecisions];
    return new Map(
      decisions.flatMap(([nodeId, decision]) => {
        const member = down.get(nodeId);
        return member === undefined ? [] : [[nodeId, { ...member, decision }]];
      }),
    );
  }

  /** The cluster that forked from this one through a recovery, if one has been detected. */
  get fork(): ClusterFork | null {
    return this.#forkDetector.fork;
  }

  /** Lifeguard's local health multiplier, from 0 (healthy) to 8. */
  get localHealthScore(): number {
    return this.#failureDetector.localHealthScore;
  }

  get gossipQueueLength(): number {
    return this.#failureDetector.gossipQueueLength;
  }

  /** The suspicion level of every other member. */
  get suspicions(): readonly PeerSuspicion[] {
    return this.#failureDetector.suspicions;
  }

  get hasLeft(): boolean {
    return this.#leave.hasLeft;
  }

  // -------------------------------------------------------------------------------------------------------- events

  #dispatch(event: MembershipEvent, now: MonotonicMs): void {
    switch (event.kind) {
      case 'tick':
        return this.#tick(event, now);
      case 'request':
        return this.#serve(event, now);
      case 'reply':
        return this.#effectTracker.onReply(event.effectId, event.from, event.reply, now);
      case 'no-reply':
        return this.#effectTracker.onFailure(event.effectId, event.failure, event.detail, now);
      case 'persisted':
        return this.#effectTracker.onPersisted(event.effectId, now);
      case 'abandon-rejected':
        return this.#effectTracker.onWriteRejected(event.effectId, now);
      case 'peer-seen':
        return this.#onPeerSeen(event, now);
      case 'layout-seen':
        return void this.#layoutState.adoptIfNewer(event.layout, null);
      case 'caught-up':
        return this.#leader.onLocalCaughtUp(event.epoch, event.rangeEnds, now);
      case 'heartbeats':
        return this.#failureDetector.recordHeartbeats(event.names, now);
      case 'health':
        return this.#failureDetector.recordHealthSample(event, now);
      case 'join':
        this.#join.begin(event, now);
        return this.#join.tick(now);
      case 'withdraw-join':
        return this.#join.withdraw();
      case 'bootstrap-authorized':
        return this.#bootstrap.authorize();
      case 'bootstrap-denied':
        return this.#bootstrap.deny(event.detail);
      case 'bootstrap':
        return this.#join.bootstrapSingleNode(now);
      // Orphans are members whose Kubernetes pods no longer exist.
      case 'orphans':
        return this.#leader.removeOrphans(event.names, now);
      case 'remove':
        if (event.nodeId === this.#options.self.nodeId) this.#leave.expectRemoval(event.checkedEpoch);
        this.#leader.remove(event.nodeId, event.checkedEpoch, now);
        return this.#leader.maybePropose(now);
      case 'update':
        this.#leader.requestUpdate(event.epoch, event.update, now);
        return this.#leader.maybePropose(now);
      case 'leave':
        this.#join.stop();
        this.#leave.begin(now);
        return this.#leave.tick(now);
      case 'withdraw-leave':
        return this.#leave.withdraw();
      case 'cancel-rebalance':
        this.#leader.cancelRebalance(event.epoch, now);
        return this.#leader.maybePropose(now);
      case 'recover':
        return this.#recovery.begin(event.acceptDataLoss, event.atMs, now);
      case 'stopping':
        return this.#failureDetector.announceShutdown('restarting');
      default:
        assertNever(event);
    }
  }

  #tick(event: Extract<MembershipEvent, { kind: 'tick' }>, now: MonotonicMs): void {
    this.#failureDetector.tick(event, now);
    this.#bootstrap.continuePlanning();
    this.#join.tick(now);
    this.#leave.tick(now);
    this.#forkDetector.tick(now);
    this.#fetchNewerLayout();
    this.#locationSync.tick(now);
    this.#leader.tick(now);
  }

  #serve({ id, from, epoch, request }: Extract<MembershipEvent, { kind: 'request' }>, now: MonotonicMs): void {
    const { layout } = this.#layoutState;
    switch (request.kind) {
      case 'ping':
        return this.#failureDetector.servePing(id, request, now);
      case 'probe':
        return this.#failureDetector.serveProbe(id, request);
      case 'who-are-you':
        return this.#bootstrap.replyToDiscovery(id, from.nodeId, layout, this.#join.hasFoundCluster, now);
      case 'find-successor': {
        // An outdated address could send the joining node to the cluster of which this one is a copy.
        if (this.#locationSync.hasMoved) return this.#reply(id, buildNotReadyFault('has not recorded its new address'));
        const node =
          layout === null ? null : findSuccessor(layout, request.position, this.#failureDetector.unreachable);
        if (node === null) return this.#reply(id, buildNotReadyFault('is not in a cluster'));
        const { nodeId, name, advertise } = node;
        return this.#reply(id, { kind: 'find-successor-reply', node: { nodeId, name, advertise }, hops: request.hops });
      }
      case 'join':
        if (!this.#isServing) return this.#reply(id, buildNotReadyFault('is not a member'));
        this.#reply(id, this.#leader.serveJoin(from.nodeId, request, now));
        return this.#leader.maybePropose(now);
      case 'leave':
        if (!this.#isServing) return this.#reply(id, buildNotReadyFault('is not a member'));
        this.#reply(id, this.#leader.serveLeave({ nodeId: from.nodeId, epoch }, request, now));
        return this.#leader.maybePropose(now);
      case 'notify':
        this.#fetchLayoutFrom(request.successor);
        return this.#reply(id, { kind: 'notify-reply' });
      case 'layout-fetch':
        return this.#reply(id, { kind: 'layout-reply', layout });
      case 'layout-announce':
        return this.#serveAnnounce(id, from.nodeId, request.layout, now);
      case 'layout-delta':
        return this.#serveDelta(id, from.nodeId, request.delta, now);
      case 'layout-prepare':
      case 'layout-accept':
        return this.#paxos.serve(id, from.nodeId, request, now);
      case 'version-check':
        return this.#reply(id, { kind: 'version-check-reply', versionMax: this.#options.versionMax });
      case 'layout-update':
      case 'code-update':
      case 'version-update':
      case 'profile-update':
      case 'rebalance-update':
        this.#leader.serveUpdate(request.epoch, toLayoutUpdate(request), now);
        this.#reply(id, { kind: 'layout-update-reply' });
        return this.#leader.maybePropose(now);
      case 'recover-prepare':
        return this.#recovery.servePrepare(id, from.nodeId, request, now);
      case 'recover-adopt':
        return this.#recovery.serveAdopt(id, from.nodeId, request, now);
      case 'caught':
        this.#leader.serveCaughtUp(request, now);
        this.#reply(id, { kind: 'caught-reply' });
        return this.#leader.maybePropose(now);
      default:
        assertNever(request);
    }
  }

  /**
   * Adopts an announced layout and replies once that layout is durable. If the local layout is newer, the reply
   * includes it.
   */
  #serveAnnounce(id: number, from: NodeId, incoming: Layout, now: MonotonicMs): void {
    this.#layoutState.adoptIfNewer(incoming, from);
    const isQueued = this.#layoutState.runAfterAdoption(() => {
      const { layout } = this.#layoutState;
      // The layout was not adopted, so the sender must not count this as an acknowledgment.
      if (layout !== null && layout.epoch < incoming.epoch)
        return this.#reply(id, buildNotReadyFault('did not adopt the layout'));
      this.#reply(id, {
        kind: 'layout-reply',
        layout: layout !== null && isNewerLayout(layout, incoming) ? layout : null,
      });
    }, now);
    if (!isQueued) this.#reply(id, buildNotReadyFault('has too many requests waiting for a layout change'));
  }

  /** The layout that the delta is based on may still be on its way to the disk. */
  #serveDelta(id: number, from: NodeId, delta: LayoutDelta, now: MonotonicMs): void {
    const isQueued = this.#layoutState.runAfterAdoption((resumedAt) => {
      const { layout } = this.#layoutState;
      const next = layout === null ? null : applyLayoutDelta(layout, delta);
      if (next === null) this.#reply(id, buildNotReadyFault('does not have the previous layout'));
      else this.#serveAnnounce(id, from, next, resumedAt);
    }, now);
    if (!isQueued) this.#reply(id, buildNotReadyFault('has too many requests waiting for a layout change'));
  }

  #onPeerSeen({ peer, clusterId, epoch }: Extract<MembershipEvent, { kind: 'peer-seen' }>, now: MonotonicMs): void {
    const { layout } = this.#layoutState;
    if (layout === null || clusterId !== layout.clusterId || peer.nodeId === this.#options.self.nodeId) return;
    this.#locationSync.onPeerSeen(peer);
    if (this.#memberTable.recordEpoch(peer.nodeId, epoch)) this.#leader.requestReplan(now);
    const { nodeId, name, advertise } = peer;
    if (epoch > layout.epoch) this.#newerEpochPeers.set(nodeId, { target: { nodeId, name, advertise }, epoch });
  }

  /** Fetches a newer layout. Deferred to the next tick because the announcement usually arrives first. */
  #fetchNewerLayout(): void {
    const { layout, isChanging } = this.#layoutState;
    if (layout === null || isChanging || this.#isFetching) return;
    for (const [nodeId, newer] of this.#newerEpochPeers) {
      this.#newerEpochPeers.delete(nodeId);
      if (newer.epoch <= layout.epoch) continue;
      this.#fetchLayoutFrom(newer.target, () => {
        this.#newerEpochPeers.set(nodeId, newer);
      });
      return;
    }
  }

  #fetchLayoutFrom(target: NodeRef, onNoReply: () => void = () => undefined): void {
    if (this.#isFetching || this.#layoutState.layout === null) return;
    this.#isFetching = true;
    this.#effectTracker.request<'layout-fetch'>(
      target,
      { kind: 'layout-fetch' },
      this.#options.times.requestTimeoutMs,
      (result) => {
        this.#isFetching = false;
        if (result.kind === 'none') {
          if (result.failure !== 'wrong-node') onNoReply();
        } else if (result.reply.layout !== null) this.#layoutState.adoptIfNewer(result.reply.layout, result.from);
      },
    );
  }

  #onLayoutChanged(layout: Layout | null, now: MonotonicMs): void {
    if (layout === null) {
      this.#memberTable.clear();
      this.#newerEpochPeers.clear();
    } else {
      this.#memberTable.applyLayout(layout, now);
      this.#effectTracker.emit({
        kind: 'log',
        level: 'info',
        message: 'Layout persisted',
        fields: { epoch: layout.epoch, phase: layout.phase, members: layout.members.length },
      });
    }
    this.#failureDetector.onLayoutChanged();
    this.#paxos.onLayoutChanged();
    this.#recovery.onLayoutChanged();
    this.#forkDetector.onLayoutChanged();
    this.#leader.onLayoutChanged(layout);
    this.#locationSync.onLayoutChanged();
    this.#leave.onLayoutChanged(layout, now);
    if (!this.#leave.isRequested && !this.#leave.hasLeft) this.#join.onLayoutChanged(layout, now);
  }

  #refreshView(): void {
    const { layout } = this.#layoutState;
    const { unreachable, overload } = this.#failureDetector;
    if (layout === null) this.#view = null;
    else if (
      this.#view?.layout !== layout ||
      this.#view.unreachable !== unreachable ||
      this.#view.overload !== overload
    ) {
      this.#view = { self: this.#options.self.nodeId, layout, unreachable, overload };
    }
  }

  get #isServing(): boolean {
    return this.#layoutState.isMember && !this.#leave.hasLeft;
  }

  #reply(id: number, reply: PeerReply): void {
    this.#effectTracker.emit({ kind: 'reply', id, reply });
  }
}

function buildNotReadyFault(reason: string): FaultReply {
  return { kind: 'fault', code: 'DHT_ERR_NOT_READY', detail: `this node ${reason}` };
}
