/**
 * Chooses the replica that scans a token range. A scan sees only local records, and a replica that is out of space
 * cannot repair the writes that it has missed, so those objects would be neither expired nor counted.
 * Source: protocol#objects.
 */
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findOrdinaryReplicas } from '../../cluster/ring/placement.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import { acceptsRepairs, isAtLeast, MIN_RESERVE_BYTES } from '../../common/domain/drives/space-level.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';

/** The higher a member's penalty, the more likely it lacks records for want of space. The default is 0. */
export type ScanPenalties = ReadonlyMap<NodeId, number>;

export function computeScanPenalties(reports: readonly MemberReport[]): ScanPenalties {
  return new Map(reports.map((report) => [report.nodeId, computePenalty(report)]));
}

/** Returns the first reachable replica with the lowest penalty, or null if none is reachable. */
export function findScanOwner(view: ClusterView, position: Position, penalties: ScanPenalties): NodeId | null {
  const reachable = findOrdinaryReplicas(view.layout, position).old.filter((id) => !view.unreachable.has(id));
  return reachable.sort((a, b) => (penalties.get(a) ?? 0) - (penalties.get(b) ?? 0))[0] ?? null;
}

function computePenalty({ space, totalBytes, freeBytes, overdueKeys }: MemberReport): number {
  const isFull = isAtLeast(space, 'full');
  // A large body may not fit although the volume is not full. A small volume rejects body files at any level.
  const isShortOfSpace = isFull || space === 'low' || (totalBytes > 0 && freeBytes < 2 * MIN_RESERVE_BYTES);
  return Number(isFull) + Number(!acceptsRepairs(space)) + Number(isShortOfSpace && overdueKeys > 0);
}
