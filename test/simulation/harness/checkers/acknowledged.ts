/**
 * Checks invariant I14: when a write is acknowledged, a majority of the key's replicas store that version (or a newer
 * one) and its body. A node that is down is assumed to store the version, because its data is checked after it
 * restarts. During a rebalance, the check uses the replica set from before the rebalance (`old`).
 */
import { compareBallots, parseBallot } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { BodyStore, RegisterStore } from '../../../../src/storage/io/store.ts';

export interface CheckedNode {
  readonly nodeId: NodeId;
  readonly store: Pick<RegisterStore, 'getSummary' | 'watermark'> & Pick<BodyStore, 'hasBody'>;
}

/**
 * @param layout - The newest layout.
 * @param nodes - The running nodes.
 * @returns The violation, or null.
 */
export function checkAcknowledged(
  name: string,
  versionText: string,
  layout: Layout,
  nodes: readonly CheckedNode[],
): string | null {
  const version = parseBallot(versionText);
  if (version === null) return `"${name}" was acknowledged with invalid version ${versionText}`;
  const key = objectKey(name, layout.keyBits);
  const replicaSets = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
  const replicas = replicaSets.isMoving ? replicaSets.old : replicaSets.new;
  const missingReplicas = replicas.filter((id) => {
    const node = nodes.find(({ nodeId }) => nodeId === id);
    if (node === undefined) return false;
    const summary = node.store.getSummary(key);
    if (summary === null || compareBallots(summary.accepted, version) < 0)
      return compareBallots(node.store.watermark(key), version) < 0;
    return summary.bodyId !== null && !node.store.hasBody(key, summary.bodyId);
  });
  if (2 * (replicas.length - missingReplicas.length) > replicas.length) return null;
  return (
    `"${name}" was acknowledged at version ${versionText}, which ${missingReplicas.length} of its ${replicas.length} ` +
    "replicas don't hold"
  );
}
