/**
 * Peers detect a node whose disk was restored from an old snapshot (R16). The node serves nothing under its old ID,
 * rejoins as a new member and is repopulated. In the node API, `files` lists the objects for which the node is the
 * primary replica, and `backUpFiles` lists those for which it is a secondary replica.
 */
import { expect, test } from '@jest/globals';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { buildPut } from '../../../support/builders.ts';
import { MachineCluster, type Machine } from '../machine-cluster.ts';
import { restoreSnapshot } from '../../../support/disk-snapshot.ts';
import { createObjectService } from '../../../support/conditional-writes.ts';

const SEEDS = ['localhost:7400'];
const OBJECT_KEYS = Array.from({ length: 12 }, (_, i) => `file ${i}`);

test('a node restored from an old snapshot is detected and rejoins as a new member', async () => {
  const cluster = new MachineCluster();
  const { sim } = cluster;
  const machines = [7400, 7401, 7402].map((port) => cluster.createMachine('localhost', port));
  const start = (index: number, join: readonly string[]): Promise<DhtNode> =>
    cluster.start(machines[index] as Machine, join);
  const waitUntil = (description: string, condition: () => boolean): Promise<void> =>
    cluster.waitUntil(description, condition, 20_000);
  const result = await sim.run(async () => {
    const put = async (node: DhtNode, from: number, to: number): Promise<void> => {
      for (const name of OBJECT_KEYS.slice(from, to)) {
        const outcome = await createObjectService(node.objects).put(buildPut(name, `body of ${name}`));
        expect(outcome.kind).toBe('stored');
      }
    };
    const a = await start(0, []);
    const b = await start(1, SEEDS);
    const c = await start(2, SEEDS);
    await waitUntil('all three nodes have joined', () =>
      [a, b, c].every((node) => node.ring().members.length === 3 && node.ring().phase === 'stable'),
    );
    await put(a, 0, 6);
    const { disk } = machines[2] as Machine;
    await c.stop();
    const oldNodeId = c.view().nodeId;
    const snapshot = new Map(disk.snapshot());

    // Advance the node's state past the snapshot, then roll its disk back.
    const restartedNode = await start(2, SEEDS);
    await waitUntil('the node is ready after a restart', () => restartedNode.readiness().isOk);
    expect(restartedNode.view().nodeId).toBe(oldNodeId);
    await put(restartedNode, 6, 12);
    await sim.clock.sleep(2_000);
    await restartedNode.stop();
    disk.wipe();
    await restoreSnapshot(disk, snapshot);

    const restoredNode = await start(2, SEEDS);
    const exitReason = await restoredNode.whenTerminated;
    expect(exitReason.kind).toBe('identity-lost');
    expect(restoredNode.readiness().isOk).toBe(false);
    await restoredNode.stop();

    // Even without seed addresses, the node must not bootstrap a separate cluster.
    const rejoinedNode = await start(2, []);
    await waitUntil(
      'the node has rejoined',
      () =>
        rejoinedNode.readiness().isOk &&
        rejoinedNode.ring().phase === 'stable' &&
        rejoinedNode.ring().members.length === 3,
    );
    expect(rejoinedNode.view().nodeId).not.toBe(oldNodeId);
    expect(rejoinedNode.view().clusterId).toBe(a.view().clusterId);
    const hasAllObjects = async (): Promise<boolean> => {
      const { files, backUpFiles } = await rejoinedNode.files(null, 100);
      return OBJECT_KEYS.every((name) => files.includes(name) || backUpFiles.includes(name));
    };
    for (let i = 0; i < 100 && !(await hasAllObjects()); i++) await sim.clock.sleep(100);
    expect(await hasAllObjects()).toBe(true);
    await Promise.all([a, b, rejoinedNode].map((node) => node.stop()));
  });
  expect(result.violations).toEqual([]);
});

test.each([
  ['is running', false],
  ['has a snapshot', true],
])('--restore-without cannot remove a member that %s', async (_, isRestoring) => {
  const cluster = new MachineCluster();
  const [a, b] = [7400, 7401].map((port) => cluster.createMachine('localhost', port)) as [Machine, Machine];
  const options = { restore: { id: 'backup', without: ['localhost:7401'] } };
  const { violations } = await cluster.sim.run(async () => {
    const nodes = [await cluster.start(a, []), await cluster.start(b, SEEDS)];
    await cluster.waitUntil('both have joined', () =>
      nodes.every((node) => node.ring().members.length === 2 && node.ring().phase === 'stable'),
    );
    await Promise.all(nodes.map((node) => node.stop()));
    void cluster.start(b, SEEDS, undefined, isRestoring ? options : {});
    await cluster.sim.clock.sleep(2_000);
    const started = cluster.start(a, SEEDS, undefined, options).then(() => 'started');
    expect(await Promise.race([started, cluster.sim.clock.sleep(5_000).then(() => 'blocked')])).toBe('blocked');
    expect(cluster.logLines.join()).toContain('localhost:7401 is in --restore-without, but is running and has data');
  });
  expect(violations).toEqual([]);
});
