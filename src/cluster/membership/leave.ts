/**
 * Permanently removes this node from the cluster after handing off its data.
 *
 * ```
 *   requested --marked leaving--> handing off --removed from layout--> waiting for voters --majority--> left
 * ```
 * The request is repeated until the layout marks this node as leaving, and again if the rebalance is aborted. After
 * removal, this node might hold the only copy of the new layout, so it waits until a majority of the voters (the Paxos
 * acceptors for layouts) has persisted that layout. The node then notifies its ring predecessor (best effort) and may
 * stop. The last member stops and keeps its data. A node that becomes a member again before stopping starts over.
 *
 * A leave that this process was not asked for, but found in the layout, is not forced. If its rebalance is aborted and
 * other changes have since left no spare member, the node stays. In a coded cluster, that also ends a forced leave.
 * Source: protocol#cleanup, L9, L14.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { canSpareMember } from '../layout/next-layout.ts';
import type { NodeRef } from '../../rpc/protocol/message.ts';
import { computeNodeKey } from '../../common/domain/cluster/hasher.ts';
import { isMajority } from '../../common/domain/cluster/quorum.ts';
import { findMember } from '../ring/placement.ts';
import { computeNeighbors, findSuccessor } from '../ring/neighbors.ts';
import type { EffectTracker } from './effect-tracker.ts';
import { type FailureDetector, toNodeRef } from './failure-detector.ts';
import { findMemberWithSameName } from './join.ts';
import type { LayoutState } from './layout-state.ts';
import type { MemberTable } from './member-table.ts';
import type { MembershipTimes } from './membership-options.ts';

/**
 * How long a leaving node waits before stopping if it has become the only member. The delay lets a node whose join was
 * aborted retry (within a second of becoming reachable) and take over the data.
 */
const LAST_MEMBER_WAIT_MS = 5_000;

export interface LeaveDeps {
  readonly self: NodeRef;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly table: MemberTable;
  readonly failureDetector: FailureDetector;
  readonly times: MembershipTimes;
  readonly rules: Rules;
}

export class LeaveProcedure {
  readonly #deps: LeaveDeps;
  #stage: 'none' | 'requested' | 'left' = 'none';
  #isForced = false;
  #isWithdrawn = false;
  /** This node has asked the voters for its own checked removal from the current layout. */
  #isRemovalPending = false;
  #nextAttemptAt: MonotonicMs | null = null;
  /** When this node became the only member while leaving. */
  #becameLastMemberAt: MonotonicMs | null = null;
  /** Round-robin index for polling members after leaving. */
  #pollIndex = 0;

  constructor(deps: LeaveDeps) {
    this.#deps = deps;
    if (deps.layoutState.layout !== null) this.#resumeAfterRestart(deps.layoutState.layout);
  }

  get isRequested(): boolean {
    return this.#stage === 'requested';
  }

  get hasLeft(): boolean {
    return this.#stage === 'left';
  }

