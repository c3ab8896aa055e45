/**
 * Polls every node once a second during a scenario for its cluster ID, unavailable token ranges and under-replicated
 * objects.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ChaosCluster } from './chaos-cluster.ts';

const POLL_INTERVAL_MS = 1_000;

export class ClusterMonitor {
  readonly clusterIds = new Map<string, string>();
  samples = 0;
  maxUnderReplicated = 0;
  /** Samples in which some node reported a token range without quorum. */
  unavailableSamples = 0;
  minReady: number;
  readonly #cluster: ChaosCluster;
  readonly #loop: Promise<void>;
  #isRunning = true;

  constructor(cluster: ChaosCluster) {
    this.#cluster = cluster;
    this.minReady = cluster.replicas;
    this.#loop = this.#run();
  }

  get violations(): readonly string[] {
    return this.clusterIds.size <= 1
      ? []
      : [`split brain: ${[...this.clusterIds].map(([id, nodeName]) => `${id} (${nodeName})`).join(', ')}`];
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      await this.#sample();
      for (let i = 0; i < POLL_INTERVAL_MS / 50 && this.#isRunning; i++) await sleep(50);
    }
  }

  async #sample(): Promise<void> {
    const { nodes } = this.#cluster;
    let isUnavailable = false;
    this.minReady = Math.min(this.minReady, nodes.filter(({ isReady }) => isReady).length);
    await Promise.all(
      nodes.map(async (node) => {
        const view = await node.view().catch(() => null);
        if (view === null) return;
        if (view.clusterId !== null && !this.clusterIds.has(view.clusterId))
          this.clusterIds.set(view.clusterId, node.name);
        if (!node.isReady) return;
        this.maxUnderReplicated = Math.max(
          this.maxUnderReplicated,
          (await node.metric('dht_replication_under_replicated_objects')) ?? 0,
        );
        if (((await node.metric('dht_ring_ranges', 'status="unavailable"')) ?? 0) > 0) isUnavailable = true;
      }),
    );
    this.samples += 1;
    if (isUnavailable) this.unavailableSamples += 1;
  }
}
