/**
 * Injects overlapping process, network and membership faults into a local cluster. Each kind of fault runs in its own
 * concurrent loop. A disk is wiped only while the cluster is healthy. The other faults then resume, so
 * re-replication runs on a faulty network.
 */
import { between, chance, pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { FaultLoops } from '../../support/fault-loops.ts';
import type { LinkFault } from './chaos-ring.ts';
import type { LocalRing } from './local-ring.ts';

/** The wipe is skipped if the cluster is not healthy within this time. */
const HEALTHY_TIMEOUT_MS = 30_000;
const JOIN_TIMEOUT_MS = 60_000;
const LEAVE_TIMEOUT_MS = 30_000;
const BLOCKED: LinkFault = { kind: 'blocked' };
const RESET: LinkFault = { kind: 'reset' };

export class LocalNemesis extends FaultLoops {
  readonly #ring: LocalRing;
  readonly #maxNodes: number;
  /** Ordinals of the nodes that are the target of an active fault. */
  readonly #targeted = new Set<number>();

  constructor(ring: LocalRing, random: SimRandom, note: (event: string) => void) {
    super(random, note);
    this.#ring = ring;
    this.#maxNodes = ring.replicas + 2;
  }

  async run(): Promise<void> {
    await Promise.all([
      this.runFaultLoop('processes', 2_500, (random) => this.#injectProcessFault(random), true),
      this.runFaultLoop('network', 2_500, (random) => this.#injectNetworkFault(random), true),
      this.runFaultLoop('members', 6_000, (random) => this.#injectMembershipFault(random), false),
    ]);
  }

  #pickNodes(random: SimRandom, count: number): number[] {
    const candidates = this.#ring.nodes.filter(({ ordinal, isRunning }) => isRunning && !this.#targeted.has(ordinal));
    return shuffled(random, candidates)
      .slice(0, count)
      .map(({ ordinal }) => ordinal);
  }

  /** Keeps other loops from targeting the nodes while `fault` runs. */
  async #withTargets(ordinals: readonly number[], fault: () => Promise<unknown>): Promise<void> {
    for (const ordinal of ordinals) this.#targeted.add(ordinal);
    await fault();
    for (const ordinal of ordinals) this.#targeted.delete(ordinal);
  }

  async #injectProcessFault(random: SimRandom): Promise<void> {
    const draw = random.float();
    const victims = this.#pickNodes(random, draw < 0.75 ? 1 : draw < 0.93 ? 2 : this.#ring.replicas);
    if (victims.length === 0) return;
    await this.#withTargets(victims, async () => {
      if (chance(random, 0.6)) {
        const downMs = between(random, 0, 6_000);
        this.recordFault('SIGKILL', `${formatNodes(victims)}, down for ${downMs.toFixed(0)} ms`);
        await this.#ring.kill(victims, downMs);
        await this.sleep(downMs);
        await this.#ring.waitUntilReady(victims, 3_000).catch(() => undefined);
      } else {
        this.recordFault('SIGSTOP', formatNodes(victims));
        for (const ordinal of victims) await this.#ring.pause(ordinal);
        await this.sleep(between(random, 100, 8_000));
        for (const ordinal of victims) await this.#ring.resume(ordinal);
        this.note(`SIGCONT ${formatNodes(victims)}`);
      }
    });
  }

  async #injectNetworkFault(random: SimRandom): Promise<void> {
    const ring = this.#ring;
    const all = shuffled(random, [...ring.nodes.keys()]);
    const victim = all.slice(0, 1);
    const others = all.slice(1);
    const linkBothWays = async (left: readonly number[], right: readonly number[], fault: LinkFault): Promise<void> => {
      await ring.setLinkFault(left, right, fault);
      await ring.setLinkFault(right, left, fault);
    };
    const kind = pick(random, ['isolate', 'one-way', 'one-way pair', 'partition', 'delay', 'reset'] as const);
    switch (kind) {
      case 'isolate':
        this.recordFault(kind, formatNodes(victim));
        await linkBothWays(victim, others, BLOCKED);
        break;
      case 'one-way':
      case 'one-way pair': {
        const peers = kind === 'one-way' ? others : others.slice(0, 1);
        const [from, to] = chance(random, 0.5) ? [victim, peers] : [peers, victim];
        this.recordFault(kind, `from ${formatNodes(from)} to ${formatNodes(to)}`);
        await ring.setLinkFault(from, to, BLOCKED);
        break;
      }
      case 'partition': {
        const minority = all.slice(0, Math.floor(all.length / 2));
        const fault = chance(random, 0.5) ? BLOCKED : RESET;
        this.recordFault(kind, `${formatNodes(minority)} from the rest (${fault.kind})`);
        await linkBothWays(minority, all.slice(minority.length), fault);
        break;
      }
      case 'delay':
        this.recordFault(kind, formatNodes(victim));
        await linkBothWays(victim, others, { kind: 'slow', delayMs: between(random, 5, 150) });
        break;
      case 'reset':
        this.recordFault(kind, `all connections of ${formatNodes(victim)}`);
        await ring.setLinkFault(victim, others, RESET);
    }
    if (kind !== 'reset') await this.sleep(between(random, 300, 7_000));
    ring.healLinks();
    this.note('network healed');
  }

  async #injectMembershipFault(random: SimRandom): Promise<void> {
    const ring = this.#ring;
    const draw = random.float();
    if (draw < 0.35) {
      await this.runWhenHealthy(
        'disk wipe skipped',
        () => ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS),
        async () => {
          const victims = this.#pickNodes(random, 1);
          this.recordFault('disk wipe', formatNodes(victims));
          await ring.loseVolumes(victims, between(random, 0, 3_000));
        },
      );
    } else if (draw < 0.7 || ring.replicas >= this.#maxNodes) {
      const [victim] = this.#pickNodes(random, 1);
      if (victim === undefined) return;
      this.recordFault('leave and rejoin', formatNodes([victim]));
      await this.#withTargets([victim], () => ring.leave(victim, LEAVE_TIMEOUT_MS).catch(this.#logError));
    } else {
      const joining = [ring.replicas];
      this.recordFault('join', formatNodes(joining));
      await ring.scale(ring.replicas + 1);
      await this.#withTargets(joining, () => ring.waitUntilReady(joining, JOIN_TIMEOUT_MS).catch(this.#logError));
    }
  }

  readonly #logError = (error: Error): void => {
    this.note(error.message);
  };
}

const formatNodes = (ordinals: readonly number[]): string => ordinals.map((ordinal) => `dht-${ordinal}`).join(', ');
