/**
 * Per-member liveness state and highest reported epoch, for the members of the current layout.
 *
 * A rumor is a member's gossiped SWIM state; liveness/suspicion.ts defines how rumors are merged. Downtime is gossiped
 * as a duration, so it is not reset when the layout leader changes. The table is in memory only and may be wrong: it
 * affects which nodes are contacted, never correctness.
 * Source: protocol#layouts, protocol#liveness.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { DownMember } from '../layout/automatic-removal.ts';
import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import { getIncarnationBootCount } from '../liveness/incarnation.ts';
import {
  addSuspicion,
  getRequiredAccusers,
  mergeRumors,
  getSuspicionTimeoutMs,
  type Rumor,
  type RumorState,
} from '../liveness/suspicion.ts';
import type { GossipEntry, NodeRef } from '../../rpc/protocol/message.ts';
import { NOOP_MEMBERSHIP_METRICS, type MembershipMetrics } from './membership-metrics.ts';

interface MemberEntry {
  ref: NodeRef;
  rumor: Rumor;
  /** When the current state and incarnation were first recorded. */
  stateChangedAt: MonotonicMs;
  /** When this incarnation was first recorded in a state other than `alive`. Null while it is alive. */
  outageStartedAt: MonotonicMs | null;
  /** Continuous downtime. `observedForMs` is the part that this node observed directly. */
  downForMs: number;
  observedForMs: number;
}

/**
 * `updated`: the gossip entry changed the local state, which must be gossiped in turn. `correction`: the sender's state
 * is stale.
 */
export type RumorOutcome = 'updated' | 'correction' | 'unchanged';

/** Caps the downtime added per tick. A paused process resumes with stale state and has observed nothing meanwhile. */
const MAX_DOWNTIME_STEP_MS = 1_000;

const INITIAL_RUMOR: Rumor = { incarnation: 0, state: 'alive', accusers: [] };

export interface MemberTableOptions {
  /** How long a suspect has to refute the suspicion, before scaling by cluster size. */
  readonly suspicionBaseMs: number;
  /** How long a node that announced a restart is exempt from suspicion. */
  readonly restartGraceMs: number;
}

/** Since when nodes are known to have been down, by this node's clock. */
export interface Outages {
  /** Null if the member may be running. A member that returns has a higher incarnation, which ends its outage. */
  getDownSince(nodeId: NodeId): MonotonicMs | null;
  /** Since when all removed members have been down or removed. Null if this process has seen no removal. */
  readonly removedDownSince: MonotonicMs | null;
}

export class MemberTable implements Outages {
  readonly #self: NodeRef;
  readonly #options: MemberTableOptions;
  readonly #metrics: MembershipMetrics;
  readonly #entries = new Map<NodeId, MemberEntry>();
  readonly #reportedEpochs = new Map<NodeId, Epoch>();
  #others: readonly NodeId[] = [];
  /** Cached, because every message and tick needs it. Null after a change. */
  #unhealthyIds: readonly NodeId[] | null = null;
  #lastTickAt: MonotonicMs | null = null;
  #removedDownSince: MonotonicMs | null = null;

  constructor(self: NodeRef, options: MemberTableOptions, metrics: MembershipMetrics = NOOP_MEMBERSHIP_METRICS) {
    this.#self = self;
    this.#options = options;
    this.#metrics = metrics;
  }

