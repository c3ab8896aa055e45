/**
 * Remembers the most host outages that the placement has tolerated, in the Secret's `hostTolerance` entry. The
 * scheduler can put replicas together at any time. Only this history distinguishes that from a cluster with few hosts.
 */
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterInfo } from '../../common/ports/cluster-info.ts';

export interface HostToleranceNode {
  readonly clusterId: string | null;
  /** The host outages that the placement tolerates when all members are complete. Null during a rebalance. */
  countPlacedHostOutages(): number | null;
  setExpectedHostOutages(count: number): void;
}

const CHECK_INTERVAL_MS = 2_000;
const REREAD_INTERVAL_MS = 10_000;

/** Keeps the entry and the node's expectation up to date, until the scope stops. */
export function trackHostTolerance(
  info: Pick<ClusterInfo, 'readRecord' | 'updateRecord'>,
  node: HostToleranceNode,
  scope: TaskScope,
): void {
  let recorded: number | null = null;
  scope.every(CHECK_INTERVAL_MS, 'host-tolerance', async () => {
    const current = node.countPlacedHostOutages();
    if (recorded !== null && (current === null || current === recorded)) return CHECK_INTERVAL_MS;
    const result = await info.readRecord();
    if (result.kind !== 'record') return REREAD_INTERVAL_MS;
    // The Secret outlives a cluster, so the entry has the form COUNT:CLUSTER_ID.
    const [count, clusterId] = (result.record.hostTolerance ?? '').split(':');
    recorded = clusterId === node.clusterId ? Number(count) || 0 : 0;
    node.setExpectedHostOutages(Math.max(recorded, current ?? 0));
    if (current === null) return CHECK_INTERVAL_MS;
    if (current > recorded)
      await info.updateRecord({ hostTolerance: `${current}:${node.clusterId ?? ''}` }, result.version);
    return REREAD_INTERVAL_MS;
  });
}
