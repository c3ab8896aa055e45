/**
 * Compares a three-node cluster with three baselines in a single run: three fsynced local files, a node:http server
 * that discards its input, and etcd if installed. Absolute numbers vary between machines and runs, so compare the
 * ratios.
 */
import { median } from './median.ts';
import { readPeakRssMiB } from '../support/process-memory.ts';
import { readCpuSeconds } from '../support/process-time.ts';
import { RealCluster } from '../support/real-cluster.ts';
import { createEtcdGetRequestBuilder, buildEtcdPutRequest, startEtcd, type Etcd } from './etcd.ts';
import { runLoad, type LoadTarget } from './http-load.ts';
import { putAndGetFiles, measureDiskBaseline } from './large-files.ts';
import { createGetRequestBuilder, buildPutRequest, startRawServer, type RawServer } from './small-objects.ts';

const SYSTEMS = ['dht', 'local files', 'node:http', 'etcd'] as const;
type System = (typeof SYSTEMS)[number];
const PUT_LARGE = 'put 64 MiB x4, MB/s';
const GET_LARGE = 'get 64 MiB x4, MB/s';

/** A system under test for 4 KiB puts and gets. */
interface Server {
  readonly system: System;
  readonly targets: readonly LoadTarget[];
  readonly pids: readonly number[];
  readonly put: (i: number) => Buffer;
  readonly get: (writtenCount: number) => (i: number) => Buffer;
}

export async function runCompareBench(rounds: number, seconds: number): Promise<void> {
  const cluster = await RealCluster.create({ usesCompiledBuild: true });
  let baselineServer: RawServer | null = null;
  let etcd: Etcd | null = null;
  try {
    await cluster.startStable(3);
    baselineServer = await startRawServer();
    etcd = await startEtcd();
    if (etcd === null) console.log('Skipping etcd: not found on the PATH');
    const pids = cluster.nodes.map((node) => node.process?.pid ?? 0);
    const targets = cluster.nodes.map((node) => ({ port: node.httpPort }));
    const servers: Server[] = [
      { system: 'dht', targets, pids, put: buildPutRequest, get: createGetRequestBuilder },
      {
        system: 'node:http',
        targets: [baselineServer.target],
        pids: [baselineServer.pid],
        put: buildPutRequest,
        get: createGetRequestBuilder,
      },
    ];
    if (etcd !== null)
      servers.push({ system: 'etcd', ...etcd, put: buildEtcdPutRequest, get: createEtcdGetRequestBuilder });

    // Discard the first round, which includes JIT warm-up.
    console.log('warming up');
    const warmUp = new Measurements();
    for (const server of servers) await measureSmallObjects(server, seconds, warmUp);
    const measurements = new Measurements();
    for (let round = 0; round < rounds; round++) {
      console.log(`round ${round + 1} of ${rounds}`);
      for (const server of servers) await measureSmallObjects(server, seconds, measurements);
      measurements.add(PUT_LARGE, 'local files', (await measureDiskBaseline(seconds)).megabytesPerSecond);
      const { put, get } = await putAndGetFiles(cluster, seconds);
      measurements.add(PUT_LARGE, 'dht', put.megabytesPerSecond, put.failures);
      measurements.add(GET_LARGE, 'dht', get.megabytesPerSecond, get.failures);
    }
    measurements.print();
  } finally {
    baselineServer?.stop();
    await etcd?.stop();
    await cluster.stop();
  }
}

async function measureSmallObjects(server: Server, seconds: number, measurements: Measurements): Promise<void> {
  const { system, targets, pids } = server;
  const totalCpuSeconds = async (): Promise<number> =>
    (await Promise.all(pids.map(readCpuSeconds))).reduce((sum, value) => sum + value, 0);
  const measure = async (kind: string, concurrency: number, request: (i: number) => Buffer): Promise<number> => {
    const before = await totalCpuSeconds();
    const result = await runLoad(targets, { concurrency, seconds, buildRequest: request, expectStatus: [200, 201] });
    const cpuSeconds = (await totalCpuSeconds()) - before;
    measurements.add(`${kind} 4 KiB x${concurrency}, ops/s`, system, result.perSecond, result.failures);
    if (concurrency > 1)
      measurements.add(`CPU seconds per 1,000 ${kind}s`, system, (cpuSeconds / result.requests) * 1000);
    return result.requests;
  };
  const writtenCount = await measure('put', 64, server.put);
  await measure('get', 64, server.get(writtenCount));
  await measure('put', 1, server.put);
  measurements.add('peak process memory, MiB', system, Math.max(...(await Promise.all(pids.map(readPeakRssMiB)))));
}

/** Collects one value per round for each measurement and system. */
class Measurements {
  readonly #values = new Map<string, Map<System, number[]>>();

  add(label: string, system: System, value: number, failures = 0): void {
    if (failures > 0) console.log(`${system}: ${label}: ${failures} FAILED`);
    const row = this.#values.get(label) ?? new Map<System, number[]>();
    this.#values.set(label, row.set(system, [...(row.get(system) ?? []), value]));
  }

  /** Prints the medians, and the ratio of dht to each baseline. */
  print(): void {
    const printRow = (label: string, cells: readonly string[]): void => {
      console.log((label.padEnd(32) + cells.map((cell) => cell.padStart(16)).join('')).trimEnd());
    };
    console.log('Medians, with the ratio dht/baseline in parentheses. Lower is better for CPU and memory.');
    console.log('local files: three fsynced files. node:http: a server that discards its input.');
    console.log('etcd is accessed through its JSON gateway, which is slower than gRPC.');
    printRow('', SYSTEMS);
    for (const [label, row] of this.#values) {
      const dhtMedian = median(row.get('dht') ?? []);
      printRow(
        label,
        SYSTEMS.map((system) => {
          const values = row.get(system);
          if (values === undefined) return '';
          const value = median(values);
          return `${formatNumber(value)}${system === 'dht' ? '' : ` (${Number((dhtMedian / value).toPrecision(2))})`}`;
        }),
      );
    }
  }
}

function formatNumber(value: number): string {
  return value >= 10 ? Math.round(value).toLocaleString('en-US') : value.toFixed(2);
}
