import { describe, expect, test } from '@jest/globals';
import { pointers, successorAt } from '../../../../src/cluster/ring/pointers.ts';
import { layoutOf, memberAt, nobody, nodeIdOf, position } from './ring-fixture.ts';

const labels = (members: readonly { readonly name: string }[]): string =>
  members.map((m) => m.name.replace(':7000', '')).join(' ');

describe('pointers', () => {
  const ring = layoutOf([
    memberAt('a', [50, 1]),
    memberAt('b', [100, 2]),
    memberAt('c', [150]),
    memberAt('d', [200]),
    memberAt('e', [10]),
    memberAt('f', [250]),
  ]);

  test('follow token 0 clockwise and stop at four successors', () => {
    const result = pointers(ring, nodeIdOf('c'), nobody);
    expect(result?.predecessor.name).toBe('b:7000');
    expect(result?.successor.name).toBe('d:7000');
    expect(labels(result?.successors ?? [])).toBe('d f e a');
  });

  test('wrap around 0', () => {
    const result = pointers(ring, nodeIdOf('e'), nobody);
    expect(result?.predecessor.name).toBe('f:7000');
    expect(result?.successor.name).toBe('a:7000');
  });

  test('skip nodes that are down', () => {
    const result = pointers(ring, nodeIdOf('c'), new Set([nodeIdOf('b'), nodeIdOf('d')]));
    expect(result?.predecessor.name).toBe('a:7000');
    expect(labels(result?.successors ?? [])).toBe('f e a');
  });

  test('a node that is alone is its own successor and predecessor', () => {
    const alone = pointers(layoutOf([memberAt('a', [7])]), nodeIdOf('a'), nobody);
    const last = pointers(
      ring,
      nodeIdOf('a'),
      new Set(ring.members.map((m) => m.nodeId).filter((id) => id !== nodeIdOf('a'))),
    );
    for (const result of [alone, last]) {
      expect(result?.predecessor.name).toBe('a:7000');
      expect(labels(result?.successors ?? [])).toBe('a');
    }
  });

  test('reflect a decided join or leave before the data has moved', () => {
    const moving = layoutOf([
      memberAt('a', [50]),
      { ...memberAt('b', [100]), state: 'joining' },
      { ...memberAt('c', [150]), state: 'leaving' },
      memberAt('d', [200]),
    ]);
    expect(labels(pointers(moving, nodeIdOf('a'), nobody)?.successors ?? [])).toBe('b d');
    expect(pointers(moving, nodeIdOf('c'), nobody)?.successor.name).toBe('d:7000');
    expect(pointers(moving, nodeIdOf('c'), nobody)?.predecessor.name).toBe('b:7000');
  });

  test('order nodes at the same position by node ID', () => {
    const colliding = layoutOf([memberAt('a', [50]), memberAt('b', [50]), memberAt('c', [50])]);
    expect(pointers(colliding, nodeIdOf('a'), nobody)?.successor.name).toBe('b:7000');
    expect(pointers(colliding, nodeIdOf('c'), nobody)?.successor.name).toBe('a:7000');
    expect(pointers(colliding, nodeIdOf('b'), nobody)?.predecessor.name).toBe('a:7000');
  });

  test('are null for a non-member', () => {
    expect(pointers(ring, nodeIdOf('x'), nobody)).toBeNull();
  });

  test('successorAt is the first node at or after a position', () => {
    expect(successorAt(ring, position(100), nobody)?.name).toBe('b:7000');
    expect(successorAt(ring, position(101), nobody)?.name).toBe('c:7000');
    expect(successorAt(ring, position(251), nobody)?.name).toBe('e:7000');
    expect(successorAt(ring, position(251), new Set([nodeIdOf('e')]))?.name).toBe('a:7000');
    expect(successorAt(ring, position(0), new Set(ring.members.map((m) => m.nodeId)))).toBeNull();
  });
});
