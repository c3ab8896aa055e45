/** Which replicas a write prefers and needs, and whether they have space for it. */
import { listRequiredDomains, type FailureDomain } from '../../../common/domain/cluster/domain-survival.ts';
import type { Position } from '../../../common/domain/cluster/ring-position.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import type { NotApplied } from '../../../common/domain/registers/register-update.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOfName, isRemoved, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { JointQuorum } from '../../register/joint-quorum.ts';
import type { BodyContext } from '../body-context.ts';
import { buildOutOfSpaceRejection } from '../rejection.ts';

/** Orders the replicas as healthy, slow, then unreachable, keeping preference order within each group. */
export function rankReplicas(view: ClusterView, sets: ReplicaSets): readonly NodeId[] {
  const { unreachable, overload } = view;
  if (unreachable.size + overload.slow.size === 0) return sets.all;
  const getRank = (id: NodeId): number => (unreachable.has(id) ? 2 : overload.slow.has(id) ? 1 : 0);
  return sets.all.toSorted((a, b) => getRank(a) - getRank(b));
}

/** Returns the hosts and zones whose loss a write must survive (C1), during a rebalance in both replica sets. */
export function listWriteDomains(
  { layout, unreachable }: ClusterView,
  sets: ReplicaSets,
  position: Position,
  rules: Rules,
): readonly FailureDomain[] {
  if (!rules.countDomains) return [];
  const isUp = (id: NodeId): boolean => !unreachable.has(id) && !isRemoved(layout, id);
  const dataShards = position === SYSTEM_POSITION ? 1 : undefined;
  const domains = listRequiredDomains(layout, sets.old, isUp, dataShards);
  return sets.isMoving ? [...domains, ...listRequiredDomains(layout, sets.new, isUp, dataShards)] : domains;
}

/** Returns whether the replicas that still have space for client uploads are too few to form a quorum. */
export function isQuorumOutOfSpace(
  { overload }: ClusterView,
  sets: ReplicaSets,
  additionalFullReplicas: readonly NodeId[],
): boolean {
  if (overload.full.size + additionalFullReplicas.length === 0) return false;
  const quorum = new JointQuorum(sets);
  for (const id of sets.all) if (overload.full.has(id) || additionalFullReplicas.includes(id)) quorum.recordFailure(id);
  return quorum.isImpossible();
}

/** Returns a rejection if so many of the key's replicas are nearly full that no quorum could store a client's write. */
export function checkCapacity({ views }: BodyContext, name: string): NotApplied | null {
  const view = views.current();
  if (view === null || view.overload.full.size === 0) return null;
  const sets = findReplicasOfName(view.layout, name);
  if (!isQuorumOutOfSpace(view, sets, [])) return null;
  const names = sets.all
    .filter((id) => view.overload.full.has(id))
    .map((id) => findMember(view.layout, id)?.name ?? id);
  const cause = { code: 'DHT_ERR_DISK_FULL', detail: 'the volume is nearly out of space or inodes' } as const;
  return { kind: 'not-applied', ...buildOutOfSpaceRejection(names.join(', '), cause) };
}
