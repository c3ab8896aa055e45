import { describe, expect, test } from '@jest/globals';
import type { ClusterId, Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutRange, LayoutMember } from '../../../../src/common/domain/layout.ts';
import type { Position } from '../../../../src/common/domain/ring-position.ts';
import { createInitialLayout, type JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { computeNextRanges } from '../../../../src/cluster/layout/layout-ranges.ts';
import {
  getRebalanceProgress,
  planNextLayout,
  type LayoutPlanInput,
} from '../../../../src/cluster/layout/next-layout.ts';
import { chooseVoters } from '../../../../src/cluster/layout/voter-selection.ts';
import { getAllReplicaSets, findMember, findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { buildJoiningNode, toSortableNodeId, toHashedNodeId } from '../ring/ring-fixture.ts';

const OPTIONS = { abortAfterMs: 10_000, catchUpWaitMs: 3_000 };

function bootstrapLayout(names: readonly string[], replicas = 3): Layout {
  return createInitialLayout({
    clusterId: toSortableNodeId('cluster') as unknown as ClusterId,
    keyBits: 16,
    replicas,
    tokensPerNode: 2,
    candidatesPerToken: 2,
    members: names.map((name) => buildJoiningNode(name)),
  });
}

const id = toHashedNodeId;
const ids = (layout: Layout): NodeId[] => layout.members.map((member) => member.nodeId);

/**
 * Builds a steady state: all members are up and have persisted the layout, with no pending changes or catch-up reports.
 */
function steadyState(layout: Layout, change: Partial<LayoutPlanInput> = {}): LayoutPlanInput {
  return {
    joins: [],
    leaves: new Set(),
    removals: new Set(),
    live: new Set(ids(layout)),
    seen: new Map(ids(layout).map((nodeId) => [nodeId, layout.epoch])),
    caughtUp: new Map(),
    layoutAgeMs: 0,
    caughtUpForMs: 0,
    ...change,
  };
}

function liveSet(layout: Layout, ...extraIds: NodeId[]): Set<NodeId> {
  return new Set([...ids(layout), ...extraIds]);
}

function caughtUpBy(layout: Layout, nodeIds: readonly NodeId[]): Map<NodeId, ReadonlySet<Position>> {
  return new Map(nodeIds.map((nodeId) => [nodeId, new Set(layout.ranges.map((range) => range.end))]));
}

function next(layout: Layout, input: LayoutPlanInput): Layout {
  const result = planNextLayout(layout, input, OPTIONS);
  if (result === null) throw new Error('Expected a next layout.');
  return result;
}

/** Runs a rebalance to completion with all members up. */
function rebalance(layout: Layout, change: { joins?: JoiningNode[]; leaves?: NodeId[] }): Layout {
  const joins = change.joins ?? [];
  const moving = next(
    layout,
    steadyState(layout, {
      joins,
      leaves: new Set(change.leaves),
      live: liveSet(layout, ...joins.map((j) => j.nodeId)),
    }),
  );
  return next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, ids(moving)) }));
}

