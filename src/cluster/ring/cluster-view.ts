/**
 * An immutable snapshot of the layout and node reachability. It is passed to each data operation, so placement
 * decisions are pure functions of it.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';

/** Nodes that reported an overloaded disk, possibly including this node. */
export interface Overload {
  /** Nodes with slow disks, which are queried last. */
  readonly slow: ReadonlySet<NodeId>;
  /** Nodes with full disks, which reject client uploads. */
  readonly full: ReadonlySet<NodeId>;
}

export const NO_OVERLOAD: Overload = { slow: new Set(), full: new Set() };

export interface ClusterView {
  readonly self: NodeId;
  readonly layout: Layout;
  /** Nodes that are down or suspect. They are queried last and are never reported as ring neighbors. */
  readonly unreachable: ReadonlySet<NodeId>;
  readonly overload: Overload;
}

/** Provides the current view and accepts newer layouts. */
export interface ViewSource {
  /** Returns null until there is a layout. Do not keep the result across an await. */
  current(): ClusterView | null;
  /**
   * Returns null if replica requests may be served now. Otherwise, the caller must await the promise and call this
   * again. Requests are blocked while a newer layout is being persisted (R14), and after a restart until peers confirm
   * that no log entries were lost (R16).
   */
  layoutBarrier(): Promise<void> | null;
  /** Adopts a layout received from a peer if it is newer. Resolves once it is durable and current, or was ignored. */
  adopt(layout: Layout): Promise<void>;
}
