/** Removals that are not forced never leave fewer members than the replication factor (L14). */
import { expect, test } from '@jest/globals';
import { EMPTY_UPDATE } from '../../../../src/cluster/layout/layout-update.ts';
import type { LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, steadyState, toHashedNodeId } from '../ring/ring-fixture.ts';
import { expectWithin, OPTIONS, startNodes } from './membership-fixture.ts';

const toName = (index: number): string => `localhost:${7400 + index}`;
const listNames = (size: number): string[] => Array.from({ length: size }, (_, i) => toName(i));
const toIds = (...indexes: readonly number[]) => new Set(indexes.map((index) => toHashedNodeId(toName(index))));

test.each<[string, number, Partial<LayoutPlanInput>, number]>([
  ['two checked leaves', 6, { checkedLeaves: toIds(0, 1) }, 1],
  ['a checked leave at the minimum', 3, { checkedLeaves: toIds(0) }, 0],
  ['a checked leave and a forced leave', 4, { checkedLeaves: toIds(0), leaves: toIds(1) }, 1],
  ['a checked leave and an automatic removal', 4, { checkedLeaves: toIds(0), removals: toIds(1) }, 1],
  ['a forced leave and an automatic removal', 4, { leaves: toIds(0), removals: toIds(1) }, 1],
  ['two forced leaves', 4, { leaves: toIds(0, 1) }, 2],
])('plans %s among %i members', (_, size, changes, departing) => {
  const layout = buildInitialLayout(listNames(size).map((name) => buildJoiningNode(name)));
  const next = planNextLayout(layout, steadyState(layout, changes), { abortAfterMs: 10_000, catchUpWaitMs: 0 });
  expect((next ?? layout).members.filter(({ state }) => state !== 'member')).toHaveLength(departing);
});

function startCluster(size: number, seed = 1) {
  const cluster = new MembershipCluster(seed, OPTIONS);
  startNodes(cluster, listNames(size));
  cluster.run(cluster.nowMs + 5_000);
  const getLayout = (): Layout => assertDefined(cluster.node(toName(0)).disk.layout, 'a layout');
  const remove = (via: number, member: number, checkedEpoch = getLayout().epoch): void => {
    cluster.dispatch(toName(via), { kind: 'remove', nodeId: cluster.node(toName(member)).disk.nodeId, checkedEpoch });
  };
  return { cluster, getLayout, remove };
}

test.each([0, 1, 2, 3])('of a removal and a replication factor change through node %i, only one applies', (via) => {
  const { cluster, getLayout, remove } = startCluster(5, via + 1);
  const { epoch } = getLayout();
  cluster.dispatch(toName(via), { kind: 'update', epoch, update: { ...EMPTY_UPDATE, replicas: 5 } });
  remove(1, 4, epoch);
  cluster.run(cluster.nowMs + 5_000);
  expect([
    [4, 3],
    [5, 5],
  ]).toContainEqual([getLayout().members.length, getLayout().replicas]);
});

test('a removal applies only to the layout in which it was checked', () => {
  const { cluster, getLayout, remove } = startCluster(6);
  const { epoch } = getLayout();
  remove(0, 4);
  remove(1, 5);
  cluster.run(cluster.nowMs + 5_000);
  expect(getLayout().members).toHaveLength(5);
  remove(0, 3, epoch);
  cluster.run(cluster.nowMs + 5_000);
  expect(getLayout().members).toHaveLength(5);
});

test('a member whose removal was aborted stays if another member has left since', () => {
  const { cluster, getLayout, remove } = startCluster(4);
  const before = getLayout();
  const removed = cluster.node(toName(3));
  remove(0, 3);
  expectWithin(cluster, 5_000, () => removed.machine?.state.kind === 'leaving');
  const moving = assertDefined(removed.disk.layout, 'a layout');
  // The layout after an abort and the removal of another member.
  const members = before.members.filter(({ name }) => name !== toName(2));
  const layout = { ...buildInitialLayout(members), clusterId: before.clusterId, epoch: moving.epoch + 3 };
  const request = { kind: 'layout-announce', layout } as const;
  const { identity: from } = cluster.node(toName(0));
  for (const index of [0, 1, 2]) cluster.crash(toName(index));
  cluster.dispatch(toName(3), { kind: 'request', id: 1_000_000, from, epoch: layout.epoch, request });
  expectWithin(cluster, 5_000, () => removed.disk.layout?.epoch === layout.epoch);
  cluster.run(cluster.nowMs + 100);
  expect(removed.machine?.state.kind).not.toBe('leaving');
});
