/**
 * Runs full nodes as the drives of several hosts. Each seed injects one kind of fault under a client workload, repairs
 * it as an operator would, and waits for the cluster to heal. It checks the invariants I35 to I39 of test/README.md.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { formatCode, getCodeWidth } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import { computeReserveBytes } from '../../../../src/common/domain/drives/space-level.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../../support/builders.ts';
import { put } from '../../../support/conditional-writes.ts';
import { describeUnfinishedRecoding } from '../checkers/shards.ts';
import type { SimNode } from '../sim-node.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { BODIES, HostCluster, KEY_BITS, VOLUME_BYTES, type Domain } from './host-cluster.ts';
import { HostOracle } from './host-oracle.ts';
import { createHostPlan, describePlan, doesMinioSurviveHost, type HostFault, type HostPlan } from './host-plan.ts';
import { HostWorkload } from './host-workload.ts';
import { KeyPlacement } from './key-placement.ts';
import { peek } from '../../../support/peek.ts';

export interface HostRunOptions {
  readonly rules?: Partial<Rules>;
  /** Adjusts the seed's plan. */
  readonly plan?: Partial<HostPlan>;
  readonly onLine?: (atMs: number, source: string, text: string) => void;
}

/** The size of the objects that fill a volume. */
const FILLER_BYTES = 2 * BODIES.chunkBytes;
/** The share of a volume that one of their shards uses. */
const FILLER_SHARE = 0.05;
const FILLERS_MAX = 60;
/** A volume is full at 92%, and stays so down to 91%. */
const FITTING_SHARE = 0.88;
/** Enough for the log, but less than a shard. */
const ROOM_BYTES = 3 * BODIES.chunkBytes;
/** The times within which a slow disk is reported, a dead drive is removed, and a second cluster is detected. */
const SLOW_DETECTION_MS = 5_000;
const REMOVAL_MS = 14_000;
const CONFLICT_DETECTION_MS = 4_000;
/** Allows for a write-back that waits for a rebuild, but not for the operation's deadline. */
const LISTING_MS = 25_000;
/** A drive whose fsyncs take 400 ms needs about three seconds for each shard that it copies. */
const SLOW_JOIN_MS = FILLERS_MAX * 4_000;

export async function runHostSimulation(source: SeedOrCase, options: HostRunOptions = {}): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 900_000, eventsMax: 3_000_000 });
  if (options.onLine) sim.transcript.watch(options.onLine);
  sim.transcript.watch((_, source) => {
    if (source === 'VIOLATION') sim.clock.after(0, () => sim.abort('the run ends at its first violation'));
  });
  const plan = sim.choose('plan', { ...createHostPlan(sim.seed), ...options.plan });
  const run = new HostRun(sim, plan, { ...ALL_RULES, ...options.rules });
  const [violation] = (await sim.run(() => run.main())).violations;
  return {
    violation: violation === undefined ? null : `${violation} (${describePlan(plan)})`,
    counts: run.counts,
    runCase: sim.toCase(),
  };
}

class HostRun {
  readonly counts: Record<string, number> = {};
  readonly #sim: ComponentSimulation;
  readonly #plan: HostPlan;
  readonly #random: SimRandom;
  readonly #hosts: HostCluster;
  readonly #workload: HostWorkload;
  readonly #oracle: HostOracle;
  #onAcknowledged: (() => void) | null = null;
  #fillerCount = 0;

