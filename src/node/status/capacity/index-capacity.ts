/** Estimates how many objects the members' index memory allows. Source: docs/operations/sizing.md#memory. */
import { sumShares } from '../../../cluster/ring/shares.ts';
import type { IndexCapacityJson } from '../../../common/domain/http/api-types.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { CapacityReply } from '../../../rpc/protocol/message.ts';
import { INDEX_FULL_RATIO } from '../../../storage/index/index-budget.ts';

/** On each replica, measured with keys of 61 bytes. */
const BYTES_PER_OBJECT = 135;

/**
 * Counts each object once, until the first member rejects new keys. During a rebalance, uses the placement after it.
 *
 * @param replies - Members without one are left out, so the result may then be too high.
 */
export function computeIndexCapacity(
  layout: Layout,
  replies: ReadonlyMap<NodeId, Pick<CapacityReply, 'index'>>,
): IndexCapacityJson {
  const shares = sumShares(layout, 'new');
  const limits = layout.members.flatMap(({ nodeId, name }) => {
    const index = replies.get(nodeId)?.index;
    const share = shares.get(nodeId) ?? 0;
    if (index === undefined || share === 0) return [];
    const toObjects = (bytes: number): number => Math.max(0, Math.floor(bytes / BYTES_PER_OBJECT / share));
    const limitBytes = INDEX_FULL_RATIO * index.budgetBytes;
    const freeObjects = toObjects(limitBytes - index.usedBytes);
    return [{ totalObjects: toObjects(limitBytes), freeObjects, limitedBy: name }];
  });
  return { index: limits.sort((a, b) => a.freeObjects - b.freeObjects)[0] ?? null };
}
