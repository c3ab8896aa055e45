/**
 * An immutable snapshot of the layout and node reachability. It is passed to each data operation, so placement
 * decisions are pure functions of it.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';

/** Nodes that reported an overloaded disk, possibly including this node. */
export interface Overload {
  /** Queried last. */
  readonly slow: ReadonlySet<NodeId>;
  /** These reject client uploads. */
  readonly full: ReadonlySet<NodeId>;
}

export const NO_OVERLOAD: Overload = { slow: new Set(), full: new Set() };

export interface ClusterView {
  readonly self: NodeId;
  readonly layout: Layout;
  /** Nodes that are down or suspect. They are queried last and skipped by the ring pointers. */
  readonly unreachable: ReadonlySet<NodeId>;
  readonly overload: Overload;
}

/** Provides the current view and accepts newer layouts. */
export interface ViewSource {
  /** Returns null until there is a layout. Do not keep the result across an await. */
  current(): ClusterView | null;
  /**
   * Returns null if register messages may be served now. Otherwise, await the promise and check again. The gate is
   * closed while a newer layout is being persisted (R14), and after a restart until the log position is confirmed
   * (R16).
   */
  gate(): Promise<void> | null;
  /** Adopts a layout received from a peer if it is newer. Resolves once it is durable and current, or was ignored. */
  adopt(layout: Layout): Promise<void>;
}
