/**
 * Paxos proposer for the cluster layout (members and replica placement). Runs one round with one ballot.
 *
 * ```
 *   start --prepare--> preparing --majority promised--> accepting --majority accepted--> decided
 *                        |   nothing to propose: idle       |
 *                        +--- rejected / newer layout ------+--> rejected / superseded
 * ```
 * If any promise reports an accepted value, the proposer must adopt the value with the highest ballot. A value is
 * decided only when a majority of voters accepts it under the same ballot. A round without a proposal is a probe: it
 * completes an unfinished round, or stops after PREPARE. If a round gets no replies, the caller discards it and later
 * starts another with a higher ballot.
 * Source: [PaxosSimple] "Choosing a Value"; protocol L2.
 */
import { assert, assertNever } from '../../common/domain/errors/assert.ts';
import { compareBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutPaxosVote } from '../../common/domain/cluster/layout.ts';
import type { LayoutPaxosReply, LayoutPaxosRequest } from './layout-paxos-acceptor.ts';

export interface ProposerState {
  /** The current layout, whose voters choose the next one. */
  readonly layout: Layout;
  readonly ballot: Ballot;
  /** The proposer's own value, or null for a probe. */
  readonly proposal: Layout | null;
  readonly phase: 'preparing' | 'accepting' | 'ended';
  readonly promises: ReadonlyMap<NodeId, LayoutPaxosVote | null>;
  /** The value sent with ACCEPT. */
  readonly value: Layout | null;
  readonly accepts: ReadonlySet<NodeId>;
}

export type ProposerEffect =
  | { readonly kind: 'send'; readonly to: readonly NodeId[]; readonly request: LayoutPaxosRequest }
  /** The value is chosen as the next layout. The caller must adopt and announce it. */
  | { readonly kind: 'decided'; readonly layout: Layout }
  /** A peer returned a newer layout. Adopt it; the round is over. */
  | { readonly kind: 'superseded'; readonly layout: Layout }
  /** A voter promised a higher ballot. The caller may retry later with a ballot above that one. */
  | { readonly kind: 'rejected'; readonly promised: Ballot }
  /** The probe found no accepted value. */
  | { readonly kind: 'idle' };

export interface ProposerStep {
  readonly state: ProposerState;
  readonly effects: readonly ProposerEffect[];
}

/**
 * Builds a ballot for deciding the layout of the next epoch. `counter` must exceed every counter that this node has
 * used or seen in a rejection. The counter is stored in the `hlc` (hybrid logical clock) field, because layout Paxos
 * shares its ballot type with per-key Paxos.
 */
export function createLayoutBallot(layout: Layout, counter: number, self: NodeId): Ballot {
  return { epoch: layout.epoch + 1, hlc: counter, nodeId: self };
}

export function startProposal(layout: Layout, ballot: Ballot, proposal: Layout | null): ProposerStep {
  assert(proposal === null || proposal.epoch === layout.epoch + 1, 'proposal must be for the next epoch');
  return {
    state: { layout, ballot, proposal, phase: 'preparing', promises: new Map(), value: null, accepts: new Set() },
    effects: [{ kind: 'send', to: layout.voters, request: { kind: 'prepare', layout, ballot } }],
  };
}

export function stepLayoutProposer(state: ProposerState, from: NodeId, reply: LayoutPaxosReply): ProposerStep {
  if (state.phase === 'ended') return { state, effects: [] };
  if (reply.kind === 'layout') {
    return reply.layout.epoch > state.layout.epoch
      ? endRound(state, { kind: 'superseded', layout: reply.layout })
      : { state, effects: [] };
  }
  if (!state.layout.voters.includes(from)) return { state, effects: [] };
  switch (reply.kind) {
    case 'rejected':
      // A rejection without a higher promise was caused by a duplicate of this round's request, so ignore it.
      return compareBallots(reply.promised, state.ballot) > 0
        ? endRound(state, { kind: 'rejected', promised: reply.promised })
        : { state, effects: [] };
    case 'promised':
      return onPromise(state, from, reply);
    case 'accepted':
      return onAccepted(state, from, reply.ballot);
    default:
      return assertNever(reply);
  }
}

function onPromise(state: ProposerState, from: NodeId, reply: LayoutPaxosReply & { kind: 'promised' }): ProposerStep {
  if (state.phase !== 'preparing' || compareBallots(reply.ballot, state.ballot) !== 0) return { state, effects: [] };
  const promises = new Map(state.promises).set(from, reply.accepted);
  if (!isQuorum(state, promises.size)) return { state: { ...state, promises }, effects: [] };
  const { layout, ballot } = state;
  const value = findHighestVote([...promises.values()])?.value ?? state.proposal;
  if (value === null) return endRound({ ...state, promises }, { kind: 'idle' });
  return {
    state: { ...state, promises, phase: 'accepting', value },
    effects: [{ kind: 'send', to: layout.voters, request: { kind: 'accept', layout, ballot, value } }],
  };
}

function onAccepted(state: ProposerState, from: NodeId, ballot: Ballot): ProposerStep {
  if (state.phase !== 'accepting' || state.value === null || compareBallots(ballot, state.ballot) !== 0)
    return { state, effects: [] };
  const accepts = new Set(state.accepts).add(from);
  const next = { ...state, accepts };
  return isQuorum(state, accepts.size)
    ? endRound(next, { kind: 'decided', layout: state.value })
    : { state: next, effects: [] };
}

function findHighestVote(votes: readonly (LayoutPaxosVote | null)[]): LayoutPaxosVote | null {
  return votes.reduce(
    (best, vote) => (vote !== null && (best === null || compareBallots(vote.ballot, best.ballot) > 0) ? vote : best),
    null,
  );
}

function isQuorum(state: ProposerState, count: number): boolean {
  return count > state.layout.voters.length / 2;
}

function endRound(state: ProposerState, effect: ProposerEffect): ProposerStep {
  return { state: { ...state, phase: 'ended' }, effects: [effect] };
}
