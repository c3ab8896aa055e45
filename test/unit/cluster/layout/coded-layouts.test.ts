import { describe, expect, test } from '@jest/globals';
import { decideRemovals } from '../../../../src/cluster/layout/automatic-removal.ts';
import {
  describeUpdateRefusal,
  EMPTY_UPDATE,
  type LayoutUpdate,
} from '../../../../src/cluster/layout/layout-update.ts';
import { isSettled, type LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { assessRecovery, buildRecoveryLayout, describeRecoveryCost } from '../../../../src/cluster/layout/recovery.ts';
import { applyLayoutDelta, computeLayoutDelta } from '../../../../src/cluster/membership/layout-delta.ts';
import { findReplicaSets, getAllReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { parseCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { BinaryReader } from '../../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../../src/common/encoding/binary-writer.ts';
import { LAYOUT_MESSAGES } from '../../../../src/rpc/protocol/layout-messages.ts';
import { planNextLayout, applyUpdate } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, position, steadyState, toHashedNodeId } from '../ring/ring-fixture.ts';

const OPTIONS = { abortAfterMs: 10_000, catchUpWaitMs: 0 };
const toCode = (text: string) => assertDefined(parseCode(text), 'a code');
const toName = (i: number): string => `node${i}:7000`;
const toId = (i: number): NodeId => toHashedNodeId(toName(i));
const toIds = (...indexes: number[]): Set<NodeId> => new Set(indexes.map(toId));

function createLayout(size: number, code?: string): Layout {
  const nodes = Array.from({ length: size }, (_, i) => buildJoiningNode(toName(i)));
  return buildInitialLayout(nodes, {
    keyBits: 32,
    tokensPerNode: 4,
    ...(code !== undefined && { code: toCode(code) }),
  });
}

function plan(layout: Layout, change: Partial<LayoutPlanInput> = {}, down: ReadonlySet<NodeId> = new Set()) {
  const nodeIds = [...layout.members, ...(change.joins ?? [])].map(({ nodeId }) => nodeId);
  const live = new Set(nodeIds.filter((nodeId) => !down.has(nodeId)));
  return planNextLayout(layout, steadyState(layout, { live, ...change }), OPTIONS);
}

function start(...args: Parameters<typeof plan>): Layout {
  return assertDefined(plan(...args), 'a next layout');
}

/** Plans the end of a rebalance in which every member has caught up, except those that are `behind`. */
function finish(layout: Layout, behind: ReadonlySet<NodeId> = new Set()): Layout | null {
  const ends = new Set(layout.ranges.map(({ end }) => end));
  const done = layout.members.filter(({ nodeId }) => !behind.has(nodeId));
  return plan(layout, { caughtUp: new Map(done.map(({ nodeId }) => [nodeId, ends])) });
}

const rebalance = (...args: Parameters<typeof plan>): Layout =>
  assertDefined(finish(start(...args)), 'a stable layout');

describe('a rebalance with a full member (L15)', () => {
  const joins = [buildJoiningNode(toName(3))];
  const moving = start(createLayout(3, '2+1'), { joins });
  const ready = getAllReplicaSets(moving).find(({ new: next }) => !next.includes(toId(0)))?.end ?? position(0);
  const input = (...nodeIds: NodeId[]): Partial<LayoutPlanInput> => ({
    full: toIds(0),
    layoutAgeMs: OPTIONS.abortAfterMs,
    caughtUp: new Map(nodeIds.map((nodeId) => [nodeId, new Set([ready])])),
  });

  test('hands over only the range that has caught up', () => {
    const next = start(moving, input(toId(1), toId(2), toId(3)));
    const gained = moving.ranges.filter(({ end }) => findReplicaSets(next, end).old.includes(toId(3)));
    expect(gained.map(({ end }) => end)).toEqual([ready]);
  });

  test('keeps the new member and its range after an abort', () => {
    const next = start(moving, input(toId(1), toId(2), toId(3)));
    const aborted = start(next, { layoutAgeMs: OPTIONS.abortAfterMs }, toIds(3));
    expect([aborted.phase, aborted.members.length]).toEqual(['stable', 4]);
    expect(findReplicaSets(aborted, ready).old).toContain(toId(3));
  });

  test('hands over no range without its new replica', () => {
    expect(plan(moving, input(toId(1), toId(2)))).toBeNull();
  });

  test('hands over nothing early while no member is full', () => {
    expect(plan(moving, { ...input(toId(1), toId(2), toId(3)), full: new Set() })).toBeNull();
  });

  test('gives way to a removed member that has returned', () => {
    const removing = start(createLayout(5, '2+1'), { leaves: toIds(3, 4) }, toIds(4));
    const stalled = { full: toIds(0, 1, 2), layoutAgeMs: OPTIONS.abortAfterMs };
    expect(plan(removing, stalled, toIds(4))).toBeNull();
    expect(plan(removing, stalled)?.phase).toBe('stable');
  });

  describe('new weights during the join of the fifth node', () => {
    const fifth = start(createLayout(4, '2+1'), { joins: [buildJoiningNode(toName(4))] });
    const { old } = findReplicaSets(fifth, position(0));
    const reweigh = (ready: readonly NodeId[], full: Set<NodeId>): number[] | null => {
      const next = plan(fifth, {
        full,
        update: { ...EMPTY_UPDATE, weights: [{ nodeId: toId(0), weight: 2 }] },
        caughtUp: new Map(ready.map((nodeId) => [nodeId, new Set([position(0)])])),
      });
      return next && [next.members.length, findReplicaSets(next, position(0)).old.length];
    };

    test('wait for the system records', () => {
      expect(reweigh(old, toIds(4))).toBeNull();
    });

    test('admit it with five replicas of the system records', () => {
      expect(reweigh([...old, toId(4)], toIds(4))).toEqual([5, 5]);
    });

    test('abort the join if there is no space for those replicas', () => {
      expect(reweigh(old, toIds(0, 1, 2, 3, 4))).toEqual([4, 3]);
    });
  });
});

function update(layout: Layout, change: Partial<LayoutUpdate>): Layout {
  return assertDefined(applyUpdate(layout, { ...EMPTY_UPDATE, ...change }), 'an updated layout');
}

/** Returns the distinct sets of slots of the ranges, apart from the system range. */
function listSlotSets(layout: Layout): string[] {
  const ranges = layout.ranges.filter(({ end }) => end !== 0);
  return [
    ...new Set(
      ranges.map(({ old, slots }) =>
        old
          .map((id) => String(slots?.get(id)))
          .sort()
          .join(''),
      ),
    ),
  ];
}

describe('bootstrap', () => {
  test('a cluster that starts below the width of its code gains a slot with each join', () => {
    let layout = createLayout(1, '2+1');
    const slotSets = [1, 2, 3].flatMap((i) => {
      layout = rebalance(layout, { joins: [buildJoiningNode(toName(i))] });
      return listSlotSets(layout);
    });
    expect(slotSets).toEqual(['01', '012', '012']);
  });

  test.each([
    ['2+1', 3, 3],
    ['3+2', 5, 5],
    ['4+2', 6, 5],
    ['6+3', 9, 9],
  ])('the voters of %s on %i members survive as many losses as the data', (code, size, voters) => {
    expect(createLayout(size, code).voters).toHaveLength(voters);
  });
});

describe('rebalance', () => {
  test('waits for a joining node, and then ends', () => {
    const moving = start(createLayout(3, '2+1'), { joins: [buildJoiningNode(toName(3))] });
    expect(finish(moving, toIds(3))).toBeNull();
    expect(finish(moving)?.phase).toBe('stable');
  });

  test('neither starts nor continues while a member that would receive shards is down', () => {
    const leave = { leaves: toIds(0) };
    expect(plan(createLayout(7, '4+2'), leave, toIds(1))).toBeNull();
    const moving = start(createLayout(7, '4+2'), leave);
    expect(plan(moving, { layoutAgeMs: 10_000 }, toIds(1))?.members).toHaveLength(7);
  });

  test('a replacement takes the slots of the wiped node, and is awaited only if the others lack k shards', () => {
    const layout = createLayout(8, '6+2');
    const node = buildJoiningNode(toName(0), '', toId(99));
    const moving = start(layout, { joins: [node] }, toIds(0));
    for (const { end, slots } of moving.ranges)
      expect(slots?.get(node.nodeId)).toBe(findReplicaSets(layout, end).slots?.get(toId(0)));
    expect(finish(moving, toIds(0, 99, 1))?.phase).toBe('stable');
    expect(finish(moving, toIds(0, 99, 1, 2))).toBeNull();
  });

  test('a delta carries the slots', () => {
    const layout = createLayout(30, '2+1');
    const next = start(layout, { leaves: toIds(0) });
    const { write, read } = LAYOUT_MESSAGES['layout-delta'];
    const delta = assertDefined(computeLayoutDelta(layout, next), 'a delta');
    const body = Buffer.from(write(new BinaryWriter(), { kind: 'layout-delta', delta }) as Uint8Array);
    expect(applyLayoutDelta(layout, read(new BinaryReader(Buffer.alloc(0)), body).delta)).toEqual(next);
  });
});

describe('removal', () => {
  test('even forced leaves keep n members', () => {
    expect(plan(createLayout(6, '4+2'), { leaves: toIds(0) })).toBeNull();
    expect(rebalance(createLayout(7, '4+2'), { leaves: toIds(0, 1) }).members).toHaveLength(6);
  });

  test('down members are given up one at a time, and the second does not abort the removal of the first', () => {
    const down = toIds(0, 1);
    const moving = start(createLayout(8, '4+2'), { removals: down }, down);
    expect(moving.members.filter(({ state }) => state === 'lost')).toHaveLength(1);
    expect(plan(moving, { removals: down, layoutAgeMs: 10_000 }, down)).toBeNull();
    const stable = assertDefined(finish(moving, down), 'a stable layout');
    expect(rebalance(stable, { removals: down }, down).members).toHaveLength(6);
  });

  test.each([
    [2, { kind: 'due' }],
    [3, { kind: 'blocked', reason: { kind: 'too-few-shards' } }],
  ])('with 6+2 and %i of 12 members down, automatic removal is %j', (count, decision) => {
    const layout = createLayout(12, '6+2');
    const unavailableMembers = new Set(findReplicaSets(layout, position(1)).old.slice(0, count));
    const down = new Map([...unavailableMembers].map((nodeId) => [nodeId, { downForMs: 1, observedForMs: 1 }]));
    const decisions = decideRemovals(layout, { unavailableMembers, down }, { outAfterMs: 1, minObservedDownMs: 1 });
    expect([...decisions.values()]).toEqual(Array.from({ length: count }, () => decision));
  });
});

describe('recovery', () => {
  test('states that coded objects are lost if fewer than k shards survive', () => {
    expect(describeRecoveryCost(createLayout(3, '2+1'), toIds(0, 1))).toContain('Too few shards survive for 100.0 %');
    expect(describeRecoveryCost(createLayout(4, '2+2'), toIds(0, 1))).not.toContain('Too few shards');
  });

  test('is needed once fewer than k shards remain, even with a majority, and names the nodes that restore k', () => {
    const layout = createLayout(8, '6+2');
    expect(assessRecovery(layout, toIds(0, 1)).isNeeded).toBe(false);
    expect(assessRecovery(layout, toIds(0, 1, 2))).toMatchObject({
      isNeeded: true,
      hasVoterQuorum: true,
      atRiskShare: 0,
    });
    expect(assessRecovery(layout, toIds(0, 1, 2, 3)).membersToRestart).toHaveLength(2);
  });

  test('can be repeated if further losses leave a majority, but too few shards', () => {
    const layout = createLayout(9, '7+1');
    const recovering = buildRecoveryLayout(layout, toIds(0), {
      epoch: 99,
      fromEpoch: 1,
      atMs: 0,
      by: 'test',
      lost: [],
    });
    expect(assessRecovery(recovering, toIds(0)).isNeeded).toBe(false);
    expect(assessRecovery(recovering, toIds(0, 1, 2)).isNeeded).toBe(true);
  });
});

describe('changing the code', () => {
  test('a wider code raises the replication factor, and a rebalance adds the slots', () => {
    const coded = update(createLayout(7), { code: toCode('4+2') });
    expect(coded).toMatchObject({ replicas: 6, phase: 'stable' });
    expect(listSlotSets(coded)).toEqual(['012']);
    expect(listSlotSets(rebalance(coded))).toEqual(['012345']);
  });

  test('a member that is down does not block the widening, because it would only fill a new slot', () => {
    const widening = start(update(createLayout(6), { code: toCode('4+2') }), {}, toIds(0));
    expect(finish(widening, toIds(0))?.phase).toBe('stable');
  });

  test('a narrower code keeps the factor until a second update, which drops the highest slots', () => {
    const grown = rebalance(createLayout(6, '4+2'), { joins: [buildJoiningNode(toName(6))] });
    const narrowed = update(grown, { code: toCode('2+1'), replicas: 3 });
    expect(narrowed.replicas).toBe(6);
    expect(isSettled(narrowed)).toBe(true);
    const moving = start(update(narrowed, { replicas: 3 }));
    expect(getAllReplicaSets(moving).every((sets) => sets.all.length === sets.old.length)).toBe(true);
    expect(finish(moving, toIds(0))).toBeNull();
    const dropped = assertDefined(finish(moving), 'a stable layout');
    expect(listSlotSets(dropped)).toEqual(['012']);
    const restored = rebalance(dropped);
    expect(listSlotSets(restored)).toEqual(['012']);
    expect(isSettled(restored)).toBe(true);
  });

  test.each([5, 7])('a replication factor of %i is refused with 4+2', (replicas) => {
    const layout = createLayout(7, '4+2');
    expect(applyUpdate(layout, { ...EMPTY_UPDATE, replicas })).toBeNull();
    expect(describeUpdateRefusal(layout, { ...EMPTY_UPDATE, replicas })).toContain('4+2');
  });

  test('after a conversion back to copies, the slots remain and the code follows the replication factor', () => {
    const layout = createLayout(5, '2+1');
    const copies = update(layout, { code: { dataShards: 1, parityShards: 2 } });
    expect(copies.ranges).toEqual(layout.ranges);
    expect(update(copies, { replicas: 5 })).toMatchObject({ replicas: 5, code: { dataShards: 1, parityShards: 4 } });
    expect(update(copies, { replicas: 2 })).toMatchObject({ replicas: 3, code: { dataShards: 1, parityShards: 1 } });
  });

  test('a cluster that has never been coded gets no code from a request for copies', () => {
    const layout = createLayout(5);
    expect(update(layout, { code: { dataShards: 1, parityShards: 4 } })).toEqual(update(layout, { replicas: 5 }));
  });
});
