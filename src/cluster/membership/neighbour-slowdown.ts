/** How much the clients of the neighbours are slowed down, as those say with their pings. */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';

/** Milliseconds that a report counts: four pings. */
const FRESH_MS = 2_000;

export class NeighbourSlowdown {
  /** The oldest report first. */
  readonly #reports = new Map<NodeId, { readonly slowdown: number; readonly at: MonotonicMs }>();

  heard(nodeId: NodeId, slowdown: number, now: MonotonicMs): void {
    this.#reports.delete(nodeId);
    this.#reports.set(nodeId, { slowdown, at: now });
  }

  /** The greatest; 0: nobody said anything lately. */
  most(now: MonotonicMs): number {
    for (const [nodeId, { at }] of this.#reports) {
      if (elapsedMs(at, now) < FRESH_MS) break;
      this.#reports.delete(nodeId);
    }
    return Math.max(0, ...[...this.#reports.values()].map(({ slowdown }) => slowdown));
  }
}
