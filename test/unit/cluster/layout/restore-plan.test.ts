import { expect, test } from '@jest/globals';
import { EMPTY_UPDATE } from '../../../../src/cluster/layout/layout-update.ts';
import { buildRestoreLayout, findProposer, planRestore } from '../../../../src/cluster/layout/restore-plan.ts';
import { getAllReplicaSets, findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { applyUpdate } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode } from '../ring/ring-fixture.ts';

test('a restore keeps the addresses of lost members only if it runs at the previous addresses', () => {
  const newest: Layout = {
    ...buildInitialLayout(['a:1', 'b:1', 'c:1'].map((name) => buildJoiningNode(name))),
    recoveries: [{ epoch: 1, fromEpoch: 0, atMs: 5, by: 'a:1', lost: ['earlier:1'] }],
  };
  const skipped = newest.members.slice(2);
  const listLost = (prefix: string): readonly string[] => {
    const members = newest.members.slice(0, 2).map((member) => ({ ...member, advertise: prefix + member.advertise }));
    const plan = { kind: 'ready', newest, members, skipped, firstSnapshotMs: 9, hasDifferentLayouts: false } as const;
    return buildRestoreLayout(plan, 'id', 100).recoveries.flatMap(({ lost }) => lost);
  };
  expect(listLost('')).toEqual(['earlier:1', skipped[0]?.advertise]);
  expect(listLost('new-')).toEqual([]);
});

test('a restore before the end of a rebalance keeps a replica of each range that has its records', () => {
  const nodes = ['a:1', 'b:1', 'c:1'].map((name) => buildJoiningNode(name));
  const weights = nodes.map(({ nodeId }, i) => ({ nodeId, weight: 1 + 2 * i }));
  const layout = buildInitialLayout(nodes, { replicas: 1 });
  const newest = assertDefined(applyUpdate(layout, { ...EMPTY_UPDATE, weights }), 'an update');
  const { members } = newest;
  const plan = { kind: 'ready', newest, members, skipped: [], firstSnapshotMs: 9, hasDifferentLayouts: false } as const;
  const restored = buildRestoreLayout(plan, 'id', 100);
  for (const { end, old } of getAllReplicaSets(restored)) expect(old).toContain(findReplicaSets(newest, end).old[0]);
  expect(restored.ranges.every(({ replicaStartEpochs }) => replicaStartEpochs.size === 0)).toBe(true);
});

test('a snapshot is outdated only if the quorums of a newer layout are present and have their records', () => {
  const older = buildInitialLayout(['a:1', 'b:1', 'c:1'].map((name) => buildJoiningNode(name)));
  const newer = { ...older, epoch: older.epoch + 1 };
  const decide = (...layouts: readonly Layout[]): string => {
    const snapshots = older.members.map(({ nodeId, advertise }, i) => {
      return { nodeId, advertise, layout: layouts[i] ?? older, lastWriteMs: 1, without: [] };
    });
    return planRestore(assertDefined(snapshots[0], 'self'), new Map(snapshots.map((s) => [s.nodeId, s]))).kind;
  };
  const record = { epoch: newer.epoch, fromEpoch: older.epoch, atMs: 1, by: 'restore interrupted', lost: [] };
  const unmerged = { ...newer, recoveries: [record] };
  expect([decide(newer, newer), decide(newer), decide(unmerged, unmerged)]).toEqual(['outdated', 'ready', 'ready']);
});

test('a node that the newest layout omits does not build the restore layout', () => {
  const { members, ...layout } = buildInitialLayout(['a:1', 'b:1', 'c:1'].map((name) => buildJoiningNode(name)));
  const newest = { ...layout, members: members.slice(1) };
  const plan = { kind: 'ready', newest, members, skipped: [], firstSnapshotMs: 9, hasDifferentLayouts: true } as const;
  expect(findProposer(plan)).toBe(members[1]);
});
