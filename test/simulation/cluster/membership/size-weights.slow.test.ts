/** A cluster records whether it weights by size, and a joining drive follows it. */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { WeightPolicy } from '../../../../src/common/domain/cluster/topology.ts';
import type { RingView } from '../../../../src/node/status/node-service.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

const GIB = 2 ** 30;
const NAMES = ['node:1', 'node:2', 'node:3', 'node:4', 'node:5'];
const AUTO = Object.fromEntries(NAMES.map((name) => [name, 'auto' as const]));
/** Of the simulator's volumes of 1 GiB. */
const SIZE_WEIGHT = 0.92;

function run(policy: WeightPolicy, steps: (scenario: Scenario) => Promise<void>): Promise<void> {
  const scenario = new Scenario(ALL_RULES, {}, { tokensPerNode: 8, candidatesPerToken: 4 });
  for (const name of NAMES) scenario.drives.set(name, { weight: policy });
  return runOnNodes(NAMES.length, steps, scenario);
}

const getService = (scenario: Scenario) => scenario.getInstance(scenario.getNode('node:1')).service;

async function settle(scenario: Scenario, node: SimNode): Promise<RingView['members'][number] | undefined> {
  await scenario.waitUntilQuiescent();
  return getService(scenario)
    .ring()
    .members.find(({ name }) => name === node.name);
}

/** Adds a drive of twice the size. */
function addDrive(scenario: Scenario, weight: WeightPolicy): ReturnType<typeof settle> {
  scenario.drives.set('node:6', { weight });
  const node = scenario.addNode('node:6', ['node:1'], 0);
  node.disk.setCapacity(2 * GIB);
  return settle(scenario, node);
}

describe('a cluster that weights by size', () => {
  test('weights a joining drive by size after a restart, whatever its default', async () => {
    await run('default-size', async (scenario) => {
      await scenario.restartAll(scenario.cluster.nodes());
      expect(await addDrive(scenario, 'default-equal')).toMatchObject({ weight: 2 * SIZE_WEIGHT });
    });
  });

  test('gives a replacement of half the size a third of the ring', async () => {
    await run('default-size', async (scenario) => {
      await scenario.put(scenario.getNode('node:1'), 'key', 'value');
      const node = scenario.getNode('node:5');
      node.wipe(['node:1']);
      node.disk.setCapacity(GIB / 2);
      node.start();
      expect((await settle(scenario, node))?.heldShare).toBeCloseTo(1 / 3, 1);
      expect(await scenario.get(node, 'key')).toBe('value');
    });
  });

  test('stops doing so once a weight is set by hand', async () => {
    await run('default-size', async (scenario) => {
      await getService(scenario).changeTopology({ weights: { 'node:2': 1 } });
      expect(await addDrive(scenario, 'default-size')).toMatchObject({ weight: SIZE_WEIGHT });
    });
  });
});

describe('a cluster with equal weights', () => {
  test('gives them to a joining drive, whatever its default', async () => {
    await run('default-equal', async (scenario) => {
      expect(await addDrive(scenario, 'default-size')).toMatchObject({ weight: 1 });
    });
  });

  test('weights by size after "auto" for all members', async () => {
    await run('default-equal', async (scenario) => {
      await getService(scenario).changeTopology({ weights: AUTO });
      expect(await addDrive(scenario, 'default-equal')).toMatchObject({ weight: 2 * SIZE_WEIGHT });
    });
  });
});
