/**
 * Two processes run under the same node name on different machines, with separate or cloned disks. Exactly one must
 * remain in the cluster, and no write may be lost.
 */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { SimLog } from '../harness/sim-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../harness/sim-network.ts';
import { Simulation } from '../harness/simulation.ts';
import { BASE_NODE_OPTIONS } from '../../support/node-options.ts';

const PORTS = [7400, 7401, 7402, 7403];
const OBJECT_KEYS = Array.from({ length: 12 }, (_, i) => `file ${i}`);

/** A network address and a disk. The node name is always `localhost:<port>`, regardless of `host`. */
interface Machine {
  readonly host: string;
  readonly port: number;
  readonly disk: SimDisk;
}

type FourNodes = readonly [DhtNode, DhtNode, DhtNode, DhtNode];

class TestCluster {
  readonly sim = new Simulation({ seed: 3, linesMax: 5000, durationMsMax: 600_000, eventsMax: 5_000_000 });
  readonly network = new SimNetwork(
    { clock: this.sim.clock, random: this.sim.random.fork('network') },
    HEALTHY_NETWORK,
  );
  #bootCount = 0;

  createMachine(host: string, port: number): Machine {
    const disk = new SimDisk(
      { clock: this.sim.clock, random: this.sim.random.fork(`disk of ${host}:${port}`) },
      { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 1 }, otherLatency: { minMs: 0, maxMs: 0 } },
    );
    return { host, port, disk };
  }

  start({ host, port, disk }: Machine, join: readonly string[]): Promise<DhtNode> {
    const address = `${host}:${port}`;
    return DhtNode.start(
      {
        clock: this.sim.clock,
        random: this.sim.random.fork(`${address}, life ${this.#bootCount++}`),
        network: this.network.endpoint(address),
        disk: disk.boot(),
        log: new SimLog((level, text) => {
          this.sim.note(address, `${level}: ${text}`);
        }, {}),
        meter: SIM_METER,
        loopDelayMs: () => 0,
        authorizeBootstrap: null,
        rules: ALL_RULES,
      },
      {
        ...BASE_NODE_OPTIONS,
        address: { host: 'localhost', port },
        advertise: address,
        listenHost: host,
        dataDirectory: '/data',
        join,
        tuning: { ...NODE_TUNING, store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 } },
      },
    );
  }

  async waitUntil(description: string, condition: () => boolean): Promise<void> {
    if (!(await this.sim.waitUntil(condition, 40_000, 20)))
      throw new Error(`Timed out after 40 s waiting until ${description}`);
  }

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
      const outcome = await node.objects.put({
        name,
        body: Buffer.from(`${body} of ${name}`),
        contentType: '',
        meta: [],
        condition: { kind: 'none' },
        opId: null,
      });
      expect(outcome.kind).toBe('stored');
    }
  }

  async expectAllBodies(node: DhtNode, body: string): Promise<void> {
    for (const name of OBJECT_KEYS) {
      const outcome = await node.objects.get({ name, consistency: 'linearizable', wantBody: true });
      expect(outcome.kind === 'found' ? String(outcome.body) : outcome.kind).toBe(`${body} of ${name}`);
    }
  }

  async copyDisk(from: SimDisk, to: SimDisk): Promise<void> {
    const diskHandle = to.boot();
    for (const [path, bytes] of new Map(from.snapshot())) {
      await diskHandle.makeDirectory(path.slice(0, path.lastIndexOf('/')));
      const file = await diskHandle.open(path, 'create');
      await file.write(0, [bytes]);
      await file.sync();
      await diskHandle.syncDirectory(path.slice(0, path.lastIndexOf('/')));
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
  ])(
    '%s: one of the two processes exits with an error, and the cluster loses no data',
    async (_label, keepsRunning) => {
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
        await cluster.copyDisk(machine.disk, clone.disk);
        const first = keepsRunning ? last : await cluster.start(machine, ['localhost:7400']);
        const second = await cluster.start(clone, ['localhost:7400']);
        const exitReasons: string[] = [];
        for (const node of [first, second])
          void node.ended.then((end) => {
            exitReasons.push(end.kind === 'identity-lost' ? end.detail : end.kind);
          });
        await cluster.waitUntil('one of the two processes has exited', () => exitReasons.length > 0);
        expect(exitReasons).toHaveLength(1);
        expect(exitReasons[0]).toMatch(/another process has this node's identity|acknowledged state was lost/);
        const loser = first.readiness().isOk ? second : first;
        const winner = loser === first ? second : first;
        await loser.stop();
        await cluster.waitUntil('the remaining process is ready', () => winner.readiness().isOk);
        await cluster.put(b, 'second');
        await cluster.expectAllBodies(winner, 'second');
        expect(listMemberIds(a)).toHaveLength(4);
        await Promise.all([a, b, c, winner].map((node) => node.stop()));
      });
    },
  );
});
