/**
 * Paxos acceptor for layouts (numbered cluster configurations). The layout of epoch e + 1 is chosen by one instance of
 * single-decree Paxos among the voters of layout e. A node keeps acceptor state (its slot) only for the instance that
 * chooses the next layout, and clears the slot when it adopts a newer layout.
 *
 * If a request carries a newer layout, the node must durably adopt that layout before reading the slot. If the local
 * layout is newer, the node returns it in the reply. The caller executes each step and must persist the slot before
 * sending the reply. Source: [PaxosSimple] "Choosing a Value"; protocol L1.
 */
import { assert, assertNever } from '../../common/domain/errors/assert.ts';
import { compareBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutPaxosVote, LayoutSlot } from '../../common/domain/cluster/layout.ts';

/** In both requests, `layout` is the current layout, whose voters choose the next one. */
export type LayoutPaxosRequest =
  | { readonly kind: 'prepare'; readonly layout: Layout; readonly ballot: Ballot }
  | { readonly kind: 'accept'; readonly layout: Layout; readonly ballot: Ballot; readonly value: Layout };

export type LayoutPaxosReply =
  | { readonly kind: 'promised'; readonly ballot: Ballot; readonly accepted: LayoutPaxosVote | null }
  | { readonly kind: 'accepted'; readonly ballot: Ballot }
  /** Rejects a prepare or accept because the slot holds an equal or higher promise. */
  | { readonly kind: 'rejected'; readonly promised: Ballot }
  /** Returns the local layout, which is newer than the request's or does not list this node as a voter. */
  | { readonly kind: 'layout'; readonly layout: Layout };

export interface LayoutAcceptorState {
  readonly self: NodeId;
  /** The newest locally persisted layout, if any. */
  readonly layout: Layout | null;
  readonly slot: LayoutSlot;
}

export type AcceptorStep =
  /** Persist this layout, which clears the slot, then process the request again. */
  | { readonly kind: 'adopt'; readonly layout: Layout }
  /** Persist the slot, then send the reply. */
  | { readonly kind: 'vote'; readonly slot: LayoutSlot; readonly reply: LayoutPaxosReply }
  /** No state change. Send the reply once earlier votes are durable. */
  | { readonly kind: 'reply'; readonly reply: LayoutPaxosReply };

export function stepLayoutAcceptor(state: LayoutAcceptorState, request: LayoutPaxosRequest): AcceptorStep {
  const { layout, slot } = state;
  if (layout === null || request.layout.epoch > layout.epoch) return { kind: 'adopt', layout: request.layout };
  if (request.layout.epoch < layout.epoch || !layout.voters.includes(state.self))
    return { kind: 'reply', reply: { kind: 'layout', layout } };
  const { ballot } = request;
  switch (request.kind) {
    case 'prepare':
      // Require a strictly higher ballot: a restarted proposer that reuses a ballot must not inherit its old promises.
      if (compareBallots(ballot, slot.promised) <= 0) return reject(slot);
      return vote({ promised: ballot, accepted: slot.accepted }, { kind: 'promised', ballot, accepted: slot.accepted });
    case 'accept':
      assert(request.value.epoch === layout.epoch + 1, 'accepted layout must be for the next epoch');
      if (compareBallots(ballot, slot.promised) < 0) return reject(slot);
      return vote({ promised: ballot, accepted: { ballot, value: request.value } }, { kind: 'accepted', ballot });
    default:
      return assertNever(request);
  }
}

function vote(slot: LayoutSlot, reply: LayoutPaxosReply): AcceptorStep {
  return { kind: 'vote', slot, reply };
}

function reject(slot: LayoutSlot): AcceptorStep {
  return { kind: 'reply', reply: { kind: 'rejected', promised: slot.promised } };
}
