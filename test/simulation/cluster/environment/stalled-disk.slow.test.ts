/** A node waits for a stalled disk, unless other replicas can serve in its place. */
import { expect, test } from '@jest/globals';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { SimDisk } from '../../harness/sim-disk.ts';
import { buildPut } from '../../../support/builders.ts';
import { MachineCluster } from '../machine-cluster.ts';
import { put } from '../../../support/conditional-writes.ts';

const PAUSE_MS = 100_000;

/** A machine whose disk holds back its fsyncs, or all operations, for `PAUSE_MS`. */
function createMachine({ sim }: MachineCluster, port: number, scope: 'syncs' | 'all' = 'syncs') {
  const syncLatency = { minMs: 0, maxMs: 0 };
  const otherLatency = scope === 'all' ? syncLatency : { ...syncLatency };
  let [operationsLeft, resumeAtMs] = [Infinity, 0];
  const onOperation = (): void => {
    if (operationsLeft-- === 0) resumeAtMs = sim.clock.monotonicNow() + PAUSE_MS;
    syncLatency.minMs = syncLatency.maxMs = Math.max(0, resumeAtMs - sim.clock.monotonicNow());
  };
  const deps = { clock: sim.clock, random: sim.random.fork(`disk ${port}`), onOperation };
  const disk = new SimDisk(deps, { capacityBytes: 2 ** 30, syncLatency, otherLatency });
  return { host: 'localhost', port, disk, pauseAfter: (count: number) => void (operationsLeft = count) };
}

test.each([0, 1, 5, 10, 15])('startup reports a stall at disk operation %i, and resumes', async (count) => {
  const cluster = new MachineCluster();
  const machine = createMachine(cluster, 7400, 'all');
  const details: (string | null)[] = [];
  const { violations } = await cluster.sim.run(async () => {
    machine.pauseAfter(count);
    const node = await cluster.start(machine, [], (detail) => void details.push(detail));
    await cluster.waitUntil('the node is ready', () => node.readiness().isOk);
  });
  expect(violations).toEqual([]);
  expect(details).toEqual(['I/O on data directory /data/localhost_7400 is stalled; check its volume', null]);
});

test.each([
  ['a single node waits', 1, 1, 'busy', 0],
  ['a node whose only peer has no quorum alone waits', 2, 1, 'busy', 0],
  ['nodes that pause together wait', 3, 3, 'busy', 0],
  ['idle nodes that pause together wait', 3, 3, 'idle', 0],
  ['one node of three exits', 3, 1, 'busy', 1],
])('%s', async (_name, nodeCount, pausedCount, load, expectedExits) => {
  const cluster = new MachineCluster();
  const sleep = (ms: number): Promise<boolean> => cluster.sim.waitUntil(() => false, ms, 1_000);
  const machines = Array.from({ length: nodeCount }, (_, index) => createMachine(cluster, 7400 + index));
  const { violations } = await cluster.sim.run(async () => {
    const nodes: DhtNode[] = [];
    for (const machine of machines) {
      nodes.push(await cluster.start(machine, nodes.length === 0 ? [] : ['localhost:7400']));
      await sleep(50_000);
    }
    const [first, last] = [nodes[0], nodes.at(-1)] as [DhtNode, DhtNode];
    for (const machine of machines.slice(0, pausedCount)) machine.pauseAfter(0);
    if (load === 'busy') void put(first.objects, buildPut('during', 'text'));
    await sleep(load === 'busy' ? 5_000 : 45_000);
    expect(first.readiness().isOk).toBe(expectedExits > 0);
    expect(first.ring().causes.some(({ code }) => code === 'disk-stalled')).toBe(expectedExits === 0);
    await sleep(PAUSE_MS + 10_000);
    expect(nodes.filter((node) => !node.readiness().isOk)).toHaveLength(expectedExits);
    expect(await put(last.objects, buildPut('after', 'text'))).toMatchObject({ kind: 'stored' });
  });
  expect(violations).toEqual([]);
});

test('an fsync that fails after a pause ends a single node', async () => {
  const cluster = new MachineCluster();
  const machine = createMachine(cluster, 7400);
  const { violations } = await cluster.sim.run(async () => {
    const node = await cluster.start(machine, []);
    await cluster.waitUntil('the node is ready', () => node.readiness().isOk);
    machine.pauseAfter(0);
    machine.disk.failNext('sync', 'EIO', 0, '.seg');
    void put(node.objects, buildPut('file', 'text'));
    expect(await node.whenTerminated).toMatchObject({ code: 'DHT_ERR_DISK_FAILED' });
  });
  expect(violations).toEqual([]);
});
