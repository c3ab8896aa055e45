import { expect, test } from '@jest/globals';
import { TracePoller } from '../../../../src/api/trace/trace-poller.ts';
import type { ChangeReader } from '../../../../src/common/domain/targets/change-feed.ts';
import { createTraceEntry } from '../../../support/test-tracer.ts';
import { runAtScale } from '../../scale/scale-cluster.ts';

test('a trace shows the requests of every node, and names each node that it cannot trace', async () => {
  const readers = new Map<number, ChangeReader>();
  const readChanges = (port: number): ChangeReader => {
    return (feed, cursor) => readers.get(port)?.(feed, cursor) ?? { cursor: 1, changes: [] };
  };
  const polls = await runAtScale(
    4,
    async (cluster) => {
      const feeds = cluster.nodes.slice(0, 3).map(({ services }) => services.tracer.feed);
      for (const [i, feed] of feeds.entries())
        readers.set(i + 1, (name, cursor) => feed.read(name, cursor) ?? { cursor: 0, changes: [] });
      const { node } = cluster.getNode(0);
      const poller = new TracePoller(
        { clock: cluster.sim.clock, fetchChanges: node.fetchChanges, listMembers: () => node.listMembers() },
        { isErrorsOnly: false, minDurationMs: 0 },
      );
      const results = [await poller.poll()];
      for (const feed of feeds) feed.record(createTraceEntry());
      results.push(await poller.poll());
      await cluster.getNode(2).node.stop();
      return [...results, await poller.poll()];
    },
    { readChanges },
  );
  const summaries = polls.map(({ requests, notices }) =>
    [...requests.map(({ node }) => node), ...notices.map(({ node, code }) => `${node} ${code}`)].sort(),
  );
  expect(summaries).toEqual([['node:4 unreachable'], ['node:1', 'node:2', 'node:3'], ['node:3 unreachable']]);
});
