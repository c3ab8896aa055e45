/**
 * SWIM failure detector: pings ring successors, probes indirectly before suspecting, and gossips the results.
 *
 * Each node pings its next three reachable successors, plus any unreachable nodes in between so that their recovery is
 * detected. Gossip is piggybacked on every ping (gossip.ts). While updates are queued, three random nodes are also
 * pinged once per gossip interval.
 *
 * If one supervisor runs all members, it already watches their heartbeats, so most pings without news are skipped.
 *
 * Cost: 3 pings per node per period.
 * Source: [SWIM] "SWIM Failure Detector"; [Lifeguard] "Local Health Aware Probe"; protocol#liveness.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { LocalHealth } from '../liveness/local-health.ts';
import { PingDetector } from '../liveness/ping-detector.ts';
import type { Random } from '../../common/ports/random.ts';
import { SLOWDOWN_UNIT } from '../../rpc/protocol/membership-messages.ts';
import type {
  BootPosition,
  DiskHealth,
  NodeHealth,
  NodeRef,
  PingRequest,
  ProbeRequest,
} from '../../rpc/protocol/message.ts';
import type { Overload } from '../ring/cluster-view.ts';
import { computeNeighbors } from '../ring/neighbors.ts';
import { ContactTracker } from './contact-tracker.ts';
import type { RequestResult, EffectTracker } from './effect-tracker.ts';
import { Gossip } from './gossip.ts';
import type { LayoutState } from './layout-state.ts';
import type { MemberTable } from './member-table.ts';
import { toProbeResult, type MembershipMetrics, type PeerSuspicion } from './membership-metrics.ts';
import type { MembershipTimes } from './membership-options.ts';
import type { HealthSample, MembershipEvent } from './membership-event.ts';
import { NeighborSlowdown } from './neighbor-slowdown.ts';
import { PeerOverload } from './peer-overload.ts';
import { selectPingTargets } from './ping-targets.ts';

/** Maximum nodes notified directly of a planned shutdown. */
const MAX_SHUTDOWN_NOTICES = 16;
/** Must stay below the idle timeout of a connection. */
const QUIET_PING_PERIOD_MS = 30_000;

export interface FailureDetectorDeps {
  readonly self: NodeRef;
  readonly bootCount: number;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly table: MemberTable;
  readonly random: Random;
  readonly times: MembershipTimes;
  readonly metrics: MembershipMetrics;
}

export type MemberLiveness = 'alive' | 'restarting' | 'suspect' | 'down' | 'unknown';

export class FailureDetector {
  readonly #deps: FailureDetectorDeps;
  readonly #pingDetector: PingDetector;
  readonly #health: LocalHealth;
  readonly #gossip: Gossip;
  readonly #contacts = new ContactTracker();
  #logPosition = 0;
  #lastPings: { readonly at: MonotonicMs; readonly logPosition: number } | null = null;
  /** When this node last relied on the supervisor's heartbeats instead of its own pings. */
  #lastQuietAt: MonotonicMs | null = null;
  #heartbeatNames: ReadonlySet<string> = new Set();
  #isBusy = false;
  /**
   * How much slower than usual client requests are on this node: 0 at the baseline latency, 1 at twice the baseline.
   */
  #slowdown = 0;
  readonly #neighborSlowdown = new NeighborSlowdown();
  #disk: DiskHealth = { diskUsed: 0, space: 'ample', isDiskSlow: false };
  readonly #overload = new PeerOverload();
  #lastGossipAt: MonotonicMs | null = null;
  #lastFullReportAt: MonotonicMs | null = null;
  #unreachable: ReadonlySet<NodeId> = new Set();
  #monitoredInputs: { readonly layout: Layout | null; readonly unreachable: ReadonlySet<NodeId> } | null = null;

