/**
 * Summarizes under-replication as seen by this node: objects in token ranges with a down replica, queued hints, and
 * pending repairs. Each node reports independently, so a cluster-wide sum may count an object once per replica.
 */
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { TokenRange } from '../../../common/domain/cluster/ring-position.ts';
import { filterRanges } from '../../../cluster/ring/replicated-ranges.ts';
import type { RepairView } from '../node-service.ts';

export interface RepairReportInput {
  /** The cluster configuration. Null if the node has not joined a cluster yet. */
  readonly layout: Layout | null;
  readonly self: NodeId;
  readonly isUp: (nodeId: NodeId) => boolean;
  readonly nowMs: number;
  /** Counts the live local objects in the given token ranges. */
  readonly countObjects: (ranges: readonly TokenRange[]) => number;
  readonly hints: {
    readonly count: number;
    readonly oldestAt: number | null;
    readonly nodes: () => readonly NodeId[];
    readonly countForNode: (nodeId: NodeId) => number;
  };
  readonly keys: { readonly pendingCount: number; readonly oldestAgeMs: number | null };
  /** Number of peers with which this node must still run anti-entropy after an outage. */
  readonly peersLeft: number;
  /** Current rate limit for background transfers. */
  readonly bytesPerSecond: number;
}

export function buildRepairReport({
  layout,
  self,
  isUp,
  nowMs,
  countObjects,
  hints,
  keys,
  peersLeft,
  bytesPerSecond,
}: RepairReportInput): RepairView {
  const degradedRanges =
    layout === null || layout.members.every(({ nodeId }) => isUp(nodeId))
      ? []
      : filterRanges(layout, ({ all }) => all.includes(self) && !all.every(isUp));
  const degradedObjects = degradedRanges.length === 0 ? 0 : countObjects(degradedRanges);
  // Skip hints for down nodes, whose objects are already counted above.
  const missedWrites = hints
    .nodes()
    .filter(isUp)
    .map((nodeId) => hints.countForNode(nodeId));
  // A sum would count an object once for each replica that lacks it.
  const underReplicatedObjects = Math.max(degradedObjects, ...missedWrites, keys.pendingCount);
  const hintAgeMs = hints.oldestAt === null ? null : Math.max(0, nowMs - hints.oldestAt);
  const ages = [hintAgeMs, keys.oldestAgeMs].filter((age) => age !== null);
  const oldestUnrepairedSeconds = ages.length === 0 ? null : Math.max(...ages) / 1000;
  return {
    underReplicatedObjects,
    hintsQueued: hints.count,
    oldestHintMs: hints.oldestAt ?? nowMs,
    keysPending: keys.pendingCount,
    comparisonsLeft: peersLeft,
    oldestUnrepairedSeconds,
    bytesPerSecond,
    summary: formatSummary(underReplicatedObjects, peersLeft, oldestUnrepairedSeconds),
  };
}

/** Replaces this node's own count of under-replicated objects with that of the cluster. */
export function withClusterCount(repair: RepairView, underReplicatedObjects: number): RepairView {
  if (underReplicatedObjects === repair.underReplicatedObjects) return repair;
  const summary = formatSummary(underReplicatedObjects, repair.comparisonsLeft, repair.oldestUnrepairedSeconds);
  return { ...repair, underReplicatedObjects, summary };
}

export function describeUnderReplicated(objects: number): string {
  return `${objects} ${objects === 1 ? 'object is' : 'objects are'} under-replicated`;
}

function formatSummary(objects: number, peersLeft: number, oldestSeconds: number | null): string {
  const parts: string[] = [];
  if (objects > 0) parts.push(describeUnderReplicated(objects));
  if (peersLeft > 0)
    parts.push(`anti-entropy with ${peersLeft} ${peersLeft === 1 ? 'peer' : 'peers'} is pending after an outage`);
  if (parts.length === 0) return 'No objects are under-replicated.';
  const age = oldestSeconds === null ? '' : `; the oldest repair has been pending for ${Math.round(oldestSeconds)} s`;
  return `Repair in progress: ${parts.join(', ')}${age}.`;
}
