/**
 * Detects split brain (a fork) after a forced recovery, in which an operator removes unreachable members without a vote
 * and marks them `lost`. A removed node that receives the recovered cluster layout handles three cases:
 *
 * - The removed members have no quorum. The node adopts the layout, rejoins, and treats its old data as a cache.
 * - The removed members still have a quorum for some token range, so both sides of a partition may have acknowledged
 *   writes. The node keeps its own layout and reports a fork.
 * - Both sides ran a forced recovery. Neither side ever adopts the other's layout.
 *
 * Members of a recovered cluster also poll the addresses of the removed members, to detect forks and to send the
 * recovered layout to nodes that return. Source: protocol L12; layout/lineage.ts.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { compareLineage } from '../layout/lineage.ts';
import { hasQuorumWithout } from '../layout/recovery.ts';
import type { NodeRef } from '../../rpc/protocol/message.ts';
import { findMember } from '../ring/placement.ts';
import type { EffectTracker } from './effect-tracker.ts';
import type { LayoutState } from './layout-state.ts';
import type { MembershipTimes } from './membership-options.ts';

/** Consecutive failed checks after which a member is considered lost. */
const MAX_FAILED_CHECKS = 3;
/** A fork expires if it is not seen again within this many poll intervals. */
const FORK_EXPIRY_POLLS = 4;

export interface ForkDetectorDeps {
  readonly self: NodeRef;
  readonly effectTracker: EffectTracker;
  readonly layoutState: LayoutState;
  readonly times: MembershipTimes;
}

interface MemberCheck {
  /** The member replied and is still on this node's side of the fork. */
  readonly isPresent: boolean;
  /** Consecutive checks without such a reply. */
  readonly failures: number;
}

export interface ClusterFork {
  readonly epoch: number;
  /** Member names of the other cluster. */
  readonly members: readonly string[];
}

export class ForkDetector {
  readonly #deps: ForkDetectorDeps;
  #fork: ClusterFork | null = null;
  #forkSeenAt: MonotonicMs | null = null;
  #lastPolledAt: MonotonicMs | null = null;
  #now: MonotonicMs | null = null;
  #pollIndex = 0;
  /** Check results for the members that are not in the recovered layout. */
  readonly #checks = new Map<NodeId, MemberCheck>();
  #lastCheckedAt: MonotonicMs | null = null;

  constructor(deps: ForkDetectorDeps) {
    this.#deps = deps;
  }

  /** The forked cluster, if one has been detected. */
  get fork(): ClusterFork | null {
    return this.#fork;
  }

  /** Whether this node should adopt a layout produced by a forced recovery. */
  canAdopt(incoming: Layout, current: Layout): boolean {
    const { self } = this.#deps;
    const ownEntry = findMember(incoming, self.nodeId);
    if (ownEntry !== undefined) return ownEntry.state !== 'lost';
    if (findMember(current, self.nodeId) === undefined) return true;
    const recoveredIds = new Set(
      incoming.members.filter((member) => member.state !== 'lost').map((member) => member.nodeId),
    );
    const others = current.members.filter(({ nodeId }) => nodeId !== self.nodeId && !recoveredIds.has(nodeId));
    this.#checkMembers(others, current);
    const selectSelfAndMembers = (condition: (check: MemberCheck | undefined) => boolean): ReadonlySet<NodeId> =>
      new Set([
        self.nodeId,
        ...others.map(({ nodeId }) => nodeId).filter((nodeId) => condition(this.#checks.get(nodeId))),
      ]);
    if (
      !hasQuorumWithout(
        current,
        selectSelfAndMembers((check) => (check?.failures ?? 0) < MAX_FAILED_CHECKS),
        recoveredIds,
      )
    )
      return true;
    if (
      hasQuorumWithout(
        current,
        selectSelfAndMembers((check) => check?.isPresent === true),
        recoveredIds,
      )
    )
      this.recordFork(incoming);
    return false;
  }

  /**
   * Queries the members directly, because the failure detector pings only ring neighbors. A member is on this node's
   * side of the fork if its layout is an ancestor or a descendant of `current`.
   */
  #checkMembers(others: readonly LayoutMember[], current: Layout): void {
    const { effectTracker, times } = this.#deps;
    if (
      this.#lastCheckedAt !== null &&
      this.#now !== null &&
      elapsedMs(this.#lastCheckedAt, this.#now) < times.requestTimeoutMs
    )
      return;
    this.#lastCheckedAt = this.#now;
    for (const member of others) {
      effectTracker.request<'layout-fetch'>(member, { kind: 'layout-fetch' }, times.requestTimeoutMs, (result) => {
        const failures = this.#checks.get(member.nodeId)?.failures ?? 0;
        const layout = result.kind === 'reply' ? result.reply.layout : null;
        const isPresent = layout !== null && ['ancestor', 'descendant'].includes(compareLineage(layout, current));
        this.#checks.set(member.nodeId, { isPresent, failures: isPresent ? 0 : failures + 1 });
      });
    }
  }

  recordFork(incoming: Layout): void {
    const isNew = this.#fork?.epoch !== incoming.epoch;
    this.#forkSeenAt = this.#now;
    this.#fork = {
      epoch: incoming.epoch,
      members: incoming.members.filter((member) => member.state !== 'lost').map((member) => member.name),
    };
    if (!isNew) return;
    this.#deps.effectTracker.emit({
      kind: 'log',
      level: 'warn',
      message: 'Cluster fork detected: another cluster was recovered from the same members and cannot be merged',
      fields: {
        ownEpoch: this.#deps.layoutState.layout?.epoch,
        otherEpoch: incoming.epoch,
        otherMembers: this.#fork.members.join(', '),
      },
    });
  }

  onLayoutChanged(): void {
    this.#fork = null;
    this.#checks.clear();
  }

  tick(now: MonotonicMs): void {
    this.#now = now;
    const { splitBrainPollMs } = this.#deps.times;
    if (
      this.#fork !== null &&
      this.#forkSeenAt !== null &&
      elapsedMs(this.#forkSeenAt, now) > FORK_EXPIRY_POLLS * splitBrainPollMs
    )
      this.#fork = null;
    if (this.#lastPolledAt !== null && elapsedMs(this.#lastPolledAt, now) < splitBrainPollMs) return;
    this.#lastPolledAt = now;
    const { layout } = this.#deps.layoutState;
    if (layout === null || layout.recoveries.length === 0) return;
    const lostAddresses = new Set(layout.recoveries.flatMap((recovery) => recovery.lost));
    for (const member of layout.members) if (member.state !== 'lost') lostAddresses.delete(member.advertise);
    const address = [...lostAddresses][this.#pollIndex++ % lostAddresses.size];
    if (address !== undefined) this.#pollAddress(address, layout);
  }

  #pollAddress(advertise: string, layout: Layout): void {
    const { effectTracker, layoutState, times } = this.#deps;
    effectTracker.request<'layout-fetch'>(
      { advertise, nodeId: null },
      { kind: 'layout-fetch' },
      times.requestTimeoutMs,
      (result) => {
        if (result.kind === 'none' || result.reply.layout === null || layoutState.layout !== layout) return;
        const incoming = result.reply.layout;
        if (compareLineage(incoming, layout) !== 'ancestor')
          return void layoutState.adoptIfNewer(incoming, result.from);
        effectTracker.request<'layout-announce'>(
          { advertise, nodeId: result.from },
          { kind: 'layout-announce', layout },
          times.requestTimeoutMs,
          () => undefined,
        );
      },
    );
  }
}
