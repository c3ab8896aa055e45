/** Hosts with several drives, whose layouts take many slices to plan. */
import { expect, test } from '@jest/globals';
import { EMPTY_UPDATE } from '../../../../src/cluster/layout/layout-update.ts';
import { isSettled } from '../../../../src/cluster/layout/next-layout.ts';
import { sumShares } from '../../../../src/cluster/ring/shares.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, expectWithin, OPTIONS } from './membership-fixture.ts';

const RING = { keyBits: 48, replicas: 8, tokensPerNode: 16, candidatesPerToken: 8 };
const listDrives = (host: string): string[] => [1, 2, 3].map((port) => `${host}:${port}`);

function getFullest(layout: Layout): number {
  return (Math.max(...sumShares(layout, 'new').values()) * layout.members.length) / layout.replicas;
}

test('a coded cluster starts balanced, and stays so when the drives of a host join in one rebalance', () => {
  const ring = { ...RING, code: { dataShards: 6, parityShards: 2 } };
  const cluster = new MembershipCluster(1, { ...OPTIONS, ring });
  const names = ['a', 'b', 'c'].flatMap(listDrives);
  const getLayout = (): Layout => assertDefined(cluster.node('a:1').disk.layout, 'a layout');
  const start = (name: string, initialNames: readonly string[]): void => {
    cluster.node(name).machineLabel = name.slice(0, 1);
    cluster.start(name, buildJoinEvent(names, { initialNames }));
  };
  for (const name of names) start(name, names);
  expectWithin(cluster, 10_000, () => names.every((name) => cluster.node(name).outcome.joined));
  expect(getFullest(getLayout())).toBeLessThan(1.08);

  for (const name of listDrives('d')) {
    start(name, []);
    cluster.run(cluster.nowMs + 1_000);
  }
  expectWithin(cluster, 20_000, () => getLayout().members.length === 12 && isSettled(getLayout()));
  expect(getFullest(getLayout())).toBeLessThan(1.08);
  expect(getLayout().epoch).toBe(3);
});

test('a member that is not a voter can request a rebalance', () => {
  const cluster = new MembershipCluster(1, { ...OPTIONS, ring: { ...RING, replicas: 3, tokensPerNode: 1 } });
  const names = ['a', 'b'].flatMap(listDrives);
  for (const name of names) cluster.start(name, buildJoinEvent(names, { initialNames: names }));
  expectWithin(cluster, 10_000, () => names.every((name) => cluster.node(name).outcome.joined));
  const getLayout = (): Layout => assertDefined(cluster.node('a:1').disk.layout, 'a layout');
  const { members, voters, epoch } = getLayout();
  expect(getFullest(getLayout())).toBeGreaterThan(1.1);

  const { name } = assertDefined(
    members.find(({ nodeId }) => !voters.includes(nodeId)),
    'a non-voter',
  );
  cluster.dispatch(name, { kind: 'update', epoch, update: { ...EMPTY_UPDATE, rebalances: true } });
  expectWithin(cluster, 10_000, () => getLayout().epoch > epoch && isSettled(getLayout()));
  expect(getFullest(getLayout())).toBeLessThan(1.08);
});
