/** Counts the steps of computations that run for every ping, listing or anti-entropy pass. */
import { expect, jest, test } from '@jest/globals';
import { computeNeighbors } from '../../../../src/cluster/ring/neighbors.ts';
import { getAllReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { findReplicaPeers, findSharedRanges } from '../../../../src/cluster/ring/replicated-ranges.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { RingQuorum } from '../../../../src/kv/replication/ring-quorum.ts';
import { buildRepairReport } from '../../../../src/node/status/health/repair-report.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from './ring-fixture.ts';

const nodes = Array.from({ length: 60 }, (_, i) => buildJoiningNode(`node:${i + 1}`));
const layout = buildInitialLayout(nodes, { keyBits: 48 });
const self = toHashedNodeId('node:1');

test('finding the neighbors visits only the neighbors', () => {
  const unreachable = new Set<NodeId>();
  const has = jest.spyOn(unreachable, 'has');
  computeNeighbors(layout, self, unreachable);
  expect(has.mock.calls.length).toBeLessThan(10);
});

test('a listing checks each range about once, however many replies it needs', () => {
  const ranges = getAllReplicaSets(layout);
  const responders = new Set<NodeId>();
  const has = jest.spyOn(responders, 'has');
  const quorum = new RingQuorum(ranges, ALL_RULES);
  const hasQuorum = quorum.watch(responders);
  // In this order, the first range without a quorum moves along the whole ring.
  for (const nodeId of new Set(ranges.flatMap(({ all }) => all))) {
    responders.add(nodeId);
    expect(hasQuorum()).toBe(quorum.countRangesWithoutQuorum(new Set(responders)) === 0);
  }
  expect(has.mock.calls.length).toBeLessThan(4 * (ranges.length + nodes.length));
});

test('the anti-entropy peers are found in one pass over the ranges', () => {
  const others = layout.members.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== self);
  const expected = others.filter((nodeId) => findSharedRanges(layout, self, nodeId).length > 0);
  const includes = jest.spyOn(getAllReplicaSets(layout)[0]?.all ?? [], 'includes');
  expect(findReplicaPeers(layout, self)).toEqual(expected);
  expect(includes.mock.calls.length).toBeLessThan(3);
  includes.mockRestore();
});

test('the repair report, which a node builds every second, visits no range while all members are up', () => {
  const includes = jest.spyOn(getAllReplicaSets(layout)[0]?.all ?? [], 'includes');
  const hints = { count: 0, oldestAt: null, nodes: () => [], countForNode: () => 0 };
  const idle = { hints, keys: { pendingCount: 0, oldestAgeMs: null }, peersLeft: 0, bytesPerSecond: 0, nowMs: 0 };
  buildRepairReport({ ...idle, layout, self, isUp: () => true, countObjects: () => 0 });
  expect(includes).not.toHaveBeenCalled();
  includes.mockRestore();
});
