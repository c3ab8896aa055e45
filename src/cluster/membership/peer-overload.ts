/**
 * Tracks the nodes that recently reported a slow or nearly full disk. Reports arrive with pings, so in a large cluster
 * they cover only ring neighbors. They affect the order in which replicas are queried and whether uploads are admitted,
 * but never quorum rules.
 * Source: protocol#liveness, protocol#overload.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { isAtLeast } from '../../common/domain/drives/space-level.ts';
import type { DiskHealth } from '../../rpc/protocol/message.ts';
import { NO_OVERLOAD, type Overload } from '../ring/cluster-view.ts';

/** Equals 20 ping intervals. */
const REPORT_TTL_MS = 10_000;
/** One report per node at the maximum cluster size. */
const MAX_REPORTS = 1_000;

export class PeerOverload {
  /** Contains only overloaded nodes. */
  readonly #reports = new Map<
    NodeId,
    { readonly isSlow: boolean; readonly isFull: boolean; readonly at: MonotonicMs }
  >();
  #overload: Overload = NO_OVERLOAD;

  /** Returns the same object until the set of overloaded nodes changes. */
  get current(): Overload {
    return this.#overload;
  }

  record(nodeId: NodeId, { space, isDiskSlow }: DiskHealth, now: MonotonicMs): void {
    const report = { isSlow: isDiskSlow, isFull: isAtLeast(space, 'full'), at: now };
    const previous = this.#reports.get(nodeId);
    if (previous === undefined && !report.isSlow && !report.isFull) return;
    this.#reports.delete(nodeId);
    if ((report.isSlow || report.isFull) && this.#reports.size < MAX_REPORTS) this.#reports.set(nodeId, report);
    if (previous?.isSlow !== report.isSlow || previous.isFull !== report.isFull) this.#refresh();
  }

  expire(now: MonotonicMs): void {
    let isChanged = false;
    for (const [nodeId, { at }] of this.#reports) {
      if (elapsedMs(at, now) < REPORT_TTL_MS) break;
      this.#reports.delete(nodeId);
      isChanged = true;
    }
    if (isChanged) this.#refresh();
  }

  #refresh(): void {
    const reports = [...this.#reports];
    const selectNodes = (
      predicate: (report: { readonly isSlow: boolean; readonly isFull: boolean }) => boolean,
    ): ReadonlySet<NodeId> => new Set(reports.filter(([, report]) => predicate(report)).map(([nodeId]) => nodeId));
    this.#overload =
      reports.length === 0
        ? NO_OVERLOAD
        : { slow: selectNodes(({ isSlow }) => isSlow), full: selectNodes(({ isFull }) => isFull) };
  }
}
