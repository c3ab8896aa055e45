import { describe, expect, test } from '@jest/globals';
import { runToEnd } from '../../../../src/common/domain/steps.ts';
import type { Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutRange, LayoutMember } from '../../../../src/common/domain/cluster/layout.ts';
import { SYSTEM_POSITION } from '../../../../src/common/domain/registers/partition.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { computeTransitionalRanges } from '../../../../src/cluster/layout/layout-ranges.ts';
import { getRebalanceProgress, type LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { chooseVoters } from '../../../../src/cluster/layout/voter-selection.ts';
import { getAllReplicaSets, findMember, findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, steadyState, buildJoiningNode, toHashedNodeId } from '../ring/ring-fixture.ts';

// In replica sets, `old` lists the source replicas of a rebalance and `new` lists the target replicas.

const OPTIONS = { abortAfterMs: 10_000, catchUpWaitMs: 3_000 };

function bootstrapLayout(names: readonly string[], replicas = 3): Layout {
  return buildInitialLayout(
    names.map((name) => buildJoiningNode(name)),
    { replicas },
  );
}

const toNodeId = toHashedNodeId;
const memberIds = (layout: Layout): NodeId[] => layout.members.map((member) => member.nodeId);

function liveIds(layout: Layout, ...extraIds: NodeId[]): Set<NodeId> {
  return new Set([...memberIds(layout), ...extraIds]);
}

function catchUpReports(layout: Layout, nodeIds: readonly NodeId[]): Map<NodeId, ReadonlySet<Position>> {
  return new Map(nodeIds.map((nodeId) => [nodeId, new Set(layout.ranges.map((range) => range.end))]));
}

function planOrThrow(layout: Layout, input: LayoutPlanInput): Layout {
  const result = planNextLayout(layout, input, OPTIONS);
  if (result === null) throw new Error('Expected a next layout.');
  return result;
}

const plan = (layout: Layout, change: Partial<LayoutPlanInput>): Layout | null =>
  planNextLayout(layout, steadyState(layout, change), OPTIONS);
const advance = (layout: Layout, change: Partial<LayoutPlanInput>): Layout =>
  planOrThrow(layout, steadyState(layout, change));

/** Runs a rebalance to completion with all members up. */
function rebalance(layout: Layout, change: { joins?: JoiningNode[]; leaves?: NodeId[] }): Layout {
  const joins = change.joins ?? [];
  const transitional = advance(layout, {
    joins,
    leaves: new Set(change.leaves),
    live: liveIds(layout, ...joins.map((j) => j.nodeId)),
  });
  return advance(transitional, { caughtUp: catchUpReports(transitional, memberIds(transitional)) });
}

describe('a stable layout', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);

  test('is unchanged when nothing is pending', () => {
    expect(planNextLayout(layout, steadyState(layout), OPTIONS)).toBeNull();
  });

  test('adds a live joining node to the target replica sets and leaves the source sets and voters unchanged', () => {
    const transitional = advance(layout, { joins: [buildJoiningNode('e:1')], live: liveIds(layout, toNodeId('e:1')) });
    expect(transitional).toMatchObject({ epoch: 2, phase: 'moving', voters: layout.voters });
    expect(findMember(transitional, toNodeId('e:1'))?.state).toBe('joining');
    for (const sets of getAllReplicaSets(transitional)) {
      expect(sets.old).toEqual(findReplicaSets(layout, sets.end).old);
      expect(sets.old).not.toContain(toNodeId('e:1'));
      expect(sets.new).toHaveLength(sets.end === SYSTEM_POSITION ? 5 : 3);
    }
    expect(getAllReplicaSets(transitional).some((sets) => sets.new.includes(toNodeId('e:1')))).toBe(true);
  });

  test('ignores join requests from down nodes and existing members', () => {
    expect(plan(layout, { joins: [buildJoiningNode('e:1'), buildJoiningNode('a:1')] })).toBeNull();
  });

  test('batches all pending changes into one rebalance', () => {
    const transitional = advance(layout, {
      joins: [buildJoiningNode('e:1'), buildJoiningNode('f:1')],
      leaves: new Set([toNodeId('a:1')]),
      live: liveIds(layout, toNodeId('e:1'), toNodeId('f:1')),
    });
    expect(
      transitional.members
        .filter((m) => m.state === 'joining')
        .map((m) => m.name)
        .sort(),
    ).toEqual(['e:1', 'f:1']);
    expect(findMember(transitional, toNodeId('a:1'))?.state).toBe('leaving');
    for (const sets of getAllReplicaSets(transitional)) expect(sets.new).not.toContain(toNodeId('a:1'));
  });

  test('applies a feasible subset when the whole batch is infeasible', () => {
    const singleNodeLayout = bootstrapLayout(['a:1']);
    const transitional = advance(singleNodeLayout, {
      joins: [buildJoiningNode('b:1')],
      leaves: new Set([toNodeId('a:1'), toNodeId('z:1')]),
      live: liveIds(singleNodeLayout, toNodeId('b:1')),
    });
    expect(transitional.epoch).toBe(2);
    const twoNodeLayout = bootstrapLayout(['a:1', 'b:1']);
    const leaving = advance(twoNodeLayout, { leaves: new Set(memberIds(twoNodeLayout)) });
    expect(leaving.members.filter((m) => m.state === 'leaving')).toHaveLength(1);
  });

  test('defers a rebalance while a moving range would lack a live quorum', () => {
    const live = new Set([toNodeId('a:1'), toNodeId('b:1'), toNodeId('e:1')]);
    expect(plan(layout, { joins: [buildJoiningNode('e:1')], live })).toBeNull();
  });

  test('defers a rebalance while the only new replica of a range is down', () => {
    const unreplicated = bootstrapLayout(['a:1', 'b:1', 'c:1'], 1);
    const leaves = new Set([toNodeId('a:1')]);
    expect(plan(unreplicated, { leaves })).not.toBeNull();
    expect(plan(unreplicated, { leaves, live: new Set([toNodeId('a:1')]) })).toBeNull();
  });

  test('distinguishes leaving members, which stream their data, from lost members', () => {
    const change = {
      joins: [buildJoiningNode('e:1')],
      leaves: new Set([toNodeId('a:1')]),
      removals: new Set([toNodeId('a:1'), toNodeId('b:1')]),
    };
    const transitional = advance(layout, { ...change, live: liveIds(layout, toNodeId('e:1')) });
    expect(findMember(transitional, toNodeId('a:1'))?.state).toBe('leaving');
    expect(findMember(transitional, toNodeId('b:1'))?.state).toBe('lost');
  });

  test('keeps the source and target replica sets of every position when it merges ranges', () => {
    let current = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
    for (const name of ['e:1', 'f:1', 'g:1']) {
      const transitional = advance(current, {
        joins: [buildJoiningNode(name)],
        live: liveIds(current, toNodeId(name)),
      });
      const stable = advance(transitional, { caughtUp: catchUpReports(transitional, memberIds(transitional)) });
      for (const { end } of [...current.ranges, ...transitional.ranges, ...stable.ranges]) {
        const sets = findReplicaSets(transitional, end);
        expect(sets.old).toEqual(findReplicaSets(current, end).old);
        expect(sets.new).toEqual(findReplicaSets(stable, end).new);
      }
      current = stable;
    }
  });

  test('does not merge adjacent ranges that differ in their source replicas or replica start epochs', () => {
    const twoNodeLayout = bootstrapLayout(['a:1', 'b:1'], 1);
    const transitional = advance(twoNodeLayout, { leaves: new Set([toNodeId('b:1')]) });
    for (const { end } of twoNodeLayout.ranges)
      expect(findReplicaSets(transitional, end).old).toEqual(findReplicaSets(twoNodeLayout, end).old);
    const singleNodeLayout = bootstrapLayout(['a:1'], 1);
    const [member] = singleNodeLayout.members as [LayoutMember];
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
          replicaStartEpochs: new Map(epoch === null ? [] : [[member.nodeId, epoch]]),
        };
      });
      expect(
        runToEnd(
          computeTransitionalRanges({ ...singleNodeLayout, epoch: 9, ranges }, singleNodeLayout.members, new Map()),
        ),
      ).toEqual(ranges);
    }
  });

  test('never removes the last member', () => {
    const singleNodeLayout = bootstrapLayout(['a:1']);
    expect(plan(singleNodeLayout, { leaves: new Set(memberIds(singleNodeLayout)) })).toBeNull();
  });

  test("transfers a member's tokens to a new node ID with the same name", () => {
    const replacementNode = buildJoiningNode('b:1', '', toNodeId('b replacement'));
    const transitional = advance(layout, {
      joins: [replacementNode],
      live: new Set([toNodeId('a:1'), toNodeId('c:1'), toNodeId('d:1'), replacementNode.nodeId]),
    });
    expect(findMember(transitional, replacementNode.nodeId)).toMatchObject({
      state: 'joining',
      tokens: findMember(layout, toNodeId('b:1'))?.tokens,
    });
    expect(findMember(transitional, toNodeId('b:1'))?.state).toBe('leaving');
    const substituteReplacement = (list: readonly NodeId[]): NodeId[] =>
      list.map((nodeId) => (nodeId === toNodeId('b:1') ? replacementNode.nodeId : nodeId));
    for (const sets of getAllReplicaSets(transitional)) expect(sets.new).toEqual(substituteReplacement(sets.old));
  });

  test('admits only the first live node when two nodes join under the same name', () => {
    const [first, second] = [buildJoiningNode('e:1', '', toNodeId('1')), buildJoiningNode('e:1', '', toNodeId('2'))];
    const transitional = advance(layout, { joins: [first, second], live: liveIds(layout, second.nodeId) });
    expect(memberIds(transitional)).toContain(second.nodeId);
    const layoutWithBothLive = advance(layout, {
      joins: [first, second],
      live: liveIds(layout, first.nodeId, second.nodeId),
    });
    expect(layoutWithBothLive.members.filter((m) => m.state === 'joining').map((m) => m.nodeId)).toEqual([
      first.nodeId,
    ]);
  });
});

