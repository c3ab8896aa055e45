/** Asks nodes for their free space, before a change that moves data to them. */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { CapacityReply, NodeRef } from '../../rpc/protocol/message.ts';
import type { EffectTracker } from './effect-tracker.ts';

const INTERVAL_MIN_MS = 5_000;
const INTERVAL_PER_MEMBER_MS = 100;
/** Below the interval, so that each poll ends before the next. */
const CAPACITY_TIMEOUT_MS = 4_000;

/** The interval grows with the cluster, to ten requests per second and polling node. */
export function getPollIntervalMs({ members }: Layout): number {
  return Math.max(INTERVAL_MIN_MS, INTERVAL_PER_MEMBER_MS * members.length);
}

/** Calls `onDone` with the replies once every request has ended. */
export function pollCapacity(
  effectTracker: EffectTracker,
  nodes: readonly NodeRef[],
  onDone: (volumes: ReadonlyMap<NodeId, CapacityReply>) => void,
): void {
  const volumes = new Map<NodeId, CapacityReply>();
  let pendingCount = nodes.length;
  for (const node of nodes)
    effectTracker.request<'capacity'>(node, { kind: 'capacity' }, CAPACITY_TIMEOUT_MS, (result) => {
      if (result.kind === 'reply') volumes.set(node.nodeId, result.reply);
      if (--pendingCount === 0) onDone(volumes);
    });
}
