/**
 * Queue of gossip updates to piggyback on pings. The least-transmitted update is sent first. In a cluster of n members,
 * an update is dropped after multiplier * ceil(log10(n + 1)) transmissions, by which time it has reached every node
 * with high probability.
 *
 * Only node IDs are queued, so the latest state is always what gets sent. The queue is bounded by the member count.
 * Source: [SWIM] "Infection-Style Dissemination Component"; [memberlist] `queue.go`, `util.go` (retransmitLimit).
 */
import type { NodeId } from '../../common/domain/ids.ts';

export class GossipQueue {
  readonly #multiplier: number;
  readonly #transmitCounts = new Map<NodeId, number>();

  constructor(multiplier: number) {
    this.#multiplier = multiplier;
  }

  /** Queues an update about the node and resets its transmit count. */
  push(nodeId: NodeId): void {
    this.#transmitCounts.set(nodeId, 0);
  }

  get size(): number {
    return this.#transmitCounts.size;
  }

  /** Returns up to `count` nodes to gossip about, and counts one transmission for each. */
  take(count: number, clusterSize: number): readonly NodeId[] {
    const limit = this.#multiplier * Math.ceil(Math.log10(clusterSize + 1));
    const selected = [...this.#transmitCounts].sort((a, b) => a[1] - b[1]).slice(0, count);
    for (const [nodeId, transmitCount] of selected) {
      if (transmitCount + 1 >= limit) this.#transmitCounts.delete(nodeId);
      else this.#transmitCounts.set(nodeId, transmitCount + 1);
    }
    return selected.map(([nodeId]) => nodeId);
  }
}
