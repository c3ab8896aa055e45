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
  const baselineServer = await startRawServer();
  const baselineRates = new Map<string, number>();
  for (const concurrency of CONCURRENCIES) {
    for (const [kind, request, expectStatus] of [
      ['put', putRequest, [201]],
      ['get', getRequest(KEY_COUNT), [200]],
    ] as const) {
      const result = await runLoad([baselineServer.target], {
        concurrency,
        seconds: SECONDS / 2,
        request,
        expectStatus,
      });
      baselineRates.set(`${kind} ${concurrency}`, result.perSecond);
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
  baselineServer.stop();
  for (const size of [3, 5]) await benchCluster(size, baselineRates, report);
}

async function benchCluster(size: number, baselineRates: ReadonlyMap<string, number>, report: Report): Promise<void> {
  const cluster = await RealRing.create();
  try {
    await cluster.startStable(size);
    const targets: LoadTarget[] = cluster.nodes.map((node) => ({ port: node.httpPort }));
    let writtenKeyCount = 0;
    for (const kind of ['put', 'get'] as const) {
      for (const concurrency of CONCURRENCIES) {
        const request = kind === 'put' ? () => putRequest(writtenKeyCount++) : getRequest(writtenKeyCount);
        const result = await runLoad(targets, { concurrency, seconds: SECONDS, request, expectStatus: [200, 201] });
        report({
          label: `${size} nodes: ${kind} 4 KiB`,
          concurrency,
          perSecond: result.perSecond,
          p50Ms: result.p50Ms,
          p99Ms: result.p99Ms,
          failures: result.failures,
          ratioToBaseline: result.perSecond / (baselineRates.get(`${kind} ${concurrency}`) ?? NaN),
        });
      }
    }
    const rssMiB = await Promise.all(cluster.nodes.map(async (node) => residentMiB(node.process?.pid ?? 0)));
    report({ label: `${size} nodes: largest node RSS, MiB`, perSecond: Math.max(...rssMiB) });
  } finally {
    await cluster.stop();
  }
}
