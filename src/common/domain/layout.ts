/**
 * A layout is the versioned, consensus-decided assignment of token ranges to nodes. The voters of epoch e decide epoch
 * e + 1 (see cluster/layout). Gossip never changes a layout.
 *
 * `ranges` covers the whole ring, sorted by `end`. Range i is (ranges[i-1].end, ranges[i].end], and the first range
 * wraps around 0. `old` and `new` are preference lists and are equal in a stable layout.
 * Source: protocol#layouts.
 */
import type { ClusterId, Epoch, NodeId } from './ids.ts';
import type { Position } from './ring-position.ts';

export type MemberState = 'joining' | 'member' | 'leaving' | 'lost';

export interface LayoutMember {
  readonly nodeId: NodeId;
  /** `host:port`, which determines the node's key and token 0. */
  readonly name: string;
  /** `host:port` that peers dial. */
  readonly advertise: string;
  /** Positions of the member's tokens; tokens[0] is its key (`hasher(host + port)`). */
  readonly tokens: readonly Position[];
  readonly zone: string;
  /** Relative capacity (default 1). Token allocation targets a proportional share of the data. */
  readonly weight: number;
  /**
   * `joining` members appear only in `new` lists. `leaving` and `lost` members appear only in `old` lists and are
   * dropped from the next stable layout. A `lost` member was removed while down and rejoins if it returns.
   */
  readonly state: MemberState;
}

export interface LayoutRange {
  /** Inclusive end of the range. */
  readonly end: Position;
  /** The replica set until the rebalance completes. */
  readonly old: readonly NodeId[];
  /** The replica set after the rebalance. Equal to `old` if the range is not moving. */
  readonly new: readonly NodeId[];
  /**
   * The epoch since which each member has continuously replicated this range. Omitted once it has persisted that epoch.
   */
  readonly since: ReadonlyMap<NodeId, Epoch>;
}

/**
 * A forced recovery, which removed lost members without a quorum (layout/recovery.ts). A layout descends from another
 * only if it extends that layout's list of recoveries.
 */
export interface RecoveryRecord {
  /** Epoch of the layout that the recovery created. */
  readonly epoch: Epoch;
  /** Epoch of the layout that the recovery started from. */
  readonly fromEpoch: Epoch;
  /** Wall-clock time on the coordinating node, for display only. */
  readonly atMs: number;
  /** Name of the coordinating node. */
  readonly by: string;
  /** Advertised addresses of the removed members. */
  readonly lost: readonly string[];
}

export interface Layout {
  readonly clusterId: ClusterId;
  readonly epoch: Epoch;
  /** M: the ring has 2^M positions. */
  readonly keyBits: number;
  /** The replication factor n. The effective value is min(n, members). */
  readonly replicas: number;
  readonly tokensPerNode: number;
  readonly candidatesPerToken: number;
  /** Sorted by nodeId. */
  readonly members: readonly LayoutMember[];
  /** Sorted by nodeId. There is 1 voter for 1-2 members, 3 for 3-6, and 5 for 7 or more. */
  readonly voters: readonly NodeId[];
  readonly phase: 'stable' | 'moving';
  readonly ranges: readonly LayoutRange[];
  /** Oldest first. Usually empty. */
  readonly recoveries: readonly RecoveryRecord[];
}
