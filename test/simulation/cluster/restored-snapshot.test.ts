/**
 * Peers detect a node whose disk was restored from an old snapshot (R16). The node serves nothing under its old ID,
 * rejoins as a new member and is repopulated. In the node API, `files` lists the objects for which the node is the
 * primary replica, and `backUpFiles` lists those for which it is a secondary replica.
 */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { SimLog } from '../harness/sim-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../harness/sim-network.ts';
import { Simulation } from '../harness/simulation.ts';
import { BASE_NODE_OPTIONS } from '../../support/node-options.ts';

const NODE_NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402'] as const;
const OBJECT_KEYS = Array.from({ length: 12 }, (_, i) => `file ${i}`);

test('a node restored from an old snapshot is detected and rejoins as a new member', async () => {
  const sim = new Simulation({ seed: 3, linesMax: 5000, durationMsMax: 600_000, eventsMax: 3_000_000 });
  const result = await sim.run(async () => {
    const network = new SimNetwork({ clock: sim.clock, random: sim.random.fork('network') }, HEALTHY_NETWORK);
    const disks = new Map(
      NODE_NAMES.map((name) => [
        name,
        new SimDisk(
          { clock: sim.clock, random: sim.random.fork(`disk of ${name}`) },
          { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 1 }, otherLatency: { minMs: 0, maxMs: 0 } },
        ),
      ]),
    );
    let bootCount = 0;
    const start = (name: (typeof NODE_NAMES)[number], join: readonly string[]): Promise<DhtNode> =>
      DhtNode.start(
        {
          clock: sim.clock,
          random: sim.random.fork(`${name}, life ${bootCount++}`),
          network: network.endpoint(name),
          disk: (disks.get(name) as SimDisk).boot(),
          log: new SimLog((level, text) => {
            sim.note(name, `${level}: ${text}`);
          }, {}),
          meter: SIM_METER,
          loopDelayMs: () => 0,
          authorizeBootstrap: null,
          rules: ALL_RULES,
        },
        {
          ...BASE_NODE_OPTIONS,
          address: { host: 'localhost', port: Number(name.split(':')[1]) },
          advertise: null,
          listenHost: 'localhost',
          dataDirectory: '/data',
          join,
          tuning: { ...NODE_TUNING, store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 } },
        },
      );
    const waitUntil = async (description: string, condition: () => boolean): Promise<void> => {
      if (!(await sim.waitUntil(condition, 20_000, 20)))
        throw new Error(`Timed out after 20 s waiting until ${description}`);
    };
    const put = async (node: DhtNode, from: number, to: number): Promise<void> => {
      for (const name of OBJECT_KEYS.slice(from, to)) {
        const outcome = await node.objects.put({
          name,
          body: Buffer.from(`body of ${name}`),
          contentType: '',
          meta: [],
          condition: { kind: 'none' },
          opId: null,
        });
        expect(outcome.kind).toBe('stored');
      }
    };
    const a = await start(NODE_NAMES[0], []);
    const b = await start(NODE_NAMES[1], [NODE_NAMES[0]]);
    const c = await start(NODE_NAMES[2], [NODE_NAMES[0]]);
    await waitUntil('all three nodes have joined', () =>
      [a, b, c].every((node) => node.ring().members.length === 3 && node.ring().phase === 'stable'),
    );
    await put(a, 0, 6);
    const disk = disks.get(NODE_NAMES[2]) as SimDisk;
    await c.stop();
    const oldNodeId = c.view().nodeId;
    const snapshot = new Map(disk.snapshot());

    // Advance the node's state past the snapshot, then roll its disk back.
    const restartedNode = await start(NODE_NAMES[2], [NODE_NAMES[0]]);
    await waitUntil('the node is ready after a restart', () => restartedNode.readiness().isOk);
    expect(restartedNode.view().nodeId).toBe(oldNodeId);
    await put(restartedNode, 6, 12);
    await sim.clock.sleep(2_000);
    await restartedNode.stop();
    disk.wipe();
    const diskHandle = disk.boot();
    for (const [path, bytes] of snapshot) {
      await diskHandle.makeDirectory(path.slice(0, path.lastIndexOf('/')));
      const file = await diskHandle.open(path, 'create');
      await file.write(0, [bytes]);
      await file.sync();
      await diskHandle.syncDirectory(path.slice(0, path.lastIndexOf('/')));
    }

    const restoredNode = await start(NODE_NAMES[2], [NODE_NAMES[0]]);
    const exitReason = await restoredNode.ended;
    expect(exitReason.kind).toBe('identity-lost');
    expect(restoredNode.readiness().isOk).toBe(false);
    await restoredNode.stop();

    // Even without seed addresses, the node must not bootstrap a separate cluster.
    const rejoinedNode = await start(NODE_NAMES[2], []);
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
