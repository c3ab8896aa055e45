/**
 * Emulates a StatefulSet and its kubelets with local processes. Each pod has a stable name and data directory, is
 * restarted when it exits, and is polled for readiness. Surplus pods get SIGTERM, then SIGKILL after the grace period.
 *
 * `isOrdered` selects the OrderedReady pod management policy instead of Parallel.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { RealNode } from '../../support/real-cluster.ts';
import { waitUntil } from '../../support/real-cluster.ts';

export interface StatefulSetOptions {
  readonly isOrdered: boolean;
  /** Milliseconds from SIGTERM to SIGKILL. */
  readonly graceMs: number;
  /** Allocates the node for a new ordinal. */
  readonly add: (ordinal: number) => Promise<RealNode>;
  readonly start: (node: RealNode) => void;
}

export interface Pod {
  readonly ordinal: number;
  readonly node: RealNode;
  isReady: boolean;
  isTerminating: boolean;
  /** Killed deliberately, so any exit is expected. */
  isKilled: boolean;
  /** The node was told to leave the cluster, so its next exit with code 0 is expected. */
  isLeaving: boolean;
  /** Earliest time of the next start, on the `performance.now()` clock. */
  startAt: number;
  startCount: number;
}

const RECONCILE_INTERVAL_MS = 50;
const PROBE_INTERVAL_MS = 200;
const PROBE_TIMEOUT_MS = 1_000;
/** Restart delay. It is constant, whereas a kubelet backs off exponentially. */
const RESTART_DELAY_MS = 300;

export class LocalStatefulSet {
  readonly pods: Pod[] = [];
  readonly unexpectedExits: string[] = [];
  allowedExitCodes: readonly number[] = [];
  #replicas = 0;
  readonly #options: StatefulSetOptions;
  #isRunning = true;
  readonly #loops: readonly Promise<void>[];

  constructor(options: StatefulSetOptions) {
    this.#options = options;
    this.#loops = [
      this.#repeat(RECONCILE_INTERVAL_MS, () => this.#reconcile()),
      this.#repeat(PROBE_INTERVAL_MS, () => this.#probe()),
    ];
  }

  get replicas(): number {
    return this.#replicas;
  }

  scale(replicas: number): void {
    this.#replicas = replicas;
  }

  pod(ordinal: number): Pod {
    const pod = this.pods[ordinal];
    if (pod === undefined) throw new Error(`Pod ${ordinal} does not exist`);
    return pod;
  }

  async kill(ordinals: readonly number[], downMs: number): Promise<void> {
    const pods = ordinals.map((ordinal) => this.pod(ordinal));
    for (const pod of pods) {
      pod.isKilled = true;
      pod.startAt = performance.now() + Math.max(RESTART_DELAY_MS, downMs);
      pod.node.kill('SIGKILL');
    }
    await Promise.all(pods.map(({ node }) => node.exited));
    for (const pod of pods) pod.isReady = false;
  }

  /** Sends SIGTERM, then SIGKILL after the grace period. Returns the exit code. */
  async terminate(pod: Pod): Promise<number | null> {
    pod.isTerminating = true;
    pod.node.kill('SIGTERM');
    const timer = setTimeout(() => {
      this.unexpectedExits.push(
        `${pod.node.name} was still running ${this.#options.graceMs} ms after SIGTERM; see ${pod.node.logFile}`,
      );
      pod.isKilled = true;
      pod.node.kill('SIGKILL');
    }, this.#options.graceMs);
    const code = await pod.node.exited;
    clearTimeout(timer);
    pod.isReady = false;
    pod.isTerminating = false;
    return code;
  }

  async rollingRestart(readyTimeoutMs: number): Promise<void> {
    for (let ordinal = this.#replicas - 1; ordinal >= 0; ordinal--) {
      const pod = this.pod(ordinal);
      await waitUntil(
        () => Promise.resolve(this.pods.slice(0, this.#replicas).every(({ isReady }) => isReady)),
        readyTimeoutMs,
        'all pods are ready before the next restart',
      );
      const { startCount: starts } = pod;
      await this.terminate(pod);
      await waitUntil(
        () => Promise.resolve(pod.isReady && pod.startCount > starts),
        readyTimeoutMs,
        `${pod.node.name} is ready again`,
      );
    }
  }

  /** Stops reconciling and probing. Leaves the processes running. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  async #repeat(ms: number, step: () => Promise<void>): Promise<void> {
    while (this.#isRunning) {
      await step();
      await sleep(ms);
    }
  }

  async #reconcile(): Promise<void> {
    while (this.pods.length < this.#replicas) {
      const ordinal = this.pods.length;
      this.pods.push({
        ordinal,
        node: await this.#options.add(ordinal),
        isReady: false,
        isTerminating: false,
        isKilled: false,
        isLeaving: false,
        startAt: 0,
        startCount: 0,
      });
    }
    for (const pod of this.pods) {
      const { node, ordinal } = pod;
      if (ordinal >= this.#replicas) {
        if (node.isRunning && !pod.isTerminating) void this.terminate(pod);
        continue;
      }
      if (node.isRunning || pod.isTerminating || performance.now() < pod.startAt) continue;
      if (this.#options.isOrdered && !this.pods.slice(0, ordinal).every(({ isReady }) => isReady)) return;
      this.#start(pod);
    }
  }

  #start(pod: Pod): void {
    const { node } = pod;
    pod.isKilled = false;
    pod.isTerminating = false;
    pod.startCount += 1;
    this.#options.start(node);
    const { process: child } = node;
    void node.exited.then((code) => {
      if (node.process !== child) return;
      pod.isReady = false;
      pod.startAt = Math.max(pod.startAt, performance.now() + RESTART_DELAY_MS);
      if (pod.isLeaving && code === 0) {
        pod.isLeaving = false;
        return;
      }
      if (pod.isKilled || (pod.isTerminating && code === 0) || (code !== null && this.allowedExitCodes.includes(code)))
        return;
      this.unexpectedExits.push(
        `${node.name} exited with ${code === null ? 'a signal' : `code ${code}`}; see ${node.logFile}`,
      );
    });
  }

  async #probe(): Promise<void> {
    await Promise.all(
      this.pods.map(async (pod) => {
        if (!pod.node.isRunning) return;
        const { startCount: starts } = pod;
        const isProbeOk = await fetch(`${pod.node.adminUrl}/readyz`, {
          signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
        }).then(
          async (response) => {
            await response.arrayBuffer();
            return response.ok;
          },
          () => false,
        );
        pod.isReady = isProbeOk && pod.node.isRunning && pod.startCount === starts;
      }),
    );
  }
}
