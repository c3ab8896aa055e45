import { describe, expect, test } from '@jest/globals';
import { computeNeighbors, findSuccessor } from '../../../../src/cluster/ring/neighbors.ts';
import { buildStableLayout, buildMember, NO_NODE_IDS, toSortableNodeId, position } from './ring-fixture.ts';

const joinHostNames = (members: readonly { readonly name: string }[]): string =>
  members.map((m) => m.name.replace(':7000', '')).join(' ');

describe('ring neighbors', () => {
  const ring = buildStableLayout([
    buildMember('a', [50, 1]),
    buildMember('b', [100, 2]),
    buildMember('c', [150]),
    buildMember('d', [200]),
    buildMember('e', [10]),
    buildMember('f', [250]),
  ]);

  test('are ordered clockwise by their first token and include at most four successors', () => {
    const result = computeNeighbors(ring, toSortableNodeId('c'), NO_NODE_IDS);
    expect(result?.predecessor.name).toBe('b:7000');
    expect(result?.successor.name).toBe('d:7000');
    expect(joinHostNames(result?.successors ?? [])).toBe('d f e a');
  });

  test('wrap around the end of the ring', () => {
    const result = computeNeighbors(ring, toSortableNodeId('e'), NO_NODE_IDS);
    expect(result?.predecessor.name).toBe('f:7000');
    expect(result?.successor.name).toBe('a:7000');
  });

  test('skip nodes that are down', () => {
    const result = computeNeighbors(
      ring,
      toSortableNodeId('c'),
      new Set([toSortableNodeId('b'), toSortableNodeId('d')]),
    );
    expect(result?.predecessor.name).toBe('a:7000');
    expect(joinHostNames(result?.successors ?? [])).toBe('f e a');
  });

  test('a node that is alone is its own successor and predecessor', () => {
    const singleNodeResult = computeNeighbors(
      buildStableLayout([buildMember('a', [7])]),
      toSortableNodeId('a'),
      NO_NODE_IDS,
    );
    const soleSurvivorResult = computeNeighbors(
      ring,
      toSortableNodeId('a'),
      new Set(ring.members.map((m) => m.nodeId).filter((id) => id !== toSortableNodeId('a'))),
    );
    for (const result of [singleNodeResult, soleSurvivorResult]) {
      expect(result?.predecessor.name).toBe('a:7000');
      expect(joinHostNames(result?.successors ?? [])).toBe('a');
    }
  });

  test('include a joining node and exclude a leaving node before rebalancing finishes', () => {
    const rebalancingLayout = buildStableLayout([
      buildMember('a', [50]),
      { ...buildMember('b', [100]), state: 'joining' },
      { ...buildMember('c', [150]), state: 'leaving' },
      buildMember('d', [200]),
    ]);
    expect(
      joinHostNames(computeNeighbors(rebalancingLayout, toSortableNodeId('a'), NO_NODE_IDS)?.successors ?? []),
    ).toBe('b d');
    expect(computeNeighbors(rebalancingLayout, toSortableNodeId('c'), NO_NODE_IDS)?.successor.name).toBe('d:7000');
    expect(computeNeighbors(rebalancingLayout, toSortableNodeId('c'), NO_NODE_IDS)?.predecessor.name).toBe('b:7000');
  });

  test('are ordered by node ID if their tokens are equal', () => {
    const collidingLayout = buildStableLayout([buildMember('a', [50]), buildMember('b', [50]), buildMember('c', [50])]);
    expect(computeNeighbors(collidingLayout, toSortableNodeId('a'), NO_NODE_IDS)?.successor.name).toBe('b:7000');
    expect(computeNeighbors(collidingLayout, toSortableNodeId('c'), NO_NODE_IDS)?.successor.name).toBe('a:7000');
    expect(computeNeighbors(collidingLayout, toSortableNodeId('b'), NO_NODE_IDS)?.predecessor.name).toBe('a:7000');
  });

  test('are null for a non-member', () => {
    expect(computeNeighbors(ring, toSortableNodeId('x'), NO_NODE_IDS)).toBeNull();
  });

  test('findSuccessor returns the first node at or after a position', () => {
    expect(findSuccessor(ring, position(100), NO_NODE_IDS)?.name).toBe('b:7000');
    expect(findSuccessor(ring, position(101), NO_NODE_IDS)?.name).toBe('c:7000');
    expect(findSuccessor(ring, position(251), NO_NODE_IDS)?.name).toBe('e:7000');
    expect(findSuccessor(ring, position(251), new Set([toSortableNodeId('e')]))?.name).toBe('a:7000');
    expect(findSuccessor(ring, position(0), new Set(ring.members.map((m) => m.nodeId)))).toBeNull();
  });
});
