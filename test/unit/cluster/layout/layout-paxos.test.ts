import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { EMPTY_SLOT, type Layout } from '../../../../src/common/domain/cluster/layout.ts';
import {
  stepLayoutAcceptor,
  type LayoutAcceptorState,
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
const lowBallot = createLayoutBallot(layout, 10, a);
const highBallot = createLayoutBallot(layout, 20, b);

const createAcceptor = (change: Partial<LayoutAcceptorState> = {}): LayoutAcceptorState => ({
  self: a,
  layout,
  slot: EMPTY_SLOT,
  ...change,
});
const createPrepare = (ballot = lowBallot, requestLayout = layout): LayoutPaxosRequest => ({
  kind: 'prepare',
  layout: requestLayout,
  ballot,
});
const createAccept = (ballot = lowBallot, value = valueX): LayoutPaxosRequest => ({
  kind: 'accept',
  layout,
  ballot,
  value,
});

describe('layout acceptor', () => {
  test('adopts a newer layout from the request before using its stored promise', () => {
    const stale = { ...layout, epoch: 3 };
    const staleSlot = {
      promised: createLayoutBallot(stale, 99, c),
      accepted: { ballot: createLayoutBallot(stale, 99, c), value: layout },
    };
    expect(stepLayoutAcceptor(createAcceptor({ layout: stale, slot: staleSlot }), createPrepare())).toEqual({
      kind: 'adopt',
      layout,
    });
    expect(stepLayoutAcceptor(createAcceptor({ layout: null }), createAccept())).toEqual({ kind: 'adopt', layout });
  });

  test('replies with its own layout if the request has an older one', () => {
    const ownLayout = { ...layout, epoch: 5 };
    expect(stepLayoutAcceptor(createAcceptor({ layout: ownLayout }), createPrepare())).toEqual({
      kind: 'reply',
      reply: { kind: 'layout', layout: ownLayout },
    });
  });

  test("does not vote if it is not in the layout's voter set", () => {
    expect(stepLayoutAcceptor(createAcceptor({ self: toSortableNodeId('d') }), createPrepare())).toEqual({
      kind: 'reply',
      reply: { kind: 'layout', layout },
    });
  });

  test('promises only strictly higher ballots and returns its accepted value', () => {
    const accepted = { ballot: lowBallot, value: valueX };
    const state = createAcceptor({ slot: { promised: lowBallot, accepted } });
    expect(stepLayoutAcceptor(state, createPrepare(lowBallot))).toEqual({
      kind: 'reply',
      reply: { kind: 'rejected', promised: lowBallot },
    });
    expect(stepLayoutAcceptor(state, createPrepare(highBallot))).toEqual({
      kind: 'vote',
      slot: { promised: highBallot, accepted },
      reply: { kind: 'promised', ballot: highBallot, accepted },
    });
  });

  test('accepts a ballot at or above its promise, idempotently', () => {
    const slot = { promised: lowBallot, accepted: { ballot: lowBallot, value: valueX } };
    expect(
      stepLayoutAcceptor(createAcceptor({ slot: { promised: lowBallot, accepted: null } }), createAccept(lowBallot)),
    ).toEqual({
      kind: 'vote',
      slot,
      reply: { kind: 'accepted', ballot: lowBallot },
    });
    expect(stepLayoutAcceptor(createAcceptor({ slot }), createAccept(lowBallot))).toEqual({
      kind: 'vote',
      slot,
      reply: { kind: 'accepted', ballot: lowBallot },
    });
    expect(
      stepLayoutAcceptor(createAcceptor({ slot: { promised: highBallot, accepted: null } }), createAccept(lowBallot)),
    ).toEqual({
      kind: 'reply',
      reply: { kind: 'rejected', promised: highBallot },
    });
  });

  test('asserts that a value is for the next epoch', () => {
    expect(() => stepLayoutAcceptor(createAcceptor(), createAccept(lowBallot, { ...valueX, epoch: 6 }))).toThrow(
      'next epoch',
    );
  });
});

/** Feeds replies to a proposer and returns the effects that follow the initial PREPARE. */
function runProposer(
  proposal: Layout | null,
  replies: readonly (readonly [NodeId, LayoutPaxosReply])[],
  ballot = highBallot,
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

const createPromiseReply = (accepted: { ballot: typeof lowBallot; value: Layout } | null = null): LayoutPaxosReply => ({
  kind: 'promised',
  ballot: highBallot,
  accepted,
});
const acceptedReply: LayoutPaxosReply = { kind: 'accepted', ballot: highBallot };

describe('layout proposer', () => {
  test('sends PREPARE to the voters of the current layout', () => {
    expect(startProposal(layout, highBallot, valueX).effects).toEqual([
      { kind: 'send', to: layout.voters, request: createPrepare(highBallot) },
    ]);
  });

  test('decides when a majority promised and a majority accepted', () => {
    const { effects, state } = runProposer(valueX, [
      [a, createPromiseReply()],
      [b, createPromiseReply()],
      [a, acceptedReply],
      [a, acceptedReply],
      [c, acceptedReply],
    ]);
    expect(effects).toEqual([
      { kind: 'send', to: layout.voters, request: createAccept(highBallot) },
      { kind: 'decided', layout: valueX },
    ]);
    expect(state.phase).toBe('ended');
  });

  test('proposes the accepted value with the highest ballot without treating it as decided', () => {
    const older = { ballot: createLayoutBallot(layout, 1, c), value: valueX };
    const newer = { ballot: lowBallot, value: valueY };
    for (const [first, second] of [
      [older, newer],
      [newer, older],
    ] as const) {
      const { effects } = runProposer({ ...layout, epoch: 5 }, [
        [a, createPromiseReply(first)],
        [b, createPromiseReply(second)],
      ]);
      expect(effects).toEqual([{ kind: 'send', to: layout.voters, request: createAccept(highBallot, valueY) }]);
    }
  });

  test('keeps its value when a late promise reports a different one', () => {
    const late = createPromiseReply({ ballot: lowBallot, value: valueY });
    const { effects } = runProposer(valueX, [
      [a, createPromiseReply()],
      [b, createPromiseReply()],
      [c, late],
      [a, acceptedReply],
      [b, acceptedReply],
    ]);
    expect(effects).toEqual([
      { kind: 'send', to: layout.voters, request: createAccept(highBallot) },
      { kind: 'decided', layout: valueX },
    ]);
  });

  test('with no proposal, completes a partially accepted round if there is one, and otherwise does nothing', () => {
    expect(
      runProposer(null, [
        [a, createPromiseReply({ ballot: lowBallot, value: valueX })],
        [b, createPromiseReply()],
      ]).effects,
    ).toEqual([{ kind: 'send', to: layout.voters, request: createAccept(highBallot) }]);
    expect(
      runProposer(null, [
        [a, createPromiseReply()],
        [b, createPromiseReply()],
      ]).effects,
    ).toEqual([{ kind: 'idle' }]);
  });

  test('ignores duplicate replies, non-voters and replies for other ballots', () => {
    const d = toSortableNodeId('d');
    const other: LayoutPaxosReply = { kind: 'promised', ballot: lowBallot, accepted: null };
    expect(
      runProposer(valueX, [
        [a, createPromiseReply()],
        [a, createPromiseReply()],
        [d, createPromiseReply()],
        [b, other],
      ]).effects,
    ).toEqual([]);
    const accepts = runProposer(valueX, [
      [a, createPromiseReply()],
      [b, createPromiseReply()],
      [d, acceptedReply],
      [a, { kind: 'accepted', ballot: lowBallot }],
      [b, acceptedReply],
    ]);
    expect(accepts.effects).toHaveLength(1);
  });

  test('stops on a higher promise or a newer layout', () => {
    const higher = createLayoutBallot(layout, 30, c);
    const rejection: LayoutPaxosReply = { kind: 'rejected', promised: higher };
    expect(
      runProposer(valueX, [
        [a, rejection],
        [b, rejection],
      ]).effects,
    ).toHaveLength(1);
    expect(runProposer(valueX, [[a, rejection]]).effects).toEqual([{ kind: 'rejected', promised: higher }]);
    expect(runProposer(valueX, [[a, { kind: 'rejected', promised: highBallot }]]).effects).toEqual([]);
    expect(
      runProposer(valueX, [
        [toSortableNodeId('d'), { kind: 'layout', layout: valueY }],
        [a, createPromiseReply()],
        [b, createPromiseReply()],
      ]).effects,
    ).toEqual([{ kind: 'superseded', layout: valueY }]);
    expect(runProposer(valueX, [[a, { kind: 'layout', layout }]]).effects).toEqual([]);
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
    for (const id of [a, b]) send(id, createPrepare(lowBallot));
    send(b, createAccept(lowBallot, valueX));
    const replies = [b, c].map((id) => [id, send(id, createPrepare(highBallot))] as const);
    const second = runProposer(valueY, replies);
    const effect = second.effects[0];
    if (effect?.kind !== 'send') throw new Error('Expected the proposer to send ACCEPT.');
    const last = runProposer(valueY, [...replies, ...[c, a].map((id) => [id, send(id, effect.request)] as const)]);
    expect(last.effects.at(-1)).toEqual({ kind: 'decided', layout: valueX });
    expect(send(b, createAccept(lowBallot, valueX))).toEqual({ kind: 'rejected', promised: highBallot });
  });
});
