/**
 * Layouts on random seeds: up to six nodes in memory decide them themselves, under a storm of joins, leaves, crashes,
 * wiped and lost disks, partitions, lost, late and doubled messages, while clients work; then calm. The code is that of
 * the product, from the steward to the state of the store (node-core.ts).
 *
 * Checked: one layout an epoch; linearizable histories; after the storm one stable layout everywhere with exactly those
 * members that want to be, and every name readable. A disk is lost only in a stable layout whose members all have
 * theirs and which a majority of the other voters has: the promises of the design end there. Each seed draws its own
 * mix of faults (swarm testing).
 * Source: protocol#layouts, protocol#tests; [VOPR] "Liveness".
 */
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { foundingLayout } from '../../../../src/cluster/layout/founding-layout.ts';
import { isMajority } from '../../../../src/cluster/layout/next-layout.ts';
import { MEMBERSHIP_TIMES } from '../../../../src/cluster/membership/membership-options.ts';
import { memberById } from '../../../../src/cluster/ring/placement.ts';
import { between, chance, pick, shuffled, type SimRandom } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import { KEY_BITS, REPLICAS } from './layout-oracle.ts';
import { MemoryClients } from './memory-clients.ts';
import { MemoryNetwork } from './memory-network.ts';
import { MemoryNode, type MemoryNodeOptions } from './memory-node.ts';
import { MemoryLog } from './memory-store.ts';
import { tuningOf, type SeedReport } from './register-run.ts';

const PLACES: readonly string[] = Array.from({ length: 6 }, (_, i) => `node:${i + 1}`);
const NAMES = ['k0', 'k1', 'k2', 'k3'];
const CLIENTS = 4;
const THINK_MS_MAX = 120;
/** Virtual milliseconds of faults, and of quiet afterwards at most. */
const STORM_MS = 5_000;
const QUIET_MS = 30_000;

/** Of real nodes, divided by ten. */
const TIMES: typeof MEMBERSHIP_TIMES = {
  ...MEMBERSHIP_TIMES,
  pingPeriodMs: MEMBERSHIP_TIMES.pingPeriodMs / 10,
  pingTimeoutMs: MEMBERSHIP_TIMES.pingTimeoutMs / 10,
  probeTimeoutMs: 35,
  gossipIntervalMs: 20,
  suspicionBaseMs: 400,
  restartGraceMs: 6_000,
  outWatchMs: 1_000,
  recoverAskMs: 400,
  recoverFenceMs: 1_000,
  forkLookMs: 1_000,
  retryMs: 50,
  askTimeoutMs: 100,
  wishSilentMs: 300,
  contactMs: 500,
  reportMs: 100,
  stepInMs: 200,
  proposalRestMs: 10,
  proposalRestMaxMs: 200,
  abortAfterMs: 1_000,
  settleMs: 300,
};

/** Where a node may run. */
interface Place {
  readonly node: MemoryNode;
  /** There is a disk, and a node that runs or will run again. */
  isTaken: boolean;
  isLeaving: boolean;
}

class LayoutRun {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #network: MemoryNetwork;
  readonly #places: readonly Place[];
  readonly #clients: MemoryClients;
  /** A ring that stores nothing changes faster. */
  readonly #clientCount: number;
  readonly #decided = new Map<number, { readonly layout: Layout; readonly text: string }>();
  readonly #counts = { epochs: 0, crashes: 0, wipes: 0, losses: 0, outs: 0, joins: 0, leaves: 0, partitions: 0 };
  #isStorm = true;