describe('a transitional layout (phase `moving`, during a rebalance)', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
  const transitional = advance(layout, {
    joins: [buildJoiningNode('e:1')],
    leaves: new Set([toNodeId('a:1')]),
    live: liveIds(layout, toNodeId('e:1')),
  });
  const remainingIds = memberIds(transitional).filter((nodeId) => nodeId !== toNodeId('a:1'));

  test('waits until a quorum of the target replicas has caught up on every moving range', () => {
    expect(plan(transitional, { layoutAgeMs: 60_000 })).toBeNull();
    expect(
      getRebalanceProgress(
        transitional,
        steadyState(transitional, { caughtUp: catchUpReports(transitional, [remainingIds[0] as NodeId]) }),
      ),
    ).toBe('waiting');
    const incomplete = catchUpReports(transitional, remainingIds);
    const lastMovingRange = getAllReplicaSets(transitional).findLast((sets) => sets.isMoving);
    for (const [nodeId, ends] of incomplete)
      incomplete.set(nodeId, new Set([...ends].filter((end) => end !== lastMovingRange?.end)));
    expect(plan(transitional, { caughtUp: incomplete, caughtUpForMs: 60_000 })).toBeNull();
  });

  test('completes immediately when every live target replica has caught up', () => {
    const stable = advance(transitional, { caughtUp: catchUpReports(transitional, remainingIds) });
    expect(stable).toMatchObject({ epoch: 3, phase: 'stable' });
    expect(memberIds(stable)).toEqual(remainingIds);
    expect(stable.members.every((m) => m.state === 'member')).toBe(true);
    for (const sets of getAllReplicaSets(transitional)) expect(findReplicaSets(stable, sets.end).old).toEqual(sets.new);
    const inputWithOneDown = steadyState(transitional, {
      caughtUp: catchUpReports(transitional, remainingIds.slice(1)),
      live: new Set(memberIds(transitional).filter((n) => n !== remainingIds[0])),
    });
    expect(planOrThrow(transitional, inputWithOneDown).phase).toBe('stable');
  });

  test('waits catchUpWaitMs for the remaining live replicas once a quorum has caught up', () => {
    const quorumCaughtUp = steadyState(transitional, {
      caughtUp: catchUpReports(transitional, remainingIds.slice(1)),
      caughtUpForMs: 2_999,
    });
    expect(getRebalanceProgress(transitional, quorumCaughtUp)).toBe('quorum');
    expect(planNextLayout(transitional, quorumCaughtUp, OPTIONS)).toBeNull();
    expect(planOrThrow(transitional, { ...quorumCaughtUp, caughtUpForMs: 3_000 }).phase).toBe('stable');
  });

  test('waits for every joining node to report the epoch, since a join request may be stale', () => {
    const reportedEpochs = new Map<NodeId, Epoch>(
      memberIds(transitional).map((nodeId) => [nodeId, nodeId === toNodeId('e:1') ? 0 : transitional.epoch]),
    );
    const others = remainingIds.filter((nodeId) => nodeId !== toNodeId('e:1'));
    const input = steadyState(transitional, {
      reportedEpochs,
      live: new Set(others),
      caughtUp: catchUpReports(transitional, others),
      caughtUpForMs: 60_000,
    });
    expect(planNextLayout(transitional, input, OPTIONS)).toBeNull();
    expect(memberIds(planOrThrow(transitional, { ...input, layoutAgeMs: 10_000 }))).not.toContain(toNodeId('e:1'));
  });

  test('defers new changes until it completes', () => {
    const stable = advance(transitional, {
      caughtUp: catchUpReports(transitional, remainingIds),
      joins: [buildJoiningNode('f:1')],
      live: liveIds(transitional, toNodeId('f:1')),
    });
    expect(memberIds(stable)).not.toContain(toNodeId('f:1'));
  });

  test('is aborted after 10 s if the joining node is down', () => {
    const live = new Set(memberIds(layout));
    expect(plan(transitional, { live, layoutAgeMs: 9_999 })).toBeNull();
    const others = new Set(memberIds(transitional).filter((nodeId) => nodeId !== toNodeId('a:1')));
    expect(plan(transitional, { live: others, layoutAgeMs: 60_000 })).toBeNull();
    const aborted = advance(transitional, { live, layoutAgeMs: 10_000 });
    expect(aborted).toMatchObject({ epoch: 3, phase: 'stable', voters: layout.voters });
    expect(memberIds(aborted)).toEqual(memberIds(layout));
    for (const sets of getAllReplicaSets(transitional))
      expect(findReplicaSets(aborted, sets.end).old).toEqual(sets.old);
  });

  test('is aborted if a down member awaits its replacement or removal', () => {
    const replacement = { ...buildJoiningNode('a:1'), nodeId: toNodeId('new disk') };
    const live = liveIds(transitional, replacement.nodeId);
    live.delete(toNodeId('a:1'));
    for (const change of [{ joins: [replacement] }, { removals: new Set([toNodeId('a:1')]) }]) {
      expect(plan(transitional, { ...change, live, layoutAgeMs: 9_999 })).toBeNull();
      expect(memberIds(advance(transitional, { ...change, live, layoutAgeMs: 10_000 }))).toEqual(memberIds(layout));
    }
    const replacing = advance(layout, { joins: [replacement], live });
    expect(plan(replacing, { joins: [replacement], live, layoutAgeMs: 60_000 })).toBeNull();
  });

  test('is aborted if a moving range lacks a live quorum of its source or target replicas', () => {
    const leaving = advance(layout, { leaves: new Set([toNodeId('a:1')]) });
    expect(plan(leaving, { layoutAgeMs: 60_000 })).toBeNull();
    const live = new Set([toNodeId('c:1'), toNodeId('d:1')]);
    expect(advance(leaving, { live, layoutAgeMs: 10_000 }).members).toHaveLength(4);
  });

  test('completes only if a majority of the next voters is up and has the current layout', () => {
    const reportedEpochs = new Map<NodeId, Epoch>(
      memberIds(transitional).map((nodeId) => [nodeId, transitional.epoch - 1]),
    );
    const input = steadyState(transitional, {
      caughtUp: catchUpReports(transitional, remainingIds),
      reportedEpochs,
    });
    expect(planNextLayout(transitional, input, OPTIONS)).toBeNull();
    for (const nodeId of remainingIds.slice(0, 3)) reportedEpochs.set(nodeId, transitional.epoch);
    expect(planOrThrow(transitional, input).phase).toBe('stable');
  });
});

