/** Every node knows the drive of every member, also of a dead one. */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const GIB = 2 ** 30;

function setPath(scenario: Scenario, name: string, path: string): void {
  scenario.drives.set(name, { drive: { host: 'node', path, directoryCount: 1 } });
}

function createScenario(): Scenario {
  const scenario = new Scenario(ALL_RULES);
  for (let port = 1; port <= 12; port++) setPath(scenario, `node:${port}`, `/mnt/disk${port}`);
  return scenario;
}

function findDrive(scenario: Scenario, observer: SimNode, member: SimNode): unknown {
  const { members } = scenario.getInstance(observer).service.ring();
  return members.find(({ name }) => name === member.name)?.drive;
}

async function restart(scenario: Scenario, node: SimNode): Promise<void> {
  node.crash();
  node.start();
  await scenario.waitUntil(() => node.instance() !== null, 'the node has started');
  await scenario.sleep(1_000);
}

describe('the drive of a dead member', () => {
  test('is known to a node that restarts without any peer', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await scenario.sleep(500);
      for (const node of [b, c]) node.crash();
      await restart(scenario, a);
      expect(findDrive(scenario, a, c)).toEqual({ host: 'node', path: '/mnt/disk3', totalBytes: GIB });
    }, createScenario());
  });

  test('reaches the nodes that the member did not contact', async () => {
    const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      const moved = scenario.getNode('node:1');
      setPath(scenario, moved.name, '/mnt/moved');
      await restart(scenario, moved);
      moved.crash();
      for (const node of nodes.slice(1)) expect(findDrive(scenario, node, moved)).toMatchObject({ path: '/mnt/moved' });
    };
    await runOnNodes(12, steps, createScenario());
  });

  test('is restored from a peer if the file is damaged', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      await scenario.sleep(500);
      for (const node of [a, c]) node.crash();
      // Makes a revision higher.
      a.disk.flipBit(`${a.disk.findNodeDirectory()}/member-drives`, 88, 0);
      await restart(scenario, a);
      expect(findDrive(scenario, a, c)).toMatchObject({ path: '/mnt/disk3' });
    }, createScenario());
  });

  test('has the size to which it grew during a partition', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      scenario.network.partition([a.name], [b.name, c.name]);
      c.disk.setCapacity(2 * GIB);
      await scenario.sleep(25_000);
      c.crash();
      scenario.network.healAll();
      await scenario.sleep(25_000);
      expect(findDrive(scenario, a, c)).toMatchObject({ totalBytes: 2 * GIB });
    }, createScenario());
  });
});

test('a member that has lost its file overrides its old record', async () => {
  await runOnThreeNodes(async (scenario, [a, , c]) => {
    setPath(scenario, c.name, '/mnt/second');
    await restart(scenario, c);
    c.crash();
    c.disk.loseFile(`${c.disk.findNodeDirectory()}/member-drives`);
    setPath(scenario, c.name, '/mnt/a');
    await restart(scenario, c);
    expect(findDrive(scenario, a, c)).toMatchObject({ path: '/mnt/a' });
  }, createScenario());
});
