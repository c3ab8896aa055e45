/**
 * Determines whether one cluster layout (members and replica placement) descends from another. Normally the higher
 * epoch wins. A forced recovery (recovery.ts) bypasses voting, so both sides of a partition can create their own
 * layout. Comparing epochs alone would then let one side overwrite the other.
 *
 * Each layout therefore carries its recovery history. If the histories differ, layout B descends from layout A only
 * if B's history extends A's, and B's first additional recovery started at or above A's epoch. Anything else is a fork.
 * Forks must never merge automatically, because both sides have acknowledged writes.
 *
 * ```
 *   e7 -- e8 -- e9 --recovery from e9--> e123 -- e124       e124 descends from e9 (recovered)
 *                \-- e10 -- e11                             e10 and e124 are forked
 * ```
 * Rejected alternative: a new clusterId per recovery. A node that was offline during the recovery would then mistake
 * its own cluster for a foreign cluster.
 */
import type { Layout, LayoutMember, RecoveryRecord } from '../../common/domain/cluster/layout.ts';

/**
 * A layout counts as its own ancestor. `recovered`: a descendant through a forced recovery instead of consensus.
 * `forked`: neither descends from the other. `foreign`: from another cluster.
 */
export type LayoutLineage = 'ancestor' | 'descendant' | 'recovered' | 'forked' | 'foreign';

/** Classifies `incoming` relative to `current`. */
export function compareLineage(incoming: Layout, current: Layout): LayoutLineage {
  if (incoming.clusterId !== current.clusterId) return 'foreign';
  const commonLength = Math.min(incoming.recoveries.length, current.recoveries.length);
  for (let i = 0; i < commonLength; i++)
    if (!isSameRecovery(incoming.recoveries[i], current.recoveries[i])) return 'forked';
  const incomingRecovery = incoming.recoveries[commonLength];
  if (incomingRecovery !== undefined) return incomingRecovery.fromEpoch >= current.epoch ? 'recovered' : 'forked';
  const currentRecovery = current.recoveries[commonLength];
  if (currentRecovery !== undefined) return currentRecovery.fromEpoch >= incoming.epoch ? 'ancestor' : 'forked';
  return incoming.epoch > current.epoch ? 'descendant' : 'ancestor';
}

/** Whether this layout was created directly by a forced recovery. */
export function isRecoveryLayout(layout: Layout): boolean {
  return layout.recoveries.at(-1)?.epoch === layout.epoch;
}

/**
 * Returns the recovery history for a successor of `layout` with these members. If none of them has kept its address,
 * the cluster may be a copy whose original still runs at the addresses of the lost members, so those are dropped and no
 * longer polled (fork-detector.ts). Source: protocol#address-changes.
 */
export function inheritRecoveries(
  layout: Pick<Layout, 'members' | 'recoveries'>,
  members: readonly LayoutMember[],
): readonly RecoveryRecord[] {
  const previous = new Map(layout.members.map(({ nodeId, advertise }) => [nodeId, advertise]));
  if (members.some(({ nodeId, advertise }) => advertise !== '' && advertise === previous.get(nodeId)))
    return layout.recoveries;
  return layout.recoveries.map((record) => ({ ...record, lost: [] }));
}

function isSameRecovery(a: RecoveryRecord | undefined, b: RecoveryRecord | undefined): boolean {
  return a?.epoch === b?.epoch && a?.fromEpoch === b?.fromEpoch && a?.by === b?.by && a?.atMs === b?.atMs;
}
