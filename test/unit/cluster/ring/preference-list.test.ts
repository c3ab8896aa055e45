import { describe, expect, test } from '@jest/globals';
import { buildPreferenceList } from '../../../../src/cluster/ring/preference-list.ts';
import { buildTokenRing } from '../../../../src/cluster/ring/token-ring.ts';
import { buildMember, toSortableNodeId, position } from './ring-fixture.ts';

const getPreferenceList = (
  members: Parameters<typeof buildTokenRing>[0],
  ringPosition: number,
  count: number,
): string[] =>
  buildPreferenceList(buildTokenRing(members), position(ringPosition), count).map((id) =>
    String.fromCharCode(parseInt(id.slice(0, 2), 16)),
  );

describe('preference list', () => {
  const membersWithoutZones = [
    buildMember('a', [10]),
    buildMember('b', [20]),
    buildMember('c', [30]),
    buildMember('d', [40]),
  ];

  test('contains the next distinct nodes clockwise, wrapping around 0', () => {
    expect(getPreferenceList(membersWithoutZones, 15, 3)).toEqual(['b', 'c', 'd']);
    expect(getPreferenceList(membersWithoutZones, 35, 3)).toEqual(['d', 'a', 'b']);
    expect(getPreferenceList(membersWithoutZones, 200, 2)).toEqual(['a', 'b']);
  });

  test("starts at the token's owner if the position equals a token", () => {
    expect(getPreferenceList(membersWithoutZones, 20, 1)).toEqual(['b']);
    expect(getPreferenceList(membersWithoutZones, 21, 1)).toEqual(['c']);
  });

  test('counts a node with many tokens once', () => {
    expect(
      getPreferenceList([buildMember('a', [10, 20, 30]), buildMember('b', [40, 50]), buildMember('c', [60])], 5, 3),
    ).toEqual(['a', 'b', 'c']);
  });

  test('is limited to the number of nodes', () => {
    expect(getPreferenceList([buildMember('a', [10, 30]), buildMember('b', [20])], 15, 3)).toEqual(['b', 'a']);
    expect(getPreferenceList([buildMember('a', [10])], 15, 3)).toEqual(['a']);
    expect(getPreferenceList([], 15, 3)).toEqual([]);
  });

  test('orders nodes at the same position by node ID', () => {
    const collidingMembers = [buildMember('b', [20]), buildMember('a', [20]), buildMember('c', [30])];
    expect(getPreferenceList(collidingMembers, 20, 3)).toEqual(['a', 'b', 'c']);
    expect(getPreferenceList([...collidingMembers].reverse(), 20, 3)).toEqual(['a', 'b', 'c']);
  });

  const membersWithZones = [
    buildMember('a', [10], 'x'),
    buildMember('b', [20], 'x'),
    buildMember('c', [30], 'y'),
    buildMember('d', [40], 'y'),
    buildMember('e', [50], 'z'),
  ];

  test('prefers nodes in unused zones', () => {
    expect(getPreferenceList(membersWithZones, 5, 3)).toEqual(['a', 'c', 'e']);
    expect(getPreferenceList(membersWithZones, 15, 3)).toEqual(['b', 'c', 'e']);
    expect(getPreferenceList(membersWithZones, 45, 2)).toEqual(['e', 'a']);
  });

  test('returns to skipped nodes once every zone is used', () => {
    expect(getPreferenceList(membersWithZones, 5, 4)).toEqual(['a', 'c', 'e', 'b']);
    expect(getPreferenceList(membersWithZones, 5, 5)).toEqual(['a', 'c', 'e', 'b', 'd']);
    expect(getPreferenceList(membersWithZones.slice(0, 3), 5, 3)).toEqual(['a', 'c', 'b']);
  });

  test('returns node IDs', () => {
    expect(buildPreferenceList(buildTokenRing(membersWithoutZones), position(0), 1)).toEqual([toSortableNodeId('a')]);
  });
});
