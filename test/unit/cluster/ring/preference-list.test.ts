import { describe, expect, test } from '@jest/globals';
import { buildPreferenceList } from '../../../../src/cluster/ring/preference-list.ts';
import { buildTokenRing } from '../../../../src/cluster/ring/token-ring.ts';
import { buildMember, toSortableNodeId, position } from './ring-fixture.ts';

const list = (members: Parameters<typeof buildTokenRing>[0], at: number, count: number): string[] =>
  buildPreferenceList(buildTokenRing(members), position(at), count).map((id) =>
    String.fromCharCode(parseInt(id.slice(0, 2), 16)),
  );

describe('preference list', () => {
  const unzoned = [buildMember('a', [10]), buildMember('b', [20]), buildMember('c', [30]), buildMember('d', [40])];

  test('is the next distinct nodes clockwise, wrapping around 0', () => {
    expect(list(unzoned, 15, 3)).toEqual(['b', 'c', 'd']);
    expect(list(unzoned, 35, 3)).toEqual(['d', 'a', 'b']);
    expect(list(unzoned, 200, 2)).toEqual(['a', 'b']);
  });

  test('assigns a position equal to a token to that token', () => {
    expect(list(unzoned, 20, 1)).toEqual(['b']);
    expect(list(unzoned, 21, 1)).toEqual(['c']);
  });

  test('counts a node with many tokens once', () => {
    expect(list([buildMember('a', [10, 20, 30]), buildMember('b', [40, 50]), buildMember('c', [60])], 5, 3)).toEqual([
      'a',
      'b',
      'c',
    ]);
  });

  test('is limited to the number of nodes', () => {
    expect(list([buildMember('a', [10, 30]), buildMember('b', [20])], 15, 3)).toEqual(['b', 'a']);
    expect(list([buildMember('a', [10])], 15, 3)).toEqual(['a']);
    expect(list([], 15, 3)).toEqual([]);
  });

  test('orders nodes at the same position by node ID', () => {
    const colliding = [buildMember('b', [20]), buildMember('a', [20]), buildMember('c', [30])];
    expect(list(colliding, 20, 3)).toEqual(['a', 'b', 'c']);
    expect(list([...colliding].reverse(), 20, 3)).toEqual(['a', 'b', 'c']);
  });

  const zoned = [
    buildMember('a', [10], 'x'),
    buildMember('b', [20], 'x'),
    buildMember('c', [30], 'y'),
    buildMember('d', [40], 'y'),
    buildMember('e', [50], 'z'),
  ];

  test('prefers nodes in unused zones', () => {
    expect(list(zoned, 5, 3)).toEqual(['a', 'c', 'e']);
    expect(list(zoned, 15, 3)).toEqual(['b', 'c', 'e']);
    expect(list(zoned, 45, 2)).toEqual(['e', 'a']);
  });

  test('appends skipped nodes in ring order once every zone is used', () => {
    expect(list(zoned, 5, 4)).toEqual(['a', 'c', 'e', 'b']);
    expect(list(zoned, 5, 5)).toEqual(['a', 'c', 'e', 'b', 'd']);
    expect(list(zoned.slice(0, 3), 5, 3)).toEqual(['a', 'c', 'b']);
  });

  test('returns node IDs', () => {
    expect(buildPreferenceList(buildTokenRing(unzoned), position(0), 1)).toEqual([toSortableNodeId('a')]);
  });
});
