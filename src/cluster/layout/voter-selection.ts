/**
 * Returns the number of voters: 1 for 1-2 members, 3 for 3-6, and 5 for 7 or more. Voters are the Paxos acceptors that
 * choose the next layout (the assignment of token ranges to nodes).
 * Source: protocol L1, L3.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import {
  chooseGroupSize,
  getSpreadCost,
  MIN_FAULT_TOLERANT_SIZE,
  selectSpread,
  type LocatedMember,
} from '../ring/failure-domains.ts';

/** A replication factor above 4 raises the count, so that the voters tolerate as many failures as the data. */
export function getVoterCount(memberCount: number, replicationFactor: number): number {
  const replicas = Math.min(replicationFactor, memberCount);
  return Math.max(memberCount < 3 ? 1 : memberCount < 7 ? 3 : 5, replicas % 2 === 0 ? replicas - 1 : replicas);
}

/**
 * Selects the voters of a layout that no earlier voters decide: the first one, or that of a recovery.
 *
 * @param members - Sorted by nodeId.
 */
export function chooseInitialVoters(members: readonly LocatedMember[], replicationFactor: number): NodeId[] {
  return toSortedIds(selectBestSpread(members, replicationFactor));
}

/** The layout leader checks the voters on every tick. */
const wantedVotersCache = new WeakMap<Layout, boolean>();

/** Whether a stable layout has as many voters as it should, spread as evenly as its members allow. */
export function hasWantedVoters(layout: Layout): boolean {
  const cached = wantedVotersCache.get(layout);
  if (cached !== undefined) return cached;
  const voters = layout.members.filter(({ nodeId }) => layout.voters.includes(nodeId));
  const best = selectBestSpread(layout.members, layout.replicas);
  const isAsWanted = voters.length === best.length && getSpreadCost(voters) === getSpreadCost(best);
  wantedVotersCache.set(layout, isAsWanted);
  return isAsWanted;
}

/**
 * Selects the voters of the next stable layout. Prefers members that are up, then an even spread over zones and
 * machines, then current voters. A majority of the selected voters must be up and must have persisted the current
 * epoch; otherwise they might be unable to choose another layout.
 *
 * @returns Null if the selection does not meet that requirement.
 */
export function chooseVoters(
  current: Layout,
  members: readonly LocatedMember[],
  liveNodes: ReadonlySet<NodeId>,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): NodeId[] | null {
  const isUpToDate = (nodeId: NodeId): boolean =>
    liveNodes.has(nodeId) && (persistedEpochs.get(nodeId) ?? 0) >= current.epoch;
  const getPreferenceRank = ({ nodeId }: LocatedMember): number => {
    if (current.voters.includes(nodeId)) return 0;
    return isUpToDate(nodeId) ? 1 : 2;
  };
  const candidates = members.toSorted(
    (a, b) => getPreferenceRank(a) - getPreferenceRank(b) || (a.nodeId < b.nodeId ? -1 : 1),
  );
  const count = chooseVoterCount(members, current.replicas);
  const liveVoters = selectSpread(
    candidates.filter(({ nodeId }) => liveNodes.has(nodeId)),
    count,
  );
  const voters = toSortedIds(selectSpread(candidates, count, liveVoters));
  return voters.filter(isUpToDate).length > voters.length / 2 ? voters : null;
}

function selectBestSpread(members: readonly LocatedMember[], replicationFactor: number): LocatedMember[] {
  return selectSpread(members, chooseVoterCount(members, replicationFactor));
}

/** Falls back to the count of a small cluster if more voters would make a zone or machine a single point of failure. */
function chooseVoterCount(members: readonly LocatedMember[], replicationFactor: number): number {
  const fallback = getVoterCount(Math.max(MIN_FAULT_TOLERANT_SIZE, replicationFactor), replicationFactor);
  return chooseGroupSize(members, getVoterCount(members.length, replicationFactor), fallback);
}

function toSortedIds(members: readonly LocatedMember[]): NodeId[] {
  return members.map(({ nodeId }) => nodeId).sort();
}
