/** `dht topology rebalance` on whole nodes. test/unit/cluster/membership/balance.slow.test.ts has the protocol. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { NodeService } from '../../../../src/node/status/node-service.ts';
import { Scenario } from '../../../support/scenario.ts';

const RING = { tokensPerNode: 8, candidatesPerToken: 8 };
const KEYS = Array.from({ length: 10 }, (_, i) => `file ${i}`);
const ADVICE = 'dht topology rebalance --dry-run';

const listDrives = (host: string): string[] => [1, 2].map((port) => `${host}:${port}`);

function labelMachines(scenario: Scenario, names: readonly string[]): void {
  for (const name of names) scenario.locations.set(name, { zone: null, machine: name.slice(0, 1) });
}

function getFullest(service: NodeService): number {
  const { members, replicas } = service.ring();
  return (Math.max(...members.map(({ heldShare }) => heldShare)) * members.length) / replicas;
}

test('status suggests a rebalance of an uneven cluster, which has a preview and keeps the data', async () => {
  const scenario = new Scenario(ALL_RULES, {}, RING);
  const violations = await scenario.run(async () => {
    const names = ['a', 'b', 'c'].flatMap(listDrives);
    // The tokens are chosen for six machines, and are uneven on three.
    const nodes = await scenario.bootstrap(names);
    labelMachines(scenario, names);
    await scenario.restartAll(nodes);
    await scenario.waitUntilQuiescent();
    const getService = (name: string): NodeService => scenario.getInstance(scenario.getNode(name)).service;
    const hasLabels = (): boolean =>
      getService('a:1')
        .ring()
        .members.every(({ machine }) => machine?.length === 1);
    await scenario.waitUntil(() => hasLabels() && getService('a:1').ring().isSettled, 'the labels');
    const name = assertDefined(
      names.find((other) => !getService('a:1').ring().voters.includes(other)),
      'a non-voter',
    );
    const [node, service] = [scenario.getNode(name), getService(name)];
    for (const key of KEYS) await scenario.put(node, key, key);
    const { epoch, warnings } = service.ring();
    expect(warnings.join()).toContain(ADVICE);

    const preview = await service.changeTopology({ rebalance: true, dryRun: true });
    expect(preview).toMatchObject({ outcome: 'previewed', refusal: null });
    expect(preview.bytes).toBeGreaterThan(0);
    expect(service.ring().epoch).toBe(epoch);

    expect(await service.changeTopology({ rebalance: true })).toMatchObject({ outcome: 'applied' });
    await scenario.waitUntilQuiescent();
    expect(getFullest(service)).toBeLessThan(1.08);
    expect(service.ring().warnings.join()).not.toContain(ADVICE);
    for (const key of KEYS) expect(await scenario.get(node, key)).toBe(key);
    expect(await service.changeTopology({ rebalance: true })).toMatchObject({ outcome: 'unchanged' });
  });
  expect(violations).toEqual([]);
}, 60_000);