describe('a stable layout', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);

  test('is unchanged when nothing is pending', () => {
    expect(planNextLayout(layout, steadyState(layout), OPTIONS)).toBeNull();
  });

  test('adds a live joining node to the target replica sets and leaves the source sets and voters unchanged', () => {
    const moving = next(
      layout,
      steadyState(layout, { joins: [buildJoiningNode('e:1')], live: liveSet(layout, id('e:1')) }),
    );
    expect(moving).toMatchObject({ epoch: 2, phase: 'moving', voters: layout.voters });
    expect(findMember(moving, id('e:1'))?.state).toBe('joining');
    for (const sets of getAllReplicaSets(moving)) {
      expect(sets.old).toEqual(findReplicaSets(layout, sets.end).old);
      expect(sets.old).not.toContain(id('e:1'));
      expect(sets.new).toHaveLength(3);
    }
    expect(getAllReplicaSets(moving).some((sets) => sets.new.includes(id('e:1')))).toBe(true);
  });

  test('ignores join requests from down nodes and existing members', () => {
    expect(
      planNextLayout(
        layout,
        steadyState(layout, { joins: [buildJoiningNode('e:1'), buildJoiningNode('a:1')] }),
        OPTIONS,
      ),
    ).toBeNull();
  });

  test('batches all pending changes into one rebalance', () => {
    const moving = next(
      layout,
      steadyState(layout, {
        joins: [buildJoiningNode('e:1'), buildJoiningNode('f:1')],
        leaves: new Set([id('a:1')]),
        live: liveSet(layout, id('e:1'), id('f:1')),
      }),
    );
    expect(
      moving.members
        .filter((m) => m.state === 'joining')
        .map((m) => m.name)
        .sort(),
    ).toEqual(['e:1', 'f:1']);
    expect(findMember(moving, id('a:1'))?.state).toBe('leaving');
    for (const sets of getAllReplicaSets(moving)) expect(sets.new).not.toContain(id('a:1'));
  });

  test('applies a feasible subset when the whole batch is infeasible', () => {
    const one = bootstrapLayout(['a:1']);
    const moving = next(
      one,
      steadyState(one, {
        joins: [buildJoiningNode('b:1')],
        leaves: new Set([id('a:1'), id('z:1')]),
        live: liveSet(one, id('b:1')),
      }),
    );
    expect(moving.epoch).toBe(2);
    const two = bootstrapLayout(['a:1', 'b:1']);
    const leaving = next(two, steadyState(two, { leaves: new Set(ids(two)) }));
    expect(leaving.members.filter((m) => m.state === 'leaving')).toHaveLength(1);
  });

  test('defers a rebalance while a moving range would lack a live quorum', () => {
    const live = new Set([id('a:1'), id('b:1'), id('e:1')]);
    expect(planNextLayout(layout, steadyState(layout, { joins: [buildJoiningNode('e:1')], live }), OPTIONS)).toBeNull();
  });

  test('defers a rebalance while the only new replica of a range is down', () => {
    const unreplicated = bootstrapLayout(['a:1', 'b:1', 'c:1'], 1);
    const leaves = new Set([id('a:1')]);
    expect(planNextLayout(unreplicated, steadyState(unreplicated, { leaves }), OPTIONS)).not.toBeNull();
    expect(
      planNextLayout(unreplicated, steadyState(unreplicated, { leaves, live: new Set([id('a:1')]) }), OPTIONS),
    ).toBeNull();
  });

  test('distinguishes leaving members, which stream their data, from lost members', () => {
    const change = {
      joins: [buildJoiningNode('e:1')],
      leaves: new Set([id('a:1')]),
      removals: new Set([id('a:1'), id('b:1')]),
    };
    const moving = next(layout, steadyState(layout, { ...change, live: liveSet(layout, id('e:1')) }));
    expect(findMember(moving, id('a:1'))?.state).toBe('leaving');
    expect(findMember(moving, id('b:1'))?.state).toBe('lost');
  });

  test('keeps the source and target replica sets of every position when it merges ranges', () => {
    let current = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
    for (const name of ['e:1', 'f:1', 'g:1']) {
      const moving = next(
        current,
        steadyState(current, { joins: [buildJoiningNode(name)], live: liveSet(current, id(name)) }),
      );
      const stable = next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, ids(moving)) }));
      for (const { end } of [...current.ranges, ...moving.ranges, ...stable.ranges]) {
        const sets = findReplicaSets(moving, end);
        expect(sets.old).toEqual(findReplicaSets(current, end).old);
        expect(sets.new).toEqual(findReplicaSets(stable, end).new);
      }
      current = stable;
    }
  });

  test('does not merge adjacent ranges that differ in their source replicas or replica start epochs', () => {
    const two = bootstrapLayout(['a:1', 'b:1'], 1);
    const moving = next(two, steadyState(two, { leaves: new Set([id('b:1')]) }));
    for (const { end } of two.ranges) expect(findReplicaSets(moving, end).old).toEqual(findReplicaSets(two, end).old);
    const one = bootstrapLayout(['a:1'], 1);
    const [member] = one.members as [LayoutMember];
    for (const epochs of [
      [5, 6],
      [5, null],
    ]) {
      const ranges = member.tokens.map((end, i): LayoutRange => {
        const epoch = epochs[i] ?? null;
        return {
          end,
          old: [member.nodeId],
          new: [member.nodeId],
          since: new Map(epoch === null ? [] : [[member.nodeId, epoch]]),
        };
      });
      expect(
        computeNextRanges({ ...one, epoch: 9, ranges }, { before: one.members, after: one.members }, new Map()),
      ).toEqual(ranges);
    }
  });

  test('never removes the last member', () => {
    const one = bootstrapLayout(['a:1']);
    expect(planNextLayout(one, steadyState(one, { leaves: new Set(ids(one)) }), OPTIONS)).toBeNull();
  });

  test("transfers a member's tokens to a new node ID with the same name", () => {
    const wiped = buildJoiningNode('b:1', '', id('b replacement'));
    const moving = next(
      layout,
      steadyState(layout, { joins: [wiped], live: new Set([id('a:1'), id('c:1'), id('d:1'), wiped.nodeId]) }),
    );
    expect(findMember(moving, wiped.nodeId)).toMatchObject({
      state: 'joining',
      tokens: findMember(layout, id('b:1'))?.tokens,
    });
    expect(findMember(moving, id('b:1'))?.state).toBe('leaving');
    const replaced = (list: readonly NodeId[]): NodeId[] =>
      list.map((nodeId) => (nodeId === id('b:1') ? wiped.nodeId : nodeId));
    for (const sets of getAllReplicaSets(moving)) expect(sets.new).toEqual(replaced(sets.old));
  });

  test('admits only the first live node of two that join under the same name', () => {
    const [first, second] = [buildJoiningNode('e:1', '', id('1')), buildJoiningNode('e:1', '', id('2'))];
    const moving = next(layout, steadyState(layout, { joins: [first, second], live: liveSet(layout, second.nodeId) }));
    expect(ids(moving)).toContain(second.nodeId);
    const both = next(
      layout,
      steadyState(layout, { joins: [first, second], live: liveSet(layout, first.nodeId, second.nodeId) }),
    );
    expect(both.members.filter((m) => m.state === 'joining').map((m) => m.nodeId)).toEqual([first.nodeId]);
  });
});

