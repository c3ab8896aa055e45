/** Checks that the load on a node does not grow with the cluster. `npm run bench -- scale` reports larger sizes. */
import { expect, jest, test } from '@jest/globals';
import { MemberTable } from '../../../../src/cluster/membership/member-table.ts';
import { measureScrapes } from '../../scale/cluster-costs.ts';
import { runAtScale } from '../../scale/scale-cluster.ts';

test('a join sends deltas to the members, and one whole layout to the node that has none', async () => {
  const nodeCount = 16;
  const { byKind } = await runAtScale(nodeCount, (cluster) => cluster.count(() => cluster.join()));
  expect(byKind.get('layout-delta')?.messages).toBe(2 * nodeCount);
  expect(byKind.get('layout-announce')?.messages).toBe(1);
});

test('scrapes share polls, but status requests and outages get new ones', async () => {
  const nodeCount = 8;
  await runAtScale(nodeCount, async (cluster) => {
    const { clock } = cluster.sim;
    const { node } = cluster.getNode(0);
    const countPolls = async (purpose?: 'scrape'): Promise<number> => {
      await clock.sleep(1_000);
      return (await cluster.count(() => node.refreshReports(purpose))).byKind.get('report')?.messages ?? 0;
    };
    const { byKind } = await measureScrapes(cluster);
    // Three collectors poll three times, and once more to start anti-entropy in the new cluster.
    expect(byKind.get('report')?.messages).toBeLessThanOrEqual(3 * 4 * nodeCount);
    expect(await countPolls()).toBeGreaterThan(0);
    expect(await countPolls('scrape')).toBe(0);
    await cluster.getNode(1).node.stop();
    expect(await countPolls('scrape')).toBeGreaterThan(0);
    expect(node.ring().causes.map(({ code }) => code)).toContain('node-down');
  });
});

test('handling a ping does not visit every member', async () => {
  const countLookupsPerPing = (nodeCount: number): Promise<number> =>
    runAtScale(nodeCount, async (cluster) => {
      await cluster.sim.clock.sleep(1_000);
      const getState = jest.spyOn(MemberTable.prototype, 'getState');
      const { byKind } = await cluster.count(() => cluster.sim.clock.sleep(1_000));
      const lookups = getState.mock.calls.length;
      getState.mockRestore();
      return lookups / (byKind.get('ping')?.messages ?? 0);
    });
  expect((await countLookupsPerPing(12)) / (await countLookupsPerPing(4))).toBeLessThan(2);
});