  /** Describes the progress of the leave. */
  get detail(): string {
    const { layoutState, self } = this.#deps;
    const ownEntry = layoutState.layout === null ? undefined : findMember(layoutState.layout, self.nodeId);
    if (this.#stage === 'left') return 'left the cluster';
    if (ownEntry === undefined) return 'removed from the layout; waiting for a majority of voters to persist it';
    return ownEntry.state === 'leaving' ? 'handing off its token ranges' : 'leave requested; waiting for the layout';
  }

  /** Starts a forced leave. */
  begin(now: MonotonicMs): void {
    this.#isForced = true;
    this.#isWithdrawn = false;
    if (this.#stage !== 'none') return;
    const { layoutState } = this.#deps;
    const { layout } = layoutState;
    // A layout change in progress may add a joining node, in which case this node is not the last member.
    if (layout === null || (layout.members.length === 1 && layoutState.isMember && !layoutState.isChanging)) {
      this.#stage = 'left';
      this.#deps.effectTracker.emit({ kind: 'left' });
      return;
    }
    this.#stage = 'requested';
    this.#nextAttemptAt = now;
  }

  /** Ends the leave as soon as the layout lists this node as an ordinary member. */
  withdraw(): void {
    const { layout } = this.#deps.layoutState;
    if (this.#stage !== 'requested' || layout === null) return;
    this.#isForced = false;
    this.#isWithdrawn = true;
    this.#cancelIfNeeded(layout);
  }

  /** Records a checked removal that this node has requested for itself. The next layout shows the decision. */
  expectRemoval(checkedEpoch: Epoch): void {
    if (this.#deps.layoutState.layout?.epoch === checkedEpoch) this.#isRemovalPending = true;
  }

  onLayoutChanged(layout: Layout | null, now: MonotonicMs): void {
    this.#nextAttemptAt = now;
    this.#becameLastMemberAt = null;
    if (layout === null) return;
    this.#resumeAfterRestart(layout);
    this.#followRemoval(layout);
    this.#cancelIfNeeded(layout);
    // A delayed join request added this node again, so it must hand off its ranges again.
    if (this.#stage !== 'left' || findMember(layout, this.#deps.self.nodeId) === undefined) return;
    this.#stage = 'requested';
    // The node has already handed off its data and is about to stop, so it cannot stay.
    this.#isForced = true;
    this.#isWithdrawn = false;
    this.#deps.failureDetector.announceRejoin();
  }

  tick(now: MonotonicMs): void {
    const { layoutState, rules, self, times } = this.#deps;
    const { layout } = layoutState;
    if (this.#stage === 'none' || layout === null || layoutState.isChanging) return;
    if (this.#stage === 'left') {
      this.#pollLayout(layout, now);
      return;
    }
    const ownEntry = findMember(layout, self.nodeId);
    if (ownEntry === undefined && (this.#isPersistedByMajority(layout) || !rules.leavingNodeAwaitsQuorum)) {
      this.#finish(layout);
      return;
    }
    if (this.#nextAttemptAt !== null && !isAtOrAfter(now, this.#nextAttemptAt)) return;
    this.#nextAttemptAt = plusMs(now, times.retryMs);
    if (ownEntry === undefined) this.#announceToVoters(layout);
    else if (layout.members.length === 1) {
      this.#becameLastMemberAt ??= now;
      if (elapsedMs(this.#becameLastMemberAt, now) < LAST_MEMBER_WAIT_MS) return;
      this.#stage = 'left';
      this.#deps.effectTracker.emit({ kind: 'left' });
    } else if (ownEntry.state !== 'leaving') this.#sendLeave(layout);
  }

  /**
   * Resumes a leave that started before a restart. Does nothing if this node is marked `leaving` only because a new
   * node with the same name is replacing it.
   */
  #resumeAfterRestart(layout: Layout): void {
    const { self } = this.#deps;
    if (
      this.#stage === 'none' &&
      findMember(layout, self.nodeId)?.state === 'leaving' &&
      findMemberWithSameName(layout, self) === null
    )
      this.#stage = 'requested';
  }

  /** Voters that still consider this node down mark it as lost rather than leaving, after which it would rejoin. */
  #followRemoval(layout: Layout): void {
    const state = findMember(layout, this.#deps.self.nodeId)?.state;
    if (this.#isRemovalPending && this.#stage === 'none' && (state === 'lost' || state === undefined))
      this.#stage = 'requested';
    this.#isRemovalPending = false;
  }

  #cancelIfNeeded(layout: Layout): void {
    const { effectTracker, self } = this.#deps;
    if (this.#stage !== 'requested' || findMember(layout, self.nodeId)?.state !== 'member') return;
    const hasSpareMember = this.#isForced ? canSpareMember(layout) : layout.members.length > layout.replicas;
    if (hasSpareMember && !this.#isWithdrawn) return;
    this.#stage = 'none';
    if (layout.code !== undefined) this.#isForced = false;
    const message = this.#isWithdrawn
      ? 'Leave canceled: the request was withdrawn'
      : 'Leave canceled: fewer members than the replication factor would remain';
    effectTracker.emit({ kind: 'log', level: 'warn', message, fields: { epoch: layout.epoch } });
  }

  #sendLeave(layout: Layout): void {
    const { effectTracker, self, times, failureDetector } = this.#deps;
    const voter = layout.voters.find((nodeId) => !failureDetector.unreachable.has(nodeId)) ?? layout.voters[0];
    const target = voter === undefined ? undefined : findMember(layout, voter);
    if (target === undefined) return;
    const request = { kind: 'leave', nodeId: self.nodeId, checkedEpoch: this.#isForced ? null : layout.epoch } as const;
    effectTracker.request<'leave'>(target, request, times.requestTimeoutMs, (result) => {
      if (result.kind === 'reply' && result.reply.state === 'gone') this.#fetchLayout(target);
    });
  }

  #fetchLayout(target: LayoutMember): void {
    const { effectTracker, layoutState, times } = this.#deps;
    effectTracker.request<'layout-fetch'>(target, { kind: 'layout-fetch' }, times.requestTimeoutMs, (result) => {
      if (result.kind === 'reply' && result.reply.layout !== null)
        layoutState.adoptIfNewer(result.reply.layout, result.from);
    });
  }

  /**
   * Polls for newer layouts after this node has left, because members no longer send it layout announcements. Until the
   * process exits, replica cleanup depends on the latest layout.
   */
  #pollLayout(layout: Layout, now: MonotonicMs): void {
    if (this.#nextAttemptAt !== null && !isAtOrAfter(now, this.#nextAttemptAt)) return;
    this.#nextAttemptAt = plusMs(now, this.#deps.times.retryMs);
    const target = layout.members[this.#pollIndex++ % layout.members.length];
    if (target !== undefined && target.nodeId !== this.#deps.self.nodeId) this.#fetchLayout(target);
  }

  #isPersistedByMajority(layout: Layout): boolean {
    return isMajority(layout.voters, (voter) => this.#hasVoterPersisted(layout, voter));
  }

  #hasVoterPersisted(layout: Layout, voter: NodeId): boolean {
    return (this.#deps.table.reportedEpochs.get(voter) ?? 0) >= layout.epoch;
  }

  #announceToVoters(layout: Layout): void {
    const { effectTracker, layoutState, times } = this.#deps;
    for (const voter of layout.voters) {
      const target = findMember(layout, voter);
      if (target === undefined || this.#hasVoterPersisted(layout, voter)) continue;
      effectTracker.request<'layout-announce'>(
        target,
        { kind: 'layout-announce', layout },
        times.requestTimeoutMs,
        (result) => {
          if (result.kind === 'reply' && result.reply.layout !== null)
            layoutState.adoptIfNewer(result.reply.layout, result.from);
        },
      );
    }
  }

  #finish(layout: Layout): void {
    const { effectTracker, self, times, failureDetector } = this.#deps;
    this.#stage = 'left';
    const address = parseAddress(self.name);
    const successor =
      address === null
        ? null
        : findSuccessor(layout, computeNodeKey(address, layout.keyBits), failureDetector.unreachable);
    const predecessor =
      successor === null
        ? null
        : (computeNeighbors(layout, successor.nodeId, failureDetector.unreachable)?.predecessor ?? null);
    if (successor !== null && predecessor !== null) {
      effectTracker.request<'notify'>(
        predecessor,
        { kind: 'notify', leavingNode: self, successor: toNodeRef(successor) },
        times.requestTimeoutMs,
        () => undefined,
      );
    }
    failureDetector.announceShutdown('left');
    effectTracker.emit({ kind: 'left' });
  }
}
