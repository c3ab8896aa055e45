/**
 * The worked examples from [Chord]. As in the paper, m is the number of identifier bits, N14 is the node at position
 * 14, and K10 is the key at position 10.
 */
import { describe, expect, test } from '@jest/globals';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import { NO_OVERLOAD } from '../../../src/cluster/ring/cluster-view.ts';
import { findOwner } from '../../../src/cluster/ring/owner.ts';
import { computeNeighbors, findSuccessor } from '../../../src/cluster/ring/neighbors.ts';
import {
  buildStableLayout,
  buildMember,
  NO_NODE_IDS,
  toSortableNodeId,
  position,
} from '../../unit/cluster/ring/ring-fixture.ts';

const buildRing = (keyBits: number, keys: readonly number[], replicas = 1): Layout =>
  buildStableLayout(
    keys.map((key) => buildMember(`N${String(key).padStart(2, '0')}`, [key])),
    { keyBits, replicas },
  );

function findOwnerName(layout: Layout, key: number, down: readonly string[] = []): string {
  const id = findOwner(
    { self: toSortableNodeId('N01'), layout, unreachable: new Set(down.map(toSortableNodeId)), overload: NO_OVERLOAD },
    position(key),
  );
  return layout.members.find((m) => m.nodeId === id)?.name.slice(0, 3) ?? 'none';
}

describe('"Consistent Hashing": circle with m = 3 and the nodes 0, 1, 3', () => {
  const ring = buildRing(3, [0, 1, 3]);

  test('identifiers 1, 2 and 6 have the successors 1, 3 and 0', () => {
    expect(findOwnerName(ring, 1)).toBe('N01');
    expect(findOwnerName(ring, 2)).toBe('N03');
    expect(findOwnerName(ring, 6)).toBe('N00');
  });

  test('a node that joins with identifier 7 takes over key 6 from node 0', () => {
    expect(findOwnerName(buildRing(3, [0, 1, 3, 7]), 6)).toBe('N07');
    expect(findOwnerName(buildRing(3, [0, 1, 3, 7]), 0)).toBe('N00');
  });
});

describe('"The Base Chord Protocol": circle with m = 6, ten nodes and five keys', () => {
  const nodes = [1, 8, 14, 21, 32, 38, 42, 48, 51, 56];
  const ring = buildRing(6, nodes);

  test('K10 is at N14, K24 and K30 at N32, K38 at N38, K54 at N56', () => {
    expect([10, 24, 30, 38, 54].map((key) => findOwnerName(ring, key))).toEqual(['N14', 'N32', 'N32', 'N38', 'N56']);
  });

  test('a node that joins with identifier 26 takes over only identifiers 22 to 26 from N32', () => {
    const afterJoin = buildRing(6, [...nodes, 26]);
    for (let key = 0; key < 64; key++)
      expect(findOwnerName(afterJoin, key)).toBe(key > 21 && key <= 26 ? 'N26' : findOwnerName(ring, key));
  });

  test('when a node leaves, its keys are reassigned to its successor', () => {
    const afterLeave = buildRing(
      6,
      nodes.filter((key) => key !== 32),
    );
    for (let key = 0; key < 64; key++)
      expect(findOwnerName(afterLeave, key)).toBe(key > 21 && key <= 32 ? 'N38' : findOwnerName(ring, key));
  });

  test('find_successor returns the node itself for its own identifier and wraps past the last node', () => {
    expect(findSuccessor(ring, position(38), NO_NODE_IDS)?.name).toBe('N38:7000');
    expect(findSuccessor(ring, position(54), NO_NODE_IDS)?.name).toBe('N56:7000');
    expect(findSuccessor(ring, position(57), NO_NODE_IDS)?.name).toBe('N01:7000');
  });

  test('"Impact of Node Joins on Lookups": each node is the predecessor of its successor', () => {
    for (const member of ring.members) {
      const next = computeNeighbors(ring, member.nodeId, NO_NODE_IDS)?.successor;
      expect(next && computeNeighbors(ring, next.nodeId, NO_NODE_IDS)?.predecessor.nodeId).toBe(member.nodeId);
    }
  });

  test('"Failure and Replication": an unresponsive successor is replaced by the next successor list entry', () => {
    const down = new Set(['N14', 'N21'].map(toSortableNodeId));
    expect(
      computeNeighbors(ring, toSortableNodeId('N08'), NO_NODE_IDS)?.successors.map((m) => m.name.slice(0, 3)),
    ).toEqual(['N14', 'N21', 'N32', 'N38']);
    expect(computeNeighbors(ring, toSortableNodeId('N08'), down)?.successor.name).toBe('N32:7000');
    expect(findOwnerName(buildRing(6, nodes, 3), 10, ['N14'])).toBe('N21');
    expect(findOwnerName(buildRing(6, nodes, 3), 10, ['N14', 'N21'])).toBe('N32');
  });
});
