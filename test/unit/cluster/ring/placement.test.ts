import { describe, expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import { findRangesReplicatedBy } from '../../../../src/cluster/ring/replicated-ranges.ts';
import { findNextOwner, findOwner } from '../../../../src/cluster/ring/owner.ts';
import {
  getEffectiveReplicas,
  findCommonReplicas,
  findMember,
  findReplicaSets,
} from '../../../../src/cluster/ring/placement.ts';
import { computeRingShares } from '../../../../src/cluster/ring/shares.ts';
import { buildStableLayout, buildMember, NO_NODE_IDS, toSortableNodeId, position } from './ring-fixture.ts';

const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(toSortableNodeId) as [
  ReturnType<typeof toSortableNodeId>,
  ReturnType<typeof toSortableNodeId>,
  ReturnType<typeof toSortableNodeId>,
  ReturnType<typeof toSortableNodeId>,
];
const ring = buildStableLayout([buildMember('a', [64]), buildMember('b', [128]), buildMember('c', [192])], {
  replicas: 2,
});

describe('placement', () => {
  test('finds the range of a position, with an exclusive start and an inclusive end', () => {
    expect(findReplicaSets(ring, position(65))).toMatchObject({
      from: 64,
      end: 128,
      old: [b, c],
      new: [b, c],
      isMoving: false,
    });
    expect(findReplicaSets(ring, position(128)).end).toBe(128);
    expect(findReplicaSets(ring, position(129)).end).toBe(192);
  });

  test('the first range wraps around 0', () => {
    for (const token of [0, 64, 193, 255])
      expect(findReplicaSets(ring, position(token))).toMatchObject({ from: 192, end: 64, old: [a, b] });
  });

  test('a single-node ring has one range', () => {
    const singleNodeLayout = buildStableLayout([buildMember('a', [64])]);
    for (const token of [0, 63, 64, 65, 255])
      expect(findReplicaSets(singleNodeLayout, position(token)).old).toEqual([a]);
  });

  test('ranges have common replicas only if all have the same members and none is moving', () => {
    const full = buildStableLayout(ring.members, { replicas: 3 });
    const moving = { ...full, ranges: full.ranges.map((range, i) => (i === 1 ? { ...range, new: [a, b, d] } : range)) };
    expect(findCommonReplicas(full)?.all.toSorted()).toEqual([a, b, c]);
    expect([ring, moving].map(findCommonReplicas)).toEqual([null, null]);
  });

  test('a range is moving if its replica sets before and after the rebalance have different members', () => {
    const layout: Layout = {
      ...ring,
      phase: 'moving',
      // `old` and `new` are the replica sets before and after.
      ranges: [
        { end: position(64), old: [a, b], new: [b, a], replicaStartEpochs: new Map() },
        { end: position(128), old: [b, c], new: [b, a], replicaStartEpochs: new Map() },
        { end: position(192), old: [c], new: [c, a], replicaStartEpochs: new Map() },
      ],
    };
    expect(findReplicaSets(layout, position(1)).isMoving).toBe(false);
    expect(findReplicaSets(layout, position(100)).isMoving).toBe(true);
    expect(findReplicaSets(layout, position(100)).all).toEqual([b, c, a]);
    expect(findReplicaSets(layout, position(150)).isMoving).toBe(true);
  });

  test('the effective replication factor excludes joining members', () => {
    expect(getEffectiveReplicas(ring)).toBe(2);
    expect(
      getEffectiveReplicas(buildStableLayout([buildMember('a', [1]), { ...buildMember('b', [2]), state: 'joining' }])),
    ).toBe(1);
  });

  test('finds members by ID', () => {
    expect(findMember(ring, b)?.name).toBe('b:7000');
    expect(findMember(ring, d)).toBeUndefined();
  });
});

describe('the owner (primary replica)', () => {
  test('is the first reachable replica, and the second reachable replica is next in line', () => {
    const view = { self: a, layout: ring, unreachable: NO_NODE_IDS, overload: NO_OVERLOAD };
    expect(findOwner(view, position(100))).toBe(b);
    expect(findNextOwner(view, position(100))).toBe(c);
    expect(findOwner({ ...view, unreachable: new Set([b]) }, position(100))).toBe(c);
    expect(findNextOwner({ ...view, unreachable: new Set([b]) }, position(100))).toBeNull();
    expect(findOwner({ ...view, unreachable: new Set([b, c]) }, position(100))).toBeNull();
  });

  test('comes from the old replica set until the rebalance completes', () => {
    const layout: Layout = {
      ...ring,
      phase: 'moving',
      ranges: ring.ranges.map((range) => ({ ...range, new: [d, ...range.new.slice(0, 1)] })),
    };
    expect(findOwner({ self: a, layout, unreachable: NO_NODE_IDS, overload: NO_OVERLOAD }, position(100))).toBe(b);
  });
});

describe('ring shares', () => {
  test('give the fraction of the ring for which a node is the primary replica, and for which it is any replica', () => {
    const shareByNode = computeRingShares(ring);
    expect(shareByNode.get(a)).toEqual({ ownedShare: 0.5, heldShare: 0.75 });
    expect(shareByNode.get(b)).toEqual({ ownedShare: 0.25, heldShare: 0.75 });
    expect(shareByNode.get(c)).toEqual({ ownedShare: 0.25, heldShare: 0.5 });
  });

  test('are 1 for a single node', () => {
    expect(computeRingShares(buildStableLayout([buildMember('a', [9])])).get(a)).toEqual({
      ownedShare: 1,
      heldShare: 1,
    });
  });
});

describe('replicated ranges', () => {
  test('are merged when adjacent, including across position 0', () => {
    expect(findRangesReplicatedBy(ring, a)).toEqual([{ from: 128, to: 64 }]);
    expect(findRangesReplicatedBy(ring, b)).toEqual([{ from: 192, to: 128 }]);
    expect(findRangesReplicatedBy(ring, c)).toEqual([{ from: 64, to: 192 }]);
  });

  test('cover the whole ring for a member and nothing for a non-member under full replication', () => {
    const fullyReplicatedLayout = buildStableLayout(ring.members, { replicas: 3 });
    expect(findRangesReplicatedBy(fullyReplicatedLayout, a)).toEqual([{ from: 192, to: 192 }]);
    expect(findRangesReplicatedBy(fullyReplicatedLayout, d)).toEqual([]);
  });
});
