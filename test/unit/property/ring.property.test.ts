/** Checks ring arithmetic, preference lists and layouts against reference implementations (invariants I3, I4). */
import { describe, expect, test } from '@jest/globals';
import { fc } from '../../support/property-testing.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../src/common/domain/layout.ts';
import { isInTokenRange, type TokenRange } from '../../../src/common/domain/ring-position.ts';
import { createInitialLayout } from '../../../src/cluster/layout/initial-layout.ts';
import { planNextLayout, type LayoutPlanInput } from '../../../src/cluster/layout/next-layout.ts';
import { findRangesHeldBy, findRangesNotHeldBy } from '../../../src/cluster/ring/replicated-ranges.ts';
import { getAllReplicaSets, findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { computePointers } from '../../../src/cluster/ring/pointers.ts';
import { buildPreferenceList } from '../../../src/cluster/ring/preference-list.ts';
import { computeRingShares } from '../../../src/cluster/ring/shares.ts';
import { buildTokenRing } from '../../../src/cluster/ring/token-ring.ts';
import {
  buildJoiningNode,
  buildStableLayout,
  buildMember,
  NO_NODE_IDS,
  toSortableNodeId,
  position,
  toHashedNodeId,
} from '../cluster/ring/ring-fixture.ts';

const KEY_BITS = 8;
const RING_SIZE = 256;

/** Generates rings with colliding tokens, multiple tokens per node and up to four zones. */
const members = fc
  .array(fc.record({ tokens: fc.array(fc.nat(RING_SIZE - 1), { minLength: 1, maxLength: 4 }), zone: fc.nat(3) }), {
    minLength: 1,
    maxLength: 9,
  })
  .map((list) => list.map(({ tokens, zone }, i) => buildMember(`n${i}`, tokens, `z${zone}`)));
const replicaCount = fc.integer({ min: 1, max: 5 });

/** Reference implementation: walks tokens clockwise, taking unused zones first and then the skipped nodes. */
function naiveList(all: readonly LayoutMember[], at: number, count: number): NodeId[] {
  const order = all
    .flatMap((m) =>
      m.tokens.map((token) => ({ nodeId: m.nodeId, zone: m.zone, distance: (token - at + RING_SIZE) % RING_SIZE })),
    )
    .sort((x, y) => x.distance - y.distance || (x.nodeId < y.nodeId ? -1 : 1));
  const zoneCount = new Set(all.map((m) => m.zone)).size;
  const chosen: NodeId[] = [];
  const zones = new Set<string>();
  let skipped: NodeId[] = [];
  for (const { nodeId, zone } of order) {
    if (chosen.includes(nodeId) || skipped.includes(nodeId)) continue;
    if (zones.size < zoneCount && zones.has(zone)) {
      skipped.push(nodeId);
      continue;
    }
    zones.add(zone);
    chosen.push(nodeId);
    if (zones.size === zoneCount) {
      chosen.push(...skipped);
      skipped = [];
    }
  }
  return chosen.slice(0, Math.min(count, all.length));
}

describe('any ring', () => {
  test('assigns each position min(n, members) distinct nodes, in distinct zones where possible (I3)', () => {
    fc.assert(
      fc.property(members, replicaCount, fc.nat(RING_SIZE - 1), (all, n, at) => {
        const list = buildPreferenceList(buildTokenRing(all), position(at), n);
        expect(list).toEqual(naiveList(all, at, n));
        expect(new Set(list).size).toBe(Math.min(n, all.length));
        const zoneOf = new Map(all.map((m) => [m.nodeId, m.zone]));
        const zoneCount = new Set(zoneOf.values()).size;
        expect(new Set(list.map((id) => zoneOf.get(id))).size).toBe(Math.min(list.length, zoneCount));
      }),
    );
  });

  test('yields preference lists that are independent of member order', () => {
    fc.assert(
      fc.property(members, replicaCount, fc.nat(RING_SIZE - 1), (all, n, at) => {
        expect(buildPreferenceList(buildTokenRing([...all].reverse()), position(at), n)).toEqual(
          buildPreferenceList(buildTokenRing(all), position(at), n),
        );
      }),
    );
  });

  test('is covered exactly once by its token ranges, and placement finds the right range', () => {
    fc.assert(
      fc.property(members, replicaCount, (all, replicas) => {
        const layout = buildStableLayout(all, { keyBits: KEY_BITS, replicas });
        const ends = layout.ranges.map((arc) => arc.end);
        expect(ends).toEqual([...new Set(ends)].sort((x, y) => x - y));
        for (let at = 0; at < RING_SIZE; at++) {
          const covering = getAllReplicaSets(layout).filter((sets) => isInTokenRange(at, sets.from, sets.end));
          expect(covering).toEqual([findReplicaSets(layout, position(at))]);
          expect(covering[0]?.old).toEqual(naiveList(all, at, replicas));
        }
        const nodeShares = [...computeRingShares(layout).values()];
        expect(nodeShares.reduce((sum, part) => sum + part.ownedShare, 0)).toBeCloseTo(1);
        expect(nodeShares.reduce((sum, part) => sum + part.heldShare, 0)).toBeCloseTo(Math.min(replicas, all.length));
        const positions = Array.from({ length: RING_SIZE }, (_, at) => at);
        const countCoverage = (arcs: readonly TokenRange[]): number[] =>
          positions.map((at) => arcs.filter((arc) => isInTokenRange(at, arc.from, arc.to)).length);
        for (const { nodeId } of all) {
          const isHeld = positions.map((at) => findReplicaSets(layout, position(at)).all.includes(nodeId));
          expect(countCoverage(findRangesHeldBy(layout, nodeId))).toEqual(isHeld.map((held) => (held ? 1 : 0)));
          expect(countCoverage(findRangesNotHeldBy(layout, nodeId))).toEqual(isHeld.map((held) => (held ? 0 : 1)));
        }
      }),
      { numRuns: 40 },
    );
  });

  test('forms one cycle of successors and predecessors whose intervals cover the ring once (I4)', () => {
    fc.assert(
      fc.property(members, fc.array(fc.nat(8)), (all, down) => {
        const layout = buildStableLayout(all, { keyBits: KEY_BITS });
        const unreachable = new Set(down.map((i) => toSortableNodeId(`n${i}`)));
        const up = layout.members.filter((m) => !unreachable.has(m.nodeId));
        let covered = 0;
        const visited = new Set<NodeId>();
        let at = up[0]?.nodeId;
        while (at !== undefined && !visited.has(at)) {
          visited.add(at);
          const nodePointers = computePointers(layout, at, unreachable);
          if (nodePointers === null) throw new Error('Expected pointers for a member.');
          expect(computePointers(layout, nodePointers.successor.nodeId, unreachable)?.predecessor.nodeId).toBe(at);
          expect(nodePointers.successors).toHaveLength(Math.max(1, Math.min(4, up.length - 1)));
          const self = up.find((m) => m.nodeId === at);
          const distance =
            ((self?.tokens[0] ?? 0) - (nodePointers.predecessor.tokens[0] as number) + RING_SIZE) % RING_SIZE;
          covered += distance;
          at = nodePointers.successor.nodeId;
        }
        expect(visited.size).toBe(up.length);
        // The sum is 0 if all reachable nodes have the same key. One interval is then the whole ring.
        if (up.length > 0) expect([RING_SIZE, 0]).toContain(covered);
        if (new Set(up.map((m) => m.tokens[0])).size > 1) expect(covered).toBe(RING_SIZE);
      }),
    );
  });
});

describe('a membership change', () => {
  const options = { abortAfterMs: 10_000, settleMs: 0 };

  function decideNext(layout: Layout, change: Partial<LayoutPlanInput>): Layout {
    const ids = [...layout.members.map((m) => m.nodeId), ...(change.joins ?? []).map((j) => j.nodeId)];
    const result = planNextLayout(
      layout,
      {
        joins: [],
        leaves: new Set(),
        removals: new Set(),
        live: new Set(ids),
        seen: new Map(ids.map((id) => [id, layout.epoch])),
        layoutAgeMs: 0,
        caughtUpForMs: 0,
        caughtUp: new Map(ids.map((id) => [id, new Set(layout.ranges.map((arc) => arc.end))])),
        ...change,
      },
      options,
    );
    if (result === null) throw new Error('Expected a next layout.');
    return result;
  }

  test('moves only the ranges of the joining or leaving node', () => {
    fc.assert(
      fc.property(fc.integer({ min: 3, max: 8 }), fc.nat(1000), (count, salt) => {
        const name = (i: number): string => `n${salt}-${i}:1`;
        const start = createInitialLayout({
          clusterId: toSortableNodeId('c') as unknown as Layout['clusterId'],
          keyBits: 16,
          replicas: 3,
          tokensPerNode: 3,
          candidatesPerToken: 2,
          members: Array.from({ length: count }, (_, i) => buildJoiningNode(name(i))),
        });
        const joiner = buildJoiningNode(name(count));
        const joining = decideNext(start, { joins: [joiner] });
        for (const sets of getAllReplicaSets(joining)) {
          expect(sets.new.filter((id) => !sets.old.includes(id) && id !== joiner.nodeId)).toEqual([]);
          expect(sets.isMoving).toBe(sets.new.includes(joiner.nodeId));
        }
        const leavingNode = toHashedNodeId(name(0));
        const leaving = decideNext(decideNext(joining, {}), { leaves: new Set([leavingNode]) });
        for (const sets of getAllReplicaSets(leaving)) expect(sets.isMoving).toBe(sets.old.includes(leavingNode));
      }),
      { numRuns: 40 },
    );
  });

  test('has `old` and `new` sets equal to those of the previous and next stable layouts (I3)', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(9), { minLength: 1, maxLength: 8 }), (steps) => {
        let layout = createInitialLayout({
          clusterId: toSortableNodeId('c') as unknown as Layout['clusterId'],
          keyBits: 8,
          replicas: 3,
          tokensPerNode: 2,
          candidatesPerToken: 1,
          members: [buildJoiningNode('n0:1')],
        });
        for (const step of steps) {
          const id = toHashedNodeId(`n${step}:1`);
          const isMember = layout.members.some((m) => m.nodeId === id);
          if (isMember && layout.members.length === 1) continue;
          const moving = decideNext(
            layout,
            isMember ? { leaves: new Set([id]) } : { joins: [buildJoiningNode(`n${step}:1`)] },
          );
          const stable = decideNext(moving, {});
          expect([moving.epoch, stable.epoch]).toEqual([layout.epoch + 1, layout.epoch + 2]);
          for (let at = 0; at < RING_SIZE; at++) {
            expect(findReplicaSets(moving, position(at)).old).toEqual(findReplicaSets(layout, position(at)).old);
            expect(findReplicaSets(moving, position(at)).new).toEqual(findReplicaSets(stable, position(at)).old);
            expect(findReplicaSets(stable, position(at)).old).toHaveLength(Math.min(3, stable.members.length));
          }
          expect(computePointers(stable, stable.members[0]?.nodeId as NodeId, NO_NODE_IDS)).not.toBeNull();
          layout = stable;
        }
      }),
      { numRuns: 40 },
    );
  });
});
