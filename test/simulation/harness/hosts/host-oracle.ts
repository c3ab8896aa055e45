/**
 * Checks that acknowledged writes would survive the loss of a host or zone (I35), and that the status claims no more
 * than is true (I37). It does so without injecting those losses, so one run covers each of them at many instants.
 */
import type { RingView } from '../../../../src/node/status/node-service.ts';
import type { SimNode } from '../sim-node.ts';
import { between, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import type { Domain, HostCluster } from './host-cluster.ts';
import type { HostWorkload, KeyState } from './host-workload.ts';
import { KeyPlacement } from './key-placement.ts';

export interface HostOracleDeps {
  readonly sim: Simulation;
  readonly hosts: HostCluster;
  readonly getWorkload: () => HostWorkload;
  readonly count: (event: string) => void;
}

const SAMPLE_MS = 250;
/** The status may take this long to reflect a fault. */
const DETECTION_MS = 2_000;
/** A replica counts as lagging only after five seconds, so the losses to spare do not cover newer writes. */
const WRITE_SETTLE_MS = 8_000;

export class HostOracle {
  /** Whether each domain has a drive that can store data, and every node has had time to learn that. */
  areDomainsUp = true;
  /** Promises that writes survive a host even if the layout's code cannot. */
  mustSurviveHosts = false;
  /** A drive so slow that a write does not wait for it, even if it is the only replica outside some domain. */
  unusableDrive: SimNode | null = null;
  readonly #deps: HostOracleDeps;
  readonly #random: SimRandom;
  /** The names of the domains whose loss each key is promised to survive. */
  readonly #promises = new Map<KeyState, readonly string[]>();
  #lossCount = 0;
  #isStopped = false;

  constructor(deps: HostOracleDeps) {
    this.#deps = deps;
    this.#random = deps.sim.random.fork('oracle');
  }

  async run(): Promise<void> {
    const { sim } = this.#deps;
    const sample = async (): Promise<void> => {
      for (; !this.#isStopped; await sim.clock.sleep(SAMPLE_MS)) this.checkPromises();
    };
    const poll = async (): Promise<void> => {
      for (; !this.#isStopped; await sim.clock.sleep(between(this.#random, 500, 3_000))) await this.checkStatus();
    };
    await Promise.all([sample(), poll()]);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Call this when a write starts. Returns the callback for its acknowledgment. */
  trackWrite(key: KeyState): () => void {
    const lossCount = this.#lossCount;
    const atStart = this.#listPromisableDomains(key);
    this.#promises.set(key, this.#promises.get(key)?.filter((name) => atStart.includes(name)) ?? []);
    return () => {
      const names = this.#listPromisableDomains(key).filter((name) => atStart.includes(name));
      this.#promises.set(key, lossCount === this.#lossCount ? names : []);
      if (this.#promises.get(key)?.length) this.#deps.count('writes promised to survive a host');
      this.#checkPromise(key, 'at its acknowledgment');
    };
  }

  checkPromises(): void {
    for (const key of this.#promises.keys()) this.#checkPromise(key, 'after its acknowledgment');
  }

  /** Call this right before drives stop. That uses up the tolerance of the earlier writes. */
  noteOutage(drives: readonly SimNode[]): void {
    this.checkPromises();
    this.#promises.clear();
    this.#lossCount++;
    const isDown = (drive: SimNode): boolean => drives.includes(drive) || drive.instance() === null;
    if (this.#deps.hosts.listDomains().some((domain) => domain.drives.every(isDown))) this.areDomainsUp = false;
  }

  /** Call this right before drives are destroyed. Any key that they take with them was not promised to survive. */
  noteLoss(drives: readonly SimNode[]): void {
    const { hosts, getWorkload, count } = this.#deps;
    for (const key of getWorkload().keys) {
      const placement = new KeyPlacement(hosts, key);
      const isPromised = this.#listPromisedDomains(key, placement).some((domain) =>
        drives.every((drive) => domain.drives.includes(drive)),
      );
      // Without a promise, a write in flight may yet replace the record with one that lacks shards.
      key.mayBeLost ||= !isPromised && (key.isWriting || placement.describeLoss(drives) !== null);
      count(key.mayBeLost ? 'keys beyond the tolerance' : 'keys that must survive a loss');
    }
    this.noteOutage(drives);
  }

  async checkStatus(): Promise<void> {
    const { sim, hosts, getWorkload, count } = this.#deps;
    const { faultCount, lastFaultAtMs, layout } = hosts;
    if (sim.clock.nowMs() < lastFaultAtMs + DETECTION_MS) return;
    const gateway = hosts.pickGateway();
    const status = await hosts.fetchStatus(gateway);
    if (gateway === null || status === null || hosts.faultCount !== faultCount) return;
    sim.note('status', `${gateway.name}: ${status.safety}`);
    count(`${status.health} verdicts`);
    if (status.epoch !== layout.epoch || hosts.layout !== layout) return;
    const keys = getWorkload().keys.filter((key) => !key.isWriting && !key.mayBeLost);
    for (const key of keys) this.#checkClaims(status, gateway, key);
    if (status.health === 'healthy' || !claimsAvailability(status)) return;
    const key = keys[this.#random.intBelow(keys.length)];
    const failure = key === undefined ? null : await getWorkload().read(key, gateway);
    if (failure !== null && hosts.faultCount === faultCount && gateway.instance() !== null)
      sim.fail(`I37: the status is "${status.safety}", but reading "${key?.name ?? ''}" fails: ${failure}`);
  }

  #checkClaims(status: RingView, gateway: SimNode, key: KeyState): void {
    const { sim, hosts } = this.#deps;
    const placement = new KeyPlacement(hosts, key);
    const check = (claim: string, problem: string | null): void => {
      if (problem !== null) sim.fail(`I37: the status claims ${claim}, but for "${key.name}" ${problem}`);
    };
    if (claimsAvailability(status))
      check(`that all data is available ("${status.safety}")`, placement.describeOutage([]));
    if (sim.clock.nowMs() < key.lastWriteAtMs + WRITE_SETTLE_MS) return;
    const { tolerance, coding } = status;
    const listDrives = (level: Domain['level']): Domain['drives'][] =>
      hosts.listDomains().flatMap((domain) => (domain.level === level ? [domain.drives] : []));
    const drives = hosts.drives.map((drive) => [drive]);
    const claims = [
      ['drives', drives, tolerance.drives],
      ['nodes', drives, { losses: coding?.toleratedLosses ?? 0, outages: coding?.toleratedOutages ?? 0 }],
      ['hosts', listDrives('host'), tolerance.hosts],
      ['zones', listDrives('zone'), tolerance.zones],
    ] as const;
    for (const [unit, groups, { losses, outages }] of claims) {
      for (const lost of listSubsets(groups, losses))
        check(`to survive the loss of ${losses} ${unit}`, placement.describeLoss(lost.flat()));
      for (const down of listSubsets(groups, outages))
        check(`to serve without ${outages} ${unit}`, placement.describeOutage(down.flat()));
    }
    const host = listDrives('host').find((group) => group.includes(gateway)) ?? [];
    if (tolerance.canStopHost) check(`that the host of ${gateway.name} can stop`, placement.describeOutage(host));
  }

  #checkPromise(key: KeyState, time: string): void {
    if (!this.#promises.get(key)?.length) return;
    const placement = new KeyPlacement(this.#deps.hosts, key);
    for (const { name, drives } of this.#listPromisedDomains(key, placement)) {
      const loss = placement.describeLoss(drives);
      if (loss !== null) this.#deps.sim.fail(`I35: "${key.name}" would not survive ${name} ${time}: ${loss}`);
    }
  }

  /** A conversion or a rebalance after which the key cannot survive a domain ends that promise. */
  #listPromisedDomains(key: KeyState, placement: KeyPlacement): readonly Domain[] {
    const promised = this.#promises.get(key) ?? [];
    const domains = this.#listSpareDomains(placement).filter(({ name }) => promised.includes(name));
    this.#promises.set(
      key,
      domains.map(({ name }) => name),
    );
    return domains;
  }

  #listPromisableDomains(key: KeyState): readonly string[] {
    if (!this.areDomainsUp) return [];
    return this.#listSpareDomains(new KeyPlacement(this.#deps.hosts, key)).map(({ name }) => name);
  }

  /** Returns the domains without which the layout's code can keep the key. */
  #listSpareDomains(placement: KeyPlacement): readonly Domain[] {
    const { hosts } = this.#deps;
    const dataShards = Math.max(hosts.layout.code?.dataShards ?? 1, placement.dataShards);
    const canSpare = ({ drives }: Domain): boolean =>
      placement.hasReplicaOutside([...drives, ...(this.unusableDrive ? [this.unusableDrive] : [])]) &&
      placement.replicaNames.every(
        (names) => names.filter((name) => !drives.some((drive) => drive.name === name)).length >= dataShards,
      );
    return hosts
      .listDomains()
      .filter((domain) => (this.mustSurviveHosts && domain.level === 'host') || canSpare(domain));
  }
}

function claimsAvailability({ health, causes, tolerance }: RingView): boolean {
  const isStated = causes.some(({ summary }) => /all data is available/i.test(summary));
  return isStated || tolerance.isAvailable || health !== 'unavailable';
}

/** Returns none for a size of 0. */
function listSubsets<T>(items: readonly T[], size: number): T[][] {
  if (size <= 1) return size === 1 ? items.map((item) => [item]) : [];
  return items.flatMap((item, i) => listSubsets(items.slice(i + 1), size - 1).map((rest) => [item, ...rest]));
}
