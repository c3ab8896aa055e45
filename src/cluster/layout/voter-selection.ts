/**
 * Returns the number of voters: 1 for 1-2 members, 3 for 3-6, and 5 for 7 or more. Voters are the Paxos acceptors that
 * choose the next layout (the assignment of token ranges to nodes).
 * Source: protocol L1, L3.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';

/** A replication factor above 4 raises the count, so that the voters tolerate as many failures as the data. */
export function getVoterCount(memberCount: number, replicationFactor: number): number {
  const replicas = Math.min(replicationFactor, memberCount);
  return Math.max(memberCount < 3 ? 1 : memberCount < 7 ? 3 : 5, replicas % 2 === 0 ? replicas - 1 : replicas);
}

/** Whether a stable layout has the voters that its members and replication factor call for. */
export function hasWantedVoters(layout: Layout): boolean {
  return layout.voters.length === getVoterCount(layout.members.length, layout.replicas);
}

/**
 * Selects the voters for the layout that follows a rebalance, keeping current voters that are up. A majority of the
 * selected voters must be up and must have persisted the current epoch; otherwise they might be unable to choose
 * another layout.
 *
 * @returns Null if no selection meets that requirement.
 */
export function chooseVoters(
  current: Layout,
  members: readonly NodeId[],
  liveNodes: ReadonlySet<NodeId>,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): NodeId[] | null {
  const isUpToDate = (nodeId: NodeId): boolean =>
    liveNodes.has(nodeId) && (persistedEpochs.get(nodeId) ?? 0) >= current.epoch;
  const getPreferenceRank = (nodeId: NodeId): number => {
    const isVoter = current.voters.includes(nodeId);
    if (isVoter && liveNodes.has(nodeId)) return 0;
    if (isUpToDate(nodeId)) return 1;
    if (liveNodes.has(nodeId)) return 2;
    return isVoter ? 3 : 4;
  };
  const voters = [...members]
    .sort((a, b) => getPreferenceRank(a) - getPreferenceRank(b) || (a < b ? -1 : 1))
    .slice(0, getVoterCount(members.length, current.replicas))
    .sort();
  return voters.filter(isUpToDate).length > voters.length / 2 ? voters : null;
}
