import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { hasSystemRange, withoutSystemRange } from '../../../support/builders.ts';
import { OPTIONS, startNodes } from './membership-fixture.ts';

test('a cluster upgraded from a release without the system range gains it without any membership change', () => {
  const names = Array.from({ length: 6 }, (_, i) => `localhost:${7400 + i}`);
  const cluster = new MembershipCluster(1, OPTIONS);
  startNodes(cluster, names);
  cluster.run(cluster.nowMs + 5_000);
  const getLayout = (name: string) => assertDefined(cluster.node(name).disk.layout, 'a layout');
  const current = getLayout('localhost:7400');
  const legacy = { ...withoutSystemRange(current), epoch: current.epoch + 1 };
  expect(hasSystemRange(legacy)).toBe(false);
  for (const name of names) {
    cluster.crash(name);
    cluster.node(name).disk.layout = legacy;
  }
  for (const name of names) cluster.start(name, null);
  expect(cluster.run(cluster.nowMs + 10_000, () => names.map(getLayout).every(hasSystemRange))).toBe(true);
  cluster.run(cluster.nowMs + 5_000);
  expect(getLayout('localhost:7400')).toMatchObject({ epoch: legacy.epoch + 2, members: legacy.members });
});
