/** Runs `DhtNode` instances directly on simulated ports, for tests that manage the disks themselves. */
import type { DriveControl } from '../../../src/common/domain/drives/drive-control.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import type { NodeDeps, NodeOptions } from '../../../src/node/lifecycle/node-options.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { BASE_NODE_OPTIONS } from '../../support/node-options.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { SimLog } from '../harness/sim-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../harness/sim-network.ts';
import { Simulation } from '../harness/simulation.ts';

/** A network address and a disk. The node name is always `localhost:<port>`, regardless of `host`. */
export interface Machine {
  readonly host: string;
  readonly port: number;
  readonly disk: SimDisk;
  /** Used instead of the simulation's clock and a new boot of `disk`. */
  readonly ports?: Pick<NodeDeps, 'clock' | 'disk'>;
}

export class MachineCluster {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  readonly logLines: string[] = [];
  rules = ALL_RULES;
  /** The drive supervisor of the nodes that start from now on. */
  controlDrive: DriveControl | undefined;
  #bootCount = 0;

  constructor(durationMsMax = 4_000_000) {
    this.sim = new Simulation({ seed: 3, linesMax: 5000, durationMsMax, eventsMax: 5_000_000 });
    this.network = new SimNetwork({ clock: this.sim.clock, random: this.sim.random.fork('network') }, HEALTHY_NETWORK);
  }

  createMachine(host: string, port: number): Machine {
    const disk = new SimDisk(
      { clock: this.sim.clock, random: this.sim.random.fork(`disk of ${host}:${port}`) },
      { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 1 }, otherLatency: { minMs: 0, maxMs: 0 } },
    );
    return { host, port, disk };
  }

  start(
    { host, port, disk, ports }: Machine,
    join: readonly string[],
    onStatus?: Parameters<typeof DhtNode.start>[2],
    overrides: Partial<NodeOptions> = {},
  ): Promise<DhtNode> {
    const address = `${host}:${port}`;
    return DhtNode.start(
      {
        clock: ports?.clock ?? this.sim.clock,
        random: this.sim.random.fork(`${address}, life ${this.#bootCount++}`),
        network: this.network.endpoint(address),
        disk: ports?.disk ?? disk.boot(),
        log: new SimLog((level, text) => {
          this.logLines.push(`${level}: ${text}`);
          this.sim.note(address, `${level}: ${text}`);
        }, {}),
        meter: SIM_METER,
        authorizeBootstrap: null,
        controlDrive: this.controlDrive,
        rules: this.rules,
      },
      {
        ...BASE_NODE_OPTIONS,
        address: { host: 'localhost', port },
        advertise: address,
        listenHost: host,
        dataDirectory: '/data',
        join,
        tuning: { ...NODE_TUNING, store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 } },
        ...overrides,
      },
      onStatus,
    );
  }

  async waitUntil(description: string, condition: () => boolean, timeoutMs = 40_000): Promise<void> {
    if (!(await this.sim.waitUntil(condition, timeoutMs, 20)))
      throw new Error(`Timed out after ${timeoutMs} ms waiting until ${description}`);
  }
}
