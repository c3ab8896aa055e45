/**
 * Allows one operator-requested removal at a time in the whole cluster. The safety checks of a removal assume that no
 * other is pending, and the voters would batch two pending removals into one rebalance.
 *
 * The lease is a system record that names the member being removed. It ends when that member has left the layout or
 * when it expires. By then the request has either been dropped or started a rebalance, which blocks other removals.
 */
import { findMember } from '../../cluster/ring/placement.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { DocumentCondition, Documents } from '../../model/documents/documents.ts';
import { REMOVAL_LEASE_NAME } from '../../model/documents/reserved-names.ts';
import { REMOVAL_TIMEOUT_MS } from './removals.ts';

/** Outlasts the removal request, with a margin for clock skew. */
const REMOVAL_LEASE_MS = 2 * REMOVAL_TIMEOUT_MS;

interface RemovalLease {
  readonly nodeId: NodeId;
  readonly expiresAtMs: number;
}

export interface RemovalLeaseDeps {
  readonly documents: Pick<Documents, 'read' | 'write'>;
  readonly clock: Pick<Clock, 'wallNow'>;
  readonly getLayout: () => Layout;
}

/**
 * Acquires or renews the lease for removing a member.
 *
 * @param checkedLayout - The layout in which the removal was found to be safe.
 * @returns Null on success, and otherwise the reason for rejecting the removal.
 * @throws DhtError if the system records have no quorum.
 */
export async function acquireRemovalLease(
  { documents, clock, getLayout }: RemovalLeaseDeps,
  nodeId: NodeId,
  checkedLayout: Layout,
): Promise<string | null> {
  const document = await documents.read(REMOVAL_LEASE_NAME);
  // The quorum read has brought a stale layout up to date (R4).
  if (getLayout().epoch !== checkedLayout.epoch) return 'The membership has just changed. Try again.';
  const held = document?.value as RemovalLease | undefined;
  if (held !== undefined && held.nodeId !== nodeId && clock.wallNow() < held.expiresAtMs) {
    const other = findMember(checkedLayout, held.nodeId);
    if (other !== undefined) return `${other.name} is being removed. Wait for it to finish.`;
  }
  const lease: RemovalLease = { nodeId, expiresAtMs: clock.wallNow() + REMOVAL_LEASE_MS };
  const condition: DocumentCondition =
    document === null ? { kind: 'absent' } : { kind: 'version', versions: [document.version] };
  // A member must be removable even if the replicas of the system records are full.
  const isAcquired = await documents.write(REMOVAL_LEASE_NAME, lease, condition, { freesSpace: true });
  return isAcquired ? null : 'Another removal has just started. Wait for it to finish.';
}
