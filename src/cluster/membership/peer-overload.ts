/**
 * Tracks the nodes that recently reported a slow or nearly full disk. Reports arrive with pings, so in a large cluster
 * they cover only ring neighbors. They affect the order in which replicas are queried, whether uploads are admitted and
 * which writes are marked as chosen, but never quorum rules.
 * Source: protocol#liveness, protocol#overload, R19.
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
  /** Never expires, because a node that is down keeps its data. */
  readonly #low = new Set<NodeId>();
  #overload: Overload = NO_OVERLOAD;

  /** Returns the same object until the set of overloaded nodes changes. */
  get current(): Overload {
    return this.#overload;
  }

  record(nodeId: NodeId, { space, isDiskSlow }: DiskHealth, now: MonotonicMs): void {
    const report = { isSlow: isDiskSlow, isFull: isAtLeast(space, 'full'), at: now };
    const previous = this.#reports.get(nodeId);
    const lowCount = this.#low.size;
    if (space === 'ample') this.#low.delete(nodeId);
    else if (lowCount < MAX_REPORTS) this.#low.add(nodeId);
    if (this.#low.size !== lowCount) this.#refresh();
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
    this.#overload = {
      slow: selectNodes(({ isSlow }) => isSlow),
      full: selectNodes(({ isFull }) => isFull),
      low: new Set(this.#low),
    };
  }
}