  readonly #scenarios: Readonly<Record<HostFault, () => Promise<void>>> = {
    'host loss': () => this.#loseDomain(() => {}),
    'host loss with a slow drive': () => this.#loseDomain(() => void this.#slowDown(this.#pickDrive())),
    'host loss in a rebuild': () => this.#loseDomain(() => this.#rebuild([this.#pickDrive()], 'one drive')),
    'host loss in a conversion': () => this.#loseDomain(() => this.#convert()),
    'host loss in a rebalance': () => this.#loseDomain(() => this.#rebalance()),
    'slow drive': () => this.#runSlowDrive(),
    'dead drive': () => this.#runDeadDrive(),
    'restart with a dead drive': () => this.#runRestartWithDeadDrive(),
    'drive pulled in a rebuild': () => this.#runPulledDrive(),
    'stale drive': () => this.#runStaleDrive(),
    'full cluster': () => this.#runFullCluster(),
    'dead drive in a full cluster': () => this.#runDeadDriveWithoutSpace(),
    'failing lookups': () => this.#runFailingLookups(),
    'wiped first machine': () => this.#runWipedFirstMachine(),
  };

  constructor(sim: ComponentSimulation, plan: HostPlan, rules: Rules) {
    this.#sim = sim;
    this.#plan = plan;
    this.#random = sim.random.fork('faults');
    this.#hosts = new HostCluster(sim, plan, rules);
    const deps = { sim, hosts: this.#hosts, count: (event: string) => this.#count(event) };
    this.#oracle = new HostOracle({ ...deps, getWorkload: () => this.#workload });
    this.#workload = new HostWorkload({
      ...deps,
      onWrite: (key) => {
        const check = this.#oracle.trackWrite(key);
        return () => {
          check();
          this.#onAcknowledged?.();
        };
      },
    });
  }

  async main(): Promise<void> {
    const { fault } = this.#plan;
    this.#count(fault);
    await this.#hosts.bootstrap();
    this.#oracle.mustSurviveHosts = this.#plan.isDefaultCode && doesMinioSurviveHost(this.#plan);
    await this.#workload.populate(['stale drive', 'full cluster'].includes(fault) ? FILLER_BYTES : undefined);
    this.#oracle.mustSurviveHosts = false;
    this.#oracle.run().catch((error: unknown) => this.#sim.abort(`the oracle threw ${String(error)}`));
    await this.#scenarios[fault]();
    await this.#heal();
    this.#oracle.stop();
    this.#hosts.cluster.finishChecks();
    Object.assign(this.counts, this.#hosts.cluster.indexCounts);
  }

  /** Destroys a host or zone soon after `prepare`, at a random instant or at an acknowledgment. */
  async #loseDomain(prepare: () => Promise<void> | void): Promise<void> {
    const [hosts, random] = [this.#hosts, this.#random];
    this.#workload.start();
    await this.#sleep(0, 1_000);
    await prepare();
    await this.#sleep(0, pick(random, [300, 2_000, 6_000]));
    const { drives } = this.#sim.chooseItem('lost domain', random, hosts.listDomains());
    const { promise: whenLost, resolve } = Promise.withResolvers<void>();
    const lose = (): void => {
      this.#onAcknowledged = null;
      if (hosts.layout.phase === 'moving') this.#count('losses in a rebalance');
      this.#destroy(drives, 'more');
      resolve();
    };
    if (this.#sim.choose('loss at an acknowledgment', chance(random, 0.5))) this.#onAcknowledged = lose;
    else lose();
    await Promise.race([whenLost, this.#sim.clock.sleep(5_000)]);
    if (this.#onAcknowledged !== null) lose();
    await this.#sleep(0, 5_000);
    const stopped = this.#workload.stop();
    this.#restoreSpeed();
    await this.#recoverIfNeeded();
    for (const drive of drives) hosts.replaceDrive(drive);
    await stopped;
  }

  /** Runs `dht recover` unless the survivors have every quorum. */
  async #recoverIfNeeded(): Promise<void> {
    const hosts = this.#hosts;
    await hosts.waitUntil('the survivors are recovered', async () => {
      if (hosts.hasQuorums()) return null;
      await this.#sim.clock.sleep(2_000);
      const survivor = hosts.pickGateway() ?? hosts.drives.find((drive) => drive.instance()?.layout()) ?? null;
      const outcome = await hosts.call(survivor, (node) => node.recover(true, true));
      if (outcome?.kind !== 'recovered') return outcome?.detail ?? 'no survivor is running';
      this.#count('recoveries');
      return null;
    });
  }

  async #runSlowDrive(): Promise<void> {
    const drive = this.#pickDrive();
    this.#workload.start();
    await this.#sleep(0, 1_000);
    const isReported = this.#slowDown(drive) > NODE_TUNING.diskMonitor.slowMs;
    await this.#sim.clock.sleep(SLOW_DETECTION_MS);
    const name = 'with a slow drive';
    await this.#workload.put(name, FILLER_BYTES);
    await this.#sleep(3_000, 8_000);
    const summary = peek(drive.instance()?.store)?.getSummary(objectKey(name, KEY_BITS));
    if (isReported && summary?.kind === 'object' && summary.dataShards < this.#plan.code.dataShards)
      this.#sim.fail(`I36: the slow drive gets more than its share, a shard with k = ${summary.dataShards}`);
  }

  async #runDeadDrive(): Promise<void> {
    const drive = this.#pickDrive();
    this.#workload.start();
    await this.#sleep(0, 1_000);
    this.#stop(drive, 'one drive');
    await this.#sleep(2_000, 10_000);
    // No request may wait for the drive's return.
    await this.#workload.stop();
    this.#workload.start();
    if (this.#sim.choose('drive returns', chance(this.#random, 0.5))) drive.start();
    else this.#hosts.replaceDrive(drive);
    await this.#sleep(0, 3_000);
  }

  /** The restarted node cannot compare its data with the dead drive, but must not count as incomplete forever. */
  async #runRestartWithDeadDrive(): Promise<void> {
    const hosts = this.#hosts;
    await this.#waitUntilHealthy();
    const dead = this.#pickDrive();
    const restarted = this.#pickDrive([dead]);
    this.#stop(dead, 'one drive');
    await this.#sleep(0, 2_000);
    this.#stop(restarted, 'more');
    await this.#sleep(0, 2_000);
    restarted.start();
    const describeShortfall = async (): Promise<string | null> => {
      const losses = (await hosts.fetchStatus())?.tolerance.drives.losses ?? -1;
      return losses >= Math.min(this.#plan.code.parityShards - 1, 1) ? null : `it reports ${losses}`;
    };
    await hosts.waitUntil('the status counts the losses to spare', describeShortfall, 20_000);
    dead.start();
  }

  /** The rebuilt drives write slowly, so that some objects need the drive that is pulled. */
  async #runPulledDrive(): Promise<void> {
    const hosts = this.#hosts;
    await this.#waitUntilHealthy();
    const { drives } = this.#sim.chooseItem('rebuilt domain', this.#random, hosts.listDomains());
    const rebuilt = drives.slice(0, Math.floor((getCodeWidth(this.#plan.code) - 1) / 2));
    const { epoch } = hosts.layout;
    this.#rebuild(rebuilt, 'more', this.#sim.choose('write delay ms', between(this.#random, 2_000, 4_500)));
    const isReplaced = (): boolean => hosts.layout.epoch > epoch && hosts.layout.phase === 'stable';
    await this.#sim.waitUntil(isReplaced, this.#sim.choose('rebuild ms', between(this.#random, 1_000, 20_000)), 100);
    const pulled = this.#pickDrive(rebuilt);
    this.#stop(pulled, 'more');
    this.#restoreSpeed();
    if (hosts.hasQuorums() && isReplaced()) await this.#checkListing();
    await this.#sleep(3_000, 6_000);
    pulled.start();
  }

  async #checkListing(): Promise<void> {
    const request = {
      prefix: 'cold',
      delimiter: null,
      limit: 100,
      cursor: null,
      includesCorrupt: true,
      includesUnavailable: true,
    };
    const { clock } = this.#sim;
    const deadlineMs = clock.nowMs() + LISTING_MS;
    const page = await this.#hosts.call(this.#hosts.pickGateway(), ({ objects }) => objects.list(request));
    this.#count('listings');
    if (page !== null && (page.kind !== 'page' || clock.nowMs() > deadlineMs))
      this.#sim.fail('I37: a listing fails or times out, although every record has a quorum');
  }

  /** The objects are replaced while the drive is removed, so it returns nearly full of shards that are not needed. */
  async #runStaleDrive(): Promise<void> {
    const hosts = this.#hosts;
    const drive = this.#pickDrive();
    const fillers = await this.#fill([drive], () => drive.disk.usedBytes() > 0.7 * VOLUME_BYTES);
    this.#stop(drive, 'one drive');
    if (this.#sim.choose('drive returns full', chance(this.#random, 0.25)))
      return await this.#returnFull(drive, fillers);
    // Automatic removal spares a host or zone that is entirely down.
    await hosts.waitUntil('the drive is removed', async () => {
      const isMember = hosts.layout.members.some(({ name }) => name === drive.name);
      if (isMember && !this.#oracle.areDomainsUp) await this.#operate((node) => node.remove(drive.name));
      return isMember ? 'it is a member' : null;
    });
    this.#oracle.areDomainsUp = false;
    for (const name of fillers) {
      const change = this.#sim.choose(
        'change',
        pick(this.#random, ['overwrite', 'rotate', 'rotate', 'rotate', 'rotate', 'keep']),
      );
      if (change === 'rotate') await this.#workload.delete(name);
      if (change !== 'keep') await this.#workload.put(change === 'rotate' ? `new ${name}` : name, FILLER_BYTES);
    }
    hosts.noteFault('the stale drive returns', 'one drive');
    // With a realistic amount of data, the join starts long before the drive has deleted what it no longer replicates.
    drive.setDiskLatency(this.#sim.choose('sync ms', pick(this.#random, [null, 200, 400])));
    drive.start();
    await this.#waitUntilStable(SLOW_JOIN_MS);
  }

  /** The drive returns before its removal, too full for repairs, and must learn that most objects are deleted. */
  async #returnFull(drive: SimNode, fillers: readonly string[]): Promise<void> {
    this.#oracle.areDomainsUp = false;
    for (const name of fillers) await this.#workload.delete(name);
    for (let i = 0; i < 4; i++) await this.#workload.put(`new filler ${i}`, FILLER_BYTES);
    drive.disk.bodyScale = Math.floor((drive.disk.bodyScale * 0.98 * VOLUME_BYTES) / drive.disk.usedBytes());
    this.#hosts.noteFault('the full drive returns', 'one drive');
    drive.start();
  }

  /** The hosts gain drives, or one drive grows and gets a higher weight. */
  async #runFullCluster(): Promise<void> {
    const [hosts, random] = [this.#hosts, this.#random];
    hosts.noteFault('the cluster fills up', 'more');
    this.#oracle.areDomainsUp = false;
    const getUsage = ({ disk }: SimNode): number => disk.usedBytes() / VOLUME_BYTES;
    await this.#fill(hosts.drives, () => hosts.drives.some((drive) => getUsage(drive) > 0.7));
    // As with weights that ignore the sizes, every drive is nearly full, whatever its share.
    for (const drive of hosts.drives.filter((other) => getUsage(other) > 0.2)) {
      const usage = this.#sim.choose('usage', between(random, 0.88, 0.99));
      drive.disk.bodyScale = Math.floor((drive.disk.bodyScale * usage) / getUsage(drive));
    }
    await this.#sleep(1_000, 2_000);
    // Transfers would otherwise fill a volume between two samples of its free space.
    for (const { disk } of hosts.drives) disk.bodyWriteDelayMs = 100;
    const grown = this.#pickDrive();
    if (hosts.drives.length > getCodeWidth(this.#plan.code) && this.#sim.choose('drive grows', chance(random, 0.5))) {
      grown.disk.bodyScale = 1;
      await this.#sleep(1_000, 2_000);
      await this.#operate((node) => node.changeTopology({ weights: { [grown.name]: 4 } }));
    } else {
      for (const host of this.#plan.driveCounts.keys()) {
        hosts.addDrive(host);
        await this.#sleep(0, pick(random, [0, 1_000]));
      }
    }
    await this.#waitUntilStable();
    await hosts.waitUntil('writes succeed', () => this.#workload.put('after the expansion', BODIES.chunkBytes), 30_000);
  }

  /** The other drives have too little space for the data of the dead one, so its removal would stop all writes. */
  async #runDeadDriveWithoutSpace(): Promise<void> {
    const hosts = this.#hosts;
    for (let i = 0; i < 12; i++) await this.#workload.put(`filler ${i}`, 16 * BODIES.chunkBytes);
    await this.#sim.clock.sleep(1_000);
    for (const { disk } of hosts.drives)
      disk.foreignBytes = VOLUME_BYTES - computeReserveBytes(VOLUME_BYTES) - disk.usedBytes() - ROOM_BYTES;
    const drive = this.#pickDrive();
    this.#stop(drive, 'one drive');
    await this.#sim.clock.sleep(REMOVAL_MS);
    const full = (await hosts.fetchStatus())?.members.find(({ disk }) => disk === 'nearly full');
    if (full !== undefined) this.#sim.fail(`I38: ${full.name} has filled up with the data of a dead drive`);
    for (const { disk } of hosts.drives) disk.foreignBytes = 0;
    drive.start();
  }

  /** If the hosts change their addresses too, established connections keep working, but no new one can be opened. */
  async #runFailingLookups(): Promise<void> {
    const [hosts, random] = [this.#hosts, this.#random];
    const { network } = hosts;
    await this.#waitUntilHealthy();
    const { epoch } = hosts.layout;
    const hasMoved = this.#sim.choose('addresses change', chance(random, 0.3));
    hosts.noteFault(`lookups fail${hasMoved ? ', and the addresses change' : ''}`, hasMoved ? 'more' : 'none');
    network.setLookupFault(
      this.#sim.choose('lookup fault', pick(random, ['servfail', 'nxdomain', 'hang', 30_000] as const)),
    );
    if (hasMoved) {
      this.#oracle.stop();
      for (const host of this.#plan.driveCounts.keys()) network.moveHost(`host${host}`, `moved${host}`);
    }
    await this.#sleep(8_000, 10_000);
    if (!hasMoved && this.#sim.choose('connections reset', chance(random, 0.5)))
      for (const { name } of hosts.drives) network.resetConnections(name);
    if (hasMoved) {
      const gateway = this.#pickDrive();
      const failure = await this.#workload.put('key 0', this.#workload.drawLargeSize(), gateway);
      if (failure !== null && (await hosts.fetchStatus(gateway))?.health === 'healthy')
        this.#sim.fail(`I37: the status is healthy, but a write fails: ${failure}`);
    } else {
      this.#workload.start();
      await this.#sleep(2_000, 4_000);
      await this.#workload.stop();
    }
    if (hosts.layout.epoch !== epoch) this.#sim.fail('I36: failing lookups have changed the layout');
    network.setLookupFault(null);
    if (hasMoved) await this.#sim.clock.sleep(6_000);
  }

  /** The first drive restarts empty and without seeds, so it bootstraps a second cluster. */
  async #runWipedFirstMachine(): Promise<void> {
    const hosts = this.#hosts;
    const first = assertDefined(hosts.drives[0], 'a drive');
    // They would report the second cluster.
    hosts.cluster.stopChecks();
    this.#workload.start();
    await this.#sleep(0, 1_000);
    this.#destroy([first], 'one drive');
    await this.#sleep(0, pick(this.#random, [100, 8_000]));
    first.start();
    await this.#sim.clock.sleep(CONFLICT_DETECTION_MS);
    const outcome = await hosts.call(first, ({ objects }) => put(objects, buildPut('in the second cluster', 'body')));
    if (outcome?.kind === 'stored') this.#sim.fail('I39: a second cluster acknowledges a write');
    for (const drive of [first, this.#pickDrive([first])])
      if ((await hosts.fetchStatus(drive))?.causes.some(({ code }) => code === 'split-brain') !== true)
        this.#sim.fail(`I39: ${drive.name} does not report the other cluster`);
    hosts.noteFault('the second cluster is discarded', 'one drive');
    hosts.replaceDrive(first);
  }

  /** Ends all faults, and checks that the cluster becomes healthy with all data. */
  async #heal(): Promise<void> {
    const [hosts, workload] = [this.#hosts, this.#workload];
    await workload.stop();
    this.#restoreSpeed();
    await this.#waitUntilStable();
    for (const key of workload.keys) {
      if (key.mayBeLost) await hosts.waitUntil('a lost key is replaced', () => workload.delete(key.name));
      const failure = await workload.read(key);
      if (failure !== null) this.#sim.fail(`I35: "${key.name}" is unreadable after the repair: ${failure}`);
    }
    await this.#waitUntilHealthy();
    await this.#oracle.checkStatus();
  }

  async #waitUntilStable(timeoutMs?: number): Promise<void> {
    const describePending = (): string | null => {
      this.#expandOverfilledDrives();
      return this.#hosts.cluster.describeInstability();
    };
    await this.#hosts.waitUntil('the layout is stable', describePending, timeoutMs);
  }

  /** The cluster must heal only if the live data fits, so a drive grows if the layout assigns it too much. */
  #expandOverfilledDrives(): void {
    for (const { name, disk } of this.#hosts.drives.filter((drive) => drive.disk.bodyScale > 1)) {
      const sizes = this.#workload.keys.map((key) => new KeyPlacement(this.#hosts, key).getAssignedBytes(name));
      if (sizes.reduce((sum, bytes) => sum + bytes) * disk.bodyScale < FITTING_SHARE * VOLUME_BYTES) continue;
      this.#sim.note('operator', `expands ${name}`);
      this.#count('expanded drives');
      disk.bodyScale = 1;
    }
  }

  async #waitUntilHealthy(): Promise<void> {
    const hosts = this.#hosts;
    await hosts.waitUntil('the cluster is healthy', async () => {
      this.#expandOverfilledDrives();
      const pending = describeUnfinishedRecoding(hosts.layout, hosts.cluster.programs());
      const status = pending === null ? await hosts.fetchStatus() : null;
      return status?.health === 'healthy' ? null : (pending ?? status?.safety ?? 'no status');
    });
  }

  /** Writes objects, whose shards take a large share of these drives. Returns their names. */
  async #fill(drives: readonly SimNode[], isDone: () => boolean): Promise<readonly string[]> {
    const names: string[] = [];
    const bodyScale = Math.floor((FILLER_SHARE * VOLUME_BYTES * this.#plan.code.dataShards) / FILLER_BYTES);
    for (const { disk } of drives) disk.bodyScale = bodyScale;
    while (!isDone() && names.length < FILLERS_MAX) {
      const name = `filler ${this.#fillerCount++}`;
      if ((await this.#workload.put(name, FILLER_BYTES)) !== null) break;
      names.push(name);
      await this.#sim.clock.sleep(20);
    }
    return names;
  }

  /** Slows either each fsync or only the writes of object data. Returns the latency of an fsync, or 0. */
  #slowDown(drive: SimNode): number {
    const syncMs = this.#sim.choose('sync ms', pick(this.#random, [0, 0, 100, 600, 1_200, 1_200, 2_500]));
    if (syncMs > NODE_TUNING.diskMonitor.slowMs) this.#oracle.unusableDrive = drive;
    if (syncMs > 0) drive.setDiskLatency(syncMs);
    else drive.disk.bodyWriteDelayMs = this.#sim.choose('write delay ms', pick(this.#random, [200, 1_000, 3_000]));
    this.#hosts.noteFault(
      `${drive.name} is slow: fsync ${syncMs} ms, data ${drive.disk.bodyWriteDelayMs} ms`,
      'one drive',
    );
    return syncMs;
  }

  #restoreSpeed(): void {
    for (const drive of this.#hosts.drives) {
      drive.setDiskLatency(null);
      drive.disk.bodyWriteDelayMs = 0;
    }
  }

  #rebuild(drives: readonly SimNode[], impairment: HostCluster['impairment'], writeDelayMs = 300): void {
    this.#destroy(drives, impairment);
    for (const drive of drives) {
      drive.disk.bodyWriteDelayMs = writeDelayMs;
      this.#hosts.replaceDrive(drive);
    }
  }

  async #convert(): Promise<void> {
    const target = this.#sim.choose('target code', pick(this.#random, this.#plan.targetCodes));
    const code = target.dataShards === 1 ? 'none' : formatCode(target);
    for (const { disk } of this.#hosts.drives)
      disk.bodyWriteDelayMs = this.#sim.choose('write delay ms', between(this.#random, 0, 100));
    await this.#operate((node) => node.changeTopology({ code, acceptFewerReplicas: true }));
  }

  /** Adds a drive or a host, removes a drive, or changes a weight. */
  async #rebalance(): Promise<void> {
    const [hosts, random] = [this.#hosts, this.#random];
    const { name } = this.#pickDrive();
    const canShrink = hosts.drives.length > getCodeWidth(this.#plan.code);
    const change = this.#sim.choose('rebalance', pick(random, canShrink ? ['join', 'leave', 'weight'] : ['join']));
    if (change === 'leave') await this.#operate((node) => node.remove(name));
    else if (change === 'weight') await this.#operate((node) => node.changeTopology({ weights: { [name]: 3 } }));
    else {
      const host = this.#sim.choose('growing host', random.intBelow(this.#plan.driveCounts.length + 1));
      for (let count = this.#sim.choose('new drives', 1 + random.intBelow(2)); count > 0; count--)
        hosts.addDrive(host).disk.bodyWriteDelayMs = this.#sim.choose('write delay ms', pick(random, [0, 300, 1_000]));
    }
  }

  /** Runs an operator's command, which the cluster may reject. */
  async #operate(command: (node: DhtNode) => Promise<unknown>): Promise<void> {
    try {
      this.#sim.note('operator', JSON.stringify(await this.#hosts.call(this.#hosts.pickGateway(), command)));
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      this.#sim.note('operator', error.message);
      this.#count('rejected commands');
    }
  }

  #stop(drive: SimNode, impairment: HostCluster['impairment']): void {
    this.#hosts.noteFault(`${drive.name} stops`, impairment);
    this.#oracle.noteOutage([drive]);
    drive.crash();
  }

  #destroy(drives: Domain['drives'], impairment: HostCluster['impairment']): void {
    this.#hosts.noteFault(`${drives.map(({ name }) => name).join(', ')} lost`, impairment);
    this.#oracle.noteLoss(drives);
    for (const drive of drives) drive.wipe([]);
  }

  #pickDrive(except: readonly SimNode[] = []): SimNode {
    const candidates = this.#hosts.drives.filter((drive) => !except.includes(drive));
    return this.#sim.chooseItem('drive', this.#random, candidates);
  }

  #sleep(minMs: number, maxMs: number): Promise<void> {
    return this.#sim.clock.sleep(this.#sim.choose('pause ms', between(this.#random, minMs, maxMs)));
  }

  #count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }
}
