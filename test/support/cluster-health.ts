/**
 * Health checks for real clusters. A cluster is healthy if all nodes are serving, agree on the cluster ID and a stable
 * epoch, and report full replication.
 */
import type { NodeView, RingView } from '../../src/node/status/node-service.ts';
import { until } from './real-ring.ts';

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
    const rings = await Promise.all(nodes.map((node) => node.ring()));
    for (const [i, ring] of rings.entries()) {
      const name = nodes[i]?.name ?? '';
      if (ring.phase !== 'stable' || ring.members.length !== memberCount)
        return `${name} reports ${ring.members.length} members in phase ${ring.phase}`;
      // `arcs` is the API's field name for token ranges, and `moves` for rebalance progress.
      if (!ring.isSafe || ring.moves.arcs > 0 || ring.epoch !== rings[0]?.epoch)
        return `${name} is in epoch ${ring.epoch} and reports: ${ring.safety}`;
      if (ring.clusterId !== rings[0].clusterId)
        return (
          `${name} is in cluster ${String(ring.clusterId)}, but ${nodes[0]?.name ?? ''} is in ` +
          `${String(rings[0].clusterId)}`
        );
    }
    const busy = (await Promise.all(nodes.map((node) => node.view()))).find(
      ({ state, progress }) => state !== 'serving' || progress !== null,
    );
    return busy === undefined ? null : `${busy.host}:${busy.port} is ${busy.state}: ${busy.stateDetail}`;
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
  return await until(
    async () => (lastProblem = await findProblem()) === null,
    timeoutMs,
    'the cluster is healthy',
  ).catch(() => {
    throw new Error(`The cluster is not healthy after ${timeoutMs} ms: ${String(lastProblem)}`);
  });
}
