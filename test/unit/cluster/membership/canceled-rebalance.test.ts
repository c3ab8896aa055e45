/** Canceling a rebalance, which reverts a scale-down on Kubernetes. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { expectWithin, OPTIONS, startNodes } from './membership-fixture.ts';

const NAMES = Array.from({ length: 5 }, (_, i) => `localhost:${7400 + i}`);
const CATCH_UP_MS = 2_000;

test('a withdrawn leave that was queued behind the canceled rebalance starts no handoff', () => {
  const cluster = new MembershipCluster(1, { ...OPTIONS, catchUpMs: [CATCH_UP_MS, CATCH_UP_MS] });
  const getLayout = (): Layout => assertDefined(cluster.node('localhost:7400').disk.layout, 'a layout');
  startNodes(cluster, NAMES);
  cluster.run(cluster.nowMs + 10 * CATCH_UP_MS);
  cluster.dispatch('localhost:7404', { kind: 'leave' });
  expectWithin(cluster, CATCH_UP_MS, () => getLayout().phase === 'moving');
  cluster.run(cluster.nowMs + 100);
  cluster.dispatch('localhost:7403', { kind: 'leave' });
  cluster.run(cluster.nowMs + 100);

  const { epoch } = getLayout();
  for (const name of NAMES) cluster.dispatch(name, { kind: 'withdraw-leave' });
  for (const name of NAMES) cluster.dispatch(name, { kind: 'cancel-rebalance', epoch });
  cluster.run(cluster.nowMs + 5 * CATCH_UP_MS);
  expect(getLayout().members.map(({ state }) => state)).toEqual(NAMES.map(() => 'member'));
});
