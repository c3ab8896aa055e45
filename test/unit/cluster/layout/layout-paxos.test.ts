import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import {
  stepLayoutAcceptor,
  EMPTY_SLOT,
  type AcceptorState,
  type LayoutPaxosReply,
  type LayoutPaxosRequest,
} from '../../../../src/cluster/layout/layout-paxos-acceptor.ts';
import {
  createLayoutBallot,
  stepLayoutProposer,
  startProposal,
  type ProposerEffect,
  type ProposerState,
} from '../../../../src/cluster/layout/layout-paxos-proposer.ts';
import { buildStableLayout, buildMember, toSortableNodeId } from '../ring/ring-fixture.ts';

const [a, b, c] = ['a', 'b', 'c'].map(toSortableNodeId) as [NodeId, NodeId, NodeId];
const layout = buildStableLayout(
  [buildMember('a', [64]), buildMember('b', [128]), buildMember('c', [192]), buildMember('d', [250])],
  {
    epoch: 4,
  },
);
const valueX: Layout = { ...layout, epoch: 5, replicas: 2 };
const valueY: Layout = { ...layout, epoch: 5, replicas: 1 };
const low = createLayoutBallot(layout, 10, a);
const high = createLayoutBallot(layout, 20, b);

const voter = (change: Partial<AcceptorState> = {}): AcceptorState => ({
  self: a,
  layout,
  slot: EMPTY_SLOT,
  ...change,
});
const prepare = (ballot = low, requestLayout = layout): LayoutPaxosRequest => ({
  kind: 'prepare',
  layout: requestLayout,
  ballot,
});
const accept = (ballot = low, value = valueX): LayoutPaxosRequest => ({ kind: 'accept', layout, ballot, value });

describe('layout acceptor', () => {
  test('adopts a newer layout from the request before using its stored promise', () => {
    const stale = { ...layout, epoch: 3 };
    const staleSlot = {
      promised: createLayoutBallot(stale, 99, c),
      accepted: { ballot: createLayoutBallot(stale, 99, c), value: layout },
    };
    expect(stepLayoutAcceptor(voter({ layout: stale, slot: staleSlot }), prepare())).toEqual({ kind: 'adopt', layout });
    expect(stepLayoutAcceptor(voter({ layout: null }), accept())).toEqual({ kind: 'adopt', layout });
  });

  test('replies with its own layout if the request has an older one', () => {
    const own = { ...layout, epoch: 5 };
    expect(stepLayoutAcceptor(voter({ layout: own }), prepare())).toEqual({
      kind: 'reply',
      reply: { kind: 'layout', layout: own },
    });
  });

  test('does not vote unless it is a voter', () => {
    expect(stepLayoutAcceptor(voter({ self: toSortableNodeId('d') }), prepare())).toEqual({
      kind: 'reply',
      reply: { kind: 'layout', layout },
    });
  });

  test('promises only strictly higher ballots and returns its accepted value', () => {
    const accepted = { ballot: low, value: valueX };
    const state = voter({ slot: { promised: low, accepted } });
    expect(stepLayoutAcceptor(state, prepare(low))).toEqual({
      kind: 'reply',
      reply: { kind: 'rejected', promised: low },
    });
    expect(stepLayoutAcceptor(state, prepare(high))).toEqual({
      kind: 'vote',
      slot: { promised: high, accepted },
      reply: { kind: 'promised', ballot: high, accepted },
    });
  });

  test('accepts a ballot at or above its promise, idempotently', () => {
    const slot = { promised: low, accepted: { ballot: low, value: valueX } };
    expect(stepLayoutAcceptor(voter({ slot: { promised: low, accepted: null } }), accept(low))).toEqual({
      kind: 'vote',
      slot,
      reply: { kind: 'accepted', ballot: low },
    });
    expect(stepLayoutAcceptor(voter({ slot }), accept(low))).toEqual({
      kind: 'vote',
      slot,
      reply: { kind: 'accepted', ballot: low },
    });
    expect(stepLayoutAcceptor(voter({ slot: { promised: high, accepted: null } }), accept(low))).toEqual({
      kind: 'reply',
      reply: { kind: 'rejected', promised: high },
    });
  });

  test('asserts that a value is for the next epoch', () => {
    expect(() => stepLayoutAcceptor(voter(), accept(low, { ...valueX, epoch: 6 }))).toThrow('next epoch');
  });
});

/** Feeds replies to a proposer and returns the effects that follow the initial PREPARE. */
function run(
  proposal: Layout | null,
  replies: readonly (readonly [NodeId, LayoutPaxosReply])[],
  ballot = high,
): { effects: ProposerEffect[]; state: ProposerState } {
  let { state } = startProposal(layout, ballot, proposal);
  const effects: ProposerEffect[] = [];
  for (const [from, reply] of replies) {
    const step = stepLayoutProposer(state, from, reply);
    state = step.state;
    effects.push(...step.effects);
  }
  return { effects, state };
}

const promised = (accepted: { ballot: typeof low; value: Layout } | null = null): LayoutPaxosReply => ({
  kind: 'promised',
  ballot: high,
  accepted,
});
const acceptedReply: LayoutPaxosReply = { kind: 'accepted', ballot: high };