  constructor(deps: FailureDetectorDeps) {
    this.#deps = deps;
    const { times } = deps;
    this.#pingDetector = new PingDetector({
      periodMs: times.pingPeriodMs,
      missesMax: times.pingMissesMax,
      probeAfterMisses: times.probeAfterMisses,
    });
    this.#health = new LocalHealth({ periodMs: times.pingPeriodMs });
    this.#gossip = new Gossip(
      { ...deps, retransmitMultiplier: times.retransmitMultiplier },
      {
        onRestarted: (nodeId) => {
          this.#pingDetector.recordRestart(nodeId);
        },
        onRefuted: (nodeId) => {
          this.#pingDetector.recordRefutation(nodeId);
        },
        onFalselySuspected: () => {
          this.#health.recordFalseSuspicion();
        },
      },
    );
  }

  // --------------------------------------------------------------------------------------------------------- state

  /** Nodes currently considered unreachable. The same object is returned until the set changes. */
  get unreachable(): ReadonlySet<NodeId> {
    return this.#unreachable;
  }

  get incarnation(): number {
    return this.#gossip.incarnation;
  }

  /**
   * Whether the node is alive according to gossip and probes. A node that is only indirectly reachable counts as up.
   */
  isUp(nodeId: NodeId): boolean {
    if (nodeId === this.#deps.self.nodeId) return true;
    const status = this.#pingDetector.getStatus(nodeId);
    return this.#deps.table.getState(nodeId) === 'alive' && (status === 'up' || status === 'indirectly-reachable');
  }

  getLiveness(nodeId: NodeId): MemberLiveness {
    if (nodeId === this.#deps.self.nodeId) return this.#gossip.selfState === 'restarting' ? 'restarting' : 'alive';
    const state = this.#deps.table.getState(nodeId);
    if (state === null) return 'unknown';
    if (state === 'left') return 'down';
    return state === 'alive' && this.#pingDetector.getStatus(nodeId) !== 'up' ? 'suspect' : state;
  }

  /** Lifeguard's local health score, from 0 (healthy) to 8. */
  get localHealthScore(): number {
    return this.#health.localHealthScore;
  }

  get gossipQueueLength(): number {
    return this.#gossip.queueLength;
  }

  /** The suspicion level of every other member: 0 to 1 as pings are missed, 1 if suspect, and 2 if down. */
  get suspicions(): readonly PeerSuspicion[] {
    const { table, times } = this.#deps;
    return table.otherMemberIds.map((nodeId) => {
      const state = table.getState(nodeId);
      const level =
        state === 'down' || state === 'left'
          ? 2
          : state === 'suspect'
            ? 1
            : Math.min(1, this.#pingDetector.getMissCount(nodeId) / times.pingMissesMax);
      return { nodeId, level, lastContactAt: this.#contacts.getLastContact(nodeId) };
    });
  }

  // -------------------------------------------------------------------------------------------------------- events

  tick({ position, lateMs, earlyMs }: Extract<MembershipEvent, { kind: 'tick' }>, now: MonotonicMs): void {
    this.#logPosition = position;
    if (this.#health.recordLag(lateMs, now)) this.#pingDetector.recordStall(now);
    this.#overload.expire(now);
    this.#updateMonitoredNodes(now);
    this.#sendDuePings(now, earlyMs);
    this.#reportFullDisk(now);
    this.#suspectUnresponsive(now);
    this.#deps.table.accumulateDowntime(now);
    for (const nodeId of this.#deps.table.expireSuspicions(now))
      this.#gossip.reportFailure(nodeId, 'Member marked down');
  }

  /** A member whose heartbeat has stopped is suspected as soon as if no ping had been skipped. */
  recordHeartbeats(names: readonly string[], now: MonotonicMs): void {
    if (this.isQuiet(this.#logPosition)) this.#lastQuietAt = now;
    const previous = this.#heartbeatNames;
    this.#heartbeatNames = new Set(names);
    for (const nodeId of this.#pingDetector.targetIds) {
      const target = this.#deps.table.getNodeRef(nodeId);
      if (target === null || !previous.has(target.name) || this.#heartbeatNames.has(target.name)) continue;
      const round = this.#pingDetector.recordSilence(nodeId, this.#contacts.getMsSinceContact(nodeId, now) ?? 0);
      if (round !== null) this.#probe(nodeId, target, round, now);
    }
    this.#sendDuePings(now);
  }

  #sendDuePings(now: MonotonicMs, earlyMs = 0): void {
    const last = this.#lastPings;
    if (last !== null && elapsedMs(last.at, now) + earlyMs < QUIET_PING_PERIOD_MS && this.isQuiet(this.#logPosition)) {
      this.#lastQuietAt = now;
      return;
    }
    const targets = this.#pingDetector.takeDueTargets(now, earlyMs);
    if (targets.length > 0) this.#lastPings = { at: now, logPosition: this.#logPosition };
    for (const nodeId of targets) this.#pingMonitored(nodeId, now);
  }

  /** Whether the supervisor watches all members, and a ping would carry no news. */
  isQuiet(logPosition: number): boolean {
    if (this.#heartbeatNames.size === 0 || this.#lastPings?.logPosition !== logPosition) return false;
    const { layout } = this.#deps.layoutState;
    const { slow, full } = this.overload;
    if (layout?.phase !== 'stable' || this.#isBusy || slow.size + full.size > 0) return false;
    return layout.members.every(({ name }) => this.#heartbeatNames.has(name)) && this.isIdle;
  }

  /** A rebalance may wait for a full member (C1, L15), so the voters must hear of it even if they are not neighbors. */
  #reportFullDisk(now: MonotonicMs): void {
    const { layoutState, self, times } = this.#deps;
    const { layout } = layoutState;
    if (layout?.phase !== 'moving' || !this.overload.full.has(self.nodeId)) return;
    if (this.#lastFullReportAt !== null && elapsedMs(this.#lastFullReportAt, now) < times.pingPeriodMs) return;
    this.#lastFullReportAt = now;
    for (const voter of layout.voters) if (voter !== self.nodeId) this.#sendGossip(voter);
  }

  /** Recomputes the monitored nodes when the layout or the unreachable set has changed. */
  #updateMonitoredNodes(now: MonotonicMs): void {
    const {
      layoutState: { layout },
      self,
      times,
    } = this.#deps;
    if (this.#monitoredInputs?.layout === layout && this.#monitoredInputs.unreachable === this.#unreachable) return;
    this.#monitoredInputs = { layout, unreachable: this.#unreachable };
    const monitoredNodes =
      layout === null
        ? []
        : selectPingTargets(layout, self.nodeId, this.#unreachable, times.pingTargetsMax).map(
            (member) => member.nodeId,
          );
    this.#pingDetector.setTargets(monitoredNodes);
    this.#contacts.setMonitoredNodes(monitoredNodes, now);
  }

  /** Whether all members are healthy and no gossip is queued. A sole member has no peer to take its gossip. */
  get isIdle(): boolean {
    if (this.#deps.layoutState.layout?.members.length === 1) return true;
    return (
      this.#unreachable.size === 0 &&
      this.#gossip.queueLength === 0 &&
      this.#pingDetector.targetIds.every((nodeId) => this.#pingDetector.getMissCount(nodeId) === 0)
    );
  }

  nextPingMs(now: MonotonicMs): number {
    return this.#pingDetector.getMsUntilNextPing(now);
  }

  /** Refreshes `unreachable` and sends queued gossip. Call after handling each event. */
  flush(now: MonotonicMs): void {
    this.#refreshUnreachable(now);
    if (
      this.#gossip.queueLength === 0 ||
      (this.#lastGossipAt !== null && elapsedMs(this.#lastGossipAt, now) < this.#deps.times.gossipIntervalMs)
    )
      return;
    this.#lastGossipAt = now;
    for (const nodeId of this.#pickRandomPeers(this.#deps.times.fanOut, null)) this.#sendGossip(nodeId);
  }

  /** The nodes with slow or full disks. The same object is returned until they change. */
  get overload(): Overload {
    return this.#overload.current;
  }

  getNeighborSlowdown(now: MonotonicMs): number {
    return this.#neighborSlowdown.getMax(now) / SLOWDOWN_UNIT;
  }

  recordHealthSample({ slowdown, disk, isBusy }: HealthSample, now: MonotonicMs): void {
    this.#isBusy = isBusy;
    this.#slowdown = slowdown;
    this.#disk = disk;
    this.#overload.record(this.#deps.self.nodeId, disk, now);
  }

  /** Gossips this node's own state, which new members may not have yet. */
  onLayoutChanged(): void {
    this.#contacts.retainMembers((nodeId) => this.#deps.table.getState(nodeId) !== null);
    this.#gossip.enqueueSelfUpdate();
  }

  /** Notifies peers that this node is restarting or leaving permanently. */
  announceShutdown(state: 'restarting' | 'left'): void {
    this.#gossip.markDeparting(state);
    for (const nodeId of this.#pickRandomPeers(MAX_SHUTDOWN_NOTICES, null)) this.#sendGossip(nodeId);
  }

  /** Announces that this node is a member again after it announced its departure. */
  announceRejoin(): void {
    this.#gossip.markAlive();
  }

  /**
   * Sends one ping and processes the gossip in its reply. A failure is not counted as a missed ping unless `callback`
   * records it.
   */
  ping(target: PeerTarget, callback: (result: RequestResult<'ping'>, now: MonotonicMs) => void): void {
    const timeoutMs = this.#deps.times.pingTimeoutMs * this.#health.timeoutFactor;
    this.#deps.effectTracker.request<'ping'>(
      target,
      this.#buildPingRequest(target.nodeId),
      timeoutMs,
      (result, now) => {
        if (result.kind === 'reply') {
          this.#recordPeerPosition(result.reply.from.nodeId, result.reply.bootPosition);
          this.#recordPeerHealth(result.reply.from.nodeId, result.reply.health, now);
          this.#recordContact(result.reply.from.nodeId, now);
          this.#gossip.apply(result.reply.gossip, now);
        }
        callback(result, now);
      },
    );
  }

  servePing(id: number, request: PingRequest, now: MonotonicMs): void {
    const { effectTracker, layoutState, self } = this.#deps;
    this.#recordPeerPosition(request.from.nodeId, request.bootPosition);
    this.#recordPeerHealth(request.from.nodeId, request.health, now);
    this.#recordContact(request.from.nodeId, now);
    const corrections = this.#gossip.apply(request.gossip, now);
    this.#refreshUnreachable(now);
    const ringNeighbors =
      layoutState.layout === null ? null : computeNeighbors(layoutState.layout, self.nodeId, this.#unreachable);
    effectTracker.emit({
      kind: 'reply',
      id,
      reply: {
        kind: 'ping-reply',
        from: self,
        bootPosition: this.#getBootPosition(),
        health: this.#getNodeHealth(),
        predecessor: ringNeighbors === null ? null : toNodeRef(ringNeighbors.predecessor),
        successors: ringNeighbors === null ? [] : ringNeighbors.successors.map(toNodeRef),
        gossip: this.#gossip.selectEntries(request.from.nodeId, corrections),
      },
    });
  }

  serveProbe(id: number, request: ProbeRequest): void {
    const { effectTracker, times } = this.#deps;
    effectTracker.request<'ping'>(
      request.target,
      this.#buildPingRequest(request.target.nodeId),
      times.probeTimeoutMs,
      (result, now) => {
        if (result.kind === 'reply') this.#gossip.apply(result.reply.gossip, now);
        effectTracker.emit({ kind: 'reply', id, reply: { kind: 'probe-reply', isReachable: result.kind === 'reply' } });
      },
    );
  }

  // ------------------------------------------------------------------------------------------------------- pinging

  #pingMonitored(nodeId: NodeId, sentAt: MonotonicMs): void {
    const { metrics, table } = this.#deps;
    const target = table.getNodeRef(nodeId);
    if (target === null) return;
    this.ping(target, (result, now) => {
      metrics.recordProbe('direct', toProbeResult(result, result.kind === 'reply'), elapsedMs(sentAt, now));
      if (result.kind === 'reply') {
        this.#pingDetector.recordAck(nodeId);
        return;
      }
      const probeRound = this.#pingDetector.recordMiss(nodeId, sentAt);
      if (probeRound !== null) this.#probe(nodeId, target, probeRound, now);
      this.#suspectUnresponsive(now);
    });
  }

  #probe(nodeId: NodeId, target: NodeRef, round: number, sentAt: MonotonicMs): void {
    const { effectTracker, metrics, table, times } = this.#deps;
    const probers = this.#pickRandomPeers(times.fanOut, nodeId);
    let outstanding = probers.length;
    if (outstanding === 0) this.#pingDetector.recordProbeResult(nodeId, round, false);
    for (const prober of probers) {
      const ref = table.getNodeRef(prober);
      if (ref === null) continue;
      effectTracker.request<'probe'>(
        ref,
        { kind: 'probe', target },
        times.pingTimeoutMs * this.#health.timeoutFactor,
        (result, now) => {
          outstanding -= 1;
          metrics.recordProbe(
            'indirect',
            toProbeResult(result, result.kind === 'reply' && result.reply.isReachable),
            elapsedMs(sentAt, now),
          );
          if (result.kind === 'reply' && result.reply.isReachable)
            this.#pingDetector.recordProbeResult(nodeId, round, true);
          else if (outstanding === 0) this.#pingDetector.recordProbeResult(nodeId, round, false);
          this.#suspectUnresponsive(now);
        },
      );
    }
  }

  #suspectUnresponsive(now: MonotonicMs): void {
    if (!this.#health.canSuspect(now)) return;
    for (const nodeId of this.#pingDetector.targetIds) {
      if (this.#pingDetector.getStatus(nodeId) !== 'unresponsive' || !this.#deps.table.suspect(nodeId, now)) continue;
      this.#gossip.reportFailure(nodeId, 'Member is not responding');
    }
  }

  // -------------------------------------------------------------------------------------------------------- gossip

  #sendGossip(nodeId: NodeId): void {
    const target = this.#deps.table.getNodeRef(nodeId);
    if (target !== null) this.ping(target, () => undefined);
  }

  #buildPingRequest(to: NodeId | null): PingRequest {
    return {
      kind: 'ping',
      from: this.#deps.self,
      bootPosition: this.#getBootPosition(),
      health: this.#getNodeHealth(),
      gossip: this.#gossip.selectEntries(to, []),
    };
  }

  /** Returns up to `count` random reachable members, excluding this node and `except`. */
  #pickRandomPeers(count: number, except: NodeId | null): readonly NodeId[] {
    const pool = this.#deps.table.otherMemberIds.filter(
      (nodeId) => nodeId !== except && !this.#unreachable.has(nodeId),
    );
    const picked: NodeId[] = [];
    while (picked.length < count && pool.length > 0)
      picked.push(...pool.splice(this.#deps.random.intBelow(pool.length), 1));
    return picked;
  }

  #recordPeerHealth(nodeId: NodeId, health: NodeHealth, now: MonotonicMs): void {
    this.#overload.record(nodeId, health, now);
    this.#neighborSlowdown.record(nodeId, health.slowdown, now);
  }

  #recordContact(nodeId: NodeId, now: MonotonicMs): void {
    if (this.#deps.table.getState(nodeId) !== null) this.#contacts.recordContact(nodeId, now);
  }

  #refreshUnreachable(now: MonotonicMs): void {
    const { table } = this.#deps;
    const silent = this.#pingDetector.targetIds.filter(
      (nodeId) => table.getState(nodeId) === 'alive' && this.#pingDetector.getStatus(nodeId) !== 'up',
    );
    const current = [...table.unhealthyIds, ...silent];
    const added = current.filter((nodeId) => !this.#unreachable.has(nodeId));
    if (added.length === 0 && current.length === this.#unreachable.size) return;
    const ids = new Set(current);
    this.#unreachable = new Set(table.otherMemberIds.filter((nodeId) => ids.has(nodeId)));
    for (const nodeId of added) this.#recordDetection(nodeId, now);
  }

  /** Records the detection latency, unless the member announced its shutdown. */
  #recordDetection(nodeId: NodeId, now: MonotonicMs): void {
    const state = this.#deps.table.getState(nodeId);
    const silentMs = this.#contacts.getMsSinceContact(nodeId, now);
    if (silentMs === null || state === 'restarting' || state === 'left') return;
    // A quiet node has no contact for a long time, although every member has a heartbeat.
    const pingingMs = this.#lastQuietAt === null ? Infinity : elapsedMs(this.#lastQuietAt, now);
    this.#deps.metrics.recordDetection(Math.min(silentMs, pingingMs));
  }

  #recordPeerPosition(peer: NodeId, { bootCount, position }: BootPosition): void {
    this.#deps.effectTracker.emit({ kind: 'record-peer-position', peer, bootCount, position });
  }

  #getBootPosition(): BootPosition {
    return { bootCount: this.#deps.bootCount, position: this.#logPosition };
  }

  #getNodeHealth(): NodeHealth {
    return { localHealthScore: this.#health.localHealthScore, slowdown: this.#slowdown * SLOWDOWN_UNIT, ...this.#disk };
  }
}

export function toNodeRef({ nodeId, name, advertise }: LayoutMember): NodeRef {
  return { nodeId, name, advertise };
}
