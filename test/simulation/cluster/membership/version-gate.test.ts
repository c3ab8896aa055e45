/** A version is enabled only if every member supports it, and then keeps older nodes out. */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import {
  LOGGED_STRIPES_VERSION,
  PROTOCOL_VERSIONS,
  UNGATED_VERSION,
} from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { UNGATED_TUNING } from '../../harness/sim-tuning.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const OLD = PROTOCOL_VERSIONS.min;
const NEW = OLD + 1;
const UNSUPPORTED = OLD - 1;

// Emulates the next protocol version.
beforeEach(() => void jest.replaceProperty(PROTOCOL_VERSIONS, 'max', NEW));
afterEach(() => void jest.restoreAllMocks());

const getNode = (scenario: Scenario, node: SimNode): DhtNode => scenario.getInstance(node).service as DhtNode;
const createUngated = (): Scenario => new Scenario(ALL_RULES, UNGATED_TUNING);
const getGate = (scenario: Scenario, node: SimNode) => getNode(scenario, node).versionGate;

describe('a version stays disabled', () => {
  test('until the last member is upgraded', async () => {
    const mixed = createUngated();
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
    }, createUngated());
  });
});

describe('an enabled version', () => {
  test.each([1, 4])('reaches all of %d nodes, and survives their restart', async (count) => {
    await runOnNodes(
      count,
      async (scenario, nodes) => {
        const results = await Promise.all(nodes.map((node) => getGate(scenario, node).enable(NEW)));
        expect(results).not.toContain(false);
        await scenario.restartAll(nodes);
        for (const node of nodes) expect(scenario.getInstance(node).service.view().protocolMin).toBe(NEW);
      },
      createUngated(),
    );
  });

  test('can be requested by a node that is not a voter', async () => {
    await runOnNodes(
      2,
      async (scenario, nodes) => {
        const voters: readonly string[] = scenario.cluster.newestLayout()?.voters ?? [];
        const others = nodes.filter((node) => !voters.includes(getNode(scenario, node).nodeId));
        expect(await Promise.all(others.map((node) => getGate(scenario, node).enable(NEW)))).toEqual([true]);
      },
      createUngated(),
    );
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
    }, createUngated());
  });

  test('keeps a member from restarting with a lower --protocol-max', async () => {
    const scenario = createUngated();
    const run = runOnThreeNodes(async (_, [a]) => {
      await getGate(scenario, a).enable(NEW);
      scenario.protocolMax.set(a.name, OLD);
      await scenario.restartAll([a]);
    }, scenario);
    await expect(run).rejects.toThrow(`requires peer protocol version ${NEW}; remove --protocol-max ${OLD}`);
  });
});

test('a new cluster requires the version of the newest format from its first layout', async () => {
  await runOnNodes(1, (scenario) => {
    expect(scenario.cluster.newestLayout()).toMatchObject({ epoch: 1, minVersion: LOGGED_STRIPES_VERSION });
    return Promise.resolve();
  });
});

describe('a cluster that an earlier release left at an older version', () => {
  const OUT_AFTER_MS = 30_000;
  const createOlder = (protocolMin = UNSUPPORTED): Scenario =>
    Object.assign(new Scenario(ALL_RULES, UNGATED_TUNING, {}, OUT_AFTER_MS), { protocolMin });
  const listMemberIds = (scenario: Scenario) => scenario.cluster.newestLayout()?.members.map(({ nodeId }) => nodeId);

  async function start(scenario: Scenario, nodes: readonly SimNode[], min = OLD, max = NEW): Promise<void> {
    scenario.protocolMin = min;
    for (const node of nodes) {
      scenario.protocolMax.set(node.name, max);
      node.start();
    }
    await scenario.sleep(20_000);
  }

  /** Stops all nodes, and starts this release on all but the last, which it returns. */
  async function upgradeAllButOne(scenario: Scenario, nodes: readonly SimNode[]): Promise<SimNode> {
    await Promise.all(nodes.map((node) => node.stop()));
    await start(scenario, nodes.slice(0, -1));
    return assertDefined(nodes.at(-1), 'the last node');
  }

  test.each([
    [1, UNSUPPORTED],
    [3, UNSUPPORTED],
    [3, UNGATED_VERSION],
  ])('is raised when one of its %d nodes is upgraded and all support that (from %d)', async (count, version) => {
    const steps = async (scenario: Scenario): Promise<void> => {
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(version);
      await scenario.getNode('node:1').stop();
      await start(scenario, [scenario.getNode('node:1')]);
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(OLD);
    };
    await runOnNodes(count, steps, createOlder(version));
  });

  test('removes no member automatically until all have been upgraded (I47)', async () => {
    const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      const [memberIds, first] = [listMemberIds(scenario), scenario.getNode('node:1')];
      const last = await upgradeAllButOne(scenario, nodes);
      await scenario.put(first, 'x', 'text');
      await scenario.sleep(3 * OUT_AFTER_MS);
      expect(listMemberIds(scenario)).toEqual(memberIds);
      expect(JSON.stringify(getNode(scenario, first).ring())).toContain('not be removed: the upgrade is unfinished');
      await start(scenario, [last]);
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(OLD);
      expect(await scenario.get(last, 'x')).toBe('text');
      last.crash();
      await scenario.sleep(3 * OUT_AFTER_MS);
      expect(listMemberIds(scenario)).toHaveLength(3);
    };
    await runOnNodes(4, steps, createOlder());
  });

  test.each(['removed', 'replaced'])('is raised once a member that will not return is %s', async (remedy) => {
    const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      const lostId = getNode(scenario, scenario.getNode('node:4')).nodeId;
      const last = await upgradeAllButOne(scenario, nodes);
      if (remedy === 'removed') await getNode(scenario, scenario.getNode('node:1')).remove(last.name);
      else {
        last.wipe(['node:1']);
        await start(scenario, [last]);
      }
      await scenario.sleep(OUT_AFTER_MS);
      expect(listMemberIds(scenario)).toHaveLength(remedy === 'removed' ? 3 : 4);
      expect(listMemberIds(scenario)).not.toContain(lostId);
      expect(scenario.cluster.newestLayout()?.minVersion).toBe(OLD);
    };
    await runOnNodes(4, steps, createOlder());
  });

  test('keeps serving when an outdated member returns, and names it', async () => {
    await runOnThreeNodes(async (scenario, nodes) => {
      const last = await upgradeAllButOne(scenario, nodes);
      await start(scenario, [last], UNSUPPORTED, UNSUPPORTED);
      await scenario.put(nodes[0], 'x', 'text');
      expect(await scenario.get(nodes[1], 'x')).toBe('text');
      const node = getNode(scenario, nodes[0]);
      // The member only seems to be down, so the status must not advise replacing it.
      const nextStep = expect.stringContaining('node:1 shares no peer protocol version with node:3. Stop every node');
      expect(node.ring().causes[0]).toMatchObject({ nextStep });
      await last.stop();
      await start(scenario, [last]);
      expect([node.ring().warnings, node.view().protocolMin]).toEqual([[], OLD]);
    }, createOlder());
  });

  test('a node without a majority names the outdated members', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await Promise.all([a.stop(), b.stop(), c.stop()]);
      await start(scenario, [a]);
      await start(scenario, [b, c], UNSUPPORTED, UNSUPPORTED);
      expect(getNode(scenario, a).readiness().reason).toContain('no peer protocol version with node:2, node:3');
    }, createOlder());
  });
});