describe('a transitional layout', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
  const moving = next(
    layout,
    steadyState(layout, {
      joins: [buildJoiningNode('e:1')],
      leaves: new Set([id('a:1')]),
      live: liveSet(layout, id('e:1')),
    }),
  );
  const after = ids(moving).filter((nodeId) => nodeId !== id('a:1'));

  test('waits until a quorum of the target replicas has caught up on every moving range', () => {
    expect(planNextLayout(moving, steadyState(moving, { layoutAgeMs: 60_000 }), OPTIONS)).toBeNull();
    expect(
      getRebalanceProgress(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, [after[0] as NodeId]) })),
    ).toBe('waiting');
    const incomplete = caughtUpBy(moving, after);
    const lastMovingRange = getAllReplicaSets(moving).findLast((sets) => sets.isMoving);
    for (const [nodeId, ends] of incomplete)
      incomplete.set(nodeId, new Set([...ends].filter((end) => end !== lastMovingRange?.end)));
    expect(
      planNextLayout(moving, steadyState(moving, { caughtUp: incomplete, caughtUpForMs: 60_000 }), OPTIONS),
    ).toBeNull();
  });

  test('completes immediately when every live target replica has caught up', () => {
    const stable = next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, after) }));
    expect(stable).toMatchObject({ epoch: 3, phase: 'stable' });
    expect(ids(stable)).toEqual(after);
    expect(stable.members.every((m) => m.state === 'member')).toBe(true);
    for (const sets of getAllReplicaSets(moving)) expect(findReplicaSets(stable, sets.end).old).toEqual(sets.new);
    const withoutOne = steadyState(moving, {
      caughtUp: caughtUpBy(moving, after.slice(1)),
      live: new Set(ids(moving).filter((n) => n !== after[0])),
    });
    expect(next(moving, withoutOne).phase).toBe('stable');
  });

  test('waits catchUpWaitMs for the remaining live replicas once a quorum has caught up', () => {
    const quorumCaughtUp = steadyState(moving, { caughtUp: caughtUpBy(moving, after.slice(1)), caughtUpForMs: 2_999 });
    expect(getRebalanceProgress(moving, quorumCaughtUp)).toBe('quorum');
    expect(planNextLayout(moving, quorumCaughtUp, OPTIONS)).toBeNull();
    expect(next(moving, { ...quorumCaughtUp, caughtUpForMs: 3_000 }).phase).toBe('stable');
  });

  test('waits for every joining node to report the epoch, since a join request may be stale', () => {
    const seen = new Map<NodeId, Epoch>(ids(moving).map((nodeId) => [nodeId, nodeId === id('e:1') ? 0 : moving.epoch]));
    const others = after.filter((nodeId) => nodeId !== id('e:1'));
    const input = steadyState(moving, {
      seen,
      live: new Set(others),
      caughtUp: caughtUpBy(moving, others),
      caughtUpForMs: 60_000,
    });
    expect(planNextLayout(moving, input, OPTIONS)).toBeNull();
    expect(ids(next(moving, { ...input, layoutAgeMs: 10_000 }))).not.toContain(id('e:1'));
  });

  test('defers new changes until it completes', () => {
    const stable = next(
      moving,
      steadyState(moving, {
        caughtUp: caughtUpBy(moving, after),
        joins: [buildJoiningNode('f:1')],
        live: liveSet(moving, id('f:1')),
      }),
    );
    expect(ids(stable)).not.toContain(id('f:1'));
  });

  test('is aborted after 10 s if the joining node is down', () => {
    const live = new Set(ids(layout));
    expect(planNextLayout(moving, steadyState(moving, { live, layoutAgeMs: 9_999 }), OPTIONS)).toBeNull();
    const others = new Set(ids(moving).filter((nodeId) => nodeId !== id('a:1')));
    expect(planNextLayout(moving, steadyState(moving, { live: others, layoutAgeMs: 60_000 }), OPTIONS)).toBeNull();
    const aborted = next(moving, steadyState(moving, { live, layoutAgeMs: 10_000 }));
    expect(aborted).toMatchObject({ epoch: 3, phase: 'stable', voters: layout.voters });
    expect(ids(aborted)).toEqual(ids(layout));
    for (const sets of getAllReplicaSets(moving)) expect(findReplicaSets(aborted, sets.end).old).toEqual(sets.old);
  });

  test('is aborted if a moving range lacks a live quorum of its source or target replicas', () => {
    const leaving = next(layout, steadyState(layout, { leaves: new Set([id('a:1')]) }));
    expect(planNextLayout(leaving, steadyState(leaving, { layoutAgeMs: 60_000 }), OPTIONS)).toBeNull();
    const live = new Set([id('c:1'), id('d:1')]);
    expect(next(leaving, steadyState(leaving, { live, layoutAgeMs: 10_000 })).members).toHaveLength(4);
  });

  test('completes only if a majority of the next voters is up and has the current layout', () => {
    const seen = new Map<NodeId, Epoch>(ids(moving).map((nodeId) => [nodeId, moving.epoch - 1]));
    const input = steadyState(moving, { caughtUp: caughtUpBy(moving, after), seen });
    expect(planNextLayout(moving, input, OPTIONS)).toBeNull();
    for (const nodeId of after.slice(0, 3)) seen.set(nodeId, moving.epoch);
    expect(next(moving, input).phase).toBe('stable');
  });
});

