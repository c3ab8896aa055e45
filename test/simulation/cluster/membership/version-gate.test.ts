/** A version is enabled only if every member supports it, and then keeps older nodes out. */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { PROTOCOL_VERSIONS, UNGATED_VERSION } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const OLD = PROTOCOL_VERSIONS.min;
const NEW = OLD + 1;
const UNSUPPORTED = OLD - 1;

// Emulates the next protocol version.
beforeEach(() => void jest.replaceProperty(PROTOCOL_VERSIONS, 'max', NEW));
afterEach(() => void jest.restoreAllMocks());

const getNode = (scenario: Scenario, node: SimNode): DhtNode => scenario.getInstance(node).service as DhtNode;
const getGate = (scenario: Scenario, node: SimNode) => getNode(scenario, node).versionGate;

describe('a version stays disabled', () => {
  test('until the last member is upgraded', async () => {
    const mixed = new Scenario(ALL_RULES);
    mixed.protocolMax.set('node:3', OLD);
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      expect(await getGate(scenario, a).findBlockers(NEW)).toEqual(['node:3']);
      expect(await getGate(scenario, a).enable(NEW)).toBe(false);
      expect(await getGate(scenario, c).enable(NEW)).toBe(false);
      scenario.protocolMax.clear();
      await scenario.restartAll([c]);
      expect(await getGate(scenario, a).enable(NEW)).toBe(true);
    }, mixed);
  });

  test('while a member is down', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      c.crash();
      expect(await getGate(scenario, a).findBlockers(NEW)).toEqual(['node:3']);
      expect(await getGate(scenario, a).enable(NEW)).toBe(false);
    });
  });
});

describe('an enabled version', () => {
  test.each([1, 4])('reaches all of %d nodes, and survives their restart', async (count) => {
    await runOnNodes(count, async (scenario, nodes) => {
      const results = await Promise.all(nodes.map((node) => getGate(scenario, node).enable(NEW)));
      expect(results).not.toContain(false);
      await scenario.restartAll(nodes);
      for (const node of nodes) expect(scenario.getInstance(node).service.view().protocolMin).toBe(NEW);
    });
  });

  test('can be requested by a node that is not a voter', async () => {
    await runOnNodes(2, async (scenario, nodes) => {
      const voters: readonly string[] = scenario.cluster.newestLayout()?.voters ?? [];
      const others = nodes.filter((node) => !voters.includes(getNode(scenario, node).nodeId));
      expect(await Promise.all(others.map((node) => getGate(scenario, node).enable(NEW)))).toEqual([true]);
    });
  });

  test('keeps an older node from joining, and admits it after its upgrade', async () => {
    await runOnThreeNodes(async (scenario, [a]) => {
      await getGate(scenario, a).enable(NEW);
      scenario.protocolMax.set('node:4', OLD);
      const node = scenario.addNode('node:4', ['node:1'], 1);
      await scenario.sleep(3_000);
      expect(scenario.getInstance(node).service.readiness().reason).toContain(`requires at least version ${NEW}`);
      expect(scenario.cluster.newestLayout()?.members).toHaveLength(3);
      scenario.protocolMax.clear();
      await scenario.restartAll([node]);
      expect(getGate(scenario, node).isEnabled(NEW)).toBe(true);
    });
  });

  test('keeps a member from restarting with a lower --protocol-max', async () => {
    const scenario = new Scenario(ALL_RULES);
    const run = runOnThreeNodes(async (_, [a]) => {
      await getGate(scenario, a).enable(NEW);
      scenario.protocolMax.set(a.name, OLD);
      await scenario.restartAll([a]);
    }, scenario);
    await expect(run).rejects.toThrow(`requires peer protocol version ${NEW}; remove --protocol-max ${OLD}`);
  });
});

test('a new cluster requires the oldest supported version from its first layout', async () => {
  await runOnNodes(1, (scenario) => {
    expect(scenario.cluster.newestLayout()).toMatchObject({ epoch: 1, minVersion: OLD });
    return Promise.resolve();
  });
});

describe('a cluster that release 0.6.0 left at an older version', () => {
  const createUngated = (protocolMin = UNSUPPORTED): Scenario =>
    Object.assign(new Scenario(ALL_RULES), { protocolMin });

  async function restart(scenario: Scenario, node: SimNode, min: number, max: number): Promise<void> {
    await node.stop();
    scenario.protocolMin = min;
    scenario.protocolMax.set(node.name, max);
    node.start();
    await scenario.sleep(12_000);
  }

  test.each([
    [1, UNSUPPORTED],
    [3, UNSUPPORTED],
    [3, UNGATED_VERSION],
  ])('enables version 12 when one of its %d nodes is upgraded (from %d)', async (count, version) => {
    const steps = async (scenario: Scenario): Promise<void> => {
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(version);
      await restart(scenario, scenario.getNode('node:1'), OLD, NEW);
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(OLD);
    };
    await runOnNodes(count, steps, createUngated(version));
  });

  test('serves while a member is down, and enables the version when it returns', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      c.crash();
      await restart(scenario, a, OLD, NEW);
      await scenario.put(a, 'x', 'text');
      expect(await scenario.get(b, 'x')).toBe('text');
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(UNSUPPORTED);
      scenario.protocolMin = UNSUPPORTED;
      c.start();
      await scenario.sleep(12_000);
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(OLD);
    }, createUngated());
  });

  test('names the members of release 0.5.0 that start after the upgraded node', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await Promise.all([b.stop(), c.stop()]);
      await restart(scenario, a, OLD, NEW);
      for (const node of [b, c]) await restart(scenario, node, UNSUPPORTED, UNSUPPORTED);
      expect(getNode(scenario, a).readiness().reason).toContain('protocol version (node:2, node:3)');
    }, createUngated());
  });

  test('gets no write from an upgraded node while a member of release 0.5.0 runs', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      await restart(scenario, c, UNSUPPORTED, UNSUPPORTED);
      await restart(scenario, a, OLD, NEW);
      const node = getNode(scenario, a);
      expect(node.readiness()).toEqual({ isOk: false, reason: expect.stringContaining('protocol version (node:3)') });
      // The member only seems to be down, so nothing may advise replacing it.
      expect(node.ring()).toMatchObject({
        safety: expect.stringMatching(/^Unavailable: .*protocol version \(node:3\).*DHT_PROTOCOL_MAX/),
        causes: [{ code: 'maintenance' }],
      });
      expect(await node.objects.stage('x', Buffer.from('text'), 'BLAKE3')).toMatchObject({ code: 'DHT_ERR_NOT_READY' });
      await restart(scenario, c, UNSUPPORTED, OLD);
      expect([node.readiness().isOk, node.view().protocolMin]).toEqual([true, OLD]);
    }, createUngated());
  });
});
