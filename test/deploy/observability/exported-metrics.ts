/**
 * Collects the metrics exported by a node with Kubernetes API access and all optional metrics enabled. Alert rules,
 * dashboards and the metrics reference are checked against them.
 */
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { registerDriveMetrics } from '../../../src/host/drives/drive-metrics.ts';
import { PromMeter } from '../../../src/platform/metrics/prom-meter.ts';
import { MockApi } from '../../support/mock-kubernetes-api.ts';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { parseExposition, type Family } from './exposition.ts';
import { MAIN } from '../../support/main-module.ts';

const POD_SCRIPT = path.resolve(import.meta.dirname, '../../e2e/chaos/local-node.ts');
export const TOKEN = 'tests:a-secret-of-the-tests';

export class MetricsCluster {
  readonly #cluster: RealCluster;
  readonly #api: MockApi;
  readonly node: RealNode;

  private constructor(realCluster: RealCluster, api: MockApi, node: RealNode) {
    this.#cluster = realCluster;
    this.#api = api;
    this.node = node;
  }

  /** Starts a single-node cluster with authentication enabled. The node has not served any request yet. */
  static async start(): Promise<MetricsCluster> {
    const api = await MockApi.start();
    api.statefulSet = { metadata: { name: 'dht', uid: 'u1' }, spec: { replicas: 1 } };
    const realCluster = await RealCluster.create({ hasSecretFile: false });
    await writeFile(getRootKeyFile(realCluster), TOKEN, { mode: 0o600 });
    const cluster = new MetricsCluster(realCluster, api, await realCluster.add());
    await cluster.#start(cluster.node).catch(async (error: unknown) => {
      await cluster.stop();
      throw error;
    });
    return cluster;
  }

  /** Adds a second node and waits for it to appear in the per-peer metrics. */
  async addNode(): Promise<void> {
    await this.#start(await this.#cluster.add());
    await waitUntil(
      async () =>
        parseExposition(await this.scrape()).every(
          ({ name, series }) =>
            (name !== 'dht_peer_last_contact_timestamp_seconds' || series.length > 0) &&
            // The remaining time is NaN at the start of a rebalance.
            !series.some(({ value }) => Number.isNaN(value)),
        ),
      30_000,
      'the first node reports its peer and a rebalance estimate',
    );
  }

  async scrape(): Promise<string> {
    return (await fetch(`${this.node.adminUrl}/metrics`, { signal: AbortSignal.timeout(10_000) })).text();
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    await this.#api.stop();
  }

  async #start(node: RealNode): Promise<void> {
    this.#cluster.start(
      node,
      [
        '--join',
        this.node.name,
        '--kubernetes-namespace',
        'store',
        '--kubernetes-stateful-set',
        'dht',
        '--kubernetes-secret',
        'dht-cluster',
        '--metrics-per-peer',
        '--root-key-file',
        getRootKeyFile(this.#cluster),
      ],
      POD_SCRIPT,
      { CHAOS_API: this.#api.url, CHAOS_ENTRY_POINT: MAIN },
    );
    await this.#cluster.waitUntilReady(node);
  }
}

const getRootKeyFile = (realCluster: RealCluster): string => path.join(realCluster.directory, 'root-key');

function scrapeSupervisor(): Promise<string> {
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  registerDriveMetrics(meter, () => [
    { directory: '/a', name: null, state: 'ready', reason: '', adminPort: null, restarts: 0 },
  ]);
  return meter.text();
}

/** Merges the node and drive supervisor metric families, without duplicates. */
export async function mergeFamilies(nodeText: string): Promise<readonly Family[]> {
  const families = parseExposition(nodeText);
  const names = new Set(families.map(({ name }) => name));
  const others = parseExposition(await scrapeSupervisor());
  return [...families, ...others.filter(({ name }) => !names.has(name))];
}

export async function listMetricNames(): Promise<ReadonlySet<string>> {
  const realCluster = await MetricsCluster.start();
  try {
    return new Set((await mergeFamilies(await realCluster.scrape())).map(({ name }) => name));
  } finally {
    await realCluster.stop();
  }
}