describe('voters', () => {
  const [a, b, c, d, e, f] = ['a', 'b', 'c', 'd', 'e', 'f'] as unknown as [
    NodeId,
    NodeId,
    NodeId,
    NodeId,
    NodeId,
    NodeId,
  ];
  const current: Layout = { ...bootstrapLayout(['a:1']), epoch: 7, voters: [a, b, c] };
  const seenBy = (...nodeIds: readonly NodeId[]): Map<NodeId, Epoch> => new Map(nodeIds.map((nodeId) => [nodeId, 7]));

  test('require a majority that is up and has the current layout', () => {
    const live = new Set([a, b, c]);
    expect(chooseVoters(current, [a, b, c], live, seenBy(a))).toBeNull();
    expect(chooseVoters(current, [a, b, c], new Set([a]), seenBy(a, b, c))).toBeNull();
    expect(chooseVoters(current, [a, b, c], live, seenBy(a, b))).toEqual([a, b, c]);
  });

  test('are chosen from current voters first, then up-to-date members, then live members', () => {
    expect(chooseVoters(current, [a, b, c, d, e, f], new Set([c, d, e, f]), seenBy(c, e, f))).toEqual([c, e, f]);
    expect(chooseVoters(current, [a, b, c, d, e], new Set([c, d, e]), seenBy(c, e))).toEqual([c, d, e]);
  });

  test('are 1 for up to 2 members, 3 for up to 6 and otherwise 5, and stay voters as the cluster grows', () => {
    let layout = bootstrapLayout(['n0:1']);
    const counts: number[] = [layout.voters.length];
    for (let i = 1; i < 8; i++) {
      const before = layout.voters;
      layout = rebalance(layout, { joins: [buildJoiningNode(`n${i}:1`)] });
      counts.push(layout.voters.length);
      expect(layout.voters).toEqual(expect.arrayContaining([...before]));
      expect(layout.voters).toEqual([...layout.voters].sort());
    }
    expect(counts).toEqual([1, 1, 3, 3, 3, 3, 5, 5]);
  });

  test('are replaced when they leave or are down', () => {
    const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
    const [leavingNode, other] = layout.voters as [NodeId, NodeId, NodeId];
    expect(rebalance(layout, { leaves: [leavingNode] }).voters).not.toContain(leavingNode);
    const expanded = rebalance(layout, { joins: [buildJoiningNode('e:1')] });
    const moving = next(
      expanded,
      steadyState(expanded, { joins: [buildJoiningNode('f:1')], live: liveSet(expanded, id('f:1')) }),
    );
    const live = new Set(ids(moving).filter((nodeId) => nodeId !== other));
    expect(next(moving, steadyState(moving, { live, caughtUp: caughtUpBy(moving, ids(moving)) })).voters).not.toContain(
      other,
    );
  });
});

