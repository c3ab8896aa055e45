import { expect, test } from '@jest/globals';
import { watchedMembers } from '../../../../src/cluster/membership/watched-members.ts';
import { layoutOf, memberAt, nobody, nodeIdOf } from '../ring/ring-fixture.ts';

const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j', 'k', 'l', 'm', 'n'];
const ring = layoutOf(names.map((name, i) => memberAt(name, [10 * (i + 1)])));
const listMonitored = (self: string, down: readonly string[]): string =>
  watchedMembers(ring, nodeIdOf(self), down.length === 0 ? nobody : new Set(down.map(nodeIdOf)), 3)
    .map(({ name }) => name.replace(':7000', ''))
    .join('');

test('a node monitors its next three successors, wrapping around the ring', () => {
  expect(listMonitored('b', [])).toBe('cde');
  expect(listMonitored('m', [])).toBe('nab');
});

test('unreachable successors are monitored but do not count toward the three', () => {
  expect(listMonitored('b', ['c', 'e'])).toBe('cdefg');
});

test('at most eight unreachable successors are monitored', () => {
  expect(listMonitored('a', names.slice(1))).toBe('bcdefghi');
});

test('a non-member monitors no nodes', () => {
  expect(watchedMembers(ring, nodeIdOf('z'), nobody, 3)).toEqual([]);
});
