/** All operations work in a cluster that mixes the oldest and newest supported peer protocol versions. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import { runOnThreeNodes, type ThreeNodeSteps } from '../run-scenario.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3'];
const { min: OLD_VERSION, max: NEW_VERSION } = PROTOCOL_VERSIONS;

function runScenario(oldNodes: readonly string[], steps: ThreeNodeSteps): Promise<void> {
  const scenario = new Scenario(ALL_RULES);
  for (const name of oldNodes) scenario.protocolMax.set(name, OLD_VERSION);
  return runOnThreeNodes(steps, scenario);
}

/** Stops the node and restarts it with `version` as its highest protocol version. */
async function restartWithVersion(scenario: Scenario, node: SimNode, version: number): Promise<void> {
  scenario.protocolMax.set(node.name, version);
  await node.stop();
  node.start();
  await scenario.waitUntilQuiescent();
}

describe.each([
  ['one node on the old version', ['node:2']],
  ['one node on the new version', ['node:1', 'node:3']],
  ['all nodes on the old version', NODE_NAMES],
])('%s', (_title, oldNodes) => {
  test('objects can be written, read and deleted through every node', async () => {
    await runScenario(oldNodes, async (scenario, nodes) => {
      for (const node of nodes) await scenario.put(node, `file of ${node.name}`, `stored through ${node.name}`);
      for (const reader of nodes)
        for (const { name } of nodes)
          expect(await scenario.get(reader, `file of ${name}`)).toBe(`stored through ${name}`);
      for (const [i, node] of nodes.entries())
        await scenario.remove(node, `file of ${assertDefined(nodes[(i + 1) % 3], 'the next node').name}`);
      for (const reader of nodes)
        for (const { name } of nodes) expect(await scenario.get(reader, `file of ${name}`)).toBe(null);
    });
  });

  test('data stays readable when one node joins and another leaves', async () => {
    await runScenario(oldNodes, async (scenario, [a, b]) => {
      for (let i = 0; i < 10; i++) await scenario.put(a, `file ${i}`, `body ${i}`);
      const joiningNode = scenario.addNode('node:4', NODE_NAMES, 1);
      await scenario.waitUntilQuiescent();
      await scenario.getInstance(b).service.leave();
      await scenario.waitUntil(() => b.isGone(), 'the node has left');
      await scenario.waitUntilQuiescent();
      for (let i = 0; i < 10; i++) expect(await scenario.get(joiningNode, `file ${i}`)).toBe(`body ${i}`);
    });
  });
});

test('reads and writes succeed throughout a rolling upgrade with one rollback', async () => {
  await runScenario(NODE_NAMES, async (scenario, nodes) => {
    const [a, b, c] = nodes;
    let version = 0;
    for (const [node, protocolVersion] of [
      [a, NEW_VERSION],
      [b, NEW_VERSION],
      [a, OLD_VERSION],
      [c, NEW_VERSION],
      [a, NEW_VERSION],
    ] as const) {
      version++;
      await scenario.put(a, 'file', `version ${version}`);
      await restartWithVersion(scenario, node, protocolVersion);
      expect(node.protocolMax()).toBe(protocolVersion);
      for (const reader of nodes) expect(await scenario.get(reader, 'file')).toBe(`version ${version}`);
    }
  });
});
