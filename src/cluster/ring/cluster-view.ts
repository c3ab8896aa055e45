/**
 * An immutable snapshot of the layout (the versioned cluster map) and of node reachability. Each data operation
 * receives one snapshot, so its placement decisions are deterministic.
 */
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';

/** Nodes that reported an overloaded disk, possibly including this node. */
export interface Overload {
  /** Nodes with slow disks, which are queried last. */
  readonly slow: ReadonlySet<NodeId>;
  /** Nodes with full disks, which reject client uploads. */
  readonly full: ReadonlySet<NodeId>;
  /** Nodes whose last report, however old, was of less than ample space. Includes the full ones. */
  readonly low: ReadonlySet<NodeId>;
}

export const NO_OVERLOAD: Overload = { slow: new Set(), full: new Set(), low: new Set() };

export interface ClusterView {
  readonly self: NodeId;
  readonly layout: Layout;
  /** Nodes that are down or suspect. They are queried last and are never reported as ring neighbors. */
  readonly unreachable: ReadonlySet<NodeId>;
  readonly overload: Overload;
}

/** Whether the node is not known to be down or full. */
export function isWritable(view: ClusterView, id: NodeId): boolean {
  return !view.unreachable.has(id) && !view.overload.full.has(id);
}

/** Provides the current view and accepts newer layouts. */
export interface ViewSource {
  /** Returns null until there is a layout. Do not keep the result across an await. */
  current(): ClusterView | null;
  /**
   * Returns null if replica requests may be served now. Otherwise, the caller must await the promise and call this
   * method again. Requests are blocked while a newer layout is being persisted (R14). They are also blocked after a
   * restart, until peers confirm that no log entries were lost (R16), and while the directory lease is overdue.
   */
  layoutBarrier(): Promise<void> | null;
  /** Adopts a peer's layout if it is newer than the local one. Resolves once the layout is persisted or ignored. */
  adopt(layout: Layout): Promise<void>;
  /**
   * Whether, since shortly before `at`, one supervisor has had the heartbeats of all members, all were healthy, and
   * this node has had neither a write nor steady reads. A hint to poll less often. Source: protocol#liveness.
   */
  isQuietSince?(at: MonotonicMs): boolean;
}
