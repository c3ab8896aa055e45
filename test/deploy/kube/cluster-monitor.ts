/** Polls pod metrics (every second) and the cluster layout (every 50 ms) during a test step. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { RingView } from '../../../src/node/status/node-service.ts';
import type { KubeClient } from './kube-client.ts';
import { sendRequest } from '../../support/retrying-load.ts';

const ADMIN_PORT = 9464;

export const adminUrl = (ip: string): string => `http://${ip}:${ADMIN_PORT}`;

export function fetchAdminJson<T>(ip: string, route: string): Promise<T> {
  return fetchJson(`${adminUrl(ip)}${route}`);
}

export async function fetchJson<T>(url: string, timeoutMs?: number): Promise<T> {
  const { status, body } = await sendRequest('GET', url, null, timeoutMs);
  if (status !== 200) throw new Error(`${url}: ${status} ${body.toString()}`);
  return JSON.parse(body.toString()) as T;
}

/** Sums the series whose labels contain `labels`. Returns null if the admin port at `url` does not respond. */
export async function scrapeMetric(url: string, name: string, labels = ''): Promise<number | null> {
  const response = await sendRequest('GET', `${url}/metrics`).catch(() => null);
  if (response?.status !== 200) return null;
  let sum = 0;
  for (const line of response.body.toString().split('\n')) {
    if ((line.startsWith(`${name}{`) || line.startsWith(`${name} `)) && line.includes(labels))
      sum += Number(line.slice(line.lastIndexOf(' ') + 1));
  }
  return sum;
}

/**
 * The gauge also counts the ranges of members whose reports are missing, which a single scrape can catch while a node
 * exits. A second scrape, after the nodes' report cache has expired, must therefore confirm it.
 */
async function countUnavailableRanges(ip: string): Promise<number> {
  const scrape = async (): Promise<number> =>
    (await scrapeMetric(adminUrl(ip), 'dht_ring_ranges', 'status="unavailable"')) ?? 0;
  if ((await scrape()) === 0) return 0;
  await sleep(500);
  return await scrape();
}

export interface MonitorResult {
  /** Unavailable token ranges at each scrape, summed over the pods. */
  readonly unavailableRangeCounts: readonly number[];
  /** Each cluster layout observed while no rebalance was running, oldest first. */
  readonly stableLayouts: readonly RingView[];
  /** Bytes streamed since the monitor started, including by pods that have since terminated. */
  readonly streamedBytes: number;
}

export class ClusterMonitor {
  readonly #client: KubeClient;
  readonly #release: string;
  #isRunning = true;
  /** The first ready pod of the last scrape. Listing the pods for every layout poll would load the API server. */
  #readyPodIp: string | null = null;
  readonly #unavailableRangeCounts: number[] = [];
  readonly #stableLayouts: RingView[] = [];
  readonly #initialStreamedBytesByPod = new Map<string, number>();
  readonly #streamedBytesByPod = new Map<string, number>();
  readonly #loops: readonly Promise<void>[];

  private constructor(client: KubeClient, release: string) {
    this.#client = client;
    this.#release = release;
    this.#loops = [this.#repeat(1000, () => this.#scrape()), this.#repeat(50, () => this.#pollLayout())];
  }

  static async start(client: KubeClient, release: string): Promise<ClusterMonitor> {
    const monitor = new ClusterMonitor(client, release);
    await monitor.#scrape();
    for (const [uid, bytes] of monitor.#streamedBytesByPod) monitor.#initialStreamedBytesByPod.set(uid, bytes);
    return monitor;
  }

  async stop(): Promise<MonitorResult> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    await this.#scrape();
    await this.#pollLayout();
    const streamedBytes = [...this.#streamedBytesByPod].reduce(
      (sum, [uid, bytes]) => sum + bytes - (this.#initialStreamedBytesByPod.get(uid) ?? 0),
      0,
    );
    return {
      unavailableRangeCounts: this.#unavailableRangeCounts,
      stableLayouts: this.#stableLayouts,
      streamedBytes,
    };
  }

  async #repeat(delayMs: number, run: () => Promise<void>): Promise<void> {
    while (this.#isRunning) {
      await run().catch(() => undefined);
      await sleep(delayMs);
    }
  }

  async #scrape(): Promise<void> {
    const pods = (await this.#client.listPods(this.#release)).filter(({ ip, isReady }) => ip !== '' && isReady);
    this.#readyPodIp = pods[0]?.ip ?? null;
    let unavailable = 0;
    for (const { ip, uid } of pods) {
      unavailable += await countUnavailableRanges(ip);
      const streamedBytes = await scrapeMetric(adminUrl(ip), 'dht_rebalance_transferred_bytes_total', 'direction="in"');
      if (streamedBytes !== null) this.#streamedBytesByPod.set(uid, streamedBytes);
    }
    this.#unavailableRangeCounts.push(unavailable);
  }

  async #pollLayout(): Promise<void> {
    if (this.#readyPodIp === null) return;
    const ring = await fetchAdminJson<RingView>(this.#readyPodIp, '/v1/ring');
    if (ring.phase === 'stable' && ring.epoch > (this.#stableLayouts.at(-1)?.epoch ?? 0))
      this.#stableLayouts.push(ring);
  }
}
