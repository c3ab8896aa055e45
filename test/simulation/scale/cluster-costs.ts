/** Measures the peer traffic that no client causes: that of an idle cluster, of monitoring and of a join. */
import { IDLE_PERIOD_MS, type ScaleCluster } from './scale-cluster.ts';
import { addTraffic, type Traffic, type TrafficCounter } from './traffic.ts';

/** The default of the Helm chart. */
export const SCRAPE_INTERVAL_MS = 15_000;
/** Lets the nodes finish provisioning. */
const STARTUP_MS = 5_000;
/** Covers the gossip that follows a layout change. A multiple of the periods of all periodic messages. */
const JOIN_PERIOD_MS = 6_000;

export interface JoinCost {
  readonly durationMs: number;
  /** In the whole cluster, above the idle traffic. */
  readonly traffic: Traffic;
  /** Includes the idle traffic. */
  readonly counter: TrafficCounter;
}

/** Counts the traffic of IDLE_PERIOD_MS with the background work running. */
export async function measureIdle(cluster: ScaleCluster): Promise<TrafficCounter> {
  const { clock } = cluster.sim;
  cluster.startBackgroundWork();
  await clock.sleep(STARTUP_MS);
  return await cluster.count(() => clock.sleep(IDLE_PERIOD_MS));
}

/** Counts the health reports of one SCRAPE_INTERVAL_MS in which each node is scraped once, at even intervals. */
export function measureScrapes(cluster: ScaleCluster): Promise<TrafficCounter> {
  const { nodes, sim } = cluster;
  const scrapeAll = async (): Promise<void> => {
    for (const { node } of nodes)
      await Promise.all([node.refreshReports('scrape'), sim.clock.sleep(SCRAPE_INTERVAL_MS / nodes.length)]);
  };
  return cluster.count(scrapeAll, (kind) => kind.startsWith('report'));
}

/** The cluster should be empty, or the data that moves hides the cost of the protocol. */
export async function measureJoin(cluster: ScaleCluster): Promise<JoinCost> {
  const { clock } = cluster.sim;
  await clock.sleep(JOIN_PERIOD_MS);
  const idle = await cluster.count(() => clock.sleep(JOIN_PERIOD_MS));
  const startMs = clock.nowMs();
  let durationMs = 0;
  const counter = await cluster.count(async () => {
    await cluster.join();
    durationMs = clock.nowMs() - startMs;
    if (durationMs > JOIN_PERIOD_MS) throw new Error(`The join took ${durationMs} ms`);
    await clock.sleep(JOIN_PERIOD_MS - durationMs);
  });
  return { durationMs, traffic: addTraffic(counter.sum(), idle.sum(), -1), counter };
}