describe('layout proposer', () => {
  test('sends PREPARE to the voters of the current layout', () => {
    expect(startProposal(layout, high, valueX).effects).toEqual([
      { kind: 'send', to: layout.voters, request: prepare(high) },
    ]);
  });

  test('decides when a majority promised and a majority accepted', () => {
    const { effects, state } = run(valueX, [
      [a, promised()],
      [b, promised()],
      [a, acceptedReply],
      [a, acceptedReply],
      [c, acceptedReply],
    ]);
    expect(effects).toEqual([
      { kind: 'send', to: layout.voters, request: accept(high) },
      { kind: 'decided', layout: valueX },
    ]);
    expect(state.phase).toBe('ended');
  });

  test('proposes the accepted value with the highest ballot without treating it as decided', () => {
    const older = { ballot: createLayoutBallot(layout, 1, c), value: valueX };
    const newer = { ballot: low, value: valueY };
    for (const [first, second] of [
      [older, newer],
      [newer, older],
    ] as const) {
      const { effects } = run({ ...layout, epoch: 5 }, [
        [a, promised(first)],
        [b, promised(second)],
      ]);
      expect(effects).toEqual([{ kind: 'send', to: layout.voters, request: accept(high, valueY) }]);
    }
  });

  test('keeps its value when a late promise reports a different one', () => {
    const late = promised({ ballot: low, value: valueY });
    const { effects } = run(valueX, [
      [a, promised()],
      [b, promised()],
      [c, late],
      [a, acceptedReply],
      [b, acceptedReply],
    ]);
    expect(effects).toEqual([
      { kind: 'send', to: layout.voters, request: accept(high) },
      { kind: 'decided', layout: valueX },
    ]);
  });

  test('without a value of its own, completes a partially accepted round or else does nothing', () => {
    expect(
      run(null, [
        [a, promised({ ballot: low, value: valueX })],
        [b, promised()],
      ]).effects,
    ).toEqual([{ kind: 'send', to: layout.voters, request: accept(high) }]);
    expect(
      run(null, [
        [a, promised()],
        [b, promised()],
      ]).effects,
    ).toEqual([{ kind: 'idle' }]);
  });

  test('ignores duplicate replies, non-voters and replies for other ballots', () => {
    const d = toSortableNodeId('d');
    const other: LayoutPaxosReply = { kind: 'promised', ballot: low, accepted: null };
    expect(
      run(valueX, [
        [a, promised()],
        [a, promised()],
        [d, promised()],
        [b, other],
      ]).effects,
    ).toEqual([]);
    const accepts = run(valueX, [
      [a, promised()],
      [b, promised()],
      [d, acceptedReply],
      [a, { kind: 'accepted', ballot: low }],
      [b, acceptedReply],
    ]);
    expect(accepts.effects).toHaveLength(1);
  });

  test('stops on a higher promise or a newer layout', () => {
    const higher = createLayoutBallot(layout, 30, c);
    const rejection: LayoutPaxosReply = { kind: 'rejected', promised: higher };
    expect(
      run(valueX, [
        [a, rejection],
        [b, rejection],
      ]).effects,
    ).toHaveLength(1);
    expect(run(valueX, [[a, rejection]]).effects).toEqual([{ kind: 'rejected', promised: higher }]);
    expect(run(valueX, [[a, { kind: 'rejected', promised: high }]]).effects).toEqual([]);
    expect(
      run(valueX, [
        [toSortableNodeId('d'), { kind: 'layout', layout: valueY }],
        [a, promised()],
        [b, promised()],
      ]).effects,
    ).toEqual([{ kind: 'superseded', layout: valueY }]);
    expect(run(valueX, [[a, { kind: 'layout', layout }]]).effects).toEqual([]);
  });

  test('two competing rounds against real acceptors decide one value', () => {
    const slots = new Map([a, b, c].map((id) => [id, EMPTY_SLOT]));
    expect(slots.get(a)?.promised).toEqual(ZERO_BALLOT);
    const send = (id: NodeId, request: LayoutPaxosRequest): LayoutPaxosReply => {
      const step = stepLayoutAcceptor({ self: id, layout, slot: slots.get(id) ?? EMPTY_SLOT }, request);
      if (step.kind === 'adopt') throw new Error('Unexpected layout adoption.');
      if (step.kind === 'vote') slots.set(id, step.slot);
      return step.reply;
    };
    // The first round's PREPARE reaches a and b, but its ACCEPT reaches only b.
    for (const id of [a, b]) send(id, prepare(low));
    send(b, accept(low, valueX));
    const replies = [b, c].map((id) => [id, send(id, prepare(high))] as const);
    const second = run(valueY, replies);
    const effect = second.effects[0];
    if (effect?.kind !== 'send') throw new Error('Expected the proposer to send ACCEPT.');
    const last = run(valueY, [...replies, ...[c, a].map((id) => [id, send(id, effect.request)] as const)]);
    expect(last.effects.at(-1)).toEqual({ kind: 'decided', layout: valueX });
    expect(send(b, accept(low, valueX))).toEqual({ kind: 'rejected', promised: high });
  });
});
