/** Online changes of the replication factor and the weights (L13). */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { NodeService } from '../../../../src/node/status/node-service.ts';
import { scaled } from '../../../support/long-run.ts';
import type { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { createCaseRun, seedToTopologyCase } from '../../harness/swarm-run.ts';
import { runOnNodes } from '../run-scenario.ts';

const SEEDS = scaled(
  [2],
  Array.from({ length: 200 }, (_, i) => i + 1),
);
const KEYS = Array.from({ length: 10 }, (_, i) => `file ${i}`);

type Steps = (scenario: Scenario, service: NodeService, node: SimNode) => Promise<void>;

/** Stores some objects and runs the steps through the first node. */
function runWithObjects(count: number, steps: Steps): Promise<void> {
  return runOnNodes(count, async (scenario, nodes) => {
    const node = assertDefined(nodes[0], 'a node');
    for (const key of KEYS) await scenario.put(node, key, key);
    await steps(scenario, scenario.getInstance(node).service, node);
    for (const key of KEYS) expect(await scenario.get(node, key)).toBe(key);
  });
}

async function crash(scenario: Scenario, service: NodeService, names: readonly string[]): Promise<void> {
  for (const name of names) scenario.getNode(name).crash();
  const listDown = () => service.ring().members.filter(({ liveness }) => liveness === 'down');
  await scenario.waitUntil(() => listDown().length === names.length, 'the nodes are marked down');
}

async function raiseToFive(scenario: Scenario, service: NodeService): Promise<void> {
  expect(await service.changeTopology({ replicationFactor: 5 })).toMatchObject({ outcome: 'applied' });
  await scenario.waitUntilQuiescent();
  expect(service.ring()).toMatchObject({ replicationFactor: 5, isSettled: true });
}

test('with five replicas, two voters can be down while objects are written and a node joins', async () => {
  await runWithObjects(5, async (scenario, service, node) => {
    await raiseToFive(scenario, service);
    const voters = service.ring().voters.filter((name) => name !== node.name);
    expect(voters).toHaveLength(4);
    await crash(scenario, service, voters.slice(0, 2));
    for (const key of KEYS) await scenario.put(node, key, key);
    scenario.addNode('node:6', [node.name], 1);
    await scenario.waitUntil(() => service.ring().members.length === 6 && service.ring().isSettled, 'the join');
  });
});

test('a dry run, nonsense and an unconfirmed or unsafe reduction change nothing', async () => {
  await runWithObjects(4, async (scenario, service) => {
    const { epoch } = service.ring();
    const preview = await service.changeTopology({ replicationFactor: 4, dryRun: true });
    expect(preview).toMatchObject({ outcome: 'previewed', refusal: null, replicationFactor: 4 });
    expect(preview.bytes).toBeGreaterThan(0);
    expect(await service.changeTopology({ replicationFactor: 3 })).toMatchObject({ outcome: 'unchanged' });
    await expect(service.changeTopology({ replicationFactor: 5 })).rejects.toThrow('the cluster has 4');
    await expect(service.changeTopology({ weights: { 'node:9': 2 } })).rejects.toThrow('Unknown member');
    await expect(service.changeTopology({ replicationFactor: 2 })).rejects.toThrow('--accept-fewer-replicas');
    await crash(scenario, service, ['node:4']);
    for (const values of [{ replicationFactor: 2 }, { weights: { 'node:1': 0.5 } }])
      await expect(service.changeTopology({ ...values, acceptFewerReplicas: true })).rejects.toThrow('node:4 is down');
    expect(service.ring().epoch).toBe(epoch);
  });
});

test('a lower replication factor and the weights survive a restart', async () => {
  await runWithObjects(5, async (scenario, service) => {
    await raiseToFive(scenario, service);
    await service.changeTopology({ replicationFactor: 3, weights: { 'node:2': 0.5 }, acceptFewerReplicas: true });
    const others = ['node:2', 'node:3', 'node:4', 'node:5'].map((name) => scenario.getNode(name));
    await scenario.restartAll(others);
    await scenario.waitUntilQuiescent();
    const { replicationFactor, voters, members } = service.ring();
    expect([replicationFactor, voters.length]).toEqual([3, 3]);
    expect(members.find(({ name }) => name === 'node:2')?.weight).toBe(0.5);
  });
});

test.each([-20, 0, 20])('a removal and a higher factor %d ms later cannot leave too few nodes', async (delayMs) => {
  await runWithObjects(5, async (scenario, service) => {
    const { service: other } = scenario.getInstance(scenario.getNode('node:2'));
    await Promise.allSettled([
      scenario.sleep(20).then(() => other.remove('node:5')),
      scenario.sleep(20 + delayMs).then(() => service.changeTopology({ replicationFactor: 5 })),
    ]);
    await scenario.sleep(15_000);
    const { members, replicas } = service.ring();
    expect([
      [4, 3],
      [5, 5],
    ]).toContainEqual([members.length, replicas]);
  });
});

test('a shutdown ends the wait for the voters and leaves no timer', async () => {
  await runOnNodes(4, async (scenario) => {
    const node = scenario.getNode('node:1');
    const { service } = scenario.getInstance(node);
    // The layout checker must have seen the earlier factor.
    await scenario.sleep(1_000);
    const { epoch } = service.ring();
    const outcomes: string[] = [];
    void service.changeTopology({ replicationFactor: 4 }).then(({ outcome }) => outcomes.push(outcome));
    await scenario.waitUntil(() => service.ring().epoch !== epoch, 'the change');
    expect(outcomes).toEqual([]);
    await node.stop();
    expect(outcomes).toEqual(['applied']);
  });
});

test('an aborted rebalance keeps the higher factor and is retried', async () => {
  await runWithObjects(5, async (scenario, service) => {
    const nodes = service.ring().members.map(({ name }) => scenario.getNode(name));
    const voters = service.ring().voters;
    const change = service.changeTopology({ replicationFactor: 5 });
    while (service.ring().phase !== 'moving') await scenario.sleep(1);
    const victims = nodes.filter(({ name }) => name !== 'node:1');
    const down = victims.toSorted((a, b) => Number(voters.includes(a.name)) - Number(voters.includes(b.name)));
    for (const node of down.slice(0, 2)) node.crash();
    await change;
    await scenario.waitUntil(
      () => scenario.getInstance(scenario.getNode('node:1')).layout()?.phase === 'stable',
      'the abort',
    );
    expect(service.ring()).toMatchObject({ replicas: 5, replicationFactor: 3, isSettled: false });
    for (const node of down.slice(0, 2)) node.start();
    await scenario.waitUntilQuiescent();
    expect(service.ring().replicationFactor).toBe(5);
  });
});

test.each(SEEDS)('changes under random faults stay linearizable and durable (seed %d)', async (seed) => {
  const { violations } = await createCaseRun(seedToTopologyCase(seed), 0).run();
  expect(violations).toEqual([]);
});