describe('the effective replication factor', () => {
  test('follows the member count as the cluster grows to 3 members and shrinks to 1', () => {
    let layout = bootstrapLayout(['a:1']);
    const replicaCount = (): number[] => [...new Set(layout.ranges.map((range) => range.old.length))];
    expect(replicaCount()).toEqual([1]);
    layout = rebalance(layout, { joins: [buildJoiningNode('b:1')] });
    expect(replicaCount()).toEqual([2]);
    layout = rebalance(layout, { joins: [buildJoiningNode('c:1')] });
    expect(replicaCount()).toEqual([3]);
    layout = rebalance(layout, { leaves: [id('a:1')] });
    expect(replicaCount()).toEqual([2]);
    const moving = next(layout, steadyState(layout, { leaves: new Set([id('b:1')]) }));
    for (const sets of getAllReplicaSets(moving)) expect(sets.new).toEqual([id('c:1')]);
    layout = next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, [id('c:1')]) }));
    expect(replicaCount()).toEqual([1]);
    expect(layout.epoch).toBe(9);
  });

  test('drops from 2 to 1 only if both members are up', () => {
    const layout = bootstrapLayout(['a:1', 'b:1']);
    expect(
      planNextLayout(
        layout,
        steadyState(layout, { leaves: new Set([id('a:1')]), live: new Set([id('b:1')]) }),
        OPTIONS,
      ),
    ).toBeNull();
  });
});

