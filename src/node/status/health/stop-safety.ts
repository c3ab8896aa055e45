/** Describes which members can stop now, for an orchestrator's maintenance. Source: protocol#disruptions. */
import { listNewcomers } from '../../../cluster/layout/next-layout.ts';
import { MIN_RESERVE_BYTES } from '../../../common/domain/drives/space-level.ts';
import type { Epoch, NodeId } from '../../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import { getHostName } from '../drive-names.ts';
import { findBehindMembers } from './health-verdict.ts';
import { computeTolerance, isAvailableWithout, isFull } from './tolerance.ts';

export interface MemberCondition {
  /** The member's name without its port. */
  readonly podName: string;
  readonly machine: string;
  /** A member that is starting or does not report is `down`. One without space is `full` only if it lacks data. */
  readonly condition: 'complete' | 'catching up' | 'rebuilding' | 'full' | 'down';
  /** Whether this node can connect to the member. */
  readonly isReachable: boolean;
  /** What the current rebalance does with the member. A replacement does not count as joining. */
  readonly change: 'joining' | 'leaving' | null;
}

export interface StopSafety {
  /** Omits a member whose replacement is joining under the same name. */
  readonly members: readonly MemberCondition[];
  readonly epoch: Epoch;
  readonly isRebalancing: boolean;
  /** The configured number of replicas or shards. */
  readonly replicationFactor: number;
  readonly isCoded: boolean;
  /** Whether all data is known to stay readable, and every quorum reachable, without these pods. */
  readonly canSpare: (podNames: readonly string[]) => boolean;
}

/** A small volume rejects body files before it reaches the level `full`. */
function adjustSpaceLevel(report: MemberReport): MemberReport {
  const rejectsBodies = report.totalBytes > 0 && report.freeBytes < MIN_RESERVE_BYTES;
  return rejectsBodies && !isFull(report) ? { ...report, space: 'full' } : report;
}

/** @param received - Omits the members that did not report. */
export function assessStopSafety(
  layout: Layout,
  self: NodeId,
  received: ReadonlyMap<NodeId, MemberReport>,
): StopSafety {
  const reports = new Map([...received].map(([nodeId, report]) => [nodeId, adjustSpaceLevel(report)]));
  // With copies, a rebalance can end before a new replica has its data, and the tolerance does not show that.
  const rebuilding = layout.members.filter(
    ({ nodeId, state }) => state === 'joining' || reports.get(nodeId)?.details?.rebuild,
  );
  const behind = new Set([...findBehindMembers(layout, reports), ...rebuilding.map(({ nodeId }) => nodeId)]);
  const evidence = { layout, reports, behind, newcomers: new Set<NodeId>() };
  const { incomplete } = computeTolerance({ ...evidence, self });
  const getCondition = (member: LayoutMember): MemberCondition['condition'] => {
    const report = reports.get(member.nodeId);
    if (report?.isServing !== true) return 'down';
    if (!incomplete.has(member.nodeId)) return 'complete';
    if (isFull(report)) return 'full';
    return rebuilding.includes(member) ? 'rebuilding' : 'catching up';
  };
  const newcomers = listNewcomers(layout);
  const joining = new Set(layout.members.flatMap(({ name, state }) => (state === 'joining' ? name : [])));
  return {
    members: layout.members
      .filter(({ name, state }) => state === 'joining' || !joining.has(name))
      .map((member) => ({
        podName: getHostName(member),
        machine: member.machine,
        condition: getCondition(member),
        isReachable: reports.get(self)?.unreachable.includes(member.nodeId) !== true,
        change: newcomers.includes(member) ? 'joining' : member.state === 'leaving' ? 'leaving' : null,
      })),
    epoch: layout.epoch,
    isRebalancing: layout.phase === 'moving',
    replicationFactor: layout.replicas,
    isCoded: layout.code !== undefined,
    canSpare: (podNames) =>
      isAvailableWithout(
        evidence,
        new Set(layout.members.flatMap((it) => (podNames.includes(getHostName(it)) ? it.nodeId : []))),
      ),
  };
}
