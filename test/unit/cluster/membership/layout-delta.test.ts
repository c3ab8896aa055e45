import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { applyLayoutDelta, computeLayoutDelta } from '../../../../src/cluster/membership/layout-delta.ts';
import type { LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { MEMBERSHIP_TIMES } from '../../../../src/cluster/membership/membership-options.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout, LayoutDelta, LayoutMember } from '../../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { encodeLayouts } from '../../../../src/rpc/protocol/message-fields.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, steadyState } from '../ring/ring-fixture.ts';

const NEW_NODE = buildJoiningNode('new:1');

function buildCluster(size: number): Layout {
  const nodes = Array.from({ length: size }, (_, i) => buildJoiningNode(`node:${i + 1}`));
  return buildInitialLayout(nodes, { keyBits: 48 });
}

function plan(layout: Layout, change: Partial<LayoutPlanInput>): Layout {
  const live = new Set([...layout.members, NEW_NODE].map(({ nodeId }) => nodeId));
  return assertDefined(planNextLayout(layout, steadyState(layout, { live, ...change }), MEMBERSHIP_TIMES), 'a layout');
}

function complete(moving: Layout): Layout {
  const ends = new Set(moving.ranges.map(({ end }) => end));
  return plan(moving, { caughtUp: new Map(moving.members.map(({ nodeId }) => [nodeId, ends])) });
}

function computeDelta(base: Layout, next: Layout): LayoutDelta {
  return assertDefined(computeLayoutDelta(base, next), 'a delta');
}

const base = buildCluster(24);
const joining = plan(base, { joins: [NEW_NODE] });
const leaving = plan(base, { leaves: new Set(base.members.slice(0, 1).map(({ nodeId }) => nodeId)) });

test.each([
  ['the start of a join', base, joining],
  ['the end of a join', joining, complete(joining)],
  ['the start of a leave', base, leaving],
  ['the end of a leave', leaving, complete(leaving)],
])('a delta reproduces %s', (_, before, after) => {
  expect(applyLayoutDelta(before, computeDelta(before, after))).toEqual(after);
});

test('the delta of a join does not grow with the cluster', () => {
  const large = buildCluster(72);
  const measure = (delta: LayoutDelta): number => JSON.stringify(delta).length;
  const largeDelta = computeDelta(large, plan(large, { joins: [NEW_NODE] }));
  expect(measure(largeDelta) / measure(computeDelta(base, joining))).toBeLessThan(1.5);
});

test.each([
  ['a later layout', joining],
  ['another epoch', { ...base, epoch: 7 }],
  ['other members', buildCluster(23)],
  ['another history', { ...base, recoveries: [{ epoch: 1, fromEpoch: 0, atMs: 0, by: 'node:1', lost: [] }] }],
])('a delta does not apply to %s', (_, other) => {
  expect(applyLayoutDelta(other, computeDelta(base, joining))).toBeNull();
});

test.each<[string, Partial<LayoutMember>]>([
  ['no token', { tokens: [] }],
  ['no weight', { weight: 0 }],
  ['a token outside the ring', { tokens: [(2 ** base.keyBits) as Position] }],
])('a delta with a matching hash does not apply if a member has %s', (_, change) => {
  const members = joining.members.map((member) => ({ ...member, ...change }));
  const sha256 = hash('sha256', encodeLayouts({ ...joining, members }), 'hex');
  const delta = { ...computeDelta(base, joining), sha256, members: { changed: members, removed: [] } };
  expect(applyLayoutDelta(base, delta)).toBeNull();
});

test('a delta with a matching hash does not apply if a range ends outside the ring', () => {
  const range = { ...assertDefined(joining.ranges[0], 'a range'), end: (2 ** base.keyBits) as Position };
  const sha256 = hash('sha256', encodeLayouts({ ...joining, ranges: [...joining.ranges, range] }), 'hex');
  const delta = computeDelta(base, joining);
  const ranges = { ...delta.ranges, changed: [...delta.ranges.changed, range] };
  expect(applyLayoutDelta(base, { ...delta, sha256, ranges })).toBeNull();
});

test('applying a delta allocates only the ranges that it changes', () => {
  const delta = computeDelta(base, joining);
  const allocated = new Set(applyLayoutDelta(base, delta)?.ranges).difference(new Set(base.ranges));
  expect(allocated.size).toBe(delta.ranges.changed.length);
});

test('there is no delta for a new replication factor, or if most ranges change', () => {
  expect(computeLayoutDelta(base, { ...base, epoch: 2, replicas: 5 })).toBeNull();
  expect(computeLayoutDelta(base, { ...buildCluster(3), epoch: 2 })).toBeNull();
});