  constructor(seed: number, rules: Rules) {
    const sim = new Simulation({ seed, linesMax: 0, durationMsMax: STORM_MS + 2 * QUIET_MS, eventsMax: 2_000_000 });
    const random = sim.random.fork('faults');
    this.#sim = sim;
    this.#random = random;
    this.#network = new MemoryNetwork(sim.clock, sim.random.fork('network'), {
      lossRate: chance(random, 0.5) ? between(random, 0, 0.2) : 0,
      doubleRate: chance(random, 0.5) ? 0.1 : 0,
      delayMsMax: 2 + random.below(10),
      slowRate: chance(random, 0.5) ? 0.1 : 0,
    });
    const options: MemoryNodeOptions = {
      zone: '',
      weight: 1,
      ring: { keyBits: KEY_BITS, replicas: REPLICAS, tokensPerNode: 1, candidatesPerToken: 1 },
      outAfterMs: 1_000,
      metricsPerPeer: false,
      tuning: {
        ...tuningOf(random),
        tickMs: 20,
        // At 0 every voter proposes at once, and their proposals meet.
        membership: { ...TIMES, stepInMs: pick(random, [0, TIMES.stepInMs]) },
        antiEntropy: { intervalMs: 3_000, retryMs: 50, retryMaxMs: 500 },
        confirmRetryMs: 50,
        rememberIntervalMs: 100,
      },
      syncMsMax: pick(random, [1, 10, 60]),
    };
    this.#places = PLACES.map((name) => {
      const place: Place = {
        isTaken: false,
        isLeaving: false,
        node: new MemoryNode(
          {
            sim,
            network: this.#network,
            rules,
            onLayout: (_nodeId, layout) => {
              this.#remember(layout);
            },
            onStart: ({ member }) => {
              member.start();
              const seeds = PLACES.filter((other) => other !== name);
              member.driver.dispatch({ kind: 'join', seeds, initialNames: [], whenMember: 'stay', timeoutMs: null });
              if (place.isLeaving) member.driver.dispatch({ kind: 'leave' });
            },
          },
          options,
          name,
        ),
      };
      return place;
    });
    this.#clients = new MemoryClients(sim, this.#nodes, NAMES);
    this.#clientCount = chance(random, 0.6) ? CLIENTS : 0;
  }

  get #nodes(): readonly MemoryNode[] {
    return this.#places.map(({ node }) => node);
  }

  async run(seed: number): Promise<SeedReport> {
    const { violations } = await this.#sim.run(async () => {
      this.#found(1 + this.#random.below(4));
      this.#scheduleFaults();
      this.#awaitLeavers();
      this.#clients.start(this.#clientCount, THINK_MS_MAX);
      await this.#sim.clock.sleep(STORM_MS);
      this.#calm();
      await this.#checkEnd();
    });
    return { seed, violation: violations[0] ?? null, counts: { ...this.#counts, ...this.#clients.counts } };
  }

  #found(count: number): void {
    const founders = this.#places.slice(0, count);
    const layout = foundingLayout({
      clusterId: this.#random.hex(16) as ClusterId,
      keyBits: KEY_BITS,
      replicas: REPLICAS,
      tokensPerNode: 1,
      candidatesPerToken: 1,
      members: founders.map(({ node: { name, log } }) => ({
        nodeId: log.nodeId,
        name,
        advertise: name,
        zone: '',
        weight: 1,
      })),
    });
    this.#remember(layout);
    for (const place of founders) {
      const { log } = place.node;
      log.durable = log.records.push({ record: { kind: 'adopt-layout', layout, discards: [] }, body: null });
      place.isTaken = true;
      place.node.start();
    }
  }

  // ------------------------------------------------------------------------------------------------------- faults

  #scheduleFaults(): void {
    const random = this.#random;
    const kinds: readonly (() => void)[] = [
      () => {
        this.#join();
      },
      () => {
        this.#crash();
      },
      () => {
        this.#wipe();
      },
      () => {
        this.#lose();
      },
      () => {
        this.#leave();
      },
      () => {
        this.#partition();
      },
    ];
    const enabled = kinds.filter((_, i) => i === 0 || chance(random, 0.7));
    const gapMs = between(random, 80, 500);
    const next = (): void => {
      if (!this.#isStorm) return;
      pick(random, enabled)();
      this.#sim.clock.after(between(random, 0.3, 1.7) * gapMs, next);
    };
    this.#sim.clock.after(gapMs, next);
  }

  #startLater(place: Place): void {
    const downMsMax = chance(this.#random, 0.3) ? 2_500 : 600;
    this.#sim.clock.after(between(this.#random, 30, downMsMax), () => {
      if (place.isTaken) place.node.start();
    });
  }

  #crash(): void {
    const running = this.#places.filter(({ node }) => node.life !== null);
    if (running.length === 0) return;
    const place = pick(this.#random, running);
    place.node.crash();
    this.#counts.crashes++;
    this.#startLater(place);
  }

  /** The disk is empty, the node comes back as somebody else. */
  #wipe(): void {
    const place = this.#expendable(3);
    if (place === null) return;
    this.#empty(place);
    place.isTaken = true;
    this.#counts.wipes++;
    this.#startLater(place);
  }

  /** A node and its disk are gone for good: the ring has to take it out by itself. */
  #lose(): void {
    const place = this.#expendable(4 + this.#places.filter(({ isLeaving }) => isLeaving).length);
    if (place === null) return;
    this.#empty(place);
    this.#counts.losses++;
  }

  #empty(place: Place): void {
    place.node.crash();
    place.node.log = new MemoryLog(this.#random.hex(16) as NodeId);
    place.isTaken = false;
    place.isLeaving = false;
  }

  /** A member whose disk may be lost now: the ring promises to survive one such loss at a time. */
  #expendable(membersMin: number): Place | null {
    const { phase, members, voters, epoch } = this.#newest();
    if (phase !== 'stable' || members.length < membersMin || !members.every(({ nodeId }) => this.#at(nodeId) !== null))
      return null;
    const victim = this.#at(pick(this.#random, members).nodeId);
    const follows = (nodeId: NodeId): boolean => {
      const place = this.#at(nodeId);
      return place !== victim && place?.node.life?.store.layout()?.epoch === epoch;
    };
    return isMajority(voters, follows) ? victim : null;
  }

  #at(nodeId: NodeId): Place | null {
    return this.#places.find(({ isTaken, node }) => isTaken && node.log.nodeId === nodeId) ?? null;
  }

  #join(): void {
    const free = this.#places.filter(({ isTaken }) => !isTaken);
    if (free.length === 0) return;
    const place = pick(this.#random, free);
    place.isTaken = true;
    place.node.start();
    this.#counts.joins++;
  }

  #leave(): void {
    const { members } = this.#newest();
    const staying = members
      .filter(({ state }) => state === 'member')
      .flatMap(({ nodeId }) => this.#at(nodeId) ?? [])
      .filter(({ isLeaving }) => !isLeaving);
    // While a lost member waits to be replaced, those who have to take its copies over stay.
    const isWhole = members.every(({ nodeId }) => this.#at(nodeId) !== null);
    if (staying.length < 2 || (staying.length <= 3 && !isWhole)) return;
    const place = pick(this.#random, staying);
    place.isLeaving = true;
    place.node.life?.core.member.driver.dispatch({ kind: 'leave' });
    this.#counts.leaves++;
    // A disk that is lost now is still taken for live when the move begins.
    if (chance(this.#random, 0.3))
      this.#sim.clock.after(between(this.#random, 0, 100), () => {
        this.#wipe();
      });
  }

  /** A process that has left, and has nothing more that others need, ends. */
  #awaitLeavers(): void {
    this.#sim.clock.after(25, () => {
      for (const place of this.#places) {
        const core = place.node.life?.core;
        if (place.isLeaving && core?.member.membership.hasLeft === true && core.repair.release.isDone)
          this.#empty(place);
      }
      this.#awaitLeavers();
    });
  }

  #partition(): void {
    const { cuts } = this.#network;
    const side = shuffled(this.#random, PLACES).slice(0, 1 + this.#random.below(3));
    const isOneWay = chance(this.#random, 0.3);
    const links = PLACES.filter((name) => !side.includes(name)).flatMap((name) =>
      side.flatMap((other) => (isOneWay ? [`${other}>${name}`] : [`${other}>${name}`, `${name}>${other}`])),
    );
    for (const link of links) cuts.add(link);
    this.#counts.partitions++;
    this.#sim.clock.after(between(this.#random, 100, 2_000), () => {
      for (const link of links) cuts.delete(link);
    });
  }

  // -------------------------------------------------------------------------------------------------------- checks

  #remember(layout: Layout): void {
    const known = this.#decided.get(layout.epoch);
    if (known?.layout === layout) return;
    const text = JSON.stringify(layout, (_key, value: unknown) => (value instanceof Map ? [...value] : value));
    if (known !== undefined && known.text !== text) this.#sim.abort(`fork at epoch ${layout.epoch}`);
    this.#decided.set(layout.epoch, { layout, text });
    if (layout.members.some(({ state }) => state === 'lost')) this.#counts.outs++;
    this.#counts.epochs = Math.max(this.#counts.epochs, layout.epoch);
  }

  #newest(): Layout {
    return (this.#decided.get(this.#counts.epochs) as { readonly layout: Layout }).layout;
  }

  #calm(): void {
    this.#isStorm = false;
    this.#clients.stop();
    Object.assign(this.#network.faults, { lossRate: 0, doubleRate: 0, slowRate: 0 });
    this.#network.cuts.clear();
    for (const { isTaken, node } of this.#places) if (isTaken) node.start();
  }

  async #checkEnd(): Promise<void> {
    if (!(await this.#sim.waitUntil(() => this.#isConverged(), QUIET_MS, 50))) {
      this.#sim.fail(`stuck: ${this.#states()}`);
      return;
    }
    for (const name of NAMES)
      if (!(await this.#isReadable(name))) this.#sim.fail(`${name} can't be read after the faults`);
    const violation = this.#clients.violation();
    if (violation !== null) this.#sim.fail(violation);
  }

  /** As a client does: again when a change of the layout came in between. */
  async #isReadable(name: string): Promise<boolean> {
    for (let attempt = 0; attempt < 3; attempt++) {
      const node = this.#places.find((place) => place.isTaken && !place.isLeaving && !this.#isForgotten(place))?.node;
      if (
        node !== undefined &&
        node.life !== null &&
        (await this.#clients.read(name, node.life.core.replication.coordinator))
      )
        return true;
    }
    return false;
  }

  #isConverged(): boolean {
    const newest = this.#newest();
    const here = this.#places.filter((place) => place.isTaken && !this.#isForgotten(place));
    const gone = newest.members.filter(({ nodeId }) => this.#at(nodeId) === null).length;
    // One that is gone stays a member where nobody could replace it.
    const mayStay = newest.members.length - gone < newest.replicas;
    return (
      newest.phase === 'stable' &&
      newest.members.length - gone === here.length &&
      (gone === 0 || mayStay) &&
      here.every(
        ({ isLeaving, node }) =>
          !isLeaving &&
          node.life?.store.layout()?.epoch === newest.epoch &&
          memberById(newest, node.log.nodeId) !== undefined,
      )
    );
  }

  /** It is out of the ring, and everybody whom it knew is gone since: nobody can tell it. */
  #isForgotten({ isLeaving, node }: Place): boolean {
    const { nodeId: own } = node.log;
    const others = node.life?.store.layout()?.members.filter(({ nodeId }) => nodeId !== own) ?? [];
    const isOut = isLeaving || (others.length > 0 && memberById(this.#newest(), own) === undefined);
    return isOut && others.every(({ nodeId }) => this.#at(nodeId) === null);
  }

  #states(): string {
    const { phase, epoch, members } = this.#newest();
    const places = this.#places
      .filter(({ isTaken }) => isTaken)
      .map(({ node: { name, life }, isLeaving }) => {
        const { kind, detail } = life?.core.member.membership.state ?? { kind: 'down', detail: '' };
        return `${name}${isLeaving ? ' leaving' : ''} at ${life?.store.layout()?.epoch ?? 0}: ${kind} ${detail}`;
      });
    const shown = members.map(({ name, state }) => `${name} ${state}`);
    return `${phase} ${epoch} of ${shown.join(', ')}; ${places.join(', ')}`;
  }
}

/** Runs one seed with these rules. The same seed and rules give the same report. */
export function runLayouts(seed: number, rules: Rules): Promise<SeedReport> {
  return new LayoutRun(seed, rules).run(seed);
}
