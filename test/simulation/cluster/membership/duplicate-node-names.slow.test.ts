/**
 * Two processes run under the same node name on different machines, with separate or cloned disks. Exactly one must
 * remain in the cluster, and no write may be lost.
 */
import { describe, expect, test } from '@jest/globals';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { buildPut } from '../../../support/builders.ts';
import { MachineCluster, type Machine } from '../machine-cluster.ts';
import { restoreSnapshot } from '../../../support/disk-snapshot.ts';
import { put } from '../../../support/conditional-writes.ts';

const PORTS = [7400, 7401, 7402, 7403];
const OBJECT_KEYS = Array.from({ length: 12 }, (_, i) => `file ${i}`);

type FourNodes = readonly [DhtNode, DhtNode, DhtNode, DhtNode];

class TestCluster extends MachineCluster {
  async bootstrap(): Promise<{ readonly machines: readonly Machine[]; readonly nodes: FourNodes }> {
    const machines = PORTS.map((port) => this.createMachine('localhost', port));
    const nodes: DhtNode[] = [];
    for (const machine of machines) {
      nodes.push(await this.start(machine, nodes.length === 0 ? [] : [`localhost:${PORTS[0] ?? 0}`]));
      await this.waitUntil('the node has joined', () =>
        nodes.every(
          (node) =>
            node.readiness().isOk && node.ring().phase === 'stable' && node.ring().members.length === nodes.length,
        ),
      );
    }
    return { machines, nodes: nodes as unknown as FourNodes };
  }

  async put(node: DhtNode, body: string): Promise<void> {
    for (const name of OBJECT_KEYS) {
      const outcome = await put(node.objects, buildPut(name, `${body} of ${name}`));
      expect(outcome.kind).toBe('stored');
    }
  }

  async expectAllBodies(node: DhtNode, body: string): Promise<void> {
    for (const name of OBJECT_KEYS) {
      const outcome = await node.objects.get({ name, wantBody: true });
      expect(outcome.kind === 'found' ? String(outcome.body) : outcome.kind).toBe(`${body} of ${name}`);
    }
  }
}

async function runScenario(steps: (cluster: TestCluster) => Promise<void>): Promise<void> {
  const cluster = new TestCluster();
  const { violations } = await cluster.sim.run(() => steps(cluster));
  expect(violations).toEqual([]);
}

const listMemberIds = (node: DhtNode): readonly string[] =>
  node
    .ring()
    .members.map((member) => member.nodeId)
    .sort();

describe('a second process with the name of an existing member', () => {
  test('replaces a partitioned member, which is rejected when the partition heals', async () => {
    await runScenario(async (cluster) => {
      const {
        nodes: [a, b, c, oldNode],
      } = await cluster.bootstrap();
      await cluster.put(a, 'first');
      cluster.network.partition(
        ['localhost:7403'],
        ['localhost:7400', 'localhost:7401', 'localhost:7402', 'other:7403'],
      );
      const replacement = await cluster.start(cluster.createMachine('other', 7403), ['localhost:7400']);
      await cluster.waitUntil(
        'the replacement has joined',
        () =>
          replacement.readiness().isOk &&
          a.ring().phase === 'stable' &&
          listMemberIds(a).includes(replacement.view().nodeId),
      );
      expect(listMemberIds(a)).not.toContain(oldNode.view().nodeId);
      await cluster.put(a, 'second');
      cluster.network.healAll();
      await cluster.waitUntil('the old process detects its replacement', () =>
        oldNode.view().stateDetail.includes('another node took over this name'),
      );
      expect(oldNode.readiness().isOk).toBe(false);
      await cluster.sim.clock.sleep(5_000);
      for (const node of [a, b, c, replacement])
        expect(listMemberIds(node)).toEqual([a, b, c, replacement].map((other) => other.view().nodeId).sort());
      for (const node of [b, replacement]) await cluster.expectAllBodies(node, 'second');
      await Promise.all([a, b, c, replacement, oldNode].map((node) => node.stop()));
    });
  });

  test('replaces a member that is still running', async () => {
    await runScenario(async (cluster) => {
      const {
        nodes: [a, b, c, first],
      } = await cluster.bootstrap();
      await cluster.put(first, 'first');
      const second = await cluster.start(cluster.createMachine('other', 7403), ['localhost:7400']);
      await cluster.waitUntil(
        'only one of the two processes is ready',
        () =>
          [first, second].filter((node) => node.readiness().isOk).length === 1 &&
          a.ring().phase === 'stable' &&
          a.ring().members.length === 4,
      );
      await cluster.sim.clock.sleep(5_000);
      expect(listMemberIds(a)).toEqual([a, b, c, second].map((node) => node.view().nodeId).sort());
      expect(first.view().stateDetail).toContain('another node took over this name');
      await cluster.put(b, 'second');
      await cluster.expectAllBodies(second, 'second');
      await Promise.all([a, b, c, first, second].map((node) => node.stop()));
    });
  });
});

describe('a cloned disk', () => {
  test.each([
    ['original still running', true],
    ['original and clone started together', false],
  ])('%s: the clone stays out with an error, and the cluster loses no data', async (_label, keepsRunning) => {
    await runScenario(async (cluster) => {
      const {
        machines,
        nodes: [a, b, c, last],
      } = await cluster.bootstrap();
      await cluster.put(a, 'first');
      await cluster.sim.clock.sleep(3_000);
      const machine = machines[3] as Machine;
      const clone = cluster.createMachine('other', 7403);
      if (!keepsRunning) await last.stop();
      await restoreSnapshot(clone.disk, machine.disk.snapshot());
      const first = keepsRunning ? last : await cluster.start(machine, ['localhost:7400']);
      const second = await cluster.start(clone, ['localhost:7400']);
      await cluster.waitUntil('the clone detects the original', () =>
        second.ring().warnings.some((warning) => warning.includes('is a copy of the node')),
      );
      expect(second.readiness().isOk).toBe(false);
      await second.stop();
      await cluster.waitUntil('the remaining process is ready', () => first.readiness().isOk);
      await cluster.put(b, 'second');
      await cluster.expectAllBodies(first, 'second');
      expect(listMemberIds(a)).toHaveLength(4);
      await Promise.all([a, b, c, first].map((node) => node.stop()));
    });
  });
});
