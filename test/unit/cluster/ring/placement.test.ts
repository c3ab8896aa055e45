import { describe, expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { NO_OVERLOAD } from '../../../../src/cluster/ring/cluster-view.ts';
import { arcsHeldBy, arcsNotHeldBy } from '../../../../src/cluster/ring/held-arcs.ts';
import { nextOwner, ownerOf } from '../../../../src/cluster/ring/owner.ts';
import { effectiveReplicas, memberById, replicaSets } from '../../../../src/cluster/ring/placement.ts';
import { shares } from '../../../../src/cluster/ring/shares.ts';
import { layoutOf, memberAt, nobody, nodeIdOf, position } from './ring-fixture.ts';

const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(nodeIdOf) as [
  ReturnType<typeof nodeIdOf>,
  ReturnType<typeof nodeIdOf>,
  ReturnType<typeof nodeIdOf>,
  ReturnType<typeof nodeIdOf>,
];
const ring = layoutOf([memberAt('a', [64]), memberAt('b', [128]), memberAt('c', [192])], { replicas: 2 });

describe('placement', () => {
  test('finds the range of a position, with an exclusive start and an inclusive end', () => {
    expect(replicaSets(ring, position(65))).toMatchObject({
      from: 64,
      end: 128,
      old: [b, c],
      new: [b, c],
      isMoving: false,
    });
    expect(replicaSets(ring, position(128)).end).toBe(128);
    expect(replicaSets(ring, position(129)).end).toBe(192);
  });

  test('the first range wraps around 0', () => {
    for (const at of [0, 64, 193, 255])
      expect(replicaSets(ring, position(at))).toMatchObject({ from: 192, end: 64, old: [a, b] });
  });

  test('a single-node ring has one range', () => {
    const one = layoutOf([memberAt('a', [64])]);
    for (const at of [0, 63, 64, 65, 255]) expect(replicaSets(one, position(at)).old).toEqual([a]);
  });

  test('a range is moving if its replica sets differ, ignoring order', () => {
    const layout: Layout = {
      ...ring,
      phase: 'moving',
      arcs: [
        { end: position(64), old: [a, b], new: [b, a], since: new Map() },
        { end: position(128), old: [b, c], new: [b, a], since: new Map() },
        { end: position(192), old: [c], new: [c, a], since: new Map() },
      ],
    };
    expect(replicaSets(layout, position(1)).isMoving).toBe(false);
    expect(replicaSets(layout, position(100)).isMoving).toBe(true);
    expect(replicaSets(layout, position(100)).all).toEqual([b, c, a]);
    expect(replicaSets(layout, position(150)).isMoving).toBe(true);
  });

  test('the effective replication factor excludes joining members', () => {
    expect(effectiveReplicas(ring)).toBe(2);
    expect(effectiveReplicas(layoutOf([memberAt('a', [1]), { ...memberAt('b', [2]), state: 'joining' }]))).toBe(1);
  });

  test('finds members by ID', () => {
    expect(memberById(ring, b)?.name).toBe('b:7000');
    expect(memberById(ring, d)).toBeUndefined();
  });
});

describe('owner', () => {
  test('is the first reachable replica, and the next owner is the second', () => {
    const view = { self: a, layout: ring, unreachable: nobody, overload: NO_OVERLOAD };
    expect(ownerOf(view, position(100))).toBe(b);
    expect(nextOwner(view, position(100))).toBe(c);
    expect(ownerOf({ ...view, unreachable: new Set([b]) }, position(100))).toBe(c);
    expect(nextOwner({ ...view, unreachable: new Set([b]) }, position(100))).toBeNull();
    expect(ownerOf({ ...view, unreachable: new Set([b, c]) }, position(100))).toBeNull();
  });

  test('comes from the old replica set until the rebalance completes', () => {
    const layout: Layout = {
      ...ring,
      phase: 'moving',
      arcs: ring.arcs.map((arc) => ({ ...arc, new: [d, ...arc.new.slice(0, 1)] })),
    };
    expect(ownerOf({ self: a, layout, unreachable: nobody, overload: NO_OVERLOAD }, position(100))).toBe(b);
  });
});

describe('shares', () => {
  test('are the fractions of the ring that a node owns and replicates', () => {
    const shareByNode = shares(ring);
    expect(shareByNode.get(a)).toEqual({ ownedShare: 0.5, heldShare: 0.75 });
    expect(shareByNode.get(b)).toEqual({ ownedShare: 0.25, heldShare: 0.75 });
    expect(shareByNode.get(c)).toEqual({ ownedShare: 0.25, heldShare: 0.5 });
  });

  test('are 1 for a single node', () => {
    expect(shares(layoutOf([memberAt('a', [9])])).get(a)).toEqual({ ownedShare: 1, heldShare: 1 });
  });
});

describe('replicated ranges', () => {
  test('are merged when adjacent, including across position 0', () => {
    expect(arcsHeldBy(ring, a)).toEqual([{ from: 128, to: 64 }]);
    expect(arcsHeldBy(ring, b)).toEqual([{ from: 192, to: 128 }]);
    expect(arcsHeldBy(ring, c)).toEqual([{ from: 64, to: 192 }]);
    expect(arcsNotHeldBy(ring, a)).toEqual([{ from: 64, to: 128 }]);
    expect(arcsNotHeldBy(ring, c)).toEqual([{ from: 192, to: 64 }]);
  });

  test('are the whole ring for members and empty for non-members under full replication', () => {
    const all = layoutOf(ring.members, { replicas: 3 });
    expect(arcsHeldBy(all, a)).toEqual([{ from: 192, to: 192 }]);
    expect(arcsNotHeldBy(all, a)).toEqual([]);
    expect(arcsNotHeldBy(all, d)).toEqual([{ from: 192, to: 192 }]);
  });
});
