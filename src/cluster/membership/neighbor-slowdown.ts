/**
 * Tracks the slowdown that ring neighbors report in their pings. A node's slowdown measures how far its client request
 * latency has risen above its baseline, and is used to throttle background transfers.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';

/** A report expires after four ping intervals. */
const REPORT_TTL_MS = 2_000;

export class NeighborSlowdown {
  /** Ordered oldest first. */
  readonly #reports = new Map<NodeId, { readonly slowdown: number; readonly at: MonotonicMs }>();

  record(nodeId: NodeId, slowdown: number, now: MonotonicMs): void {
    this.#reports.delete(nodeId);
    this.#reports.set(nodeId, { slowdown, at: now });
  }

  /** Returns the highest recently reported slowdown, or 0 if there is none. */
  getMax(now: MonotonicMs): number {
    if (this.#reports.size === 0) return 0;
    for (const [nodeId, { at }] of this.#reports) {
      if (elapsedMs(at, now) < REPORT_TTL_MS) break;
      this.#reports.delete(nodeId);
    }
    return Math.max(0, ...[...this.#reports.values()].map(({ slowdown }) => slowdown));
  }
}
