/** A rebalance must not end while the replicas that have caught up are lost with one host (C1). */
import { expect, test } from '@jest/globals';
import { getRebalanceProgress } from '../../../../src/cluster/layout/next-layout.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { createSingleRangeLayout } from '../../../support/replica-cluster.ts';
import { position } from '../ring/ring-fixture.ts';

/** A node's ID begins with its host. */
const toIds = (text: string): NodeId[] => text.split(' ').filter(Boolean) as NodeId[];

const COPIES = { old: 'a1 a2 b1', new: 'a1 a2 b2', behind: 'b2', down: '', full: '', lost: '', isCoded: false };
const SHARDS = { ...COPIES, old: 'a1 a3 b1 b2 c1 c2', new: 'a1 a2 b1 b2 c1 c2', behind: 'c2', isCoded: true };

function buildLayout(range: typeof COPIES): Layout {
  const [before, after] = [toIds(range.old), toIds(range.new)];
  const layout = createSingleRangeLayout(2, [...new Set([...before, ...after])], before, after);
  const slots = new Map([before, after].flatMap((set) => set.map((id, slot) => [id, slot] as const)));
  return {
    ...layout,
    replicas: after.length,
    members: layout.members.map((member) => ({
      ...member,
      machine: member.nodeId.charAt(0),
      state: member.nodeId === range.lost ? 'lost' : 'member',
    })),
    ...(range.isCoded && {
      code: { dataShards: 4, parityShards: 2 },
      ranges: layout.ranges.map((each) => ({ ...each, slots })),
    }),
  };
}

test.each([
  ['waits for the only copy on another host', COPIES, 'waiting'],
  ['waits for that copy if the host with the others is down', { ...COPIES, down: 'a1 a2' }, 'waiting'],
  ['does not wait for a second copy on one host', { ...COPIES, behind: 'a2' }, 'quorum'],
  ['waits for k shards outside each host', SHARDS, 'waiting'],
  ['waits for them if a host that has caught up is down', { ...SHARDS, down: 'b1 b2' }, 'waiting'],
  ['does not wait for a host that is down', { ...COPIES, down: 'b1 b2' }, 'complete'],
  ['does not wait for a replica that is down', { ...SHARDS, down: 'c2' }, 'complete'],
  ['does not wait for a replica that is full', { ...SHARDS, full: 'c2' }, 'quorum'],
  ['does not wait if no data is given up', { ...SHARDS, lost: 'a3' }, 'quorum'],
])('a rebalance %s', (_, range, progress) => {
  const down = toIds(`${range.down} ${range.lost}`);
  const input = {
    live: new Set(toIds(`${range.old} ${range.new}`).filter((id) => !down.includes(id))),
    caughtUp: new Map(toIds(range.new).map((id) => [id, new Set(id === range.behind ? [] : [position(0)])])),
    full: new Set(toIds(range.full)),
  };
  expect(getRebalanceProgress(buildLayout(range), input)).toBe(progress);
});
