/**
 * Side effects requested by the membership state machine. Its driver executes them in order and reports each result as
 * an event with the same `effectId`.
 */
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../../common/domain/cluster/layout.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { LogFields } from '../../common/ports/log.ts';
import type { PeerReply } from '../../rpc/protocol/message.ts';
import type { OutgoingRequest } from './membership-event.ts';

export type MembershipEffect =
  /** Sends an RPC, possibly to this node. Completed by one `reply` or `no-reply` event. */
  | {
      readonly kind: 'send';
      readonly effectId: number;
      readonly target: PeerTarget;
      readonly request: OutgoingRequest;
      readonly timeoutMs: number;
    }
  | { readonly kind: 'reply'; readonly id: number; readonly reply: PeerReply }
  /**
   * The next three effects are disk writes, each completed by a `persisted` event. `adopt` saves a layout (the
   * assignment of token ranges to nodes) and discards the given ranges, along with the previous layout's Paxos acceptor
   * state and streaming progress.
   */
  | {
      readonly kind: 'adopt';
      readonly effectId: number;
      readonly layout: Layout;
      readonly discards: readonly TokenRange[];
    }
  | { readonly kind: 'save-acceptor-state'; readonly effectId: number; readonly slot: LayoutSlot }
  | { readonly kind: 'save-bootstrap-node'; readonly effectId: number; readonly bootstrapNode: NodeId }
  /**
   * Abandons this node's single-node cluster so that it can join another. If the store is not empty, the driver
   * responds with `abandon-rejected` instead.
   */
  | { readonly kind: 'abandon'; readonly effectId: number; readonly clusterId: ClusterId }
  /** Records a peer's boot count and write-ahead log position, to detect a later rollback of its disk (R16). */
  | {
      readonly kind: 'record-peer-position';
      readonly peer: NodeId;
      readonly bootCount: number;
      readonly position: number;
    }
  /** Requests authorization to bootstrap. Completed by `bootstrap-authorized` or `bootstrap-denied`. */
  | { readonly kind: 'authorize-bootstrap' }
  /** Result of the join or bootstrap command. */
  | { readonly kind: 'joined' }
  | { readonly kind: 'join-failed'; readonly code: ErrorCode; readonly detail: string }
  /** Result of the recover command. */
  | { readonly kind: 'recovered'; readonly layout: Layout }
  | { readonly kind: 'recovery-rejected'; readonly detail: string }
  /** Another process has this node's identity, so one of them must exit. */
  | { readonly kind: 'duplicate-identity'; readonly detail: string }
  /** This node has left the cluster. It may stop once the new replicas have acknowledged all of its records. */
  | { readonly kind: 'left' }
  | { readonly kind: 'log'; readonly level: 'info' | 'warn'; readonly message: string; readonly fields: LogFields };