describe('voters (the members that vote on layout changes)', () => {
  const [a, b, c, d, joiningId, f] = ['a', 'b', 'c', 'd', 'e', 'f'] as unknown as [
    NodeId,
    NodeId,
    NodeId,
    NodeId,
    NodeId,
    NodeId,
  ];
  const current: Layout = { ...bootstrapLayout(['a:1']), epoch: 7, voters: [a, b, c] };
  const toUnlabeled = (...nodeIds: readonly NodeId[]) => nodeIds.map((nodeId) => ({ nodeId, zone: '', machine: '' }));
  const buildEpochReports = (...nodeIds: readonly NodeId[]): Map<NodeId, Epoch> =>
    new Map(nodeIds.map((nodeId) => [nodeId, 7]));

  test('the choice fails unless a majority is up and has the current layout', () => {
    const live = new Set([a, b, c]);
    expect(chooseVoters(current, toUnlabeled(a, b, c), live, buildEpochReports(a))).toBeNull();
    expect(chooseVoters(current, toUnlabeled(a, b, c), new Set([a]), buildEpochReports(a, b, c))).toBeNull();
    expect(chooseVoters(current, toUnlabeled(a, b, c), live, buildEpochReports(a, b))).toEqual([a, b, c]);
  });

  test('the choice prefers current voters, then up-to-date members, then live members', () => {
    expect(
      chooseVoters(
        current,
        toUnlabeled(a, b, c, d, joiningId, f),
        new Set([c, d, joiningId, f]),
        buildEpochReports(c, joiningId, f),
      ),
    ).toEqual([c, joiningId, f]);
    expect(
      chooseVoters(
        current,
        toUnlabeled(a, b, c, d, joiningId),
        new Set([c, d, joiningId]),
        buildEpochReports(c, joiningId),
      ),
    ).toEqual([c, d, joiningId]);
  });

  test('the count is 1 for up to 2 members, 3 for up to 6 and otherwise 5; growth keeps existing voters', () => {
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

  test('a voter is replaced when it leaves or is down', () => {
    const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
    const [leavingNode, other] = layout.voters as [NodeId, NodeId, NodeId];
    expect(rebalance(layout, { leaves: [leavingNode] }).voters).not.toContain(leavingNode);
    const expanded = rebalance(layout, { joins: [buildJoiningNode('e:1')] });
    const transitional = advance(expanded, {
      joins: [buildJoiningNode('f:1')],
      live: liveIds(expanded, toNodeId('f:1')),
    });
    const live = new Set(memberIds(transitional).filter((nodeId) => nodeId !== other));
    expect(
      advance(transitional, { live, caughtUp: catchUpReports(transitional, memberIds(transitional)) }).voters,
    ).not.toContain(other);
  });
});

describe('the effective replication factor', () => {
  test('follows the member count as the cluster grows to 3 members and shrinks to 1', () => {
    let layout = bootstrapLayout(['a:1']);
    const getReplicaCounts = (): number[] => [...new Set(layout.ranges.map((range) => range.old.length))];
    expect(getReplicaCounts()).toEqual([1]);
    layout = rebalance(layout, { joins: [buildJoiningNode('b:1')] });
    expect(getReplicaCounts()).toEqual([2]);
    layout = rebalance(layout, { joins: [buildJoiningNode('c:1')] });
    expect(getReplicaCounts()).toEqual([3]);
    layout = rebalance(layout, { leaves: [toNodeId('a:1')] });
    expect(getReplicaCounts()).toEqual([2]);
    const transitional = advance(layout, { leaves: new Set([toNodeId('b:1')]) });
    for (const sets of getAllReplicaSets(transitional)) expect(sets.new).toEqual([toNodeId('c:1')]);
    layout = advance(transitional, { caughtUp: catchUpReports(transitional, [toNodeId('c:1')]) });
    expect(getReplicaCounts()).toEqual([1]);
    expect(layout.epoch).toBe(9);
  });

  test('drops from 2 to 1 only if both members are up', () => {
    const layout = bootstrapLayout(['a:1', 'b:1']);
    expect(plan(layout, { leaves: new Set([toNodeId('a:1')]), live: new Set([toNodeId('b:1')]) })).toBeNull();
  });
});

describe('the epoch in which a node became a replica of a range', () => {
  const layout = bootstrapLayout(['a:1', 'b:1', 'c:1', 'd:1']);
  const joiningId = toNodeId('e:1');
  const startJoin = (reportedEpochs: ReadonlyMap<NodeId, Epoch>): Layout =>
    advance(layout, { joins: [buildJoiningNode('e:1')], live: liveIds(layout, joiningId), reportedEpochs });

  test('is the epoch of the rebalance for an added replica and unset for existing replicas', () => {
    const transitional = startJoin(new Map(memberIds(layout).map((nodeId) => [nodeId, 1])));
    for (const range of transitional.ranges) {
      for (const nodeId of new Set([...range.old, ...range.new])) {
        const wasReplica = findReplicaSets(layout, range.end).all.includes(nodeId);
        expect(range.replicaStartEpochs.get(nodeId)).toBe(wasReplica ? undefined : 2);
      }
    }
  });

  test('is kept in the stable layout until the member reports the epoch', () => {
    // When member a leaves, every other member gains ranges. Member b does not report the new epoch.
    const b = toNodeId('b:1');
    const buildReportsWithStaleB = (source: Layout): Map<NodeId, Epoch> =>
      new Map(memberIds(source).map((nodeId) => [nodeId, nodeId === b ? 1 : source.epoch]));
    const transitional = advance(layout, { leaves: new Set([toNodeId('a:1')]) });
    const caughtUp = catchUpReports(transitional, memberIds(transitional));
    const unreported = advance(transitional, { caughtUp, reportedEpochs: buildReportsWithStaleB(transitional) });
    expect(unreported.ranges.some((range) => range.replicaStartEpochs.get(b) === 2)).toBe(true);
    for (const range of unreported.ranges)
      expect(range.replicaStartEpochs).toEqual(
        new Map(findReplicaSets(layout, range.end).all.includes(b) ? [] : [[b, 2]]),
      );
    const reported = advance(transitional, { caughtUp });
    expect(reported.ranges.every((range) => range.replicaStartEpochs.size === 0)).toBe(true);
  });

  test('is reset for a node that rejoins', () => {
    // Aborting the rebalance removes the joining node, so its next join gets a new start epoch.
    const transitional = startJoin(new Map());
    const aborted = advance(transitional, {
      live: new Set(memberIds(layout)),
      layoutAgeMs: 10_000,
      reportedEpochs: new Map(),
    });
    const rejoined = advance(aborted, {
      joins: [buildJoiningNode('e:1')],
      live: liveIds(aborted, joiningId),
      reportedEpochs: new Map([[joiningId, 3]]),
    });
    const startEpochs = new Set(
      rejoined.ranges.flatMap((range) =>
        range.replicaStartEpochs.has(joiningId) ? [range.replicaStartEpochs.get(joiningId)] : [],
      ),
    );
    expect(startEpochs).toEqual(new Set([4]));
  });

  test('keeps otherwise equal ranges separate only until the member reports the epoch', () => {
    const b = toNodeId('b:1');
    const transitional = advance(layout, { leaves: new Set([toNodeId('a:1')]) });
    const reportedEpochs = new Map<NodeId, Epoch>(
      memberIds(transitional).map((nodeId) => [nodeId, nodeId === b ? 1 : 2]),
    );
    const unreported = advance(transitional, {
      caughtUp: catchUpReports(transitional, memberIds(transitional)),
      reportedEpochs,
    });
    // With three members and three replicas, ranges differ only in start epochs and replica order.
    const others = advance(transitional, { caughtUp: catchUpReports(transitional, memberIds(transitional)) });
    expect(unreported.ranges.length).toBeGreaterThan(others.ranges.length);
    const later = rebalance(rebalance(unreported, { joins: [buildJoiningNode('e:1')] }), { leaves: [joiningId] });
    expect(later.ranges.map((range) => range.end)).toEqual(others.ranges.map((range) => range.end));
  });
});
