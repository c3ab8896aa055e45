/**
 * Changes the arguments of `dht server` under crashes and partitions. There must never be a second cluster, no
 * acknowledged write may be lost, and all drives must end up in one healthy cluster under their new names.
 */
import type { NodeSettings } from '../../../src/config/settings.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import { getVolumeWeight } from '../../../src/common/domain/cluster/topology.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { buildPut } from '../../support/builders.ts';
import { put } from '../../support/conditional-writes.ts';
import { checkIndex, IndexCoverage } from '../harness/checkers/indexes.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../harness/sim-network.ts';
import { chance, pick, shuffled, type SimRandom } from '../harness/sim-random.ts';
import { Simulation } from '../harness/simulation.ts';
import { ServerDrive } from './server-drive.ts';
import { ServerMachine, type ServerWorld } from './server-machine.ts';

const SETTLE_TIMEOUT_MS = 90_000;
const FAULT_STEPS = 12;
/** Like a volume from before weights by size. */
const UNWEIGHTED = { DHT_WEIGHT: '1' };

export class ServerRun implements ServerWorld {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  readonly dns = new Map<string, ServerMachine>();
  readonly indexes = new IndexCoverage();
  readonly random: SimRandom;
  readonly machines: ServerMachine[] = [];
  /** The chance that a machine crashes after a change to a drive. */
  crashRate = 0;
  /** Off while a test runs several clusters on purpose. */
  checksClusters = true;
  readonly #acknowledged: string[] = [];
  #writeCount = 0;
  #driveCount = 0;
  #clusterId: string | null = null;
  #secret: string | null = null;

  constructor(seed: number) {
    this.sim = new Simulation({ seed, linesMax: 5000, durationMsMax: 1_000_000, eventsMax: 5_000_000 });
    this.network = new SimNetwork({ clock: this.sim.clock, random: this.sim.random.fork('network') }, HEALTHY_NETWORK);
    this.random = this.sim.random.fork('schedule');
  }

  /** Returns the first violation with the end of the transcript, or null. */
  async run(main: (run: ServerRun) => Promise<void>): Promise<string | null> {
    const { violations, lines } = await this.sim.run(async () => {
      await main(this);
      for (const { id, nodes } of this.machines)
        for (const violation of nodes.flatMap(({ store }) => checkIndex(id, store))) this.sim.fail(violation);
    });
    return violations[0] === undefined ? null : [violations[0], ...lines.slice(-60)].join('\n');
  }

  onDriveWrite(machine: ServerMachine): void {
    if (chance(this.random, this.crashRate)) machine.crash();
  }

