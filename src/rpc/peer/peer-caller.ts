/**
 * The RPC interface used by higher layers. A call yields either one reply or one failure. Calls to the local node use
 * the same interface without serialization, so callers need no special case for the local replica.
 */
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { PeerIdentity, PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { PeerReply, ReplyOf, RequestKind, RequestOf } from '../protocol/message.ts';

export type { PeerIdentity, PeerTarget };

export type CallFailure =
  /** The request never left this node, so it was not applied. `code` says why a handshake was rejected. */
  | { readonly kind: 'not-sent'; readonly detail: string; readonly code?: ErrorCode }
  /** The call timed out or the connection broke after sending. The request may have been applied. */
  | { readonly kind: 'no-reply'; readonly detail: string }
  /** The address now belongs to a different node ID or cluster. The request was not applied. */
  | { readonly kind: 'wrong-node'; readonly detail: string };

export type CallOutcome<K extends RequestKind> =
  | { readonly kind: 'reply'; readonly from: NodeId; readonly reply: ReplyOf<K> }
  | CallFailure;

/**
 * Returns the call's reply, or null if the call failed or the reply is not of the given kind. A caller that must know
 * whether the request may have been applied inspects the outcome instead.
 */
export function getReply<R extends PeerReply, Kind extends R['kind'] = R['kind']>(
  outcome: { readonly kind: 'reply'; readonly reply: R } | CallFailure,
  kind?: Kind,
): Extract<R, { readonly kind: Kind }> | null {
  if (outcome.kind !== 'reply' || (kind !== undefined && outcome.reply.kind !== kind)) return null;
  return outcome.reply as Extract<R, { readonly kind: Kind }>;
}

export interface PeerCaller {
  /** Never rejects. `timeoutMs` covers connecting, sending and waiting. The peer is sent the time that remains. */
  call<K extends RequestKind>(
    target: PeerTarget,
    request: RequestOf<K> & { readonly kind: K },
    timeoutMs: number,
  ): Promise<CallOutcome<K>>;
}

/** Handles incoming requests. Must not reject: an exception is a bug and terminates the process. */
export interface RequestHandler {
  /**
   * @param remainingMs - Time remaining until the caller times out.
   * @param epoch - The sender's layout epoch when it sent the request.
   */
  handle<K extends RequestKind>(
    from: PeerIdentity,
    request: RequestOf<K> & { readonly kind: K },
    remainingMs: number,
    epoch: Epoch,
  ): Promise<ReplyOf<K>>;
}
