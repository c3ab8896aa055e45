/** The cluster keeps every quorum without one of three zones or machines. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

type Label = 'zone' | 'machine';

const KEYS = Array.from({ length: 12 }, (_, i) => `key ${String(i).padStart(2, '0')}`);

/** @param domains - One letter per node. */
function setLabels(scenario: Scenario, label: Label, domains: string): void {
  [...domains].forEach((domain, i) => {
    scenario.locations.set(`node:${i + 1}`, { zone: '', machine: '', [label]: domain });
  });
}

/** Waits until the layout is stable, has these labels and has no single point of failure. */
async function waitUntilSpread(scenario: Scenario, node: SimNode, label: Label, domains: string): Promise<void> {
  const { service } = scenario.getInstance(node);
  const isSpread = (): boolean => {
    const { phase, members, warnings } = service.ring();
    const labels = members
      .toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
      .map((member) => member[label]);
    return phase === 'stable' && labels.join('') === domains && warnings.length === 0;
  };
  if (!(await scenario.sim.waitUntil(isSpread, 60_000, 100))) throw new Error(JSON.stringify(service.ring()));
  await scenario.waitUntilQuiescent();
}

async function expectAvailable(scenario: Scenario, node: SimNode, before: string, after: string): Promise<void> {
  const { objects } = scenario.getInstance(node).service;
  for (const key of KEYS) {
    expect(await scenario.get(node, key)).toBe(before);
    expect(await scenario.put(node, key, after)).toBe('stored');
  }
  expect(await objects.list({ prefix: 'key', delimiter: null, limit: 100, cursor: null })).toMatchObject({
    kind: 'page',
    objects: KEYS.map((name) => ({ name })),
  });
  expect(await new Documents(objects).write(`${BUCKET_PREFIX}${after}`, {}, { kind: 'absent' })).toBe(true);
}

test.each<[Label, string, number]>([
  ['zone', 'aaabbcc', 5],
  ['zone', 'aaaaabc', 3],
  ['machine', 'aaabc', 3],
])('keys, listings and a join work without any one %s of %s (%i voters)', async (label, initial, voterCount) => {
  const scenario = new Scenario(ALL_RULES);
  setLabels(scenario, label, initial);
  const steps = async (_: Scenario, initialNodes: readonly SimNode[]): Promise<void> => {
    const nodes = [...initialNodes];
    let domains = initial;
    let value = 'initial';
    for (const key of KEYS) await scenario.put(assertDefined(nodes[0], 'node'), key, value);
    expect(scenario.cluster.newestLayout()?.voters).toHaveLength(voterCount);
    // The added node goes to a surviving domain.
    for (const [lost = '', kept = ''] of ['ab', 'ba', 'ca']) {
      const survivor = assertDefined(nodes[domains.indexOf(kept)], 'survivor');
      const lostNodes = nodes.filter((_node, i) => domains[i] === lost);
      for (const node of lostNodes) node.crash();
      await expectAvailable(scenario, survivor, value, `without-${lost}`);
      value = `without-${lost}`;

      domains += kept;
      setLabels(scenario, label, domains);
      nodes.push(scenario.addNode(`node:${domains.length}`, [survivor.name], 0));
      await scenario.waitUntil(() => {
        const layout = scenario.getInstance(survivor).layout();
        return layout?.phase === 'stable' && layout.members.length === domains.length;
      }, `a node has joined without ${label} ${lost}`);
      for (const node of lostNodes) node.start();
      await waitUntilSpread(scenario, survivor, label, domains);
    }
  };
  await runOnNodes(initial.length, steps, scenario);
});

test.each<Label>(['zone', 'machine'])('a restart with a new %s moves the replicas and voters', async (label) => {
  await runOnNodes(5, async (scenario, nodes) => {
    const voters = scenario.getInstance(assertDefined(nodes[0], 'node')).service.ring().voters;
    const survivor = assertDefined(
      nodes.find(({ name }) => !voters.includes(name)),
      'survivor',
    );
    for (const key of KEYS) await scenario.put(survivor, key, 'before');
    // All present voters end up in one domain.
    const domains = nodes.map((node) => (voters.includes(node.name) ? 'a' : node === survivor ? 'b' : 'c')).join('');
    setLabels(scenario, label, domains);
    await scenario.restartAll(nodes);
    await waitUntilSpread(scenario, survivor, label, domains);
    for (const name of voters) scenario.getNode(name).crash();
    await expectAvailable(scenario, survivor, 'before', 'after');
  });
});

test('a node that cannot determine its zone keeps the previous one', async () => {
  const scenario = new Scenario(ALL_RULES);
  setLabels(scenario, 'zone', 'a');
  const steps = async (_: Scenario, nodes: readonly SimNode[]): Promise<void> => {
    scenario.locations.set('node:1', { zone: null, machine: 'moved' });
    await scenario.restartAll(nodes);
    await scenario.sleep(2_000);
    expect(scenario.cluster.newestLayout()?.members).toMatchObject([{ zone: 'a', machine: 'moved' }]);
  };
  await runOnNodes(1, steps, scenario);
});
