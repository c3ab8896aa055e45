/**
 * Health checks for clusters of real processes. A cluster is healthy if all nodes are serving, agree on the cluster ID
 * and layout epoch, and report full replication with no rebalance running.
 */
import type { NodeView, RingView } from '../../src/node/status/node-service.ts';
import { waitUntil } from './real-cluster.ts';

export interface InspectableNode {
  readonly name: string;
  ring(): Promise<RingView>;
  view(): Promise<NodeView>;
}

/** Returns why a cluster of `memberCount` nodes is not healthy, or null if it is. */
export async function findClusterProblem(
  nodes: readonly InspectableNode[],
  memberCount: number,
): Promise<string | null> {
  try {
    const statuses = await Promise.all(nodes.map((node) => node.ring()));
    for (const [i, status] of statuses.entries()) {
      const name = nodes[i]?.name ?? '';
      if (status.phase !== 'stable' || status.members.length !== memberCount)
        return `${name} reports ${status.members.length} members in phase ${status.phase}`;
      if (!status.isSafe || status.moves.ranges > 0 || status.epoch !== statuses[0]?.epoch)
        return `${name} is in epoch ${status.epoch} and reports: ${status.safety}`;
      if (status.clusterId !== statuses[0].clusterId)
        return (
          `${name} is in cluster ${String(status.clusterId)}, but ${nodes[0]?.name ?? ''} is in ` +
          `${String(statuses[0].clusterId)}`
        );
    }
    const busyNode = (await Promise.all(nodes.map((node) => node.view()))).find(
      ({ state, progress }) => state !== 'serving' || progress !== null,
    );
    return busyNode === undefined
      ? null
      : `${busyNode.host}:${busyNode.port} is ${busyNode.state}: ${busyNode.stateDetail}`;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/**
 * Polls until `findProblem` returns null and returns the elapsed milliseconds.
 *
 * @throws The last problem, on timeout.
 */
export async function pollUntilHealthy(findProblem: () => Promise<string | null>, timeoutMs: number): Promise<number> {
  let lastProblem: string | null = null;
  return await waitUntil(
    async () => (lastProblem = await findProblem()) === null,
    timeoutMs,
    'the cluster is healthy',
  ).catch(() => {
    throw new Error(`The cluster is not healthy after ${timeoutMs} ms: ${String(lastProblem)}`);
  });
}
