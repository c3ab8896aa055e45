/**
 * A ring of three next to other ways of doing the same, in one run and with one client: plain files written three times
 * and fsynced, a node:http server that keeps nothing, and etcd where it is installed. Machines differ, and so do runs:
 * what counts are the ratios.
 */
import { median } from './median.ts';
import { peakResidentMiB } from '../support/process-memory.ts';
import { processorSeconds } from '../support/process-time.ts';
import { RealRing } from '../support/real-ring.ts';
import { etcdGetRequest, etcdPutRequest, startEtcd, type Etcd } from './etcd.ts';
import { runLoad, type LoadTarget } from './http-load.ts';
import { putAndGetFiles, writePlainFiles } from './large-files.ts';
import { getRequest, putRequest, rawServer, type RawServer } from './small-objects.ts';

const SYSTEMS = ['dht', 'plain copies', 'node:http', 'etcd'] as const;
type System = (typeof SYSTEMS)[number];
const PUT_LARGE = 'put 64 MiB, 4 at once, MB/s';
const GET_LARGE = 'get 64 MiB, 4 at once, MB/s';

/** What takes puts and gets of 4 KiB. */
interface Server {
  readonly system: System;
  readonly targets: readonly LoadTarget[];
  readonly pids: readonly number[];
  readonly put: (i: number) => Buffer;
  readonly get: (written: number) => (i: number) => Buffer;
}

export async function runCompareBench(rounds: number, seconds: number): Promise<void> {
  const ring = await RealRing.create({ isBuilt: true });
  let raw: RawServer | null = null;
  let etcd: Etcd | null = null;
  try {
    await ring.startStable(3);
    raw = await rawServer();
    etcd = await startEtcd();
    if (etcd === null) console.log('etcd is left out: there is no program `etcd` on the PATH');
    const pids = ring.nodes.map((node) => node.process?.pid ?? 0);
    const targets = ring.nodes.map((node) => ({ port: node.httpPort }));
    const servers: Server[] = [
      { system: 'dht', targets, pids, put: putRequest, get: getRequest },
      { system: 'node:http', targets: [raw.target], pids: [raw.pid], put: putRequest, get: getRequest },
    ];
    if (etcd !== null) servers.push({ system: 'etcd', ...etcd, put: etcdPutRequest, get: etcdGetRequest });

    // Programs get faster as they run, and servers run for weeks: the first round isn't counted.
    console.log('warming up');
    const warmUp = new Figures();
    for (const server of servers) await measureSmall(server, seconds, warmUp);
    const figures = new Figures();
    for (let round = 0; round < rounds; round++) {
      console.log(`round ${round + 1} of ${rounds}`);
      for (const server of servers) await measureSmall(server, seconds, figures);
      figures.add(PUT_LARGE, 'plain copies', (await writePlainFiles(seconds)).megabytesPerSecond);
      const { put, get } = await putAndGetFiles(ring, seconds);
      figures.add(PUT_LARGE, 'dht', put.megabytesPerSecond, put.failures);
      figures.add(GET_LARGE, 'dht', get.megabytesPerSecond, get.failures);
    }
    figures.print();
  } finally {
    raw?.stop();
    await etcd?.stop();
    await ring.stop();
  }
}

async function measureSmall(server: Server, seconds: number, figures: Figures): Promise<void> {
  const { system, targets, pids } = server;
  const processorTime = async (): Promise<number> =>
    (await Promise.all(pids.map(processorSeconds))).reduce((sum, each) => sum + each, 0);
  const measure = async (kind: string, concurrency: number, request: (i: number) => Buffer): Promise<number> => {
    const before = await processorTime();
    const result = await runLoad(targets, { concurrency, seconds, request, expectStatus: [200, 201] });
    const spent = (await processorTime()) - before;
    figures.add(`${kind} 4 KiB, ${concurrency} at once, /s`, system, result.perSecond, result.failures);
    if (concurrency > 1) figures.add(`CPU seconds for 1,000 ${kind}s`, system, (spent / result.requests) * 1000);
    return result.requests;
  };
  const written = await measure('put', 64, server.put);
  await measure('get', 64, server.get(written));
  await measure('put', 1, server.put);
  figures.add('most memory of a process, MiB', system, Math.max(...(await Promise.all(pids.map(peakResidentMiB)))));
}

/** What was measured, a value a round. */
class Figures {
  readonly #values = new Map<string, Map<System, number[]>>();

  add(what: string, system: System, value: number, failures = 0): void {
    if (failures > 0) console.log(`${system}: ${what}: ${failures} FAILED`);
    const row = this.#values.get(what) ?? new Map<System, number[]>();
    this.#values.set(what, row.set(system, [...(row.get(system) ?? []), value]));
  }

  /** Medians, and what the ring's value is of each other one. */
  print(): void {
    const line = (what: string, cells: readonly string[]): void => {
      console.log((what.padEnd(32) + cells.map((cell) => cell.padStart(16)).join('')).trimEnd());
    };
    console.log('Medians. In brackets: the figure of dht divided by that one. For CPU and memory, less is better.');
    console.log('plain copies: three files, fsynced. node:http: a server that keeps nothing.');
    console.log('etcd is asked through its JSON gateway, which is slower than its gRPC.');
    line('', SYSTEMS);
    for (const [what, row] of this.#values) {
      const ring = median(row.get('dht') ?? []);
      line(
        what,
        SYSTEMS.map((system) => {
          const values = row.get(system);
          if (values === undefined) return '';
          const value = median(values);
          return `${short(value)}${system === 'dht' ? '' : ` (${Number((ring / value).toPrecision(2))})`}`;
        }),
      );
    }
  }
}

function short(value: number): string {
  return value >= 10 ? Math.round(value).toLocaleString('en-US') : value.toFixed(2);
}
