/** Compares what the status claims during an outage with what can be read. */
import { expect, test } from '@jest/globals';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

type Nodes = readonly [SimNode, SimNode, SimNode, SimNode, SimNode, SimNode];

/** Runs the script on a healthy 4+2 cluster that stores "one". */
async function run<T>(
  rules: Partial<Rules>,
  script: (scenario: CodedScenario, nodes: Nodes) => Promise<T>,
): Promise<T> {
  const scenario = new CodedScenario('4+2', { rules });
  const results: T[] = [];
  const violations = await scenario.runOnCluster(async (all) => {
    const nodes = all as Nodes;
    await scenario.put(nodes[0], 'one', generateText('one'));
    await scenario.waitUntilComplete('one');
    await scenario.waitUntilHealthy(nodes[0]);
    results.push(await script(scenario, nodes));
  });
  expect(violations).toEqual([]);
  return results[0] as T;
}

/** One replica misses a write, and its hint dies with the coordinator and another replica. */
async function loseHint(scenario: CodedScenario, [a, b, c, d]: Nodes): Promise<void> {
  const hold = scenario.hold(({ kind }, _from, to) => to === b.name && ['stage', 'accept', 'missed'].includes(kind));
  // A body of two stripes is streamed, so that the replica does not get its shard with PREPARE.
  await scenario.put(c, 'two', generateText('two', 5 * SIM_BODIES.chunkBytes));
  c.crash();
  d.crash();
  hold.drop();
  await scenario.sleep(5_000);
  await scenario.getStatus(a);
}

test.each([
  [true, 'unavailable'],
  [false, 'degraded'],
])('with statusCountsData %s, a missed write and two outages are %s', async (statusCountsData, expected) => {
  const health = await run({ statusCountsData }, async (scenario, nodes) => {
    await loseHint(scenario, nodes);
    return (await scenario.getStatus(nodes[0])).health;
  });
  expect(health).toBe(expected);
});

test.each([
  [true, 'page'],
  [false, 'failed'],
])(
  'with listWithoutShards %s, the listing of an object with three shards gives: %s',
  async (listWithoutShards, kind) => {
    const outcome = await run({ listWithoutShards }, async (scenario, nodes) => {
      await loseHint(scenario, nodes);
      const selection = { prefix: 'two', delimiter: null, cursor: null, limit: 10 };
      const tolerance = { records: 'all', includesCorrupt: true, includesUnavailable: true } as const;
      return await scenario.getInstance(nodes[0]).service.objects.list({ ...selection, ...tolerance });
    });
    expect(outcome).toMatchObject({ kind, ...(listWithoutShards && { objects: [{ name: 'two' }] }) });
  },
);

test.each([
  [true, 1],
  [false, 0],
])('with syncWithQuorum %s, a restart while a node is down leaves a tolerance of %i', async (syncWithQuorum, count) => {
  const { drives } = await run({ syncWithQuorum }, async (scenario, [a, b, c]) => {
    b.crash();
    c.crash();
    c.start();
    await scenario.sleep(10_000);
    return (await scenario.getStatus(a)).tolerance;
  });
  expect(drives).toEqual({ losses: count, outages: count });
});

test('confirms at the first request that all data is available with two nodes down', async () => {
  const { safety } = await run({}, async (scenario, [a, b, c]) => {
    b.crash();
    c.crash();
    await scenario.sleep(5_000);
    return await scenario.getStatus(a);
  });
  expect(safety).toBe('Degraded: 2 of 6 nodes are down. All data is available with 4 of 6 shards.');
});

test('confirms the data after a restart while two disks are being replaced', async () => {
  const { isAvailable } = await run({}, async (scenario, [a, b, c, d]) => {
    const hold = scenario.hold(({ kind }, from) => kind === 'chunk-fetch' && [b.name, c.name].includes(from));
    for (const node of [b, c]) node.wipe([a.name]);
    for (const node of [b, c]) node.start();
    await scenario.waitUntil(() => hold.messages.length > 0, 'the rebuild starts');
    d.crash();
    d.start();
    await scenario.sleep(8_000);
    await scenario.getStatus(a);
    await scenario.sleep(1_000);
    const { tolerance } = await scenario.getStatus(a);
    hold.drop();
    return tolerance;
  });
  expect(isAvailable).toBe(true);
});