describe('the epoch in which a node became a replica of a range (`since`)', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
  const e = id('e:1');
  const start = (seen: ReadonlyMap<NodeId, Epoch>): Layout =>
    next(layout, steadyState(layout, { joins: [buildJoiningNode('e:1')], live: liveSet(layout, e), seen }));

  test('is the epoch of the rebalance for an added replica and unset for existing replicas', () => {
    const moving = start(new Map(ids(layout).map((nodeId) => [nodeId, 1])));
    for (const range of moving.ranges) {
      for (const nodeId of new Set([...range.old, ...range.new])) {
        const wasReplica = findReplicaSets(layout, range.end).all.includes(nodeId);
        expect(range.since.get(nodeId)).toBe(wasReplica ? undefined : 2);
      }
    }
  });

  test('is kept in the stable layout until the member reports the epoch', () => {
    // When member a leaves, every other member gains ranges. Member b does not report the new epoch.
    const b = id('b:1');
    const seenExceptB = (source: Layout): Map<NodeId, Epoch> =>
      new Map(ids(source).map((nodeId) => [nodeId, nodeId === b ? 1 : source.epoch]));
    const moving = next(layout, steadyState(layout, { leaves: new Set([id('a:1')]) }));
    const caughtUp = caughtUpBy(moving, ids(moving));
    const unreported = next(moving, steadyState(moving, { caughtUp, seen: seenExceptB(moving) }));
    expect(unreported.ranges.some((range) => range.since.get(b) === 2)).toBe(true);
    for (const range of unreported.ranges)
      expect(range.since).toEqual(new Map(findReplicaSets(layout, range.end).all.includes(b) ? [] : [[b, 2]]));
    const reported = next(moving, steadyState(moving, { caughtUp }));
    expect(reported.ranges.every((range) => range.since.size === 0)).toBe(true);
  });

  test('is reset for a node that rejoins', () => {
    // Aborting the rebalance removes the joining node, so its next join gets a new `since` epoch.
    const moving = start(new Map());
    const aborted = next(
      moving,
      steadyState(moving, { live: new Set(ids(layout)), layoutAgeMs: 10_000, seen: new Map() }),
    );
    const rejoined = next(
      aborted,
      steadyState(aborted, { joins: [buildJoiningNode('e:1')], live: liveSet(aborted, e), seen: new Map([[e, 3]]) }),
    );
    const sinceEpochs = new Set(rejoined.ranges.flatMap((range) => (range.since.has(e) ? [range.since.get(e)] : [])));
    expect(sinceEpochs).toEqual(new Set([4]));
  });

  test('keeps otherwise equal ranges separate only until the member reports the epoch', () => {
    const b = id('b:1');
    const moving = next(layout, steadyState(layout, { leaves: new Set([id('a:1')]) }));
    const seen = new Map<NodeId, Epoch>(ids(moving).map((nodeId) => [nodeId, nodeId === b ? 1 : 2]));
    const unreported = next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, ids(moving)), seen }));
    // With three members and three replicas, ranges differ only in `since` and replica order.
    const others = next(moving, steadyState(moving, { caughtUp: caughtUpBy(moving, ids(moving)) }));
    expect(unreported.ranges.length).toBeGreaterThan(others.ranges.length);
    const later = rebalance(rebalance(unreported, { joins: [buildJoiningNode('e:1')] }), { leaves: [e] });
    expect(later.ranges.map((range) => range.end)).toEqual(others.ranges.map((range) => range.end));
  });
});
