import { expect, test } from '@jest/globals';
import { selectPingTargets } from '../../../../src/cluster/membership/ping-targets.ts';
import { buildStableLayout, buildMember, NO_NODE_IDS, toSortableNodeId } from '../ring/ring-fixture.ts';

const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j', 'k', 'l', 'm', 'n'];
const ring = buildStableLayout(names.map((name, i) => buildMember(name, [10 * (i + 1)])));
const listMonitored = (self: string, down: readonly string[]): string =>
  selectPingTargets(
    ring,
    toSortableNodeId(self),
    down.length === 0 ? NO_NODE_IDS : new Set(down.map(toSortableNodeId)),
    3,
  )
    .map(({ name }) => name.replace(':7000', ''))
    .join('');

test('a node monitors its next three successors, wrapping around the ring', () => {
  expect(listMonitored('b', [])).toBe('cde');
  expect(listMonitored('m', [])).toBe('nab');
});

test('unreachable successors are monitored in addition to three reachable successors', () => {
  expect(listMonitored('b', ['c', 'e'])).toBe('cdefg');
});

test('at most eight unreachable successors are monitored', () => {
  expect(listMonitored('a', names.slice(1))).toBe('bcdefghi');
});

test('a non-member monitors no nodes', () => {
  expect(selectPingTargets(ring, toSortableNodeId('z'), NO_NODE_IDS, 3)).toEqual([]);
});
