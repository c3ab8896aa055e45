/**
 * Injects overlapping pod, network and membership faults into a Kubernetes cluster, like a Jepsen nemesis. Volume loss
 * and scale-in happen only while the cluster is healthy.
 */
import { between, chance, pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { isCommandSet } from '../../deploy/kube/kube-client.ts';
import { FaultLoops, type Fault } from '../../support/fault-loops.ts';
import type { KubernetesCluster } from './kubernetes-cluster.ts';

export interface ClusterNemesisOptions {
  readonly minReplicas: number;
  readonly maxReplicas: number;
}

/** The operations that the nemesis performs on a Helm release. */
export type NemesisTarget = Pick<
  KubernetesCluster,
  | 'replicas'
  | 'ordinals'
  | 'pods'
  | 'podName'
  | 'deletePod'
  | 'evict'
  | 'killContainer'
  | 'scale'
  | 'wipeVolume'
  | 'rollingRestart'
  | 'upgrade'
  | 'partition'
  | 'healPartitions'
  | 'disconnectHost'
  | 'powerOffHost'
  | 'restoreHosts'
  | 'drainHost'
  | 'waitUntilHealthy'
>;

/** Volume loss and scale-in are skipped if the cluster is not healthy within this time. */
const HEALTHY_TIMEOUT_MS = 120_000;

export class ClusterNemesis extends FaultLoops {
  readonly #cluster: NemesisTarget;
  readonly #options: ClusterNemesisOptions;

  constructor(
    cluster: NemesisTarget,
    random: SimRandom,
    options: ClusterNemesisOptions,
    logEvent: (event: string) => void,
  ) {
    super(random, logEvent);
    this.#cluster = cluster;
    this.#options = options;
  }

  async run(): Promise<void> {
    await Promise.all([
      this.runFaultLoop(
        'pods',
        40_000,
        this.#logErrors('pods', (random) => this.#injectPodFault(random)),
        true,
      ),
      this.runFaultLoop(
        'network',
        60_000,
        this.#logErrors('network', (random) => this.#injectNetworkFault(random)),
        true,
      ),
      this.runFaultLoop(
        'members',
        60_000,
        this.#logErrors('members', (random) => this.#injectMembershipFault(random)),
        false,
      ),
    ]);
    await this.#cluster.healPartitions();
    await this.#cluster.restoreHosts();
  }

  /**
   * Logs a failed injection, such as a missing pod or an upgrade timeout, and continues. The cluster must tolerate the
   * partially applied fault.
   */
  #logErrors(name: string, fault: Fault): Fault {
    return (random) =>
      fault(random).catch((error: unknown) => {
        this.logEvent(`${name}: ${error instanceof Error ? error.message.slice(-300) : String(error)}`);
      });
  }

  async #injectPodFault(random: SimRandom): Promise<void> {
    const roll = random.float();
    const kinds = ['delete with grace 0', 'delete with grace 0', 'delete', 'evict', 'SIGKILL', 'SIGKILL'];
    const kind = pick(random, kinds);
    // SIGKILL only one pod at a time. With the kubelet's restart backoff, killing all of them would cause minutes of
    // downtime.
    const count = kind === 'SIGKILL' || roll < 0.8 ? 1 : roll < 0.94 ? 2 : this.#cluster.pods.length;
    // Includes pods that are leaving.
    const victims = shuffled(
      random,
      this.#cluster.pods.map((_, i) => i),
    ).slice(0, count);
    const names = victims.map((ordinal) => this.#cluster.podName(ordinal)).join(', ');
    this.recordFault(kind, `of ${names}`);
    await Promise.all(
      victims.map(async (ordinal) => {
        switch (kind) {
          case 'delete with grace 0':
            await this.#cluster.deletePod(ordinal, 0);
            break;
          case 'delete':
            await this.#cluster.deletePod(ordinal);
            break;
          case 'evict':
            if (!(await this.#cluster.evict(ordinal)))
              this.logEvent(`eviction of ${this.#cluster.podName(ordinal)} rejected by the disruption budget`);
            break;
          default:
            await this.#cluster.killContainer(ordinal);
        }
      }),
    );
  }

  async #injectNetworkFault(random: SimRandom): Promise<void> {
    const ordinals = shuffled(random, [...this.#cluster.ordinals]);
    const [victim, other] = ordinals;
    if (victim === undefined || other === undefined) return;
    const roll = random.float();
    const durationMs = between(random, 2_000, 40_000);
    if (roll < 0.15 && isCommandSet('DHT_TEST_NODE_CUT')) {
      this.recordFault(
        'node disconnected',
        `${await this.#cluster.disconnectHost(victim)} with ${this.#cluster.podName(victim)}`,
      );
      await this.sleep(durationMs);
      await this.#cluster.restoreHosts();
      this.logEvent('node reconnected');
      return;
    }
    if (roll < 0.25 && isCommandSet('DHT_TEST_NODE_KILL')) {
      this.recordFault(
        'node powered off',
        `${await this.#cluster.powerOffHost(victim)} with ${this.#cluster.podName(victim)}`,
      );
      await this.sleep(durationMs);
      await this.#cluster.restoreHosts();
      this.logEvent('node powered on');
      return;
    }
    const isolated = chance(random, 0.2) ? [victim, other] : [victim];
    this.recordFault(
      'partition',
      `of ${isolated.map((ordinal) => this.#cluster.podName(ordinal)).join(' and ')} by NetworkPolicy`,
    );
    for (const ordinal of isolated) await this.#cluster.partition(ordinal);
    await this.sleep(durationMs);
    await this.#cluster.healPartitions();
    this.logEvent('network policies removed');
  }

  async #injectMembershipFault(random: SimRandom): Promise<void> {
    const { replicas } = this.#cluster;
    const { minReplicas, maxReplicas } = this.#options;
    const roll = random.float();
    if (roll < 0.25) await this.#loseVolume(random);
    else if (roll < 0.75) {
      // Remove one node at a time, and only from a healthy cluster. If two nodes were killed while leaving, the token
      // ranges they share would lose quorum.
      const sizes = Array.from({ length: maxReplicas - minReplicas + 1 }, (_, i) => minReplicas + i).filter(
        (size) => size > replicas || size === replicas - 1,
      );
      if (sizes.length === 0) return;
      const size = pick(random, sizes);
      const scale = async (): Promise<void> => {
        this.recordFault('scale', `from ${replicas} to ${size}`);
        await this.#cluster.scale(size);
      };
      if (size < replicas)
        await this.runWhenHealthy('scale-in skipped', () => this.#cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS), scale);
      else await scale();
    } else if (roll < 0.9) {
      this.recordFault('rolling restart', '');
      await this.#cluster.rollingRestart();
      this.logEvent('rolled out');
    } else {
      const isDrain = chance(random, 0.5);
      if (isDrain) {
        this.recordFault('drain', `of the node of ${this.#cluster.podName(0)}`);
        await this.#cluster.drainHost(0);
      } else {
        const level = pick(random, ['debug', 'info']);
        this.recordFault('helm upgrade', `log level ${level}`);
        await this.#cluster.upgrade(`logging.level=${level}`);
      }
      this.logEvent(isDrain ? 'drained' : 'upgraded');
    }
  }

  async #loseVolume(random: SimRandom): Promise<void> {
    await this.runWhenHealthy(
      'volume loss skipped',
      () => this.#cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS),
      async () => {
        const victim = pick(random, [...this.#cluster.ordinals]);
        this.recordFault('lost volume', `of ${this.#cluster.podName(victim)}`);
        await this.#cluster.wipeVolume(victim);
      },
    );
  }
}