  /** Adds the members of a newly adopted layout and drops all other nodes. */
  applyLayout(layout: Layout, now: MonotonicMs): void {
    const ids = new Set(layout.members.map((member) => member.nodeId));
    for (const [id, { outageStartedAt }] of this.#entries) {
      if (ids.has(id)) continue;
      this.#entries.delete(id);
      const downSince = outageStartedAt ?? now;
      if (downSince > (this.#removedDownSince ?? -Infinity)) this.#removedDownSince = downSince;
    }
    for (const id of this.#reportedEpochs.keys()) if (!ids.has(id)) this.#reportedEpochs.delete(id);
    for (const { nodeId, name, advertise } of layout.members) {
      if (nodeId === this.#self.nodeId) continue;
      const ref = { nodeId, name, advertise };
      const entry = this.#entries.get(nodeId);
      if (entry === undefined)
        this.#entries.set(nodeId, {
          ref,
          rumor: INITIAL_RUMOR,
          stateChangedAt: now,
          outageStartedAt: null,
          downForMs: 0,
          observedForMs: 0,
        });
      else entry.ref = ref;
    }
    this.#others = [...this.#entries.keys()];
    this.#unhealthyIds = null;
  }

  /** Clears the table when this node abandons its single-node cluster to join another. */
  clear(): void {
    this.#entries.clear();
    this.#others = [];
    this.#unhealthyIds = null;
    this.#reportedEpochs.clear();
  }

  /** Merges a gossip entry about another member. */
  merge(entry: GossipEntry, now: MonotonicMs): RumorOutcome {
    const member = this.#entries.get(entry.nodeId);
    if (member === undefined) return 'unchanged';
    const merged = mergeRumors(member.rumor, {
      incarnation: entry.incarnation,
      state: entry.state,
      accusers: entry.accusers,
    });
    const isUpdated = merged !== member.rumor;
    if (isUpdated) this.#set(member, merged, now);
    // An outage lasts until the incarnation increases. Use the longest downtime that any node reports for it.
    if (merged.state === 'down' && entry.state === 'down' && entry.incarnation === merged.incarnation)
      member.downForMs = Math.max(member.downForMs, entry.downForMs);
    if (isUpdated) return 'updated';
    return entry.incarnation < merged.incarnation && merged.state === 'alive' ? 'correction' : 'unchanged';
  }

  /** Records a local suspicion of the member. Returns true if its state changed. */
  suspect(nodeId: NodeId, now: MonotonicMs): boolean {
    const member = this.#entries.get(nodeId);
    if (member === undefined) return false;
    const { rumor } = member;
    if (rumor.state === 'restarting' && elapsedMs(member.stateChangedAt, now) < this.#options.restartGraceMs)
      return false;
    const merged = addSuspicion(rumor, this.#self.nodeId);
    if (merged === rumor) return false;
    this.#set(member, merged, now);
    return true;
  }

  /** Accumulates the downtime of down members. Call on every tick. */
  accumulateDowntime(now: MonotonicMs): void {
    const deltaMs = this.#lastTickAt === null ? 0 : Math.min(elapsedMs(this.#lastTickAt, now), MAX_DOWNTIME_STEP_MS);
    this.#lastTickAt = now;
    for (const member of this.#entries.values()) {
      if (member.rumor.state !== 'down') continue;
      member.downForMs += deltaMs;
      member.observedForMs += deltaMs;
    }
  }

  get hasDownMembers(): boolean {
    for (const { rumor } of this.#entries.values()) if (rumor.state === 'down') return true;
    return false;
  }

  get downMembers(): ReadonlyMap<NodeId, DownMember> {
    return new Map([...this.#entries].filter(([, { rumor }]) => rumor.state === 'down'));
  }

  /** Marks as down, and returns, the suspects whose timeout has expired and that enough nodes (accusers) suspect. */
  expireSuspicions(now: MonotonicMs): readonly NodeId[] {
    const expired: NodeId[] = [];
    const timeoutMs = getSuspicionTimeoutMs(this.#options.suspicionBaseMs, this.#entries.size + 1);
    for (const [nodeId, member] of this.#entries) {
      if (member.rumor.state !== 'suspect' || elapsedMs(member.stateChangedAt, now) < timeoutMs) continue;
      if (member.rumor.accusers.length < getRequiredAccusers(this.#countLivePeers(nodeId))) continue;
      this.#set(member, { ...member.rumor, state: 'down' }, now);
      expired.push(nodeId);
    }
    return expired;
  }

  /** Records an epoch that a node reported as persisted. Returns true if it is a new maximum. */
  recordEpoch(nodeId: NodeId, epoch: Epoch): boolean {
    if (
      (this.#reportedEpochs.get(nodeId) ?? 0) >= epoch ||
      (this.#reportedEpochs.size >= 2 * MAX_MEMBERS && !this.#reportedEpochs.has(nodeId))
    )
      return false;
    this.#reportedEpochs.set(nodeId, epoch);
    return true;
  }

  get reportedEpochs(): ReadonlyMap<NodeId, Epoch> {
    return this.#reportedEpochs;
  }

  getState(nodeId: NodeId): RumorState | null {
    return this.#entries.get(nodeId)?.rumor.state ?? null;
  }

  getDownSince(nodeId: NodeId): MonotonicMs | null {
    return this.#entries.get(nodeId)?.outageStartedAt ?? null;
  }

  get removedDownSince(): MonotonicMs | null {
    return this.#removedDownSince;
  }

  /** Returns how many times the member is known to have started, or 0. */
  getBootCount(nodeId: NodeId): number {
    return getIncarnationBootCount(this.#entries.get(nodeId)?.rumor.incarnation ?? 0);
  }

  getNodeRef(nodeId: NodeId): NodeRef | null {
    return nodeId === this.#self.nodeId ? this.#self : (this.#entries.get(nodeId)?.ref ?? null);
  }

  toGossipEntry(nodeId: NodeId): GossipEntry | null {
    const member = this.#entries.get(nodeId);
    return member === undefined ? null : { ...member.ref, ...member.rumor, downForMs: Math.floor(member.downForMs) };
  }

  /** The other members whose state is not `alive`. */
  get unhealthyIds(): readonly NodeId[] {
    return (this.#unhealthyIds ??= this.#others.filter((nodeId) => this.getState(nodeId) !== 'alive'));
  }

  /** All members but this node, in layout order. */
  get otherMemberIds(): readonly NodeId[] {
    return this.#others;
  }

  #set(member: MemberEntry, rumor: Rumor, now: MonotonicMs): void {
    if (rumor.state !== member.rumor.state || rumor.incarnation !== member.rumor.incarnation) {
      member.stateChangedAt = now;
      member.downForMs = 0;
      member.observedForMs = 0;
    }
    if (rumor.state === 'alive') member.outageStartedAt = null;
    else if (member.outageStartedAt === null || rumor.incarnation !== member.rumor.incarnation)
      member.outageStartedAt = now;
    this.#recordTransition(member.rumor, rumor);
    if (rumor.state !== member.rumor.state) this.#unhealthyIds = null;
    member.rumor = rumor;
  }

  #recordTransition(from: Rumor, to: Rumor): void {
    if (to.state === from.state) return;
    if (to.state === 'suspect') this.#metrics.recordSuspicion();
    else if (to.state === 'down') this.#metrics.recordDown();
    // A restart does not prove that the suspicion of the previous process was false.
    else if (
      (from.state === 'suspect' || from.state === 'down') &&
      to.state !== 'left' &&
      getIncarnationBootCount(to.incarnation) === getIncarnationBootCount(from.incarnation)
    )
      this.#metrics.recordRefutation();
  }

  #countLivePeers(nodeId: NodeId): number {
    let count = 1;
    for (const [id, { rumor }] of this.#entries) if (id !== nodeId && rumor.state === 'alive') count += 1;
    return count;
  }
}
