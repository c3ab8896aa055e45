import { expect, test } from '@jest/globals';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { EMPTY_UPDATE, type LayoutUpdate } from '../../../../src/cluster/layout/layout-update.ts';
import { isSettled } from '../../../../src/cluster/layout/next-layout.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { expectWithin, OPTIONS, startNodes } from './membership-fixture.ts';

const FIRST = 'localhost:7400';

function startCluster(size: number) {
  const names = Array.from({ length: size }, (_, i) => `localhost:${7400 + i}`);
  const cluster = new MembershipCluster(1, OPTIONS);
  startNodes(cluster, names);
  cluster.run(cluster.nowMs + 5_000);
  const getLayout = (): Layout => assertDefined(cluster.node(FIRST).disk.layout, 'a layout');
  return {
    names,
    cluster,
    getLayout,
    update: (update: Partial<LayoutUpdate>, epoch = getLayout().epoch): void => {
      cluster.dispatch(FIRST, { kind: 'update', epoch, update: { ...EMPTY_UPDATE, ...update } });
      cluster.run(cluster.nowMs + 10_000);
    },
    restartInZone: (name: string, zone: string): void => {
      cluster.crash(name);
      cluster.node(name).zone = zone;
      cluster.start(name, null);
    },
  };
}

test('a changed zone that does not affect placement takes one layout and no rebalance', () => {
  const { cluster, getLayout, restartInZone } = startCluster(1);
  const before = getLayout();
  restartInZone(FIRST, 'a');
  cluster.run(cluster.nowMs + 10_000);
  expect(getLayout()).toMatchObject({ epoch: before.epoch + 1, ranges: before.ranges, members: [{ zone: 'a' }] });
});

test('nodes that restart in other zones are rebalanced across those zones', () => {
  const { cluster, names, getLayout, restartInZone } = startCluster(6);
  names.forEach((name, i) => restartInZone(name, `zone-${i % 3}`));
  expectWithin(cluster, 30_000, () => getLayout().members.every(({ zone }) => zone !== '') && isSettled(getLayout()));
  const { members, ranges } = getLayout();
  for (const range of ranges)
    expect(new Set(members.filter(({ nodeId }) => range.old.includes(nodeId)).map(({ zone }) => zone)).size).toBe(3);
});

test('the replica sets and the voters follow the replication factor up and down', () => {
  const { getLayout, update } = startCluster(6);
  for (const replicas of [5, 3]) {
    update({ replicas });
    expect(getLayout()).toMatchObject({ replicas, phase: 'stable' });
    expect(getLayout().voters).toHaveLength(replicas);
    expect(Math.min(...getLayout().ranges.map(({ old }) => old.length))).toBe(replicas);
  }
});

test('a request for an earlier epoch does not undo a later update', () => {
  const { getLayout, update } = startCluster(5);
  const { epoch } = getLayout();
  update({ replicas: 4 });
  update({ replicas: 5 });
  update({ replicas: 4 }, epoch);
  expect(getLayout().replicas).toBe(5);
});

test('five members with five replicas and three voters gain two voters without a rebalance', () => {
  const { cluster, names, getLayout, update } = startCluster(5);
  update({ replicas: 5 });
  const legacy = { ...getLayout(), epoch: getLayout().epoch + 1, voters: getLayout().voters.slice(0, 3) };
  for (const name of names) {
    cluster.crash(name);
    cluster.node(name).disk.layout = legacy;
  }
  for (const name of names) cluster.start(name, null);
  cluster.run(cluster.nowMs + 10_000);
  expect(getLayout().voters).toHaveLength(5);
  expect(getLayout().epoch).toBe(legacy.epoch + 1);
});

test('the minimum version is raised only after every member has reported that it supports it', () => {
  const { cluster, names, getLayout } = startCluster(4);
  const minVersion = PROTOCOL_VERSIONS.max;
  const requestRepeatedly = (): void => {
    const { epoch } = getLayout();
    for (let i = 0; i < 10; i++) {
      cluster.dispatch(FIRST, { kind: 'update', epoch, update: { ...EMPTY_UPDATE, minVersion } });
      cluster.run(cluster.nowMs + 200);
    }
  };
  const silent = assertDefined(names.at(-1), 'a name');
  cluster.crash(silent);
  requestRepeatedly();
  expect(getLayout().minVersion).toBeUndefined();
  cluster.start(silent, null);
  requestRepeatedly();
  expect(names.map((name) => cluster.node(name).disk.layout?.minVersion)).toEqual(names.map(() => minVersion));
});
