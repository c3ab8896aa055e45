import { expect, test } from '@jest/globals';
import { buildRestoreLayout } from '../../../../src/cluster/layout/restore-plan.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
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
