/** Reports how peer traffic grows with the cluster. It runs in the simulator, so the results are reproducible. */
import { measureIdle, measureJoin, measureScrapes, SCRAPE_INTERVAL_MS } from '../simulation/scale/cluster-costs.ts';
import { measureRequests } from '../simulation/scale/request-costs.ts';
import { IDLE_PERIOD_MS, runAtScale } from '../simulation/scale/scale-cluster.ts';
import { divideTraffic, type Traffic, type TrafficCounter } from '../simulation/scale/traffic.ts';

/** The cells of one cluster size, by table title and row label. */
type Column = Record<string, ReadonlyMap<string, string>>;

/**
 * Prints Markdown tables with one column per cluster size, and progress on stderr.
 *
 * @param showsKinds - Adds the cluster's total traffic by message kind.
 */
export async function runScaleBench(nodeCounts: readonly number[], showsKinds: boolean): Promise<void> {
  const columns: Column[] = [];
  for (const nodeCount of nodeCounts) columns.push(await measureColumn(nodeCount, showsKinds));
  console.log('Cells are messages / bytes.');
  for (const title of Object.keys(columns[0] ?? {})) {
    const labels = new Set(columns.flatMap((column) => [...(column[title]?.keys() ?? [])]));
    console.log(`\n| ${[title, ...nodeCounts.map((count) => `${count} nodes`)].join(' | ')} |`);
    console.log(`|---|${'--:|'.repeat(nodeCounts.length)}`);
    for (const label of labels)
      console.log(`| ${[label, ...columns.map((column) => column[title]?.get(label) ?? '0')].join(' | ')} |`);
  }
}

async function measureColumn(nodeCount: number, showsKinds: boolean): Promise<Column> {
  const showProgress = (step: string): void => console.error(`${nodeCount} nodes: ${step}`);
  showProgress('join');
  const join = await runAtScale(nodeCount, measureJoin);
  showProgress('S3 requests');
  const { requests, idle, scrapes } = await runAtScale(nodeCount, async (cluster) => {
    const requests = await measureRequests(cluster);
    showProgress(`${IDLE_PERIOD_MS / 1000} idle seconds`);
    return { requests, idle: await measureIdle(cluster), scrapes: await measureScrapes(cluster) };
  });
  return {
    'Per request': formatRows(requests),
    'Per second, sent and received': formatRows([
      ...listRates('Idle', idle, nodeCount, IDLE_PERIOD_MS),
      ...listRates('Added by scrapes', scrapes, nodeCount, SCRAPE_INTERVAL_MS),
    ]),
    'One more node joins': new Map([
      ['Time', `${Math.round(join.durationMs)} ms`],
      ['Whole cluster', formatTraffic(join.traffic)],
      ['Per member', formatTraffic(divideTraffic(join.traffic, nodeCount))],
    ]),
    ...(showsKinds && {
      'Idle period by kind': formatRows(idle.byKind),
      'Scrape interval by kind': formatRows(scrapes.byKind),
      'Join by kind': formatRows(join.counter.byKind),
    }),
  };
}

function listRates(label: string, counter: TrafficCounter, nodeCount: number, periodMs: number): [string, Traffic][] {
  const seconds = periodMs / 1000;
  return [
    // Each message has a sender and a receiver.
    [`${label}, mean node`, divideTraffic(counter.sum(), (seconds * nodeCount) / 2)],
    [`${label}, busiest node`, divideTraffic(counter.findBusiest(), seconds)],
  ];
}

function formatRows(rows: Iterable<[string, Traffic]>): Map<string, string> {
  return new Map(Array.from(rows, ([label, traffic]) => [label, formatTraffic(traffic)]));
}

function formatTraffic({ messages, bytes }: Traffic): string {
  const size = bytes < 2 ** 20 ? `${formatNumber(bytes / 2 ** 10)} KiB` : `${formatNumber(bytes / 2 ** 20)} MiB`;
  return `${formatNumber(messages)} / ${size}`;
}

function formatNumber(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
}