  onHeartbeat(node: DhtNode, { clusterSecret }: NodeSettings): void {
    if (!this.checksClusters) return;
    if ((this.#secret ??= clusterSecret) !== clusterSecret) this.sim.abort('there is a second cluster secret');
    const layout = node.store.node.layout();
    if (layout === null) return;
    if ((this.#clusterId ??= layout.clusterId) !== layout.clusterId) this.sim.abort('there is a second cluster');
    const names = new Set(layout.members.map(({ name }) => name));
    if (layout.phase === 'stable' && names.size < layout.members.length) this.sim.abort('two members share a name');
  }

  createDrives(count: number): ServerDrive[] {
    const create = (): ServerDrive =>
      new ServerDrive(this.sim, `drive ${this.#driveCount++}`, pick(this.random, [2 ** 33, 2 ** 34]));
    return Array.from({ length: count }, create);
  }

  addMachine(driveCount: number): ServerMachine {
    const machine = new ServerMachine(this, `machine${this.machines.length}`, this.createDrives(driveCount));
    this.machines.push(machine);
    return machine;
  }

  /** Points the names at the machines, in order, and returns their URLs. */
  assignNames(names: readonly string[], machines: readonly ServerMachine[] = this.machines): string[] {
    return machines.flatMap((machine, i) => {
      this.dns.set(assertDefined(names[i], 'a name'), machine);
      return machine.drives.map((_, drive) => `http://${names[i] ?? ''}/data${drive + 1}`);
    });
  }

  /** Forms a cluster with data on new machines. */
  async bootstrap(names: readonly string[], driveCount: number): Promise<ServerMachine[]> {
    const machines = names.map(() => this.addMachine(driveCount));
    const urls = this.assignNames(names, machines);
    for (const machine of machines) machine.start(urls);
    await this.populate(machines);
    return machines;
  }

  async populate(machines: readonly ServerMachine[]): Promise<void> {
    await this.#waitUntil(() => describeUnhealthy(machines));
    const node = assertDefined(machines[0]?.nodes[0], 'a node');
    for (const name of ['root key', 'user', 'object']) await this.#write(node, name);
  }

  /** Starts the machines in any order, while some crash or are cut off, and clients write. */
  async injectFaults(getArguments: (machine: ServerMachine) => readonly string[]): Promise<void> {
    const { random, machines, network } = this;
    this.crashRate = pick(random, [0, 0.1, 0.3]);
    for (let step = 0; step < FAULT_STEPS; step++) {
      const [machine, ...others] = shuffled(random, machines) as [ServerMachine, ...ServerMachine[]];
      const action = pick(random, ['start', 'start', 'start', 'start', 'crash', 'partition', 'heal']);
      if (action === 'start') machine.start(getArguments(machine));
      else if (action === 'crash') machine.crash();
      else if (action === 'heal') network.healAll();
      else
        network.partition(
          [machine.id],
          others.map(({ id }) => id),
        );
      const node = machines.flatMap(({ nodes }) => nodes).find((it) => it.readiness().isOk);
      if (node !== undefined) void this.#write(node, `key ${this.#writeCount++}`);
      await this.sim.clock.sleep(random.float() * pick(random, [100, 1_000, 3_000]));
    }
    this.crashRate = 0;
    network.healAll();
  }

  /** Starts all machines with these URLs, and checks the cluster that they form. */
  async settle(urls: readonly string[], machines: readonly ServerMachine[] = this.machines): Promise<Layout> {
    for (const machine of machines) machine.start(urls);
    await this.#waitUntil(() => describeUnhealthy(machines) ?? this.#describeWrongMembers(urls, machines));
    const node = assertDefined(pick(this.random, machines).nodes[0], 'a node');
    for (const name of this.#acknowledged) {
      const outcome = await node.objects.get({ name, wantBody: true });
      if (outcome.kind !== 'found' || String(outcome.body) !== name) this.sim.fail(`${name} is lost: ${outcome.kind}`);
    }
    return assertDefined(node.store.node.layout(), 'a layout');
  }

  #describeWrongMembers(urls: readonly string[], machines: readonly ServerMachine[]): string | null {
    const hosts = urls.map((url) => URL.parse(url)?.hostname ?? 'localhost');
    const expected = hosts.map((host, i) => `${host}:${7400 + i - hosts.indexOf(host)} on ${host}`).sort();
    for (const node of machines.flatMap(({ nodes }) => nodes)) {
      const { members } = node.ring();
      const actual = members.map(({ name, advertise, machine }) => `${name === advertise ? name : '?'} on ${machine}`);
      if (actual.sort().join() !== expected.join()) return `the members are ${actual.join(', ')}`;
    }
    return null;
  }

  async #write(node: DhtNode, name: string): Promise<void> {
    if ((await put(node.objects, buildPut(name, name))).kind === 'stored') this.#acknowledged.push(name);
  }

  async #waitUntil(describePending: () => Promise<string | null> | string | null): Promise<void> {
    const deadlineMs = this.sim.clock.nowMs() + SETTLE_TIMEOUT_MS;
    for (;;) {
      for (const { nodes } of this.machines) void nodes[0]?.refreshReports().catch(() => undefined);
      await this.sim.clock.sleep(500);
      const pending = await describePending();
      if (pending === null) return;
      if (this.sim.clock.nowMs() > deadlineMs) throw new Error(`Timed out: ${pending}`);
    }
  }
}

function describeUnhealthy(machines: readonly ServerMachine[]): string | null {
  for (const { id, nodes, drives, refusal } of machines) {
    if (nodes.length < drives.length) return `${id} runs ${nodes.length} nodes. ${refusal ?? ''}`;
    if (nodes.some((node) => !node.readiness().isOk)) return `a node of ${id} is not ready`;
    const { health, safety, isSettled } = assertDefined(nodes[0], 'a node').ring();
    if (health !== 'healthy' || !isSettled) return `${id}: ${safety}`;
  }
  return null;
}

/** One directory, or four, becomes one of three hosts. */
export async function grow(run: ServerRun): Promise<void> {
  const { random, sim } = run;
  const [oldCount, driveCount] = [pick(random, [1, 1, 1, 4]), pick(random, [1, 2])];
  const old = run.addMachine(oldCount);
  const directories = old.drives.map((_, i) => `/data${i + 1}`);
  old.start([`--address=:${pick(random, [9000, 9100])}`, ...directories], chance(random, 0.5) ? UNWEIGHTED : {});
  await run.populate([old]);
  const added = [run.addMachine(driveCount), run.addMachine(driveCount)];
  const extraDrives = run.createDrives(Math.max(0, driveCount - oldCount));
  old.drives.push(...extraDrives);
  const urls = run.assignNames(['h1', 'h2', 'h3'], shuffled(random, run.machines));
  if (chance(random, 0.5)) {
    // The old host is absent, or still runs with its directories.
    if (chance(random, 0.5)) old.crash();
    for (const machine of added) machine.start(urls);
    await sim.clock.sleep(8_000);
    if (added.some(({ drives }) => drives.some(({ isSetUp }) => isSetUp))) sim.fail('an empty host has not waited');
  }
  old.crash();
  await run.injectFaults(() => urls);
  const { members } = await run.settle(urls);
  const sizes = run.machines.flatMap(({ drives }) => drives.map(({ capacityBytes }) => getVolumeWeight(capacityBytes)));
  const weights = members.map(({ weight }) => weight);
  if (weights.sort((a, b) => a - b).join() !== sizes.sort((a, b) => a - b).join())
    sim.fail(`the weights are ${weights.join()}, not ${sizes.join()}`);
  // The code 2+2 has no quorum without the host that holds two shards.
  if (oldCount > 1) return;
  const wiped = pick(random, run.machines);
  wiped.crash();
  wiped.drives = run.createDrives(driveCount);
  await run.settle(urls);
}

const NEW_NAMES = [
  ['a', 'b', 'c'],
  ['h2', 'h1', 'h3'],
  ['h2', 'h3', 'h1'],
  ['h2', 'h3', 'h4'],
  ['h1', 'h2', 'c'],
];

/** All hosts restart with other names, which may be those of each other. */
export async function renameAtOnce(run: ServerRun): Promise<void> {
  const { random, sim } = run;
  const machines = await run.bootstrap(['h1', 'h2', 'h3'], pick(random, [1, 2]));
  const before = assertDefined(machines[0]?.nodes[0]?.store.node.layout(), 'a layout');
  for (const machine of machines) machine.crash();
  run.dns.clear();
  const urls = run.assignNames(pick(random, NEW_NAMES));
  const late = pick(random, machines).drives[1];
  if (late !== undefined) late.isMounted = chance(random, 0.5);
  await run.injectFaults(() => urls);
  if (late !== undefined) late.isMounted = true;
  const after = await run.settle(urls);
  const describe = ({ members, ranges }: Layout): string =>
    JSON.stringify([members.map(({ nodeId }) => nodeId), ranges.map((range) => range.new)]);
  if (describe(before) !== describe(after)) sim.fail('the rename has replaced a member or moved data');
  const wiped = pick(random, machines);
  wiped.crash();
  wiped.drives = run.createDrives(wiped.drives.length);
  await run.settle(urls);
}

/** Each host restarts with a new name for itself, while the others keep their arguments. */
export async function renameInTurn(run: ServerRun): Promise<void> {
  const names = ['h1', 'h2', 'h3'];
  const machines = await run.bootstrap(names, pick(run.random, [1, 2]));
  const args = new Map(machines.map((machine) => [machine, run.assignNames(names)]));
  for (const machine of shuffled(run.random, machines).slice(0, 2)) {
    const index = machines.indexOf(machine);
    machine.crash();
    run.dns.delete(names[index] ?? '');
    names[index] = `new${index}`;
    const urls = run.assignNames(names);
    args.set(machine, urls);
    if (chance(run.random, 0.5)) await run.injectFaults((each) => args.get(each) ?? []);
    for (const each of machines) each.start(args.get(each) ?? []);
    await run.settle(urls);
  }
}
