/**
 * Model checker state space for layout Paxos, which decides the cluster layout of each epoch. It covers every message
 * order for a few voters and concurrent proposals, using the production acceptor and proposer. A `slot` is an
 * acceptor's Paxos state for the next epoch, and a probe is a proposal that only completes an unfinished round.
 *
 * A request and its reply form one action, and an ACCEPT reply may also be lost. A crashed proposer takes no further
 * steps. Nodes may learn layouts from each other at any time.
 *
 * Checks that at most one layout is chosen per epoch, that nodes adopt only chosen layouts (I1), and that a majority of
 * the newest layout's voters is still running.
 */
import { AssertionFailure, assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { equalBallots } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { EMPTY_SLOT, type Layout, type LayoutSlot } from '../../../../src/common/domain/cluster/layout.ts';
import { isNewerLayout } from '../../../../src/cluster/layout/adoption.ts';
import {
  stepLayoutAcceptor,
  type LayoutPaxosReply,
  type LayoutPaxosRequest,
} from '../../../../src/cluster/layout/layout-paxos-acceptor.ts';
import {
  createLayoutBallot,
  stepLayoutProposer,
  startProposal,
  type ProposerState,
} from '../../../../src/cluster/layout/layout-paxos-proposer.ts';
import { isMajority } from '../../../../src/common/domain/cluster/quorum.ts';
import { findMember } from '../../../../src/cluster/ring/placement.ts';
import { planScopeLayout, type LayoutPaxosScope } from './layout-paxos-scope.ts';
import { Interner } from './interner.ts';
import { formatLayoutLabel, serializeLayout } from './layout-format.ts';
import { formatBallotLabel } from './acceptor-model.ts';
import type { StateSpace } from './search.ts';

type Visit = (next: string, action: () => string) => void;

interface NodeState {
  readonly layout: Layout | null;
  readonly slot: LayoutSlot;
  /** The node has left and its state is gone. */
  readonly hasLeft: boolean;
}

/** The layout chosen in each epoch, the number of lost votes, and the first violation. */
interface Outcome {
  readonly chosen: readonly Layout[];
  readonly votesLost: number;
  readonly violation: string | null;
}

/** Mutable state while an action is applied. */
interface MutableState {
  readonly nodes: NodeState[];
  readonly proposals: (ProposerState | null)[];
  outcome: Outcome;
}

export class LayoutPaxosSpace implements StateSpace {
  readonly #scope: LayoutPaxosScope;
  readonly #layouts = new Interner<Layout>(serializeLayout);
  readonly #layoutIds = new WeakMap<Layout, number>();
  readonly #nodes: Interner<NodeState>;
  readonly #proposals: Interner<ProposerState | null>;
  readonly #outcomes: Interner<Outcome>;
  readonly initial: string;

  constructor(scope: LayoutPaxosScope) {
    this.#scope = scope;
    const layoutId = (layout: Layout | null): string => (layout === null ? '-' : String(this.#getLayoutId(layout)));
    const formatVote = (
      vote: { readonly ballot: Parameters<typeof formatBallotLabel>[0]; readonly value: Layout } | null,
    ): string => (vote === null ? '-' : `${formatBallotLabel(vote.ballot)}=${layoutId(vote.value)}`);
    this.#nodes = new Interner(
      ({ layout, slot, hasLeft }) =>
        `${layoutId(layout)} ${formatBallotLabel(slot.promised)} ${formatVote(slot.accepted)} ${String(hasLeft)}`,
    );
    this.#proposals = new Interner((state) => {
      if (state === null) return '';
      const { layout, ballot, proposal: change, phase, promises, value, accepts } = state;
      const received =
        phase === 'preparing'
          ? [...promises]
              .map(([nodeId, vote]) => `${nodeId.charAt(0)}${formatVote(vote)}`)
              .sort()
              .join(' ')
          : '';
      const votes =
        phase === 'accepting'
          ? [...accepts]
              .map((nodeId) => nodeId.charAt(0))
              .sort()
              .join('')
          : '';
      return (
        `${phase} ${layoutId(layout)} ${formatBallotLabel(ballot)} ${phase === 'preparing' ? layoutId(change) : ''} ` +
        `${layoutId(value)} ${received} ${votes}`
      );
    });
    this.#outcomes = new Interner(
      ({ chosen, votesLost, violation }) => `${chosen.map(layoutId).join(' ')} ${votesLost} ${violation ?? ''}`,
    );
    this.initial = this.#pack({
      nodes: scope.nodes.map((_, i) => ({
        layout: scope.initialNodeIndexes.includes(i) ? scope.first : null,
        slot: EMPTY_SLOT,
        hasLeft: false,
      })),
      proposals: scope.proposals.map(() => null),
      outcome: { chosen: [scope.first], votesLost: 0, violation: null },
    });
  }

  // ------------------------------------------------------------------------------------------------------- actions

  forEachSuccessor(packed: string, visit: Visit): void {
    const state = this.#unpack(packed);
    this.#scope.proposals.forEach((_, proposalIndex) => {
      this.#startProposal(packed, state, proposalIndex, visit);
      this.#deliver(packed, state, proposalIndex, visit);
    });
    state.nodes.forEach((nodeState, node) => {
      if (nodeState.hasLeft) return;
      state.nodes.forEach(({ layout, hasLeft }, other) => {
        if (hasLeft || layout === null || !isNewerLayout(layout, nodeState.layout)) return;
        this.#applyAction(
          packed,
          visit,
          (draft) => {
            this.#adopt(draft, node, layout);
          },
          () => `${this.#formatNode(node)} learns ${formatLayoutLabel(layout)} from ${this.#formatNode(other)}`,
        );
      });
      if (!this.#scope.rules.voteDurable && state.outcome.votesLost < 1 && nodeState.slot !== EMPTY_SLOT) {
        this.#applyAction(
          packed,
          visit,
          (draft) => {
            draft.nodes[node] = { ...nodeState, slot: EMPTY_SLOT };
            draft.outcome = { ...draft.outcome, votesLost: 1 };
          },
          () => `${this.#formatNode(node)} crashes and loses its unsynced vote`,
        );
      }
      if (this.#mayLeave(state, node)) {
        this.#applyAction(
          packed,
          visit,
          (draft) => {
            draft.nodes[node] = { layout: null, slot: EMPTY_SLOT, hasLeft: true };
            this.#endProposals(draft, node);
          },
          () => `${this.#formatNode(node)} leaves`,
        );
      }
    });
  }

  /** A node may exit once its layout no longer lists it and a majority of the voters have adopted that layout (L9). */
  #mayLeave(state: MutableState, node: number): boolean {
    const layout = state.nodes[node]?.layout ?? null;
    const { nodes, rules } = this.#scope;
    if (
      layout === null ||
      !this.#scope.leavingNodes.includes(node) ||
      findMember(layout, assertDefined(nodes[node], 'a node')) !== undefined
    )
      return false;
    return (
      !rules.leavingNodeAwaitsQuorum ||
      isMajority(layout.voters, (voter) => (state.nodes[nodes.indexOf(voter)]?.layout?.epoch ?? 0) >= layout.epoch)
    );
  }

  #startProposal(packed: string, state: MutableState, proposalIndex: number, visit: Visit): void {
    const { node, hlc, change: plannedChange } = assertDefined(this.#scope.proposals[proposalIndex], 'a proposal');
    const self = assertDefined(this.#scope.nodes[node], 'a node');
    const { layout } = assertDefined(state.nodes[node], 'a node');
    if (
      state.proposals[proposalIndex] !== null ||
      layout === null ||
      findMember(layout, self) === undefined ||
      layout.epoch >= this.#scope.epochMax
    )
      return;
    const epochs = new Map(
      state.nodes.map((nodeState, i) => [assertDefined(this.#scope.nodes[i], 'a node'), nodeState.layout?.epoch ?? 0]),
    );
    const change = planScopeLayout(this.#scope, layout, plannedChange, epochs);
    if (change === null && plannedChange !== 'probe') return;
    this.#applyAction(
      packed,
      visit,
      (draft) => {
        draft.proposals[proposalIndex] = startProposal(layout, createLayoutBallot(layout, hlc, self), change).state;
      },
      () =>
        `${this.#formatNode(node)} begins proposal ${proposalIndex} after ${formatLayoutLabel(layout)}: ` +
        `${change === null ? 'a probe' : formatLayoutLabel(change)}`,
    );
  }

  #deliver(packed: string, state: MutableState, proposalIndex: number, visit: Visit): void {
    const proposal = state.proposals[proposalIndex] ?? null;
    if (proposal === null) return;
    const { layout, ballot, phase, value } = proposal;
    for (const voter of layout.voters) {
      const node = this.#scope.nodes.indexOf(voter);
      if (state.nodes[node]?.hasLeft !== false) continue;
      if (phase === 'preparing' && !proposal.promises.has(voter)) {
        this.#sendRequest(packed, visit, {
          proposalIndex,
          node,
          request: { kind: 'prepare', layout, ballot },
          isLost: false,
        });
      }
      if (value === null) continue;
      const request: LayoutPaxosRequest = { kind: 'accept', layout, ballot, value };
      if (phase === 'accepting' && !proposal.accepts.has(voter))
        this.#sendRequest(packed, visit, { proposalIndex, node, request, isLost: false });
      this.#sendRequest(packed, visit, { proposalIndex, node, request, isLost: true });
    }
  }

  #sendRequest(
    packed: string,
    visit: Visit,
    {
      proposalIndex,
      node,
      request,
      isLost,
    }: {
      readonly proposalIndex: number;
      readonly node: number;
      readonly request: LayoutPaxosRequest;
      readonly isLost: boolean;
    },
  ): void {
    this.#applyAction(
      packed,
      visit,
      (draft) => {
        const reply = this.#vote(draft, node, request);
        // A rejection affects only the proposer and is equivalent to a lost reply.
        if (reply.kind === 'rejected' || isLost) return;
        this.#handleReply(draft, proposalIndex, node, reply);
      },
      () =>
        `${request.kind.toUpperCase()} ${formatBallotLabel(request.ballot)} of proposal ${proposalIndex} reaches ` +
        `${this.#formatNode(node)}${isLost ? ', the reply is lost' : ''}`,
    );
  }

  #vote(draft: MutableState, node: number, request: LayoutPaxosRequest): LayoutPaxosReply {
    const self = assertDefined(this.#scope.nodes[node], 'a node');
    const { rules } = this.#scope;
    const current = assertDefined(draft.nodes[node], 'a node');
    if (!rules.adoptBeforeSlot && request.layout.epoch > (current.layout?.epoch ?? 0)) {
      const step = stepLayoutAcceptor({ self, layout: request.layout, slot: current.slot }, request);
      this.#adopt(draft, node, request.layout);
      if (step.kind !== 'adopt') return step.reply;
    }
    for (;;) {
      const nodeState = assertDefined(draft.nodes[node], 'a node');
      const step = stepLayoutAcceptor({ self, layout: nodeState.layout, slot: nodeState.slot }, request);
      if (step.kind === 'adopt') {
        this.#adopt(draft, node, step.layout);
        continue;
      }
      if (step.kind === 'vote') {
        draft.nodes[node] = { ...nodeState, slot: step.slot };
        if (request.kind === 'accept') this.#chooseIfMajority(draft, request);
      }
      if (!rules.acceptedIsNotDecided && step.reply.kind === 'accepted' && request.kind === 'accept')
        this.#adopt(draft, node, request.value);
      return step.reply;
    }
  }

  #handleReply(draft: MutableState, proposalIndex: number, node: number, reply: LayoutPaxosReply): void {
    const received =
      reply.kind === 'promised' && !this.#scope.rules.adoptHighest ? { ...reply, accepted: null } : reply;
    const proposal = draft.proposals[proposalIndex] ?? null;
    if (proposal === null) return;
    const { state, effects } = stepLayoutProposer(proposal, assertDefined(this.#scope.nodes[node], 'a node'), received);
    draft.proposals[proposalIndex] = state;
    const proposer = assertDefined(this.#scope.proposals[proposalIndex], 'a proposal').node;
    for (const effect of effects) {
      if (effect.kind === 'decided') this.#choose(draft, effect.layout);
      if (effect.kind === 'decided' || effect.kind === 'superseded') this.#adopt(draft, proposer, effect.layout);
    }
  }

  /** Adopting a newer layout clears the slot and ends the node's proposals. */
  #adopt(draft: MutableState, node: number, layout: Layout): void {
    const nodeState = assertDefined(draft.nodes[node], 'a node');
    if (nodeState.hasLeft || !isNewerLayout(layout, nodeState.layout)) return;
    draft.nodes[node] = { ...nodeState, layout, slot: EMPTY_SLOT };
    this.#endProposals(draft, node);
    const chosen = draft.outcome.chosen.find(({ epoch }) => epoch === layout.epoch);
    if (chosen === undefined)
      this.#recordViolation(
        draft,
        `${this.#formatNode(node)} adopts ${formatLayoutLabel(layout)}, which was never chosen`,
      );
    else if (this.#getLayoutId(chosen) !== this.#getLayoutId(layout))
      this.#recordViolation(
        draft,
        `I1: ${this.#formatNode(node)} adopts ${formatLayoutLabel(layout)}, ` +
          `but ${formatLayoutLabel(chosen)} was chosen`,
      );
  }

  #endProposals(draft: MutableState, node: number): void {
    draft.proposals.forEach((proposal, proposalIndex) => {
      if (proposal !== null && this.#scope.proposals[proposalIndex]?.node === node)
        draft.proposals[proposalIndex] = { ...proposal, phase: 'ended' };
    });
  }

  #chooseIfMajority(
    draft: MutableState,
    { layout, ballot, value }: LayoutPaxosRequest & { readonly kind: 'accept' },
  ): void {
    const isAccepted = (voter: NodeId): boolean => {
      const nodeState = assertDefined(draft.nodes[this.#scope.nodes.indexOf(voter)], 'a voter');
      return (
        nodeState.layout?.epoch === layout.epoch &&
        nodeState.slot.accepted !== null &&
        equalBallots(nodeState.slot.accepted.ballot, ballot)
      );
    };
    if (isMajority(layout.voters, isAccepted)) this.#choose(draft, value);
  }

  #choose(draft: MutableState, layout: Layout): void {
    const { outcome } = draft;
    const before = outcome.chosen.find(({ epoch }) => epoch === layout.epoch);
    if (before === undefined)
      draft.outcome = { ...outcome, chosen: [...outcome.chosen, layout].sort((a, b) => a.epoch - b.epoch) };
    else if (this.#getLayoutId(before) !== this.#getLayoutId(layout))
      this.#recordViolation(
        draft,
        `I1: fork, both ${formatLayoutLabel(before)} and ${formatLayoutLabel(layout)} are chosen`,
      );
  }

  #recordViolation(draft: MutableState, description: string): void {
    draft.outcome = { ...draft.outcome, violation: draft.outcome.violation ?? description };
  }

  #applyAction(packed: string, visit: Visit, run: (draft: MutableState) => void, action: () => string): void {
    const draft = this.#unpack(packed);
    try {
      run(draft);
    } catch (error) {
      if (!(error instanceof AssertionFailure)) throw error;
      this.#recordViolation(draft, `assertion failed: ${error.message}`);
    }
    const next = this.#repack(packed, draft);
    if (next !== packed) visit(next, action);
  }

  // -------------------------------------------------------------------------------------------------------- checks

  findViolation(packed: string): string | null {
    const { nodes, outcome } = this.#unpack(packed);
    if (outcome.violation !== null) return outcome.violation;
    let newest: Layout | null = null;
    for (const { layout } of nodes) if (layout !== null && layout.epoch > (newest?.epoch ?? 0)) newest = layout;
    if (newest === null) return null;
    const isPresent = (voter: NodeId): boolean => nodes[this.#scope.nodes.indexOf(voter)]?.hasLeft === false;
    return isMajority(newest.voters, isPresent)
      ? null
      : `stuck: too few voters of ${formatLayoutLabel(newest)} are left`;
  }

  /** Nodes have distinct roles, so there is no symmetry to reduce. */
  canonicalize(packed: string): string {
    return packed;
  }

  #pack({ nodes, proposals, outcome }: MutableState): string {
    return String.fromCharCode(
      ...nodes.map((nodeState) => this.#nodes.intern(nodeState)),
      ...proposals.map((state) => this.#proposals.intern(state)),
      this.#outcomes.intern(outcome),
    );
  }

  /** Interns only the components that the action replaced. */
  #repack(before: string, { nodes, proposals, outcome }: MutableState): string {
    const codes: number[] = [];
    nodes.forEach((nodeState, i) => {
      const code = before.charCodeAt(i);
      codes.push(this.#nodes.lookup(code) === nodeState ? code : this.#nodes.intern(nodeState));
    });
    proposals.forEach((state, proposalIndex) => {
      const code = before.charCodeAt(nodes.length + proposalIndex);
      codes.push(this.#proposals.lookup(code) === state ? code : this.#proposals.intern(state));
    });
    const code = before.charCodeAt(before.length - 1);
    codes.push(this.#outcomes.lookup(code) === outcome ? code : this.#outcomes.intern(outcome));
    return String.fromCharCode(...codes);
  }

  #unpack(packed: string): MutableState {
    const count = this.#scope.nodes.length;
    const nodes = Array.from({ length: count }, (_, i) => this.#nodes.lookup(packed.charCodeAt(i)));
    const proposals = this.#scope.proposals.map((_, proposalIndex) =>
      this.#proposals.lookup(packed.charCodeAt(count + proposalIndex)),
    );
    return { nodes, proposals, outcome: this.#outcomes.lookup(packed.charCodeAt(packed.length - 1)) };
  }

  /** Cached per object, because serializing a layout is expensive. */
  #getLayoutId(layout: Layout): number {
    const cached = this.#layoutIds.get(layout);
    if (cached !== undefined) return cached;
    const id = this.#layouts.intern(layout);
    this.#layoutIds.set(layout, id);
    return id;
  }

  #formatNode(node: number): string {
    return 'ABCDEF'.charAt(node);
  }
}
