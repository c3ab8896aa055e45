/**
 * Injects overlapping process, network and membership faults into a local cluster. Each kind of fault runs in its own
 * concurrent loop. A disk is wiped only while the cluster is healthy. The other loops resume right after the wipe, so
 * re-replication runs under faults.
 */
import { between, chance, pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { FaultLoops } from '../../support/fault-loops.ts';
import type { LinkFault } from './chaos-cluster.ts';
import type { LocalCluster } from './local-cluster.ts';

/** The wipe is skipped if the cluster is not healthy within this time. */
const HEALTHY_TIMEOUT_MS = 30_000;
const JOIN_TIMEOUT_MS = 60_000;
const LEAVE_TIMEOUT_MS = 30_000;
const BLOCKED: LinkFault = { kind: 'blocked' };
const RESET: LinkFault = { kind: 'reset' };

export class LocalNemesis extends FaultLoops {
  readonly #cluster: LocalCluster;
  readonly #maxNodes: number;
  /** Ordinals of the nodes that are the target of an active fault. */
  readonly #targetedOrdinals = new Set<number>();

  constructor(cluster: LocalCluster, random: SimRandom, logEvent: (event: string) => void) {
    super(random, logEvent);
    this.#cluster = cluster;
    this.#maxNodes = cluster.replicas + 2;
  }

  async run(): Promise<void> {
    await Promise.all([
      this.runFaultLoop('processes', 2_500, (random) => this.#injectProcessFault(random), true),
      this.runFaultLoop('network', 2_500, (random) => this.#injectNetworkFault(random), true),
      this.runFaultLoop('members', 6_000, (random) => this.#injectMembershipFault(random), false),
    ]);
  }

  #pickNodes(random: SimRandom, count: number): number[] {
    const candidates = this.#cluster.nodes.filter(
      ({ ordinal, isRunning }) => isRunning && !this.#targetedOrdinals.has(ordinal),
    );
    return shuffled(random, candidates)
      .slice(0, count)
      .map(({ ordinal }) => ordinal);
  }

  /** Keeps other loops from targeting the nodes while `fault` runs. */
  async #withTargets(ordinals: readonly number[], fault: () => Promise<unknown>): Promise<void> {
    for (const ordinal of ordinals) this.#targetedOrdinals.add(ordinal);
    await fault();
    for (const ordinal of ordinals) this.#targetedOrdinals.delete(ordinal);
  }

  async #injectProcessFault(random: SimRandom): Promise<void> {
    const roll = random.float();
    const victims = this.#pickNodes(random, roll < 0.75 ? 1 : roll < 0.93 ? 2 : this.#cluster.replicas);
    if (victims.length === 0) return;
    await this.#withTargets(victims, async () => {
      if (chance(random, 0.6)) {
        const downMs = between(random, 0, 6_000);
        this.recordFault('SIGKILL', `${formatNodes(victims)}, down for ${downMs.toFixed(0)} ms`);
        await this.#cluster.kill(victims, downMs);
        await this.sleep(downMs);
        await this.#cluster.waitUntilReady(victims, 3_000).catch(() => undefined);
      } else {
        this.recordFault('SIGSTOP', formatNodes(victims));
        for (const ordinal of victims) await this.#cluster.pause(ordinal);
        await this.sleep(between(random, 100, 8_000));
        for (const ordinal of victims) await this.#cluster.resume(ordinal);
        this.logEvent(`SIGCONT ${formatNodes(victims)}`);
      }
    });
  }

  async #injectNetworkFault(random: SimRandom): Promise<void> {
    const cluster = this.#cluster;
    const ordinals = shuffled(random, [...cluster.nodes.keys()]);
    const victim = ordinals.slice(0, 1);
    const others = ordinals.slice(1);
    const injectBidirectionalFault = async (
      left: readonly number[],
      right: readonly number[],
      fault: LinkFault,
    ): Promise<void> => {
      await cluster.setLinkFault(left, right, fault);
      await cluster.setLinkFault(right, left, fault);
    };
    const kind = pick(random, ['isolate', 'one-way', 'one-way pair', 'partition', 'delay', 'reset'] as const);
    switch (kind) {
      case 'isolate':
        this.recordFault(kind, formatNodes(victim));
        await injectBidirectionalFault(victim, others, BLOCKED);
        break;
      case 'one-way':
      case 'one-way pair': {
        const peers = kind === 'one-way' ? others : others.slice(0, 1);
        const [from, to] = chance(random, 0.5) ? [victim, peers] : [peers, victim];
        this.recordFault(kind, `from ${formatNodes(from)} to ${formatNodes(to)}`);
        await cluster.setLinkFault(from, to, BLOCKED);
        break;
      }
      case 'partition': {
        const minority = ordinals.slice(0, Math.floor(ordinals.length / 2));
        const fault = chance(random, 0.5) ? BLOCKED : RESET;
        this.recordFault(kind, `${formatNodes(minority)} from the rest (${fault.kind})`);
        await injectBidirectionalFault(minority, ordinals.slice(minority.length), fault);
        break;
      }
      case 'delay':
        this.recordFault(kind, formatNodes(victim));
        await injectBidirectionalFault(victim, others, { kind: 'slow', delayMs: between(random, 5, 150) });
        break;
      case 'reset':
        this.recordFault(kind, `all connections of ${formatNodes(victim)}`);
        await cluster.setLinkFault(victim, others, RESET);
    }
    if (kind !== 'reset') await this.sleep(between(random, 300, 7_000));
    cluster.healLinks();
    this.logEvent('network healed');
  }

  async #injectMembershipFault(random: SimRandom): Promise<void> {
    const cluster = this.#cluster;
    const roll = random.float();
    if (roll < 0.35) {
      await this.runWhenHealthy(
        'disk wipe skipped',
        () => cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS),
        async () => {
          const victims = this.#pickNodes(random, 1);
          this.recordFault('disk wipe', formatNodes(victims));
          await cluster.wipeVolumes(victims, between(random, 0, 3_000));
        },
      );
    } else if (roll < 0.7 || cluster.replicas >= this.#maxNodes) {
      const [victim] = this.#pickNodes(random, 1);
      if (victim === undefined) return;
      this.recordFault('leave and rejoin', formatNodes([victim]));
      await this.#withTargets([victim], () => cluster.leave(victim, LEAVE_TIMEOUT_MS).catch(this.#logError));
    } else {
      const newNodes = [cluster.replicas];
      this.recordFault('join', formatNodes(newNodes));
      await cluster.scale(cluster.replicas + 1);
      await this.#withTargets(newNodes, () => cluster.waitUntilReady(newNodes, JOIN_TIMEOUT_MS).catch(this.#logError));
    }
  }

  readonly #logError = (error: Error): void => {
    this.logEvent(error.message);
  };
}

const formatNodes = (ordinals: readonly number[]): string => ordinals.map((ordinal) => `dht-${ordinal}`).join(', ');
