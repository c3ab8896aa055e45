/**
 * Measures 4 KiB puts and gets on local clusters of three and five nodes, with peer TLS and durable quorum writes. The
 * baseline is a node:http server that discards its input, measured in the same run.
 */
import { residentMiB } from '../support/process-memory.ts';
import { RealRing } from '../support/real-ring.ts';
import { runLoad, type LoadTarget } from './http-load.ts';
import type { Report } from './report.ts';
import { getRequest, KEY_COUNT, putRequest, startRawServer } from './small-objects.ts';

const SECONDS = Number(process.env['BENCH_SECONDS'] ?? 4);
const CONCURRENCIES = [1, 16, 64];

export async function runRingBench(report: Report): Promise<void> {
  const raw = await startRawServer();
  const rawRates = new Map<string, number>();
  for (const concurrency of CONCURRENCIES) {
    for (const [kind, request, expectStatus] of [
      ['put', putRequest, [201]],
      ['get', getRequest(KEY_COUNT), [200]],
    ] as const) {
      const result = await runLoad([raw.target], { concurrency, seconds: SECONDS / 2, request, expectStatus });
      rawRates.set(`${kind} ${concurrency}`, result.perSecond);
      report({
        label: `raw node:http ${kind} 4 KiB`,
        concurrency,
        perSecond: result.perSecond,
        p50Ms: result.p50Ms,
        p99Ms: result.p99Ms,
        failures: result.failures,
      });
    }
  }
  raw.stop();
  for (const size of [3, 5]) await benchCluster(size, rawRates, report);
}

async function benchCluster(size: number, rawRates: ReadonlyMap<string, number>, report: Report): Promise<void> {
  const cluster = await RealRing.create();
  try {
    await cluster.startStable(size);
    const targets: LoadTarget[] = cluster.nodes.map((node) => ({ port: node.httpPort }));
    let written = 0;
    for (const kind of ['put', 'get'] as const) {
      for (const concurrency of CONCURRENCIES) {
        const request = kind === 'put' ? () => putRequest(written++) : getRequest(written);
        const result = await runLoad(targets, { concurrency, seconds: SECONDS, request, expectStatus: [200, 201] });
        report({
          label: `${size} nodes: ${kind} 4 KiB`,
          concurrency,
          perSecond: result.perSecond,
          p50Ms: result.p50Ms,
          p99Ms: result.p99Ms,
          failures: result.failures,
          ratioToBaseline: result.perSecond / (rawRates.get(`${kind} ${concurrency}`) ?? NaN),
        });
      }
    }
    const resident = await Promise.all(cluster.nodes.map(async (node) => residentMiB(node.process?.pid ?? 0)));
    report({ label: `${size} nodes: largest node RSS, MiB`, perSecond: Math.max(...resident) });
  } finally {
    await cluster.stop();
  }
}
