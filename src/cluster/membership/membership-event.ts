/**
 * Inputs to the membership state machine: ticks, peer messages, results of its own requests and writes, and operator
 * commands.
 */
import type { ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { DiskHealth, PeerReply, PeerRequest } from '../../rpc/protocol/message.ts';
import type { LayoutUpdate } from '../layout/layout-update.ts';

/**
 * Request kinds handled by the state machine, by their wire names. Checks for a rolled-back data directory (R16) are
 * handled elsewhere.
 */
export const MEMBERSHIP_KINDS = [
  'ping',
  'probe',
  'who-are-you',
  'find-successor',
  'join',
  'leave',
  'notify',
  'layout-fetch',
  'layout-announce',
  'layout-delta',
  'layout-prepare',
  'layout-accept',
  'layout-update',
  'code-update',
  'version-update',
  'profile-update',
  'rebalance-update',
  'version-check',
  'recover-prepare',
  'recover-adopt',
  'caught', // Reports the token ranges that a node has finished streaming.
] as const;

export type MembershipKind = (typeof MEMBERSHIP_KINDS)[number];
export type MembershipRequest = Extract<PeerRequest, { kind: MembershipKind }>;
/** The state machine also sends `capacity`, which the node serves. */
export type OutgoingRequest = MembershipRequest | Extract<PeerRequest, { kind: 'capacity' }>;

/**
 * `not-sent`: the request was never sent. `no-reply`: it may have been delivered. `wrong-node`: the address belongs to
 * a different node or cluster.
 */
export type CallFailureKind = 'not-sent' | 'no-reply' | 'wrong-node';

/** Sampled once per second. */
export interface HealthSample {
  /**
   * How much slower than usual client requests are on this node: 0 at the baseline latency, 1 at twice the baseline.
   */
  readonly slowdown: number;
  readonly disk: DiskHealth;
  /** Whether client requests arrive steadily. */
  readonly isBusy: boolean;
}

export type MembershipEvent =
  /**
   * Fires after `nextTickMs`. `lateMs` is the timer lag. `position` is the fsynced offset of the write-ahead log, which
   * pings carry so that a rolled-back data directory can be detected (R16). `earlyMs` is how far the tick was moved
   * forward to coalesce it with other timers.
   */
  | { readonly kind: 'tick'; readonly position: number; readonly lateMs: number; readonly earlyMs?: number }
  /** The names of the members whose heartbeats reach this node's supervisor on time. Sent on every change. */
  | { readonly kind: 'heartbeats'; readonly names: readonly string[] }
  /** A peer request, sent in layout epoch `epoch`. Requires exactly one `reply` effect with the same ID. */
  | {
      readonly kind: 'request';
      readonly id: number;
      readonly from: PeerIdentity;
      readonly epoch: Epoch;
      readonly request: MembershipRequest;
    }
  /**
   * Result of the `send` effect with this ID. Exactly one `reply` or `no-reply` event arrives within
   * the timeout.
   */
  | { readonly kind: 'reply'; readonly effectId: number; readonly from: NodeId; readonly reply: PeerReply }
  | { readonly kind: 'no-reply'; readonly effectId: number; readonly failure: CallFailureKind; readonly detail: string }
  /** The write with this ID is durable. A failed write terminates the process instead. */
  | { readonly kind: 'persisted'; readonly effectId: number }
  /** This node cannot discard its single-node cluster to join another cluster, because it stores data. */
  | { readonly kind: 'abandon-rejected'; readonly effectId: number }
  /**
   * The cluster ID and layout epoch that a peer reported in a frame or handshake, or null and 0 if it has no layout.
   */
  | {
      readonly kind: 'peer-seen';
      readonly peer: PeerIdentity;
      readonly clusterId: ClusterId | null;
      readonly epoch: Epoch;
    }
  /** A layout that arrived with another message, such as a reply from a replica that is in a newer epoch. */
  | { readonly kind: 'layout-seen'; readonly layout: Layout }
  /** This node has finished streaming the token ranges with these end tokens in this epoch, and the data is durable. */
  | { readonly kind: 'caught-up'; readonly epoch: Epoch; readonly rangeEnds: readonly Position[] }
  | ({ readonly kind: 'health' } & HealthSample)
  /**
   * Joins through any of the seeds (`host:port`). If no seed is in a cluster and this node is in `initialNames`, this
   * node takes part in bootstrap (protocol#bootstrap). `timeoutMs` limits discovery; null retries forever.
   * A member can switch to the seeds' cluster only if its own is a single node that has never stored data.
   */
  | {
      readonly kind: 'join';
      readonly seeds: readonly string[];
      readonly initialNames: readonly string[];
      readonly ifAlreadyMember: 'keep-cluster' | 'require-same-cluster' | 'switch-cluster';
      readonly timeoutMs: number | null;
    }
  /** Sends no more join requests. One that is pending can still succeed until it expires. */
  | { readonly kind: 'withdraw-join' }
  /** Bootstrap is authorized: the installation has no record of another cluster. */
  | { readonly kind: 'bootstrap-authorized' }
  /** Bootstrap is not authorized. A later request may still succeed. */
  | { readonly kind: 'bootstrap-denied'; readonly detail: string }
  /** Bootstraps a single-node cluster. */
  | { readonly kind: 'bootstrap' }
  /** Removes the named members if they are down. The orchestrator has scaled down and will not restart them. */
  | { readonly kind: 'orphans'; readonly names: readonly string[] }
  /** Decommissions a member of the layout of `checkedEpoch`. The caller repeats the event until the epoch changes. */
  | { readonly kind: 'remove'; readonly nodeId: NodeId; readonly checkedEpoch: Epoch }
  /** Updates the stable layout of this epoch. The caller repeats the event until the epoch changes. */
  | { readonly kind: 'update'; readonly epoch: Epoch; readonly update: LayoutUpdate }
  /** Hands off all data and leaves permanently, however few members remain. */
  | { readonly kind: 'leave' }
  /** Stops asking to leave. A rebalance that has started continues unless it is canceled. */
  | { readonly kind: 'withdraw-leave' }
  /** Makes this node, if it is a voter, abort the rebalance of this epoch. */
  | { readonly kind: 'cancel-rebalance'; readonly epoch: Epoch }
  /** Forces a recovery without the down members. `atMs` is wall-clock time, for display only. */
  | { readonly kind: 'recover'; readonly acceptDataLoss: boolean; readonly atMs: number }
  /** Announces a planned restart to peers. */
  | { readonly kind: 'stopping' };
