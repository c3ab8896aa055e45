import { expect, test } from '@jest/globals';
import { findReplicaSets, getAllReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { alignPosition, getRingSize, type Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { GroupDigests } from '../../../../src/kv/replication/replica-groups.ts';
import { buildMember, buildStableLayout } from '../../cluster/ring/ring-fixture.ts';

test.each([1, 3, 4])('with %i replicas, a digest goes to the group with the replicas of its position', (replicas) => {
  const members = Array.from('abcd', (name, i) => buildMember(name, [30 * i + 1, 30 * i + 2, 240 - 20 * i]));
  const layout = buildStableLayout(members, { replicas });
  for (let position = 0; position < getRingSize(layout.keyBits); position++) {
    const { all } = findReplicaSets(layout, position as Position);
    const digests = new GroupDigests(layout);
    digests.add(alignPosition(position, layout.keyBits), -1, 2);
    const group = getAllReplicaSets(layout).findIndex((sets) => sets.all.every((id) => all.includes(id)));
    expect(digests.list(all[0] as NodeId)).toEqual([{ group, high: 2 ** 32 - 1, low: 2 }]);
  }
});
